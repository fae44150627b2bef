using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>The stored format of a row's non-key columns.</summary>
/// <remarks><code>
/// format 1 | xmin 4 | number of values | number of NULLs | ids of values | ids of NULLs | end offsets of values | values
/// 'Ann' in column 2, 12.50 in column 3, written by transaction 123:
/// 01 | 7B 00 00 00 | 02 | 00 | 02 03 | | 03 06 | 41 6E 6E 02 04 E2
///   format      01, 11 or 21: numbers, ids and offsets take 1, 2 or 4 bytes, little-endian
///   xmin        the mark of the transaction that wrote the row
///   ids         column ids, each list in ascending order; an id is never reused for another column
/// </code>
/// A column in neither list was added after the row was written, and has the default that was recorded at that time. This is why NULLs are
/// listed explicitly, and why ADD COLUMN rewrites no rows. For the values, see <see cref="StoredValue"/>.
/// <para>The formats 02, 12 and 22 end with one more byte for each value, which is 1 if that is a <see cref="LargeValue"/>.</para>
/// <para>No column has the id 0. It holds <see cref="RowReader.KeyUpdates"/> unless that is zero, and older versions skip it like a
/// dropped column.</para>
/// </remarks>
internal static class RowEncoding
{
    internal const int HeaderBytes = 5, KeyUpdatesId = 0;

    private const byte Version = 0x01, VersionWithPointers = 0x02;
    private const int StackColumnsMax = 128, KeptBytesMax = 64 * 1024;

    [ThreadStatic]
    private static ArrayBufferWriter<byte>? s_body;

    /// <summary>Encodes a row. <paramref name="columnIds"/> must be in ascending order.</summary>
    /// <remarks>Large values are replaced by pointers and added to <paramref name="moved"/>, unless that is null.</remarks>
    public static byte[] Encode(uint transaction, ReadOnlySpan<int> columnIds, ReadOnlySpan<SqlType> types, ReadOnlySpan<SqlValue> values,
        MovedValues? moved = null)
    {
        byte[]? marks = null;
        ArrayBufferWriter<byte> body = s_body ?? new();
        s_body = null;
        body.ResetWrittenCount();
        Span<int> ends = values.Length <= StackColumnsMax ? stackalloc int[values.Length] : new int[values.Length];
        int count = 0;
        for (int i = 0; i < values.Length; i++)
        {
            if (values[i].IsNull)
                continue;
            if (WriteUnlessLarge(ref body, columnIds[i], types[i], values[i], moved) is { } pointer)
            {
                pointer.Write(body);
                (marks ??= new byte[values.Length])[count] = 1;
            }

            ends[count++] = body.WrittenCount;
        }

        if (marks is not null)
            body.Write(marks.AsSpan(0, count));
        int largest = Math.Max(body.WrittenCount, columnIds.IsEmpty ? 0 : Math.Max(columnIds[^1], columnIds.Length));
        int width = largest <= byte.MaxValue ? 1 : largest <= ushort.MaxValue ? 2 : 4;
        byte[] row = new byte[HeaderBytes + (width * (2 + values.Length + count)) + body.WrittenCount];
        row[0] = (byte)((marks is null ? Version : VersionWithPointers) | (width / 2 << 4));
        BinaryPrimitives.WriteUInt32LittleEndian(row.AsSpan(1), transaction);
        int idsAt = HeaderBytes;
        Put(row, ref idsAt, width, count);
        Put(row, ref idsAt, width, values.Length - count);
        int at = idsAt + (width * count);
        for (int i = 0; i < values.Length; i++)
            Put(row, ref values[i].IsNull ? ref at : ref idsAt, width, columnIds[i]);
        foreach (int end in ends[..count])
            Put(row, ref at, width, end);
        Invariant.Check(at + body.WrittenCount == row.Length);
        body.WrittenSpan.CopyTo(row.AsSpan(at));
        s_body = body.Capacity <= KeptBytesMax ? body : null;
        return row;
    }

    /// <summary>Whether a stored row has a value that is stored apart.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool HasLargeValues(ReadOnlySpan<byte> row) => row.Length > 0 && (row[0] & 0x0F) == VersionWithPointers;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool IsPointer(ReadOnlySpan<byte> row, int valueCount, int index) =>
        HasLargeValues(row) && row[^(valueCount - index)] != 0;

    /// <summary>Returns the pointers in a stored row, including those of dropped columns.</summary>
    public static LargeValue[] LargeValuesOf(ReadOnlySpan<byte> row) => HasLargeValues(row) ? new RowReader(row).ListPointers() : [];

    /// <summary>Returns the size of a stored row together with its large values.</summary>
    public static long WholeBytesOf(ReadOnlySpan<byte> row) => row.Length + LargeValuesOf(row).Sum(static each => (long)each.Length);

    // A large value is not copied. It keeps its own array or the buffer to which it was written, and the row goes on in a new one.
    private static LargeValue? WriteUnlessLarge(
        ref ArrayBufferWriter<byte> body, int id, SqlType type, SqlValue value, MovedValues? moved)
    {
        if (value.Reference is UnreadValue kept)
            return kept.Pointer;
        ReadOnlyMemory<byte> bytes = type.Format is ByteaFormat ? value.Bytes : default;
        if (moved is null || bytes.Length <= LargeValue.InlineBytesMax)
        {
            int start = body.WrittenCount;
            StoredValue.Write(body, type, value);
            if (moved is null || body.WrittenCount - start <= LargeValue.InlineVectorBytesMax
                || body.WrittenCount - start <= MovedValues.InlineBytesMaxOf(type))
            {
                return null;
            }

            ReadOnlyMemory<byte> all = body.WrittenMemory;
            (bytes, body) = (all[start..], new ArrayBufferWriter<byte>());
            body.Write(all.Span[..start]);
        }

        moved.Add(new MovedValue(LargeValue.Of(id, bytes.Span), bytes));
        return moved[^1].Pointer;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    internal static void Put(Span<byte> row, ref int at, int width, int number)
    {
        for (int i = 0; i < width; i++, number >>= 8)
            row[at++] = (byte)number;
    }

    /// <summary>Returns the size in bytes of a format's counts, ids and offsets, or 0 if this build does not know the format.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    internal static int WidthOf(byte format) => format switch { 0x01 or 0x02 => 1, 0x11 or 0x12 => 2, 0x21 or 0x22 => 4, _ => 0 };
}

/// <summary>The result of looking a column up with <see cref="RowReader"/>.</summary>
internal enum StoredColumn
{
    Value,
    Null,

    /// <summary>The column was added after the row was written, so the default recorded with the column applies.</summary>
    Missing,
}

/// <summary>Reads individual columns of a stored row without decoding the others.</summary>
internal readonly ref struct RowReader
{
    private const int StackColumnsMax = 128;

    private readonly ReadOnlySpan<byte> _row;
    private readonly int _width;
    private readonly int _valueCount;
    private readonly int _nullCount;

    /// <exception cref="CorruptionException">The bytes are not a valid row.</exception>
    public RowReader(ReadOnlySpan<byte> row)
    {
        _row = row;
        _width = row.Length < RowEncoding.HeaderBytes + 2 ? 0 : RowEncoding.WidthOf(row[0]);
        if (_width == 0 || row.Length < RowEncoding.HeaderBytes + (2 * _width))
            throw Corrupt();
        _valueCount = Number(0);
        _nullCount = Number(1);
        ValuesAt = RowEncoding.HeaderBytes + ((long)_width * (EndsAt + (long)_valueCount));
        if (_valueCount < 0 || _nullCount < 0 || ValuesAt > row.Length
            || (_valueCount > 0 && ValuesAt + Number(EndsAt + _valueCount - 1) > row.Length))
            throw Corrupt();
    }

    /// <summary>The mark of the transaction that wrote the row (<c>xmin</c>).</summary>
    public uint Transaction => BinaryPrimitives.ReadUInt32LittleEndian(_row[1..]);

    /// <summary>
    /// How often the row was updated under the lock mode FOR UPDATE. KEY SHARE treats each of these updates as a change of the keys (R45).
    /// </summary>
    public long KeyUpdates => _valueCount > 0 && Number(2) == RowEncoding.KeyUpdatesId
        && Read(RowEncoding.KeyUpdatesId, SqlTypes.Int8, out SqlValue count) == StoredColumn.Value ? count.Integer : 0;

    private int EndsAt => 2 + _valueCount + _nullCount;

    private long ValuesAt { get; }

    public StoredColumn Read(int columnId, SqlType type, out SqlValue value)
    {
        StoredColumn found = ReadBytes(columnId, out ReadOnlySpan<byte> bytes);
        value = found == StoredColumn.Value ? StoredValue.Read(bytes, type) : SqlValue.Null;
        return found;
    }

    /// <summary>Finds the stored form of a column's value. It is empty if the row has no value.</summary>
    public StoredColumn ReadBytes(int columnId, out ReadOnlySpan<byte> bytes)
    {
        bytes = [];
        int index = Find(columnId, 2, _valueCount);
        if (index < 0)
            return Find(columnId, 2 + _valueCount, _nullCount) < 0 ? StoredColumn.Missing : StoredColumn.Null;
        if (IsPointer(index))
            throw new CorruptionException("a row of a table", 0, "it has a pointer in the place of a value.");
        bytes = BytesAt(index);
        return StoredColumn.Value;
    }

    /// <summary>Returns the pointer to a column's value, or null if the value is not stored apart.</summary>
    public LargeValue? FindPointer(int columnId) =>
        RowEncoding.HasLargeValues(_row) && Find(columnId, 2, _valueCount) is >= 0 and int index && IsPointer(index)
            ? LargeValue.Read(columnId, BytesAt(index)) : null;

    public LargeValue[] ListPointers()
    {
        List<LargeValue> pointers = [];
        for (int index = 0; index < _valueCount; index++)
        {
            if (IsPointer(index))
                pointers.Add(LargeValue.Read(Number(2 + index), BytesAt(index)));
        }

        return [.. pointers];
    }

    /// <summary>Whether the row has a value of any other column than the given ones.</summary>
    public bool HasValueBesides(HashSet<int> columnIds)
    {
        for (int index = 0; index < _valueCount; index++)
        {
            if (Number(2 + index) is not RowEncoding.KeyUpdatesId and int id && !columnIds.Contains(id))
                return true;
        }

        return false;
    }

    /// <summary>Copies a row without large values, with only the given columns and another <c>xmin</c>. No value is decoded.</summary>
    /// <param name="columnIds">The columns to keep, in ascending order. One that the row does not mention stays missing.</param>
    /// <param name="transaction">The new <c>xmin</c>.</param>
    /// <param name="target">A buffer of at least the row's size.</param>
    /// <returns>Bytes written.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public int CopyTo(ReadOnlySpan<int> columnIds, uint transaction, Span<byte> target)
    {
        Invariant.Check(!RowEncoding.HasLargeValues(_row));
        Span<int> kept = _valueCount + _nullCount <= StackColumnsMax ? stackalloc int[_valueCount + _nullCount]
            : new int[_valueCount + _nullCount];
        int count = 0, valueCount = 0;
        for (int index = 0, wanted = 0; index < kept.Length; index++)
        {
            int id = Number(2 + index);
            for (wanted = index == _valueCount ? 0 : wanted; wanted < columnIds.Length && columnIds[wanted] < id;)
                wanted++;
            if (wanted == columnIds.Length || columnIds[wanted] != id)
                continue;
            kept[count++] = index;
            valueCount += index < _valueCount ? 1 : 0;
        }

        target[0] = _row[0];
        BinaryPrimitives.WriteUInt32LittleEndian(target[1..], transaction);
        int at = RowEncoding.HeaderBytes, valuesAt = at + (_width * (2 + count + valueCount)), end = 0;
        RowEncoding.Put(target, ref at, _width, valueCount);
        RowEncoding.Put(target, ref at, _width, count - valueCount);
        foreach (int index in kept[..count])
            RowEncoding.Put(target, ref at, _width, Number(2 + index));
        foreach (int index in kept[..valueCount])
        {
            ReadOnlySpan<byte> value = BytesAt(index);
            value.CopyTo(target[(valuesAt + end)..]);
            RowEncoding.Put(target, ref at, _width, end += value.Length);
        }

        return valuesAt + end;
    }

    private bool IsPointer(int index) => RowEncoding.IsPointer(_row, _valueCount, index);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ReadOnlySpan<byte> BytesAt(int index)
    {
        int start = index == 0 ? 0 : Number(EndsAt + index - 1);
        int end = Number(EndsAt + index);
        return start > end || ValuesAt + end > _row.Length ? throw Corrupt() : _row.Slice((int)ValuesAt + start, end - start);
    }

    private int Find(int columnId, int first, int count)
    {
        int low = 0;
        int high = count - 1;
        while (low <= high)
        {
            int middle = (low + high) / 2;
            int found = Number(first + middle);
            if (found == columnId)
                return middle;
            if (found < columnId)
                low = middle + 1;
            else
                high = middle - 1;
        }

        return -1;
    }

    /// <summary>Reads the count, id or offset at a zero-based index after the header.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private int Number(int index)
    {
        ReadOnlySpan<byte> bytes = _row[(RowEncoding.HeaderBytes + (index * _width))..];
        return _width switch
        {
            1 => bytes[0],
            2 => BinaryPrimitives.ReadUInt16LittleEndian(bytes),
            _ => BinaryPrimitives.ReadInt32LittleEndian(bytes),
        };
    }

    private static CorruptionException Corrupt() => new("a row of a table", 0, "its length does not match its header.");
}
