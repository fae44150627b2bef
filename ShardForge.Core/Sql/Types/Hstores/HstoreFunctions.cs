using System.Text;
using System.Text.RegularExpressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Types.Hstores;

/// <summary>The extension hstore: sets of keys with text values.</summary>
internal static partial class HstoreFunctions
{
    public static readonly SqlType Type = BuiltInExtension.DefineType("hstore", 15_010, new HstoreFormat());

    public static BuiltInExtension Extension { get; } = new("hstore", "1.8", "data type for storing sets of (key, value) pairs", AddTo)
    {
        Types = [Type],
        Casts =
        [
            new(SqlTypes.Text.Array, Type, CastContext.Explicit, static (arguments, _) => FromArray(arguments[0].Array)),
            new(Type, SqlTypes.Json, CastContext.Explicit, static (arguments, _) => Text(ToJson(arguments[0]))),
            new(Type, SqlTypes.Jsonb, CastContext.Explicit, static (arguments, _) => SqlValue.From(JsonParser.Parse(ToJson(arguments[0])))),
        ],
        OperatorClasses =
        [
            new("btree_hstore_ops", "btree", Type, IsDefault: true), new("hash_hstore_ops", "hash", Type, IsDefault: true),
            new("gin_hstore_ops", "gin", Type, IsDefault: true), new("gist_hstore_ops", "gist", Type, IsDefault: true),
        ],
    };

    [GeneratedRegex(@"\A-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?\z", RegexOptions.None, matchTimeoutMilliseconds: -1)]
    private static partial Regex JsonNumber { get; }

    /// <summary>Whether a function fills a row from an hstore, so that the domains of the row's fields must be checked.</summary>
    public static bool Populates(string? extension, string function) => extension == "hstore" && function is "populate_record" or "#=";

    /// <summary>Implements <c>h['key'] = value</c>. The arguments are the old value, the new part and the subscript.</summary>
    public static SqlValue Assign(ReadOnlySpan<SqlValue> arguments) => arguments[2].IsNull
        ? throw new SqlException(SqlState.NullNotAllowed, "hstore subscript in assignment must not be null")
        : Hstore.From([(arguments[2].Text, arguments[1].Text), .. arguments[0].IsNull ? [] : PairsOf(arguments[0])]);

    /// <summary>Writes a JSON object. If <paramref name="isLoose"/>, values that look like numbers or booleans become such.</summary>
    public static string ToJson(SqlValue hstore, bool isLoose = false)
    {
        StringBuilder json = new("{");
        foreach ((string key, string? value) in PairsOf(hstore))
        {
            JsonString.WriteQuoted(json.Append(json.Length > 1 ? ", " : ""), key);
            if (value is null || (isLoose && (value is "t" or "f" || JsonNumber.IsMatch(value))))
                json.Append(": ").Append(value switch { null => "null", "t" => "true", "f" => "false", _ => value });
            else
                JsonString.WriteQuoted(json.Append(": "), value);
            Texts.CheckGrowth(json);
        }

        return json.Append('}').ToString();
    }

    private static void AddTo(FunctionCatalog table)
    {
        AddLookups(table);
        AddChanges(table);
        AddConstructors(table);
        AddConversions(table);
        foreach ((string symbol, string name, int[] signs) in new (string, string, int[])[]
        {
            ("=", "eq", [0]), ("<>", "ne", [-1, 1]),
            ("#<#", "lt", [-1]), ("#<=#", "le", [-1, 0]), ("#>#", "gt", [1]), ("#>=#", "ge", [0, 1]),
        })
        {
            table.AddWithOperator(symbol, $"hstore_{name}(hstore, hstore) bool",
                (arguments, _) => Flag(signs.Contains(Compare(arguments))));
        }

        table.Add("hstore_cmp(hstore, hstore) int4", static (arguments, _) => Number(Compare(arguments)));

        static int Compare(ReadOnlySpan<SqlValue> arguments) => Math.Sign(Type.Format.Compare(arguments[0], arguments[1]));
    }

    private static (string Key, string? Value)[] PairsOf(SqlValue hstore) => Hstore.Of(hstore).Pairs;

    private static IEnumerable<string> KeysIn(SqlValue array) =>
        array.Array.Elements.Where(static each => !each.IsNull).Select(static each => each.Text);

    private static SqlValue Fetch(SqlValue hstore, SqlValue key) =>
        !key.IsNull && Hstore.Of(hstore).TryGet(key.Text, out string? value) ? Text(value) : SqlValue.Null;

    private static Func<string, bool> HasKeyIn(SqlValue hstore) => key => Hstore.Of(hstore).TryGet(key, out _);

    private static SqlValue Contains(SqlValue whole, SqlValue part) =>
        Flag(System.Array.TrueForAll(PairsOf(part), pair => Hstore.Of(whole).TryGet(pair.Key, out string? value) && value == pair.Value));

    private static void AddLookups(FunctionCatalog table)
    {
        table.AddWithOperator("->", "fetchval(hstore, text) text", static (arguments, _) => Fetch(arguments[0], arguments[1]));
        table.AddWithOperator("->", "slice_array(hstore, text[]) text[]", static (arguments, _) =>
        {
            (SqlValue hstore, SqlArray keys) = (arguments[0], arguments[1].Array);
            return SqlValue.From(keys with { Elements = System.Array.ConvertAll(keys.Elements, key => Fetch(hstore, key)) });
        });
        table.AddWithOperator("?", "exist(hstore, text) bool", static (arguments, _) => Flag(HasKeyIn(arguments[0])(arguments[1].Text)));
        table.Add("isexists(hstore, text) bool", static (arguments, _) => Flag(HasKeyIn(arguments[0])(arguments[1].Text)));
        table.AddWithOperator("?|", "exists_any(hstore, text[]) bool",
            static (arguments, _) => Flag(KeysIn(arguments[1]).Any(HasKeyIn(arguments[0]))));
        table.AddWithOperator("?&", "exists_all(hstore, text[]) bool",
            static (arguments, _) => Flag(KeysIn(arguments[1]).All(HasKeyIn(arguments[0]))));
        foreach (string name in (string[])["defined", "isdefined"])
            table.Add($"{name}(hstore, text) bool", static (arguments, _) => Flag(!Fetch(arguments[0], arguments[1]).IsNull));
        table.AddWithOperator("@>", "hs_contains(hstore, hstore) bool", static (arguments, _) => Contains(arguments[0], arguments[1]));
        table.AddWithOperator("<@", "hs_contained(hstore, hstore) bool", static (arguments, _) => Contains(arguments[1], arguments[0]));
    }

    private static void AddChanges(FunctionCatalog table)
    {
        table.AddWithOperator("||", "hs_concat(hstore, hstore) hstore",
            static (arguments, _) => Hstore.From([.. PairsOf(arguments[1]), .. PairsOf(arguments[0])]));
        table.AddWithOperator("-", "delete(hstore, text) hstore", static (arguments, _) => Without(arguments[0], [arguments[1].Text]));
        table.AddWithOperator("-", "delete(hstore, text[]) hstore", static (arguments, _) => Without(arguments[0], KeysIn(arguments[1])));
        table.AddWithOperator("-", "delete(hstore, hstore) hstore",
            static (arguments, _) => Hstore.From(PairsOf(arguments[0]).Except(PairsOf(arguments[1]))));
        table.Add("slice(hstore, text[]) hstore", static (arguments, _) =>
            Hstore.From(PairsOf(arguments[0]).IntersectBy(KeysIn(arguments[1]), static pair => pair.Key, StringComparer.Ordinal)));

        static SqlValue Without(SqlValue hstore, IEnumerable<string> keys) =>
            Hstore.From(PairsOf(hstore).ExceptBy(keys, static pair => pair.Key, StringComparer.Ordinal));
    }

    private static void AddConstructors(FunctionCatalog table)
    {
        foreach (string name in (string[])["hstore", "tconvert"])
        {
            table.AddNullable($"{name}(text, text) hstore",
                static (arguments, _) => arguments[0].IsNull ? SqlValue.Null : Hstore.From([(arguments[0].Text, arguments[1].Text)]));
        }

        table.Add("hstore(text[]) hstore", static (arguments, _) => FromArray(arguments[0].Array));
        table.AddNullable("hstore(text[], text[]) hstore", static (arguments, _) =>
            arguments[0].IsNull ? SqlValue.Null : FromArrays(arguments[0].Array, arguments[1].IsNull ? null : arguments[1].Array));
        table.AddBound("hstore(record) hstore", static types => (arguments, context) => FromRow(types[0], arguments[0], context),
            isStrict: false);
        table.AddBound("populate_record(anyelement, hstore) anyelement", BindPopulate, isStrict: false);
        table.AddBoundOperator("#=(anyelement, hstore) anyelement", BindPopulate, isStrict: false);
    }

    private static SqlValue FromArray(SqlArray array) => array.Lengths switch
    {
        [] or [_, 2] => FromPairs(array.Elements.Chunk(2).Select(static pair => (pair[0], pair[1]))),
        [int length] => length % 2 == 0 ? FromArray(array with { Lengths = [length / 2, 2] })
            : throw BadShape("array must have even number of elements"),
        _ => throw BadShape(array.Lengths.Length == 2 ? "array must have two columns" : "wrong number of array subscripts"),
    };

    private static SqlValue FromArrays(SqlArray keys, SqlArray? values) =>
        keys.Lengths.Length > 1 || values?.Lengths.Length > 1 ? throw BadShape("wrong number of array subscripts")
        : values is not null && !(keys.Lengths.SequenceEqual(values.Lengths) && keys.LowerBounds.SequenceEqual(values.LowerBounds))
            ? throw BadShape("arrays must have same bounds")
        : FromPairs(keys.Elements.Zip(values?.Elements ?? new SqlValue[keys.Elements.Length]));

    private static SqlValue FromPairs(IEnumerable<(SqlValue Key, SqlValue Value)> pairs) =>
        Hstore.From(pairs.Select(static pair => (pair.Key.IsNull ? throw Hstore.NullKey() : pair.Key.Text, (string?)pair.Value.Text)));

    private static SqlException BadShape(string message) => new(SqlState.ArraySubscriptError, message);

    /// <summary>Returns the fields of a row type. An anonymous record has them only in its value.</summary>
    private static IReadOnlyList<TypeField> FieldsOf(SqlType type, SqlValue row) => !type.IsRow
        ? throw new SqlException(SqlState.DatatypeMismatch, "first argument must be a rowtype")
        : type.Fields ?? (row.IsNull ? throw new SqlException(SqlState.WrongObjectType, "record type has not been registered")
            : [.. row.Record.Types.Select((field, i) => new TypeField(row.Record.Names?[i] ?? $"f{i + 1}", field, TypeModifier.None))]);

    private static SqlValue FromRow(SqlType type, SqlValue row, EvaluationContext context) => Hstore.From(FieldsOf(type, row).Select(
        (field, i) => (field.Name, row.IsNull || row.Record.Values[i].IsNull
            ? null : field.Type.Format.Format(row.Record.Values[i], context))));

    private static FunctionBody BindPopulate(IReadOnlyList<SqlType> types) => (arguments, context) =>
    {
        IReadOnlyList<TypeField> fields = FieldsOf(types[0], arguments[0]);
        if (arguments[1].IsNull)
            return arguments[0];
        SqlValue[] row = arguments[0].IsNull ? new SqlValue[fields.Count] : [.. arguments[0].Record.Values];
        for (int i = 0; i < row.Length; i++)
        {
            (SqlType type, int modifier) = (fields[i].Type.Base, fields[i].Type.ModifierOr(fields[i].Modifier));
            if (Hstore.Of(arguments[1]).TryGet(fields[i].Name, out string? text))
                row[i] = text is null
                    ? SqlValue.Null : TypeModifier.Apply(type, type.Format.Parse(text, modifier, context), modifier, isExplicit: false);
        }

        return (types[0].Format as RowTypeFormat ?? new RowTypeFormat(fields)).Create(row);
    };

    private static void AddConversions(FunctionCatalog table)
    {
        table.Add("akeys(hstore) text[]", static (arguments, _) => ToArray(RowsOf(arguments[0]).Select(static row => row[0])));
        table.Add("avals(hstore) text[]", static (arguments, _) => ToArray(RowsOf(arguments[0]).Select(static row => row[1])));
        table.AddRows("skeys(hstore) text", static _ => static (arguments, _) => RowsOf(arguments[0]).Select(static row => row[..1]));
        table.AddRows("svals(hstore) text", static _ => static (arguments, _) => RowsOf(arguments[0]).Select(static row => row[1..]));
        table.AddRows("each(hs hstore) record", static _ => static (arguments, _) => RowsOf(arguments[0]),
            ("key", SqlTypes.Text), ("value", SqlTypes.Text));
        table.AddWithOperator("%%", "hstore_to_array(hstore) text[]", static (arguments, _) => Flatten(arguments[0]));
        table.AddWithOperator("%#", "hstore_to_matrix(hstore) text[]", static (arguments, _) => Flatten(arguments[0]).Array is
        { Lengths: [int length] } flat ? SqlValue.From(flat with { Lengths = [length / 2, 2], LowerBounds = [1, 1] }) : ToArray([]));
        foreach ((string suffix, bool isLoose) in new[] { ("", false), ("_loose", true) })
        {
            table.Add($"hstore_to_json{suffix}(hstore) json", (arguments, _) => Text(ToJson(arguments[0], isLoose)));
            table.Add($"hstore_to_jsonb{suffix}(hstore) jsonb",
                (arguments, _) => SqlValue.From(JsonParser.Parse(ToJson(arguments[0], isLoose))));
        }

        static IEnumerable<SqlValue[]> RowsOf(SqlValue hstore) =>
            PairsOf(hstore).Select(static pair => new[] { Text(pair.Key), Text(pair.Value) });

        static SqlValue ToArray(IEnumerable<SqlValue> texts) => Cell.Array(SqlTypes.Text, texts);

        static SqlValue Flatten(SqlValue hstore) => ToArray(RowsOf(hstore).SelectMany(static row => row));
    }
}
