using System.Buffers;
using System.Numerics;
using ShardForge.Common;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Ranges;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>
/// Serializes rows for temporary files without knowing their types. Only the instance that wrote the bytes can read them.
/// </summary>
/// <remarks><code>
/// row     | count | value … |                                                       numbers are zigzag varints
/// value   | tag | inline bits, unless NULL | payload by tag |
/// </code>
/// Objects that many values share, such as a numeric's scale or an array's element type, stay in a table in memory and are written as an
/// index into it.
/// </remarks>
internal sealed class SpillCodec(StatementMemory.Share memory)
{
    private const int SharedObjectBytes = 128;

    private static readonly object s_inline = SqlValue.From(0L).Reference!;

    private readonly Dictionary<object, int> _numbers = new(ReferenceEqualityComparer.Instance);
    private readonly List<object> _shared = [];

    private enum Tag
    {
        Null,
        Inline,
        Shared,
        Text,
        Bytes,
        Uuid,
        LargeNumeric,
        Interval,
        TimeWithZone,
        Json,
        Array,
        Record,
        Range,
        Unread,
    }

    public void WriteRow(ArrayBufferWriter<byte> output, ReadOnlySpan<SqlValue> row)
    {
        WriteNumbers(output, row.Length);
        foreach (SqlValue value in row)
        {
            if (value.IsNull)
                WriteNumbers(output, (long)Tag.Null);
            else if (ReferenceEquals(value.Reference, s_inline))
                WriteNumbers(output, (long)Tag.Inline, value.Integer);
            else
                WriteObject(output, value);
        }
    }

    private void WriteObject(ArrayBufferWriter<byte> output, SqlValue value)
    {
        long bits = value.Integer;
        switch (value.Reference)
        {
            case string text:
                WriteText(output, Tag.Text, bits, text);
                break;
            case JsonValue json:
                WriteText(output, Tag.Json, bits, json.ToString());
                break;
            case byte[] bytes:
                WriteBytes(output, Tag.Bytes, bits, bytes);
                break;
            case Guid uuid:
                WriteBytes(output, Tag.Uuid, bits, uuid.ToByteArray());
                break;
            case SqlInterval interval:
                WriteNumbers(output, (long)Tag.Interval, bits, interval.Microseconds, interval.Days, interval.Months);
                break;
            case TimeWithZone time:
                WriteNumbers(output, (long)Tag.TimeWithZone, bits, time.Microseconds, time.SecondsWest);
                break;
            case SqlArray array:
                WriteNumbers(output, (long)Tag.Array, bits, NumberOf(array.ElementType), array.Lengths.Length);
                for (int i = 0; i < array.Lengths.Length; i++)
                    WriteNumbers(output, array.Lengths[i], array.LowerBounds[i]);
                WriteRow(output, array.Elements);
                break;
            case SqlRecord record:
                WriteNumbers(output, (long)Tag.Record, bits, NumberOf(record.Types), record.Names is null ? -1 : NumberOf(record.Names));
                WriteRow(output, record.Values);
                break;
            case SqlRange range:
                WriteNumbers(output, (long)Tag.Range, bits);
                WriteRow(output, [range.Lower.Value, SqlValue.From(range.Lower.IsInclusive), range.Upper.Value,
                    SqlValue.From(range.Upper.IsInclusive), SqlValue.From(range.IsEmpty)]);
                break;
            case UnreadValue unread:
                WriteNumbers(output, (long)Tag.Unread, bits, unread.Pointer.ColumnId, LargeValue.PointerBytes);
                unread.Pointer.Write(output);
                WriteNumbers(output, NumberOf(unread.Type), unread.RowKey.Length);
                output.Write(unread.RowKey);
                WriteRow(output, [.. unread.Parts.Select(static part => new SqlValue(part.First, part.Bytes))]);
                break;
            case not null when value.Numeric.IsLarge:
                WriteBytes(output, Tag.LargeNumeric, value.Numeric.DecimalPlaces, value.Numeric.Digits.ToByteArray());
                break;
            default:
                WriteNumbers(output, (long)Tag.Shared, bits, NumberOf(value.Reference!));
                break;
        }
    }

    private int NumberOf(object shared)
    {
        if (_numbers.TryGetValue(shared, out int number))
            return number;
        memory.Add(SharedObjectBytes);
        _shared.Add(shared);
        return _numbers[shared] = _shared.Count - 1;
    }

    private static void WriteText(ArrayBufferWriter<byte> output, Tag tag, long bits, string text)
    {
        int length = System.Text.Encoding.UTF8.GetByteCount(text);
        WriteNumbers(output, (long)tag, bits, length);
        output.Advance(System.Text.Encoding.UTF8.GetBytes(text, output.GetSpan(length)));
    }

    private static void WriteBytes(ArrayBufferWriter<byte> output, Tag tag, long bits, byte[] bytes)
    {
        WriteNumbers(output, (long)tag, bits, bytes.Length);
        output.Write(bytes);
    }

    private static void WriteNumbers(ArrayBufferWriter<byte> output, params ReadOnlySpan<long> numbers)
    {
        foreach (long number in numbers)
            output.Advance(Varint.Write(output.GetSpan(Varint.Bytes64Max), (ulong)((number << 1) ^ (number >> 63))));
    }

    /// <summary>Reads one row and advances the span. The caller must have verified the checksum.</summary>
    public SqlValue[] ReadRow(ref ReadOnlySpan<byte> rest)
    {
        SqlValue[] row = new SqlValue[ReadNumber(ref rest)];
        for (int i = 0; i < row.Length; i++)
        {
            Tag tag = (Tag)ReadNumber(ref rest);
            if (tag == Tag.Null)
                continue;
            long bits = ReadNumber(ref rest);
            row[i] = tag == Tag.LargeNumeric
                ? SqlValue.From(SqlNumeric.Create(new BigInteger(ReadBytes(ref rest)), (int)bits))
                : new SqlValue(bits, ReadObject(tag, ref rest));
        }

        return row;
    }

    private object ReadObject(Tag tag, ref ReadOnlySpan<byte> rest) => tag switch
    {
        Tag.Inline => s_inline,
        Tag.Text => System.Text.Encoding.UTF8.GetString(ReadBytes(ref rest)),
        Tag.Json => JsonText.Read(ReadBytes(ref rest)),
        Tag.Bytes => ReadBytes(ref rest).ToArray(),
        Tag.Uuid => new Guid(ReadBytes(ref rest)),
        Tag.Interval => new SqlInterval(ReadNumber(ref rest), (int)ReadNumber(ref rest), (int)ReadNumber(ref rest)),
        Tag.TimeWithZone => new TimeWithZone(ReadNumber(ref rest), (int)ReadNumber(ref rest)),
        Tag.Array => ReadArray(ref rest),
        Tag.Record => ReadRecord(ref rest),
        Tag.Range => ToRange(ReadRow(ref rest)),
        Tag.Unread => new UnreadValue(
            LargeValue.Read((int)ReadNumber(ref rest), ReadBytes(ref rest)), (SqlType)ReadShared(ref rest)!, ReadBytes(ref rest).ToArray())
        {
            Parts = Array.ConvertAll(ReadRow(ref rest), static part => ((int)part.Integer, part.Bytes)),
        },
        _ => ReadShared(ref rest)!,
    };

    private SqlArray ReadArray(ref ReadOnlySpan<byte> rest)
    {
        SqlType element = (SqlType)ReadShared(ref rest)!;
        int[] lengths = new int[ReadNumber(ref rest)];
        int[] lowerBounds = new int[lengths.Length];
        for (int i = 0; i < lengths.Length; i++)
            (lengths[i], lowerBounds[i]) = ((int)ReadNumber(ref rest), (int)ReadNumber(ref rest));
        return new SqlArray(element, lengths, lowerBounds, ReadRow(ref rest));
    }

    private SqlRecord ReadRecord(ref ReadOnlySpan<byte> rest)
    {
        IReadOnlyList<SqlType> types = (IReadOnlyList<SqlType>)ReadShared(ref rest)!;
        IReadOnlyList<string>? names = (IReadOnlyList<string>?)ReadShared(ref rest);
        return new SqlRecord(types, ReadRow(ref rest)) { Names = names };
    }

    private static SqlRange ToRange(SqlValue[] parts) => new(new RangeBound(parts[0], parts[1].Boolean, IsLower: true),
        new RangeBound(parts[2], parts[3].Boolean, IsLower: false), parts[4].Boolean);

    private object? ReadShared(ref ReadOnlySpan<byte> rest) => ReadNumber(ref rest) is >= 0 and long number ? _shared[(int)number] : null;

    private static ReadOnlySpan<byte> ReadBytes(ref ReadOnlySpan<byte> rest)
    {
        int length = (int)ReadNumber(ref rest);
        ReadOnlySpan<byte> bytes = rest[..length];
        rest = rest[length..];
        return bytes;
    }

    private static long ReadNumber(ref ReadOnlySpan<byte> rest)
    {
        bool isRead = Varint.TryRead(rest, out ulong zigzag, out int length);
        Invariant.Check(isRead);
        rest = rest[length..];
        return (long)(zigzag >> 1) ^ -(long)(zigzag & 1);
    }
}
