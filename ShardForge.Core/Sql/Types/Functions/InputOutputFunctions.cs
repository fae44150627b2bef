using ShardForge.Sql.Syntax.Tree;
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

        foreach (SqlType type in (SqlType[])[SqlTypes.Bit, SqlTypes.VarBit, SqlTypes.Char, SqlTypes.VarChar, SqlTypes.Numeric,
            SqlTypes.Time, SqlTypes.TimeTz, SqlTypes.Timestamp, SqlTypes.TimestampTz])
        {
            catalog.Add($"{type.Name}typmodin(cstring[]) int4", (arguments, context) =>
            {
                int[] numbers = Array.ConvertAll(
                    arguments[0].Array.Elements, each => (int)SqlTypes.Int4.Format.Parse(each.IsNull ? "" : each.Text, context).Integer);
                return Cell.Number(TypeModifier.Encode(type, new TypeReference(0, new ObjectName(0, null, type.Name), numbers, 0)));
            });
        }
    }
}
