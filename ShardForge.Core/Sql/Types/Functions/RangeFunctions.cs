using System.Runtime.CompilerServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Ranges;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The range functions and operators (section 9.20 of PostgreSQL's manual).</summary>
internal static class RangeFunctions
{
    // Two calls match, as in GROUP BY, only if they have the same function.
    private static readonly ConditionalWeakTable<SqlType, SqlFunction> s_constructors = [];

    private delegate bool Test(SqlRange left, SqlRange right, SqlType element);

    private delegate SqlRange Join(SqlRange left, SqlRange right, SqlType element);

    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (SqlType type in SqlTypes.All.Where(static type => type.RangeElement is not null))
        {
            SqlType element = type.RangeElement!;
            catalog.AddNullable($"{type.Name}({element.Name}, {element.Name}, text?) {type.Name}", (arguments, _) =>
                Create(element, arguments[0], arguments[1], arguments.Length > 2 ? arguments[2] : SqlValue.From("[)")));
        }

        AddParts(catalog);
        AddTests(catalog);
        AddJoins(catalog);
    }

    /// <summary>Returns the constructor of a user-defined range type, which has the name and the schema of the type.</summary>
    public static SqlFunction ConstructorOf(SqlType type) => s_constructors.GetValue(type, static type => new SqlFunction
    {
        Name = type.Name,
        Schema = type.Schema,
        Arguments = [type.RangeElement!, type.RangeElement!, SqlTypes.Text],
        OptionalCount = 1,
        Result = type,
        IsStrict = false,
        Bind = _ => (arguments, _) =>
            Create(type.RangeElement!, arguments[0], arguments[1], arguments.Length > 2 ? arguments[2] : SqlValue.From("[)")),
    });

    private static SqlValue Create(SqlType element, SqlValue lower, SqlValue upper, SqlValue bounds)
    {
        if (bounds.IsNull)
            throw new SqlException(SqlState.DataException, "range constructor flags argument must not be null");
        if (bounds.Text is not ("[]" or "[)" or "(]" or "()"))
        {
            throw new SqlException(SqlState.SyntaxError, "invalid range bound flags")
            {
                Hint = "Valid values are \"[]\", \"[)\", \"(]\", and \"()\".",
            };
        }

        return SqlValue.From(SqlRange.Create(element, new RangeBound(lower, bounds.Text[0] == '[', IsLower: true),
            new RangeBound(upper, bounds.Text[1] == ']', IsLower: false)));
    }

    private static void AddParts(FunctionCatalog catalog)
    {
        catalog.Add("lower(anyrange) anyelement", static (arguments, _) => arguments[0].Range.Lower.Value);
        catalog.Add("upper(anyrange) anyelement", static (arguments, _) => arguments[0].Range.Upper.Value);
        catalog.Add("isempty(anyrange) bool", static (arguments, _) => SqlValue.From(arguments[0].Range.IsEmpty));
        catalog.Add("lower_inc(anyrange) bool", static (arguments, _) => SqlValue.From(arguments[0].Range.Lower.IsInclusive));
        catalog.Add("upper_inc(anyrange) bool", static (arguments, _) => SqlValue.From(arguments[0].Range.Upper.IsInclusive));
        catalog.Add("lower_inf(anyrange) bool", static (arguments, _) => SqlValue.From(
            arguments[0].Range is { IsEmpty: false, Lower.Value.IsNull: true }));
        catalog.Add("upper_inf(anyrange) bool", static (arguments, _) => SqlValue.From(
            arguments[0].Range is { IsEmpty: false, Upper.Value.IsNull: true }));
    }

    private static void AddTests(FunctionCatalog catalog)
    {
        (string Symbol, Test Test)[] all =
        [
            ("=", static (left, right, element) => left.CompareTo(right, element) == 0),
            ("<>", static (left, right, element) => left.CompareTo(right, element) != 0),
            ("<", static (left, right, element) => left.CompareTo(right, element) < 0),
            ("<=", static (left, right, element) => left.CompareTo(right, element) <= 0),
            (">", static (left, right, element) => left.CompareTo(right, element) > 0),
            (">=", static (left, right, element) => left.CompareTo(right, element) >= 0),
            ("@>", static (left, right, element) => left.Contains(right, element)),
            ("<@", static (left, right, element) => right.Contains(left, element)),
            ("&&", static (left, right, element) => left.Overlaps(right, element)),
            ("<<", static (left, right, element) => left.IsBefore(right, element)),
            (">>", static (left, right, element) => right.IsBefore(left, element)),
            ("&<", static (left, right, element) =>
                !left.IsEmpty && !right.IsEmpty && left.Upper.CompareTo(right.Upper, element) <= 0),
            ("&>", static (left, right, element) =>
                !left.IsEmpty && !right.IsEmpty && left.Lower.CompareTo(right.Lower, element) >= 0),
            ("-|-", static (left, right, element) => left.IsAdjacent(right, element)),
        ];
        foreach ((string symbol, Test test) in all)
        {
            catalog.AddBoundOperator($"{symbol}(anyrange, anyrange) bool", types => (arguments, _) =>
                SqlValue.From(test(arguments[0].Range, arguments[1].Range, types[0].RangeElement!)));
        }

        catalog.AddBoundOperator("@>(anyrange, anyelement) bool", static types => (arguments, _) =>
            SqlValue.From(arguments[0].Range.Contains(arguments[1], types[1])));
        catalog.AddBoundOperator("<@(anyelement, anyrange) bool", static types => (arguments, _) =>
            SqlValue.From(arguments[1].Range.Contains(arguments[0], types[0])));
    }

    private static void AddJoins(FunctionCatalog catalog)
    {
        (string Symbol, Join Join)[] all =
        [
            ("+", static (left, right, element) => left.Union(right, element)),
            ("*", static (left, right, element) => left.Intersect(right, element)),
            ("-", static (left, right, element) => left.Subtract(right, element)),
        ];
        foreach ((string symbol, Join join) in all)
        {
            catalog.AddBoundOperator($"{symbol}(anyrange, anyrange) anyrange", types => (arguments, _) =>
                SqlValue.From(join(arguments[0].Range, arguments[1].Range, types[0].RangeElement!)));
        }

        catalog.AddBound("range_merge(anyrange, anyrange) anyrange", static types => (arguments, _) =>
            SqlValue.From(arguments[0].Range.Merge(arguments[1].Range, types[0].RangeElement!)));
        catalog.AddAggregate("range_intersect_agg(anyrange) anyrange", static types => () => new Fold<SqlRange?>(null,
            (all, arguments, _) => all is null ? arguments[0].Range : all.Intersect(arguments[0].Range, types[0].RangeElement!),
            static (all, _) => all is null ? SqlValue.Null : SqlValue.From(all)));
    }
}
