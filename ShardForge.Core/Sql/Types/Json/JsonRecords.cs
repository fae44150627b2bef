using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Json;

/// <summary>
/// Converts JSON objects to rows, for <c>json_to_record(…) as x(a int, b text)</c>, <c>json_populate_record</c> and their variants.
/// </summary>
internal static class JsonRecords
{
    public static bool Has(string function) =>
        function is "json_to_record" or "jsonb_to_record" or "json_to_recordset" or "jsonb_to_recordset";

    public static bool Populates(string function) =>
        function is "json_populate_record" or "jsonb_populate_record" or "json_populate_recordset" or "jsonb_populate_recordset";

    /// <summary>Converts an object, or an array of objects, to rows. For the json type, nested values keep their original text.</summary>
    public static IEnumerable<SqlValue[]> Read(string function, SqlType type, SqlValue json, IReadOnlyList<TypeField> columns,
        EvaluationContext context, SqlValue initial = default)
    {
        string text = type == SqlTypes.Jsonb ? json.Json.ToString() : json.Text;
        if (!function.EndsWith("set", StringComparison.Ordinal))
            return [ReadRow(text, $"cannot call {function} on {DescribeKind(text)}", columns, context, initial)];
        return JsonParser.Split(text) is { } rows && text.AsSpan().TrimStart()[0] == '['
            ? rows.Select(row => ReadRow(row.Text, $"argument of {function} must be an array of objects", columns, context, initial))
            : throw new SqlException(SqlState.InvalidParameterValue, $"cannot call {function} on {DescribeKind(text)}");
    }

    private static string DescribeKind(string json) => json.AsSpan().TrimStart()[0] switch
    {
        '[' => "an array",
        '{' => "an object",
        _ => "a scalar",
    };

    /// <summary>
    /// Registers the populate functions. Their first argument supplies the row type, and the values of fields that the JSON lacks.
    /// </summary>
    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (SqlType json in (SqlType[])[SqlTypes.Json, SqlTypes.Jsonb])
        {
            string one = $"{json.Name}_populate_record";
            catalog.AddBound($"{one}(anyelement, {json.Name}) anyelement", types => (arguments, context) =>
                arguments[1].IsNull
                    ? arguments[0] : Populate(one, types[0], [.. arguments], context).First()[0], Volatility.Stable, isStrict: false);
            catalog.AddNullableRows($"{one}set(anyelement, {json.Name}) anyelement", types => (arguments, context) =>
                arguments[1].IsNull ? [] : Populate($"{one}set", types[0], arguments, context));

            IEnumerable<SqlValue[]> Populate(string name, SqlType type, SqlValue[] arguments, EvaluationContext context) =>
                Read(name, json, arguments[1], type.Fields
                    ?? throw new SqlException(SqlState.DatatypeMismatch, $"first argument of {name} must be a row type"), context,
                    arguments[0])
                    .Select(row => new[] { (type.Format as RowTypeFormat ?? new RowTypeFormat(type.Fields)).Create(row) });
        }
    }

    private static SqlValue[] ReadRow(string json, string fault, IReadOnlyList<TypeField> columns, EvaluationContext context,
        SqlValue initial)
    {
        StackGuard.Check();
        if (json.AsSpan().TrimStart()[0] != '{')
            throw new SqlException(SqlState.InvalidParameterValue, fault);
        List<(string? Key, string Text)> members = JsonParser.Split(json)!;
        SqlValue[] row = initial.IsNull ? new SqlValue[columns.Count] : [.. initial.Record.Values];
        for (int i = 0; i < row.Length; i++)
        {
            (string name, SqlType type, int modifier) =
                (columns[i].Name, columns[i].Type.Base, columns[i].Type.ModifierOr(columns[i].Modifier));
            int at = members.FindLastIndex(member => member.Key == name);
            if (at < 0)
                continue;
            JsonValue value = JsonParser.Parse(members[at].Text);
            bool isWhole = value is JsonObject or JsonArray && (type.IsString || type == SqlTypes.Json);
            row[i] = TypeModifier.Apply(type, isWhole
                ? SqlValue.From(members[at].Text) : Convert(value, type, context, row[i], modifier), modifier, isExplicit: false);
        }

        return row;
    }

    /// <summary>
    /// Converts a JSON value to a column's type, through its text unless the type is jsonb, an array or a composite. Missing fields keep
    /// their values from <paramref name="initial"/>.
    /// </summary>
    private static SqlValue Convert(
        JsonValue value, SqlType type, EvaluationContext context, SqlValue initial = default, int modifier = TypeModifier.None)
    {
        if (value.TypeName == "null")
            return SqlValue.Null;
        if (type == SqlTypes.Jsonb)
            return SqlValue.From(value);
        if (type.Format is RowTypeFormat composite && value is not JsonString)
            return composite.Create(
                ReadRow(value.ToString(), "cannot populate a row from an array or a scalar", type.Fields!, context, initial));
        if (type.Element is { } element && value is not JsonString)
            return SqlValue.From(ToArray(value, element, modifier, context));
        return type.Format.Parse(value is JsonString text && type != SqlTypes.Json ? text.Value : value.ToString(), modifier, context);
    }

    private static SqlArray ToArray(JsonValue value, SqlType element, int modifier, EvaluationContext context)
    {
        List<SqlValue> elements = [];
        List<int> lengths = [];
        Collect(value, 0, element, modifier, lengths, elements, context);
        return elements.Count == 0
            ? SqlArray.Empty(element) : new SqlArray(element, [.. lengths], [.. lengths.Select(static _ => 1)], [.. elements]);
    }

    private static void Collect(JsonValue value, int depth, SqlType element, int modifier, List<int> lengths, List<SqlValue> elements,
        EvaluationContext context)
    {
        StackGuard.Check();
        // The first element determines the number of dimensions. An array nested deeper than that is itself an element.
        if (value is not JsonArray array || (depth == lengths.Count && elements.Count > 0))
        {
            if (depth == 0 || depth != lengths.Count)
                throw new SqlException(SqlState.InvalidText, "expected JSON array");
            elements.Add(Convert(value, element, context, modifier: modifier));
            return;
        }

        if (depth == lengths.Count)
            lengths.Add(array.Items.Count);
        else if (lengths[depth] != array.Items.Count)
        {
            throw new SqlException(SqlState.InvalidText, "malformed JSON array")
            {
                Detail = "Multidimensional arrays must have sub-arrays with matching dimensions.",
            };
        }

        foreach (JsonValue item in array.Items)
            Collect(item, depth + 1, element, modifier, lengths, elements, context);
    }
}
