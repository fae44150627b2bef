using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The input and output functions of common types, which scripts call as in <c>uuid_in(md5(x)::cstring)</c>.</summary>
internal static class InputOutputFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        string[] prefixes = ["bool", "bytea", "int2vector", "int4", "int8", "text", "tsquery", "tsvector", "json_", "jsonb_", "uuid_"];
        foreach (string prefix in prefixes)
        {
            SqlType type = SqlTypes.All.First(each => each.Name == prefix.TrimEnd('_'));
            catalog.Add($"{prefix}in(cstring) {type.Name}", (arguments, context) => type.Format.Parse(arguments[0].Text, context));
            catalog.Add($"{prefix}out({type.Name}) cstring",
                (arguments, context) => SqlValue.From(type.Format.Format(arguments[0], context)));
        }

        foreach (SqlType type in SqlTypes.All.Where(static each => each.Format is ObjectNameFormat))
        {
            catalog.Add($"{type.Name}out({type.Name}) cstring",
                (arguments, context) => SqlValue.From(type.Format.Format(arguments[0], context)), Volatility.Stable);
        }

        foreach (SqlType type in (SqlType[])[SqlTypes.Bit, SqlTypes.VarBit, SqlTypes.Char, SqlTypes.VarChar, SqlTypes.Numeric,
            SqlTypes.Time, SqlTypes.TimeTz, SqlTypes.Timestamp, SqlTypes.TimestampTz, SqlTypes.Interval])
        {
            catalog.Add($"{type.Name}typmodin(cstring[]) int4", (arguments, context) =>
            {
                int[] numbers = Array.ConvertAll(
                    arguments[0].Array.Elements, each => (int)SqlTypes.Int4.Format.Parse(each.IsNull ? "" : each.Text, context).Integer);
                TypeReference written =
                    new(0, new ObjectName(0, null, type.Name), type == SqlTypes.Interval ? [.. numbers.Skip(1)] : numbers, 0);
                return Cell.Number(
                    TypeModifier.Encode(type, type == SqlTypes.Interval ? written with { IntervalFields = FieldsOf(numbers) } : written));
            });
        }
    }

    // The first number is the mask of the fields, from YEAR to SECOND.
    private static IntervalFields FieldsOf(int[] numbers) => numbers switch
    {
        [short.MaxValue, ..] and { Length: <= 2 } => IntervalFields.All,
        [2 or 4 or 6 or 8 or 1_024 or 1_032 or 2_048 or 3_072 or 3_080 or 4_096 or 6_144 or 7_168 or 7_176, ..] and { Length: <= 2 } =>
            (IntervalFields)numbers[0],
        _ => throw new SqlException(SqlState.InvalidParameterValue, "invalid INTERVAL type modifier"),
    };
}
