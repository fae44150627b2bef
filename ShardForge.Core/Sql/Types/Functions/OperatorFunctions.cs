using System.Numerics;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The functions behind common operators, such as <c>int4pl</c>, which definitions of aggregates and operators name.</summary>
internal static class OperatorFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        (string, string)[] comparisons = [("=", "eq"), ("<>", "ne"), ("<", "lt"), ("<=", "le"), (">", "gt"), (">=", "ge")];
        foreach (SqlType type in (SqlType[])[SqlTypes.Int2, SqlTypes.Int4, SqlTypes.Int8, SqlTypes.Float4, SqlTypes.Float8])
        {
            Alias(type, type.Name,
                [("+", "pl"), ("-", "mi"), ("*", "mul"), ("/", "div"), ("&", "and"), ("|", "or"), ("#", "xor"), .. comparisons]);
            AddExtremes(type, type.Name);
        }

        Alias(SqlTypes.Numeric, "numeric_", [("+", "add"), ("-", "sub"), ("*", "mul"), ("/", "div"), .. comparisons]);
        Alias(SqlTypes.Text, "text", ("||", "cat"), ("=", "eq"), ("<>", "ne"));
        Alias(SqlTypes.Bytea, "bytea", ("||", "cat"));
        Alias(SqlTypes.Interval, "interval_", ("+", "pl"), ("-", "mi"));
        Alias(SqlTypes.Text, "text", ("~~", "like"), ("~~*", "iclike"), ("~", "regexeq"), ("~*", "icregexeq"));
        Alias(SqlTypes.AnyArray, "array", ("@>", "contains"), ("<@", "contained"), ("&&", "overlap"));
        Alias(SqlTypes.AnyRange, "range_", ("+", "union"), ("*", "intersect"), ("-", "minus"), ("&&", "overlaps"), ("@>", "contains"),
            ("<@", "contained_by"), ("-|-", "adjacent"));
        catalog.AddAll([.. ((string[])["->", "->>"]).SelectMany(catalog.GetOperators, static (symbol, each) => new SqlFunction
        {
            Name = each.Arguments[0].Name + (each.Arguments[1] == SqlTypes.Int4 ? "_array_element" : "_object_field")
                + (symbol == "->>" ? "_text" : ""),
            Arguments = each.Arguments,
            Result = each.Result,
            Bind = each.Bind,
        })]);
        catalog.AddWithOperator("-", "pg_wal_lsn_diff(pg_lsn, pg_lsn) numeric", static (arguments, _) => SqlValue.From(
            SqlNumeric.Create(unchecked((BigInteger)(ulong)arguments[0].Integer - (ulong)arguments[1].Integer), places: 0)));
        foreach (SqlType type in (SqlType[])[SqlTypes.Numeric, SqlTypes.Text, SqlTypes.Date, SqlTypes.Timestamp, SqlTypes.TimestampTz])
            AddExtremes(type, $"{type.Name}_");
        catalog.Add("int8inc(int8) int8", Increment);
        catalog.Add("int8inc_any(int8, any) int8", Increment);
        catalog.Add("booland_statefunc(bool, bool) bool",
            static (arguments, _) => SqlValue.From(arguments[0].Boolean && arguments[1].Boolean));
        catalog.Add("boolor_statefunc(bool, bool) bool",
            static (arguments, _) => SqlValue.From(arguments[0].Boolean || arguments[1].Boolean));

        void Alias(SqlType type, string prefix, params (string Symbol, string Name)[] aliases) => catalog.AddAll([.. aliases.SelectMany(
            alias => catalog.GetOperators(alias.Symbol)
                .Where(each => each.Arguments is [var left, var right] && left == type && right == type),
            (alias, each) => new SqlFunction
            { Name = prefix + alias.Name, Arguments = each.Arguments, Result = each.Result, Bind = each.Bind })]);

        void AddExtremes(SqlType type, string prefix)
        {
            catalog.Add($"{prefix}larger({type.Name}, {type.Name}) {type.Name}",
                (arguments, _) => arguments[type.Format.Compare(arguments[0], arguments[1]) > 0 ? 0 : 1]);
            catalog.Add($"{prefix}smaller({type.Name}, {type.Name}) {type.Name}",
                (arguments, _) => arguments[type.Format.Compare(arguments[0], arguments[1]) < 0 ? 0 : 1]);
        }
    }

    private static SqlValue Increment(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) => arguments[0].Integer < long.MaxValue
        ? SqlValue.From(arguments[0].Integer + 1) : throw new SqlException(SqlState.NumberOutOfRange, "bigint out of range");
}
