using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The JSON operators and processing functions (section 9.16 of PostgreSQL's manual). The json type preserves its input text, and jsonb
/// does not.
/// </summary>
internal static class JsonFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddJsonAccess(catalog);
        AddJsonbAccess(catalog);
        AddTests(catalog);
        AddChanges(catalog);
        AddLaxSet(catalog);
        AddRows(catalog);
    }

    // ---- json accessors

    private static void AddJsonAccess(FunctionCatalog catalog)
    {
        catalog.AddOperator("->(json, text) json", static (arguments, _) => ToJson(Member(arguments[0].Text, arguments[1].Text)));
        catalog.AddOperator("->(json, int4) json", static (arguments, _) => ToJson(Element(arguments[0].Text, arguments[1].Integer)));
        catalog.AddOperator("->>(json, text) text", static (arguments, _) => ToText(Member(arguments[0].Text, arguments[1].Text)));
        catalog.AddOperator("->>(json, int4) text", static (arguments, _) => ToText(Element(arguments[0].Text, arguments[1].Integer)));
        catalog.AddOperator("#>(json, text[]) json",
            static (arguments, _) => ToJson(Follow(arguments[0].Text, arguments[1].Array.Elements)));
        catalog.AddOperator("#>>(json, text[]) text",
            static (arguments, _) => ToText(Follow(arguments[0].Text, arguments[1].Array.Elements)));
        catalog.Add("json_extract_path(json, variadic text[]) json",
            static (arguments, _) => ToJson(Follow(arguments[0].Text, arguments[1..])));
        catalog.Add("json_extract_path_text(json, variadic text[]) text",
            static (arguments, _) => ToText(Follow(arguments[0].Text, arguments[1..])));
        catalog.Add("json_typeof(json) text", static (arguments, _) => SqlValue.From(JsonParser.Check(arguments[0].Text).TypeName));
        catalog.Add("json_array_length(json) int4",
            static (arguments, _) => SqlValue.From((long)RequireArray(JsonParser.Check(arguments[0].Text)).Items.Count));
    }

    private static string? Member(string json, string key) =>
        JsonParser.Split(json) is { } parts && parts.FindLastIndex(part => part.Key == key) is >= 0 and var index
            ? parts[index].Text
            : null;

    private static string? Element(string json, long index)
    {
        if (JsonParser.Split(json) is not { } parts || (parts.Count > 0 && parts[0].Key is not null))
            return null;
        index = index < 0 ? parts.Count + index : index;
        return index >= 0 && index < parts.Count ? parts[(int)index].Text : null;
    }

    private static string? Follow(string? json, ReadOnlySpan<SqlValue> path)
    {
        foreach (SqlValue step in path)
        {
            if (step.IsNull || json is null || JsonParser.Split(json) is null)
                return null;
            bool isArray = json.AsSpan().TrimStart()[0] == '[';
            json = !isArray ? Member(json, step.Text) : JsonValue.TryParseIndex(step.Text, out int index) ? Element(json, index) : null;
        }

        return json;
    }

    private static SqlValue ToJson(string? json) => json is null ? SqlValue.Null : SqlValue.From(json);

    /// <summary>Converts JSON to text for <c>->></c>: a string loses its quotes, and JSON null becomes NULL.</summary>
    private static SqlValue ToText(string? json) => json switch
    {
        null or "null" => SqlValue.Null,
        ['"', ..] => SqlValue.From(((JsonString)JsonParser.Parse(json)).Value),
        _ => SqlValue.From(json),
    };

    // ---- jsonb accessors

    /// <summary>
    /// Returns an array element. PostgreSQL stores a scalar as an array of one element, so index 0 or -1 of a scalar returns the scalar.
    /// </summary>
    private static JsonValue? ElementAt(JsonValue json, long index) =>
        json is JsonArray array ? array.ElementAt(index) : json is not JsonObject && index is 0 or -1 ? json : null;

    private static SqlValue[] PathOf(SqlValue path) => path.Array.Lengths.Length <= 1
        ? path.Array.Elements : throw new SqlException(SqlState.ArraySubscriptError, "wrong number of array subscripts");

    private static void AddJsonbAccess(FunctionCatalog catalog)
    {
        catalog.AddOperator("->(jsonb, text) jsonb",
            static (arguments, _) => ToJsonb((arguments[0].Json as JsonObject)?.Step(arguments[1].Text)));
        catalog.AddOperator("->(jsonb, int4) jsonb",
            static (arguments, _) => ToJsonb(ElementAt(arguments[0].Json, arguments[1].Integer)));
        catalog.AddOperator("->>(jsonb, text) text",
            static (arguments, _) => OrNull((arguments[0].Json as JsonObject)?.TextOf(arguments[1].Text)));
        catalog.AddOperator("->>(jsonb, int4) text",
            static (arguments, _) => ToText(ElementAt(arguments[0].Json, arguments[1].Integer)));
        catalog.AddOperator("#>(jsonb, text[]) jsonb",
            static (arguments, _) => ToJsonb(Follow(arguments[0].Json, arguments[1].Array.Elements)));
        catalog.AddOperator("#>>(jsonb, text[]) text",
            static (arguments, _) => TextAt(arguments[0].Json, arguments[1].Array.Elements));
        catalog.Add("jsonb_extract_path(jsonb, variadic text[]) jsonb",
            static (arguments, _) => ToJsonb(Follow(arguments[0].Json, arguments[1..])));
        catalog.Add("jsonb_extract_path_text(jsonb, variadic text[]) text",
            static (arguments, _) => TextAt(arguments[0].Json, arguments[1..]));
        catalog.Add("jsonb_typeof(jsonb) text", static (arguments, _) => SqlValue.From(arguments[0].Json.TypeName));
        catalog.Add("jsonb_array_length(jsonb) int4",
            static (arguments, _) => SqlValue.From((long)RequireArray(arguments[0].Json).Items.Count));
    }

    private static JsonArray RequireArray(JsonValue value) => value as JsonArray ?? throw new SqlException(SqlState.InvalidParameterValue,
        value is JsonObject ? "cannot get array length of a non-array" : "cannot get array length of a scalar");

    private static JsonValue? Follow(JsonValue? value, ReadOnlySpan<SqlValue> path)
    {
        foreach (SqlValue step in path)
            value = step.IsNull ? null : value?.Step(step.Text);
        return value;
    }

    private static SqlValue ToJsonb(JsonValue? value) => value is null ? SqlValue.Null : SqlValue.From(value);

    private static SqlValue ToText(JsonValue? value) => OrNull(value?.ToText());

    private static SqlValue OrNull(string? text) => text is null ? SqlValue.Null : SqlValue.From(text);

    private static SqlValue TextAt(JsonValue value, ReadOnlySpan<SqlValue> path) => path is not [.., { IsNull: false } last]
        ? ToText(Follow(value, path))
        : Follow(value, path[..^1]) is var parent && parent is JsonObject members ? OrNull(members.TextOf(last.Text))
        : ToText(parent?.Step(last.Text));

    // ---- containment and existence

    private static void AddTests(FunctionCatalog catalog)
    {
        catalog.AddOperator("@>(jsonb, jsonb) bool",
            static (arguments, _) => SqlValue.From(Contains(arguments[0].Json, arguments[1].Json, isTop: true)));
        catalog.AddOperator("<@(jsonb, jsonb) bool",
            static (arguments, _) => SqlValue.From(Contains(arguments[1].Json, arguments[0].Json, isTop: true)));
        catalog.AddOperator("?(jsonb, text) bool", static (arguments, _) => SqlValue.From(HasKey(arguments[0].Json, arguments[1].Text)));
        catalog.AddOperator("?|(jsonb, text[]) bool", static (arguments, _) =>
        {
            JsonValue value = arguments[0].Json;
            return SqlValue.From(Array.Exists(arguments[1].Array.Elements, key => !key.IsNull && HasKey(value, key.Text)));
        });
        catalog.AddOperator("?&(jsonb, text[]) bool", static (arguments, _) =>
        {
            JsonValue value = arguments[0].Json;
            return SqlValue.From(Array.TrueForAll(arguments[1].Array.Elements, key => key.IsNull || HasKey(value, key.Text)));
        });
    }

    private static bool HasKey(JsonValue value, string key) => value switch
    {
        JsonObject members => members.TryGet(key, out _),
        JsonArray array => array.MayMention(key) && HasString(array, key),
        JsonString text => text.Value == key,
        _ => false,
    };

    private static bool HasString(JsonArray array, string wanted)
    {
        foreach (JsonValue item in array.Items)
        {
            Interrupts.Spend(1);
            if (item is JsonString text && text.Value == wanted)
                return true;
        }

        return false;
    }

    /// <summary>
    /// Implements jsonb containment. At the top level only, an array also contains a bare scalar that is one of its elements.
    /// </summary>
    private static bool Contains(JsonValue whole, JsonValue part, bool isTop) => (whole, part) switch
    {
        (JsonObject outer, JsonObject inner) => ContainsAll(StackGuard.Descend(outer), inner),
        (JsonArray outer, JsonArray inner) => ContainsAll(StackGuard.Descend(outer), inner),
        (JsonArray outer, _) when isTop && part is not JsonObject => HasContainer(outer, part),
        _ => whole is not (JsonObject or JsonArray) && whole.Equals(part),
    };

    private static bool ContainsAll(JsonObject whole, JsonObject part)
    {
        foreach ((string key, JsonValue wanted) in part.Members)
        {
            if (!whole.TryGet(key, out JsonValue? value) || !Contains(value, wanted, isTop: false))
                return false;
        }

        return true;
    }

    /// <summary>
    /// Returns whether an array contains all items of another array. For many items, the scalars are first put in a sorted set.
    /// </summary>
    private static bool ContainsAll(JsonArray whole, JsonArray part)
    {
        const int FewMax = 32;
        SortedSet<JsonValue>? scalars = part.Items.Count <= FewMax ? null
            : new(whole.Items.Where(IsScalar), Comparer<JsonValue>.Create(static (left, right) => left.CompareTo(right)));
        for (int i = 0; i < part.Items.Count; i++)
        {
            if (!(scalars is not null && IsScalar(part.Items[i]) ? scalars.Contains(part.Items[i]) : HasContainer(whole, part.Items[i])))
                return false;
        }

        return true;

        static bool IsScalar(JsonValue value) => value is not (JsonObject or JsonArray);
    }

    /// <summary>Returns whether an element of an array contains a value.</summary>
    private static bool HasContainer(JsonArray array, JsonValue part)
    {
        if (part is JsonString text && !array.MayMention(text.Value))
            return false;
        foreach ((_, JsonValue member) in (part as JsonObject)?.Members ?? [])
        {
            if (member is JsonString needed && !array.MayMention(needed.Value))
                return false;
        }

        IReadOnlyList<JsonValue> items = array.Items;
        for (int i = 0; i < items.Count; i++)
        {
            Interrupts.Check();
            if (Contains(items[i], part, isTop: false))
                return true;
        }

        return false;
    }

    // ---- changes

    private static void AddChanges(FunctionCatalog catalog)
    {
        catalog.AddOperator("||(jsonb, jsonb) jsonb", static (arguments, _) => SqlValue.From(Join(arguments[0].Json, arguments[1].Json)));
        catalog.AddOperator("-(jsonb, text) jsonb", static (arguments, _) => SqlValue.From(Remove(arguments[0].Json, [arguments[1].Text])));
        catalog.AddOperator("-(jsonb, text[]) jsonb", static (arguments, _) =>
            SqlValue.From(Remove(arguments[0].Json, [.. arguments[1].Array.Elements.Where(key => !key.IsNull).Select(key => key.Text)])));
        catalog.AddOperator("-(jsonb, int4) jsonb",
            static (arguments, _) => SqlValue.From(RemoveAt(arguments[0].Json, arguments[1].Integer)));
        catalog.AddOperator("#-(jsonb, text[]) jsonb", static (arguments, _) =>
            SqlValue.From(JsonChange.Apply(arguments[0].Json, PathOf(arguments[1]), null, JsonChange.Mode.Remove)));
        catalog.Add("jsonb_set(jsonb_in jsonb, path text[], replacement jsonb, create_if_missing bool = true) jsonb",
            static (arguments, _) => SqlValue.From(JsonChange.Apply(arguments[0].Json,
            PathOf(arguments[1]), arguments[2].Json, arguments.Length < 4 || arguments[3].Boolean
                ? JsonChange.Mode.Set
                : JsonChange.Mode.Replace)));
        catalog.Add("jsonb_insert(jsonb_in jsonb, path text[], replacement jsonb, insert_after bool = false) jsonb",
            static (arguments, _) => SqlValue.From(JsonChange.Apply(arguments[0].Json,
            PathOf(arguments[1]), arguments[2].Json, arguments.Length > 3 && arguments[3].Boolean
                ? JsonChange.Mode.InsertAfter
                : JsonChange.Mode.Insert)));
        catalog.Add("jsonb_strip_nulls(jsonb) jsonb", static (arguments, _) => SqlValue.From(StripNulls(arguments[0].Json)));
        catalog.Add("json_strip_nulls(json) json", static (arguments, _) =>
        {
            StringBuilder text = new();
            StripNulls(text, arguments[0].Text);
            return SqlValue.From(text.ToString());
        });
        catalog.Add("jsonb_pretty(jsonb) text", static (arguments, _) =>
        {
            StringBuilder text = new();
            WritePretty(text, arguments[0].Json, 0);
            return SqlValue.From(text.ToString());
        });
    }

    /// <summary>Registers <c>jsonb_set_lax</c>, whose last argument says how a NULL replacement is treated.</summary>
    private static void AddLaxSet(FunctionCatalog catalog) => catalog.AddNullable(
        "jsonb_set_lax(jsonb_in jsonb, path text[], replacement jsonb, create_if_missing bool = true, "
        + "null_value_treatment text = use_json_null) jsonb", static (arguments, _) =>
        {
            if (arguments[0].IsNull || arguments[1].IsNull || (arguments.Length > 3 && arguments[3].IsNull))
                return SqlValue.Null;
            JsonChange.Mode mode = arguments.Length < 4 || arguments[3].Boolean ? JsonChange.Mode.Set : JsonChange.Mode.Replace;
            string treatment = arguments.Length < 5 ? "use_json_null" : arguments[4].IsNull ? "" : arguments[4].Text;
            (JsonValue json, SqlValue[] path) = (arguments[0].Json, PathOf(arguments[1]));
            return (arguments[2].IsNull, treatment) switch
            {
                (false, not "") => SqlValue.From(JsonChange.Apply(json, path, arguments[2].Json, mode)),
                (true, "use_json_null") => SqlValue.From(JsonChange.Apply(json, path, JsonValue.Null, mode)),
                (true, "delete_key") => SqlValue.From(JsonChange.Apply(json, path, null, JsonChange.Mode.Remove)),
                (true, "return_target") => arguments[0],
                (true, "raise_exception") => throw new SqlException(SqlState.NullNotAllowed, "JSON value must not be null"),
                _ => throw new SqlException(SqlState.InvalidParameterValue, "null_value_treatment must be \"delete_key\", "
                    + "\"return_target\", \"use_json_null\", or \"raise_exception\""),
            };
        });

    /// <summary>Strips null members from a json text. The remaining values keep their text, without the white space between them.</summary>
    private static void StripNulls(StringBuilder text, string json)
    {
        StackGuard.Check();
        if (JsonParser.Split(json) is not { } parts)
        {
            text.Append(json.AsSpan().Trim());
            return;
        }

        bool isArray = json.AsSpan().TrimStart()[0] == '[';
        text.Append(isArray ? '[' : '{');
        bool isFirst = true;
        foreach ((string? key, string part) in parts)
        {
            if (!isArray && part == "null")
                continue;
            text.Append(isFirst ? "" : ",");
            isFirst = false;
            if (key is not null)
            {
                JsonString.WriteQuoted(text, key);
                text.Append(':');
            }

            StripNulls(text, part);
        }

        text.Append(isArray ? ']' : '}');
    }

    /// <summary>Implements <c>||</c>: two objects are merged, and any other operands are concatenated into one array.</summary>
    private static JsonValue Join(JsonValue left, JsonValue right) => left is JsonObject first && right is JsonObject second
        ? first.With(second)
        : (left as JsonArray ?? new JsonArray([left])).Extend(ItemsOf(right));

    private static IReadOnlyList<JsonValue> ItemsOf(JsonValue value) => value is JsonArray array ? array.Items : [value];

    private static JsonValue Remove(JsonValue value, HashSet<string> keys) => value switch
    {
        JsonObject members => new JsonObject(members.Members.Where(member => !keys.Contains(member.Key))),
        JsonArray array => new JsonArray([.. array.Items.Where(item => item is not JsonString text || !keys.Contains(text.Value))]),
        _ => throw new SqlException(SqlState.InvalidParameterValue, "cannot delete from scalar"),
    };

    private static JsonValue RemoveAt(JsonValue value, long index)
    {
        if (value is not JsonArray array)
            throw new SqlException(SqlState.InvalidParameterValue, value is JsonObject
                ? "cannot delete from object using integer index"
                : "cannot delete from scalar");
        index = index < 0 ? array.Items.Count + index : index;
        return new JsonArray([.. array.Items.Where((_, i) => i != index)]);
    }

    private static JsonValue StripNulls(JsonValue value) => StackGuard.Descend(value) switch
    {
        JsonObject members => new JsonObject(members.Members.Where(member => member.Value.TypeName != "null")
            .Select(member => KeyValuePair.Create(member.Key, StripNulls(member.Value)))),
        JsonArray array => new JsonArray([.. array.Items.Select(StripNulls)]),
        _ => value,
    };

    private static void WritePretty(StringBuilder text, JsonValue value, int depth)
    {
        StackGuard.Check();
        Texts.CheckGrowth(text);
        if (value is not (JsonObject or JsonArray))
        {
            value.Write(text);
            return;
        }

        bool isObject = value is JsonObject;
        text.Append(isObject ? '{' : '[');
        IEnumerable<(string? Key, JsonValue Value)> parts = value is JsonObject members
            ? members.Members.Select(member => ((string?)member.Key, member.Value))
            : ItemsOf(value).Select(item => ((string?)null, item));
        bool isFirst = true;
        foreach ((string? key, JsonValue part) in parts)
        {
            text.Append(isFirst ? "\n" : ",\n").Append(' ', 4 * (depth + 1));
            isFirst = false;
            if (key is not null)
            {
                JsonString.WriteQuoted(text, key);
                text.Append(": ");
            }

            WritePretty(text, part, depth + 1);
        }

        text.Append('\n').Append(' ', 4 * depth).Append(isObject ? '}' : ']');
    }

    // ---- rows

    private static void AddRows(FunctionCatalog catalog)
    {
        catalog.AddRows("json_array_elements(json) json",
            static _ => static (arguments, _) =>
                Parts(arguments, isObject: false).Select(part => new[] { SqlValue.From(part.Text) }), ("value", SqlTypes.Json));
        catalog.AddRows("json_array_elements_text(json) text",
            static _ => static (arguments, _) =>
                Parts(arguments, isObject: false).Select(part => new[] { ToText(part.Text) }), ("value", SqlTypes.Text));
        catalog.AddRows("json_object_keys(json) text",
            static _ => static (arguments, _) => Parts(arguments, isObject: true).Select(part => new[] { SqlValue.From(part.Key!) }));
        catalog.AddRows("json_each(json) record", static _ => static (arguments, _) =>
            Parts(arguments, isObject: true).Select(part => new[] { SqlValue.From(part.Key!), SqlValue.From(part.Text) }), ("key",
                SqlTypes.Text), ("value", SqlTypes.Json));
        catalog.AddRows("json_each_text(json) record", static _ => static (arguments, _) =>
            Parts(arguments, isObject: true).Select(part => new[] { SqlValue.From(part.Key!), ToText(part.Text) }), ("key",
                SqlTypes.Text), ("value", SqlTypes.Text));
        catalog.AddRows("jsonb_array_elements(jsonb) jsonb",
            static _ => static (arguments, _) =>
                Items(arguments[0].Json).Select(item => new[] { SqlValue.From(item) }), ("value", SqlTypes.Jsonb));
        catalog.AddRows("jsonb_array_elements_text(jsonb) text",
            static _ => static (arguments, _) => Items(arguments[0].Json).Select(item => new[] { ToText(item) }), ("value", SqlTypes.Text));
        catalog.AddRows("jsonb_object_keys(jsonb) text",
            static _ => static (arguments, _) => Members(arguments[0].Json).Select(member => new[] { SqlValue.From(member.Key) }));
        catalog.AddRows("jsonb_each(jsonb) record", static _ => static (arguments, _) =>
            Members(arguments[0].Json).Select(member => new[] { SqlValue.From(member.Key), SqlValue.From(member.Value) }), ("key",
                SqlTypes.Text), ("value", SqlTypes.Jsonb));
        catalog.AddRows("jsonb_each_text(jsonb) record", static _ => static (arguments, _) =>
            Members(arguments[0].Json).Select(member => new[] { SqlValue.From(member.Key), ToText(member.Value) }), ("key",
                SqlTypes.Text), ("value", SqlTypes.Text));
    }

    private static List<(string? Key, string Text)> Parts(SqlValue[] arguments, bool isObject)
    {
        bool fits = arguments[0].Text.AsSpan().TrimStart()[0] == (isObject ? '{' : '[');
        return fits ? JsonParser.Split(arguments[0].Text)! : throw WrongKind(isObject);
    }

    private static IReadOnlyList<JsonValue> Items(JsonValue value) =>
        value is JsonArray array ? array.Items : throw WrongKind(isObject: false);

    private static IEnumerable<KeyValuePair<string, JsonValue>> Members(JsonValue value) =>
        value is JsonObject members ? members.Members : throw WrongKind(isObject: true);

    private static SqlException WrongKind(bool isObject) =>
        new(SqlState.InvalidParameterValue, isObject
            ? "cannot deconstruct a non-object"
            : "cannot extract elements from a non-array");
}
