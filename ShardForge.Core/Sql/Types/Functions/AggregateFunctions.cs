using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The aggregate functions (section 9.21 of PostgreSQL's manual). Over no rows, count returns zero and the others return NULL.
/// </summary>
internal static class AggregateFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.AddAggregate("count() int8", static _ => static () => new CountAccumulator());
        catalog.AddAggregate("count(any) int8", static _ => static () => new CountAccumulator());
        AddSums(catalog);
        AddExtremes(catalog);
        catalog.AddAggregate("any_value(anyelement) anyelement",
            static _ => static () => new Fold<SqlValue>(SqlValue.Null,
            static (first, arguments, _) => first.IsNull ? arguments[0] : first, static (first, _) => first)
            { Combine = static (first, later) => first.IsNull ? later : first });
        AddBits(catalog);
        AddCollections(catalog);
        AddJson(catalog);
        StatisticFunctions.AddTo(catalog);
    }

    // ---- sums and averages

    private static void AddSums(FunctionCatalog catalog)
    {
        foreach (string type in new[] { "int2", "int4", "int8", "numeric" })
        {
            bool isInteger = type != "numeric", isNarrow = type is "int2" or "int4";
            catalog.AddAggregate($"sum({type}) {(isNarrow ? "int8" : "numeric")}", _ => () => new ExactSum(isInteger,
                isNarrow ? static (sum, _) => NumberFunctions.Check((Int128)sum.Digits, SqlTypes.Int8) : static (sum, _) =>
                    SqlValue.From(sum)));
            catalog.AddAggregate($"avg({type}) numeric",
                _ => () => new ExactSum(isInteger, static (sum, count) => SqlValue.From(sum / SqlNumeric.From(count))));
        }

        foreach (string type in new[] { "float4", "float8" })
        {
            bool isSingle = type == "float4";
            catalog.AddAggregate($"sum({type}) {type}",
                _ => () => new Fold<double>(-0.0, (sum, arguments, _) => AddFloat(sum, arguments[0], isSingle),
                static (sum, count) => count == 0 ? SqlValue.Null : SqlValue.From(sum)));
            catalog.AddAggregate($"avg({type}) float8",
                static _ => static () => new Fold<double>(0, static (sum, arguments, _) => AddFloat(sum, arguments[0], isSingle: false),
                static (sum, count) => count == 0 ? SqlValue.Null : SqlValue.From(sum / count)));
        }

        catalog.AddAggregate("sum(interval) interval", static _ => static () => new Fold<SqlInterval>(SqlInterval.Zero,
            static (sum, arguments, _) =>
                IntervalMath.Add(sum, arguments[0].Interval), static (sum, count) => count == 0 ? SqlValue.Null : SqlValue.From(sum))
        { Combine = IntervalMath.Add });
        catalog.AddAggregate("avg(interval) interval", static _ => static () => new Fold<SqlInterval>(SqlInterval.Zero,
            static (sum, arguments, _) => IntervalMath.Add(sum, arguments[0].Interval),
            static (sum, count) => count == 0 ? SqlValue.Null : SqlValue.From(IntervalMath.Divide(sum, count)))
        { Combine = IntervalMath.Add });
    }

    // ---- min and max

    private static void AddExtremes(FunctionCatalog catalog)
    {
        string[] types =
        [
            "int2", "int4", "int8", "float4", "float8", "numeric", "oid", "text", "bpchar", "date", "time", "timetz", "timestamp",
                "timestamptz",
            "interval", "anyarray", "anyenum", "inet", "xid8", "tid", "money",
        ];
        foreach (string type in types)
        {
            catalog.AddAggregate($"min({type}) {type}", static bound => () => new MinMaxAccumulator(bound[0], -1));
            catalog.AddAggregate($"max({type}) {type}", static bound => () => new MinMaxAccumulator(bound[0], 1));
        }
    }

    // ---- bitwise and boolean aggregates

    private static void AddBits(FunctionCatalog catalog)
    {
        foreach (string type in new[] { "int2", "int4", "int8" })
        {
            AddInteger(catalog, $"bit_and({type}) {type}", -1, static (left, right) => left & right);
            AddInteger(catalog, $"bit_or({type}) {type}", 0, static (left, right) => left | right);
            AddInteger(catalog, $"bit_xor({type}) {type}", 0, static (left, right) => left ^ right);
        }

        AddInteger(catalog, "bool_and(bool) bool", 1, static (left, right) => left & right);
        AddInteger(catalog, "every(bool) bool", 1, static (left, right) => left & right);
        AddInteger(catalog, "bool_or(bool) bool", 0, static (left, right) => left | right);
    }

    private static void AddInteger(FunctionCatalog catalog, string signature, long start, Func<long, long, long> combine) =>
        catalog.AddAggregate(signature, _ => () => new Fold<long>(start, (all, arguments, _) => combine(all, arguments[0].Integer),
            static (all, count) => count == 0 ? SqlValue.Null : SqlValue.From(all))
        { Combine = combine });

    // ---- string_agg and array_agg

    private static void AddCollections(FunctionCatalog catalog)
    {
        catalog.AddAggregate("string_agg(text, text) text", static _ => static () => new Fold<StringBuilder?>(null,
            static (text, arguments, _) =>
                (text is null ? new StringBuilder() : text.Append(arguments[1].IsNull ? "" : arguments[1].Text)).Append(arguments[0].Text),
            static (text, _) => text is null ? SqlValue.Null : SqlValue.From(text.ToString())));
        catalog.AddAggregate("string_agg(bytea, bytea) bytea",
            static _ => static () => new Fold<List<byte>?>(null, static (bytes, arguments, _) =>
        {
            if (bytes is not null && !arguments[1].IsNull)
                bytes.AddRange(arguments[1].Bytes);
            bytes ??= [];
            bytes.AddRange(arguments[0].Bytes);
            return bytes;
        }, static (bytes, _) => bytes is null ? SqlValue.Null : SqlValue.From(bytes.ToArray())));
        catalog.AddAggregate("array_agg(anynonarray) anyarray", static types => () => new Fold<List<SqlValue>>([], Collect,
            (values, count) => count == 0 ? SqlValue.Null : SqlValue.From(SqlArray.Of(types[0], [.. values])))
        { TakesNulls = true });
        catalog.AddAggregate("array_agg(anyarray) anyarray", static types => () => new Fold<List<SqlValue>>([], Collect,
            (values, count) => count == 0 ? SqlValue.Null : SqlValue.From(Stack(types[0].Element!, values)))
        { TakesNulls = true });
    }

    private static List<SqlValue> Collect(List<SqlValue> values, ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        values.Add(arguments[0]);
        return values;
    }

    private static double AddFloat(double sum, SqlValue value, bool isSingle) =>
        NumberFunctions.Check(sum + value.Float, [SqlValue.From(sum), value], isSingle).Float;

    /// <summary>Stacks arrays of the same shape into an array with one more dimension.</summary>
    private static SqlArray Stack(SqlType element, List<SqlValue> arrays)
    {
        if (arrays.Exists(array => array.IsNull))
            throw new SqlException(SqlState.NullNotAllowed, "cannot accumulate null arrays");
        SqlArray first = arrays[0].Array;
        if (first.Lengths.Length == 0)
            throw new SqlException(SqlState.ArraySubscriptError, "cannot accumulate empty arrays");
        if (arrays.Exists(array => !array.Array.Lengths.AsSpan().SequenceEqual(first.Lengths)
            || !array.Array.LowerBounds.AsSpan().SequenceEqual(first.LowerBounds)))
            throw new SqlException(SqlState.ArraySubscriptError, "cannot accumulate arrays of different dimensionality");
        return new SqlArray(element, [arrays.Count, .. first.Lengths], [1, .. first.LowerBounds],
            [.. arrays.SelectMany(array => array.Array.Elements)]);
    }

    // ---- JSON

    private static void AddJson(FunctionCatalog catalog)
    {
        AddJson(catalog, "agg(anyelement)", "[", "]", static (text, types, arguments, context) =>
        {
            // As in PostgreSQL, each record or array after the first starts on a new line.
            bool breaks = text.Length > 1 && !arguments[0].IsNull && (types[0].IsRow || types[0].IsArray);
            JsonWriter.Write(text.Append(breaks ? "\n " : ""), types[0], arguments[0], context);
        });
        AddJson(catalog, "object_agg(any, any)", "{ ", " }", static (text, types, arguments, context) =>
            JsonWriter.WriteMember(text, types[0], arguments[0], types[1], arguments[1], context));
        foreach (bool isJsonb in (bool[])[false, true])
        {
            AddJson(catalog, "agg_strict(anyelement)",
                new(IsObject: false, SkipsNulls: true, HasUniqueKeys: false, isJsonb));
            AddJson(catalog, "object_agg_strict(any, any)",
                new(IsObject: true, SkipsNulls: true, HasUniqueKeys: false, isJsonb));
            AddJson(catalog, "object_agg_unique(any, any)",
                new(IsObject: true, SkipsNulls: false, HasUniqueKeys: true, isJsonb));
            AddJson(catalog, "object_agg_unique_strict(any, any)",
                new(IsObject: true, SkipsNulls: true, HasUniqueKeys: true, isJsonb));
        }
    }

    private static void AddJson(FunctionCatalog catalog, string signature, JsonBuildForm form)
    {
        string type = form.IsJsonb ? "jsonb" : "json";
        catalog.AddAggregate($"{type}_{signature} {type}", types => () => new Fold<JsonCollector>(new(form, isAggregate: true),
            (all, arguments, context) =>
            {
                all.Add(types[0], arguments[0], types[^1], arguments[^1], context);
                return all;
            }, static (all, count) => count == 0 ? SqlValue.Null : all.ToValue())
        { TakesNulls = true });
    }

    private delegate void JsonPart(StringBuilder text, IReadOnlyList<SqlType> types, ReadOnlySpan<SqlValue> arguments,
        EvaluationContext context);

    private static void AddJson(FunctionCatalog catalog, string signature, string open, string close, JsonPart write)
    {
        foreach (string type in new[] { "json", "jsonb" })
        {
            catalog.AddAggregate($"{type}_{signature} {type}", types => () => new Fold<StringBuilder?>(null, (text, arguments, context) =>
            {
                text = text is null ? new StringBuilder(open) : text.Append(", ");
                write(text, types, arguments, context);
                return text;
            }, (text, _) => text is null ? SqlValue.Null : type == "json"
                ? SqlValue.From(text.ToString() + close)
                : SqlValue.From(JsonParser.Parse(text.ToString() + close)))
            { TakesNulls = true });
        }
    }
}

/// <summary>An accumulator that is defined by an initial state, a transition function and a final function.</summary>
internal sealed class Fold<TState>(TState start, Fold<TState>.Step add, Func<TState, long, SqlValue> finish) : Accumulator
{
    private readonly Step _add = add;
    private readonly Func<TState, long, SqlValue> _finish = finish;
    private TState _state = start;
    private long _count;

    public delegate TState Step(TState state, ReadOnlySpan<SqlValue> arguments, EvaluationContext context);

    /// <summary>Whether rows whose first argument is NULL are accumulated. By default they are skipped.</summary>
    public bool TakesNulls { get; init; }

    /// <summary>
    /// Combines two states, or is null if they cannot be combined exactly. Only for states that are not modified in place.
    /// </summary>
    public Func<TState, TState, TState>? Combine { get; init; }

    public override bool CanAppend => Combine is not null;

    public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        if (!TakesNulls && arguments[0].IsNull)
            return;
        _count++;
        _state = _add(_state, arguments, context);
    }

    public override void Append(Accumulator later)
    {
        Fold<TState> other = (Fold<TState>)later;
        (_state, _count) = (Combine!(_state, other._state), _count + other._count);
    }

    public override SqlValue GetResult() => _finish(_state, _count);
}
