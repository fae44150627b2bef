using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Ranges;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The multirange functions and operators (section 9.20 of PostgreSQL's manual).</summary>
internal static class MultirangeFunctions
{
    private static readonly string[] s_pairs = ["anymultirange, anymultirange", "anymultirange, anyrange", "anyrange, anymultirange"];

    private delegate bool Test(Multirange sets, SqlValue left, SqlValue right);

    public static IEnumerable<SqlCast> Casts() => SqlTypes.Multiranges.Select(static type =>
        new SqlCast(type.MemberRange!, type, CastContext.Explicit, (arguments, _) => SetsOf(type).Create([arguments[0].Range])));

    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (SqlType type in SqlTypes.Multiranges)
        {
            Multirange sets = SetsOf(type);
            catalog.Add($"{type.Name}() {type.Name}", (_, _) => sets.Create([]));
            catalog.AddNullable($"{type.Name}(variadic {type.MemberRange!.Name}[]) {type.Name}", (arguments, _) =>
                arguments is [{ IsNull: true }] ? SqlValue.Null : sets.Create(arguments.ToArray().Select(static member => member.Range
                    ?? throw new SqlException(SqlState.NullNotAllowed, "multirange values cannot contain null members"))));
        }

        catalog.AddBound("multirange(anyrange) anymultirange", static types => (arguments, _) =>
            SetsOf(types[0]).Create([arguments[0].Range]));
        catalog.Add("range_merge(anymultirange) anyrange", static (arguments, _) => SqlValue.From(Multirange.HullOf(arguments[0])));
        catalog.AddRows("unnest(anymultirange) anyrange", static _ => static (arguments, _) =>
            arguments[0].Array.Elements.Select(static member => new[] { member }));
        foreach (string name in (string[])["lower", "upper", "isempty", "lower_inc", "upper_inc", "lower_inf", "upper_inf"])
        {
            SqlFunction ofRange = catalog.GetFunctions(name).First(static each => each.Arguments[0] == SqlTypes.AnyRange);
            FunctionBody body = ofRange.Bind(ofRange.Arguments);
            catalog.Add($"{name}(anymultirange) {ofRange.Result.Name}",
                (arguments, context) => body([SqlValue.From(Multirange.HullOf(arguments[0]))], context));
        }

        AddTests(catalog);
        AddSetOperations(catalog);
    }

    private static Multirange SetsOf(SqlType type) => new(type.MemberRange ?? type);

    private static void AddTests(FunctionCatalog catalog)
    {
        // The tests of position look only at the outermost bounds.
        foreach (string symbol in (string[])["<<", ">>", "&<", "&>", "-|-"])
        {
            SqlFunction ofRanges = catalog.GetOperators(symbol).First(static each => each.Arguments[0] == SqlTypes.AnyRange);
            foreach (string pair in s_pairs)
            {
                catalog.AddBoundOperator($"{symbol}({pair}) bool", types =>
                {
                    FunctionBody body = ofRanges.Bind([types[0].MemberRange ?? types[0]]);
                    return (arguments, context) =>
                        body([SqlValue.From(Multirange.HullOf(arguments[0])), SqlValue.From(Multirange.HullOf(arguments[1]))], context);
                });
            }
        }

        AddTest(catalog, "&&", static (sets, left, right) => sets.Intersect(Multirange.Of(left), Multirange.Of(right)).Any());
        AddTest(catalog, "@>", static (sets, left, right) => !sets.Subtract(Multirange.Of(right), Multirange.Of(left)).Any());
        AddTest(catalog, "<@", static (sets, left, right) => !sets.Subtract(Multirange.Of(left), Multirange.Of(right)).Any());
        catalog.AddBoundOperator("@>(anymultirange, anyelement) bool", static types => (arguments, _) =>
            Contains(arguments[0], arguments[1], types[1]));
        catalog.AddBoundOperator("<@(anyelement, anymultirange) bool", static types => (arguments, _) =>
            Contains(arguments[1], arguments[0], types[0]));
    }

    private static SqlValue Contains(SqlValue multirange, SqlValue value, SqlType element) =>
        SqlValue.From(Array.Exists(multirange.Array.Elements, member => member.Range.Contains(value, element)));

    private static void AddTest(FunctionCatalog catalog, string symbol, Test test)
    {
        foreach (string pair in s_pairs)
        {
            catalog.AddBoundOperator($"{symbol}({pair}) bool", types => (arguments, _) =>
                SqlValue.From(test(SetsOf(types[0]), arguments[0], arguments[1])));
        }
    }

    private static void AddSetOperations(FunctionCatalog catalog)
    {
        AddOperation(catalog, "+", static (_, left, right) => [.. left, .. right]);
        AddOperation(catalog, "*", static (sets, left, right) => sets.Intersect(left, right));
        AddOperation(catalog, "-", static (sets, left, right) => sets.Subtract(left, right));
        foreach (string type in (string[])["anyrange", "anymultirange"])
        {
            catalog.AddAggregate($"range_agg({type}) anymultirange", static types => () => new Fold<List<SqlRange>>([],
                static (all, arguments, _) =>
                {
                    all.AddRange(Multirange.Of(arguments[0]));
                    return all;
                }, (all, count) => count == 0 ? SqlValue.Null : SetsOf(types[0]).Create(all)));
        }

        catalog.AddAggregate("range_intersect_agg(anymultirange) anymultirange", static types => () => new Fold<SqlRange[]?>(null,
            (all, arguments, _) => all is null ? Multirange.Of(arguments[0])
                : [.. SetsOf(types[0]).Intersect(all, Multirange.Of(arguments[0]))],
            (all, _) => all is null ? SqlValue.Null : SetsOf(types[0]).Create(all)));
    }

    private static void AddOperation(
        FunctionCatalog catalog, string symbol, Func<Multirange, SqlRange[], SqlRange[], IEnumerable<SqlRange>> join) =>
        catalog.AddBoundOperator($"{symbol}(anymultirange, anymultirange) anymultirange", types =>
        {
            Multirange sets = SetsOf(types[0]);
            return (arguments, _) => sets.Create(join(sets, Multirange.Of(arguments[0]), Multirange.Of(arguments[1])));
        });
}
