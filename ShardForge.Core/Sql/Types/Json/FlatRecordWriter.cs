using System.Text;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Hstores;

namespace ShardForge.Sql.Types.Json;

/// <summary>Converts rows of scalars straight to the canonical text of <c>jsonb</c>, without parsing. Thread-safe.</summary>
internal sealed class FlatRecordWriter
{
    private Layout? _last;

    /// <summary><paramref name="Order"/> has the fields in the order of their keys, and is null if the row is not flat.</summary>
    private sealed record Layout(object Types, object? Names, int[]? Order);

    /// <returns>The object, or null if a field is a container or has no name of its own.</returns>
    public JsonObject? TryConvert(SqlRecord record, EvaluationContext context)
    {
        if (_last is not { } layout || !ReferenceEquals(layout.Types, record.Types) || !ReferenceEquals(layout.Names, record.Names))
            _last = layout = new Layout(record.Types, record.Names, FindOrder(record));
        if (layout.Order is not { } order)
            return null;
        StringBuilder text = new("{", 32 * order.Length);
        foreach (int i in order)
        {
            JsonString.WriteQuoted(text.Append(text.Length > 1 ? ", " : ""), record.Names![i]);
            text.Append(": ");
            if (record.Types[i] is { Category: TypeCategory.Numeric, Format: not (IntegerFormat or NumericFormat) })
                JsonParser.Parse(JsonWriter.ToJson(record.Types[i], record.Values[i], context)).Write(text);
            else
                JsonWriter.Write(text, record.Types[i], record.Values[i], context);
        }

        return new JsonObject(Texts.ToUtf8(text.Append('}').ToString()));
    }

    private static int[]? FindOrder(SqlRecord record)
    {
        if (record.Names is not { } names || !record.Types.All(IsScalar))
            return null;
        if (names.Distinct(StringComparer.Ordinal).Count() != record.Values.Length)
            return null;
        return [.. Enumerable.Range(0, record.Values.Length).OrderBy(i => Encoding.UTF8.GetByteCount(names[i]))
            .ThenBy(i => names[i], Comparer<string>.Create(static (left, right) => Texts.Compare(left, right)))];
    }

    private static bool IsScalar(SqlType type) =>
        type is { IsRow: false, Element: null, Format: not HstoreFormat } && type.Base != SqlTypes.Json && type.Base != SqlTypes.Jsonb;
}
