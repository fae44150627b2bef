using System.Buffers;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Ranges;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>
/// The order-preserving key encoding of arrays, composite values, ranges, jsonb and timetz. A key embeds these bytes like a bytea. They are
/// never decoded, because the row also stores the value.
/// </summary>
/// <remarks><code>
/// array       (1 | element) … | 0 | dimensions | lengths | lower bounds          every part as in KeyEncoding
/// composite   (position | field) for each that is not NULL | FF                  so adding a field changes no key
/// range       0 if empty, else 1 | lower bound | upper bound
/// multirange  as an array of its ranges
/// jsonb       rank of the kind | scalar, or count and members
/// </code></remarks>
internal static class ContainerKey
{
    public static byte[] Of(SqlType type, SqlValue value)
    {
        ArrayBufferWriter<byte> key = new();
        if ((type.Element ?? type.MemberRange) is { } element)
            AppendArray(key, element, value.Array);
        else if (type.Fields is { } fields)
            AppendFields(key, fields, value.Record.Values);
        else if (type.RangeElement is { } bound)
            AppendRange(key, bound, value.Range);
        else if (type == SqlTypes.TimeTz)
            Append(key, value.TimeWithZone.Microseconds + (value.TimeWithZone.SecondsWest * 1_000_000L), value.TimeWithZone.SecondsWest);
        else
            AppendJson(key, value.Json);
        return key.WrittenSpan.ToArray();
    }

    private static void Append(ArrayBufferWriter<byte> key, params ReadOnlySpan<long> numbers)
    {
        foreach (long number in numbers)
            KeyEncoding.AppendInteger(key, number);
    }

    private static void AppendValue(ArrayBufferWriter<byte> key, long mark, SqlType type, SqlValue value)
    {
        Append(key, mark);
        KeyEncoding.Append(key, KeyColumn.Ascending(type), value);
    }

    private static void AppendArray(ArrayBufferWriter<byte> key, SqlType element, SqlArray array)
    {
        foreach (SqlValue each in array.Elements)
            AppendValue(key, 1, element, each);
        Append(key, [0, array.Lengths.Length, .. array.Lengths, .. array.LowerBounds]);
    }

    private static void AppendFields(ArrayBufferWriter<byte> key, IReadOnlyList<TypeField> fields, SqlValue[] values)
    {
        for (int i = 0; i < values.Length; i++)
        {
            if (!values[i].IsNull)
                AppendValue(key, i, fields[i].Type.Base, values[i]);
        }

        key.Write([byte.MaxValue]);
    }

    private static void AppendRange(ArrayBufferWriter<byte> key, SqlType element, SqlRange range)
    {
        Append(key, range.IsEmpty ? 0 : 1);
        foreach (RangeBound bound in range.IsEmpty ? [] : (RangeBound[])[range.Lower, range.Upper])
        {
            AppendValue(key, bound.Value.IsNull && bound.IsLower ? 0 : 1, element, bound.Value);
            Append(key, bound.Value.IsNull || bound.IsInclusive == bound.IsLower ? 0 : 1);
        }
    }

    private static void AppendJson(ArrayBufferWriter<byte> key, JsonValue value)
    {
        StackGuard.Check();
        switch (value)
        {
            case JsonString text:
                AppendValue(key, 1, SqlTypes.Text, SqlValue.From(text.Value));
                break;
            case JsonNumber number:
                AppendValue(key, 2, SqlTypes.Numeric, SqlValue.From(number.Value));
                break;
            case JsonBoolean flag:
                Append(key, 3, flag.Value ? 1 : 0);
                break;
            case JsonArray array:
                Append(key, 4, array.Items.Count);
                foreach (JsonValue item in array.Items)
                    AppendJson(key, item);
                break;
            case JsonObject members:
                Append(key, 5, members.Count);
                foreach ((string name, JsonValue member) in members.Members)
                {
                    AppendValue(key, 1, SqlTypes.Text, SqlValue.From(name));
                    AppendJson(key, member);
                }

                break;
            default:
                Append(key, 0);
                break;
        }
    }
}
