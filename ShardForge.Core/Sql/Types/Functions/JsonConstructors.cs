using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The JSON creation functions, such as <c>to_json</c> and <c>json_build_object</c> (section 9.16 of PostgreSQL's manual).
/// </summary>
internal static class JsonConstructors
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddConversions(catalog);
        AddBuilders(catalog);
        AddObjects(catalog);
    }

    private static void AddConversions(FunctionCatalog catalog)
    {
        catalog.AddBound("to_json(anyelement) json", static types => (arguments, context) =>
            SqlValue.From(JsonWriter.ToJson(types[0], arguments[0], context)), Volatility.Stable);
        catalog.AddBound("to_jsonb(anyelement) jsonb", static types =>
        {
            FlatRecordWriter? rows = types[0].IsRow ? new() : null;
            return (arguments, context) => SqlValue.From(rows?.TryConvert(arguments[0].Record, context)
                ?? JsonParser.Parse(JsonWriter.ToJson(types[0], arguments[0], context)));
        }, Volatility.Stable);
        foreach (string signature in new[] { "array_to_json(anyarray, bool?) json", "row_to_json(record, bool?) json" })
        {
            catalog.AddBound(signature, static types => (arguments, context) => SqlValue.From(JsonWriter.ToJson(
                types[0], arguments[0], context, breaksLines: arguments.Length > 1 && arguments[1].Boolean)), Volatility.Stable);
        }
    }

    private static void AddBuilders(FunctionCatalog catalog)
    {
        catalog.AddBound("json_build_array(variadic any) json", static types => (arguments, context) =>
            SqlValue.From(JsonWriter.BuildArray(types, arguments, context)), Volatility.Stable, isStrict: false);
        catalog.AddBound("jsonb_build_array(variadic any) jsonb", static types => (arguments, context) =>
            SqlValue.From(JsonParser.Parse(JsonWriter.BuildArray(types, arguments, context))), Volatility.Stable, isStrict: false);
        catalog.AddBound("json_build_object(variadic any) json", static types => (arguments, context) =>
            SqlValue.From(JsonWriter.BuildObject(types, arguments, context)), Volatility.Stable, isStrict: false);
        catalog.AddBound("jsonb_build_object(variadic any) jsonb", static types => (arguments, context) =>
            SqlValue.From(JsonParser.Parse(JsonWriter.BuildObject(types, arguments, context))), Volatility.Stable, isStrict: false);
        foreach ((string name, string json) in new[] { ("json_build_array", "[]"), ("json_build_object", "{}") })
        {
            catalog.Add($"{name}() json", (_, _) => SqlValue.From(json));
            catalog.Add($"{name.Replace("json", "jsonb", StringComparison.Ordinal)}() jsonb",
                (_, _) => SqlValue.From(JsonParser.Parse(json)));
        }
    }

    private static void AddObjects(FunctionCatalog catalog)
    {
        foreach (string types in new[] { "text[]", "text[], text[]" })
        {
            catalog.Add($"json_object({types}) json", static (arguments, _) => SqlValue.From(MakeObject(arguments)));
            catalog.Add($"jsonb_object({types}) jsonb", static (arguments, _) => SqlValue.From(JsonParser.Parse(MakeObject(arguments))));
        }
    }

    /// <summary>
    /// Implements <c>json_object</c>. Keys and values either alternate in one array, form the rows of a two-column array, or come in two
    /// arrays.
    /// </summary>
    private static string MakeObject(ReadOnlySpan<SqlValue> arguments)
    {
        SqlArray first = arguments[0].Array;
        bool isInPairs = first.Lengths.Length == 2;
        if (first.Lengths.Length > (arguments.Length == 1 ? 2 : 1) || (arguments.Length > 1 && arguments[1].Array.Lengths.Length > 1))
            throw new SqlException(SqlState.ArraySubscriptError, "wrong number of array subscripts");
        if (isInPairs && first.Lengths[1] != 2)
            throw new SqlException(SqlState.ArraySubscriptError, "array must have two columns");
        if (arguments.Length == 1 && first.Elements.Length % 2 != 0)
            throw new SqlException(SqlState.ArraySubscriptError, "array must have even number of elements");
        if (arguments.Length > 1 && first.Elements.Length != arguments[1].Array.Elements.Length)
            throw new SqlException(SqlState.ArraySubscriptError, "mismatched array dimensions");

        int count = arguments.Length > 1 ? first.Elements.Length : first.Elements.Length / 2;
        StringBuilder text = new("{");
        for (int i = 0; i < count; i++)
        {
            SqlValue key = first.Elements[arguments.Length > 1 ? i : 2 * i];
            SqlValue value = arguments.Length > 1 ? arguments[1].Array.Elements[i] : first.Elements[(2 * i) + 1];
            if (key.IsNull)
                throw new SqlException(SqlState.NullNotAllowed, "null value not allowed for object key");
            JsonString.WriteQuoted(text.Append(i > 0 ? ", " : ""), key.Text);
            text.Append(" : ");
            if (value.IsNull)
                text.Append("null");
            else
                JsonString.WriteQuoted(text, value.Text);
        }

        return text.Append('}').ToString();
    }
}
