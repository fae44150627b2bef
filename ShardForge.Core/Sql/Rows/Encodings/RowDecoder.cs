using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>A primary key column to decode. <paramref name="Slot"/> is the slot for its value, or -1 to skip the column.</summary>
internal readonly record struct KeyField(KeyColumn Column, int Slot)
{
    public bool IsAscendingInteger { get; } = !Column.IsDescending && StoredValue.IsInteger(Column.Type);
}

/// <summary>
/// A non-key column to decode. <paramref name="Missing"/> is its value in rows that were written before the column was added.
/// </summary>
internal sealed record StoredField(int Id, SqlType Type, int Slot, SqlValue Missing)
{
    public bool IsInteger { get; } = StoredValue.IsInteger(Type);

    public bool IsText { get; } = Type.Format is TextFormat and not InternalCharFormat;

    public bool IsNumeric { get; } = Type.Format is NumericFormat;

    public bool IsDocument => Type.Format is JsonbFormat;

    /// <summary>The texts that a large scan has decoded so far, or null in any other read.</summary>
    public RepeatedTexts? Repeated { get; init; }
}

/// <summary>
/// Decodes selected columns of stored rows into their slots. The decoder does not depend on the catalog, so it can be sent to another node.
/// </summary>
/// <param name="PrefixBytes">The length of the table and index ids that precede a key's columns.</param>
/// <param name="Key">The key columns, up to the last column that is needed.</param>
/// <param name="Stored">The needed non-key columns, in ascending order of id.</param>
internal sealed record RowDecoder(int PrefixBytes, KeyField[] Key, StoredField[] Stored)
{
    private const byte OneByteVarintMax = 0x7F;

    /// <summary>The slot for <c>xmin</c>, or -1 if it is not needed.</summary>
    public int XminSlot { get; init; } = -1;

    /// <summary>
    /// Whether a large value is decoded as an <see cref="UnreadValue"/>. Otherwise it is an error, at which a fast path falls back.
    /// </summary>
    public bool KeepsPointers { get; init; }

    /// <summary>Tells which large values the scan passes on as pointers. Null if it reads them all.</summary>
    public ILargeValueUse? LargeValues { get; init; }

    /// <summary>Whether one of the needed columns is stored apart from this row.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool NeedsLargeValues(ReadOnlySpan<byte> row) => RowEncoding.HasLargeValues(row) && Stored.Length > 0 && HasPointer(row);

    public bool Fills(int place) =>
        place == XminSlot || Array.Exists(Key, each => each.Slot == place) || Array.Exists(Stored, each => each.Slot == place);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Read(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Span<SqlValue> target)
    {
        if (Key.Length > 0)
            ReadKey(NamespaceKey.BytesOf(key)[PrefixBytes..], target);
        if (XminSlot >= 0)
            ReadXmin(value, target);
        if (Stored.Length > 0 && !TryReadShort(value, target))
            ReadAny(key, value, target);
    }

    private void ReadXmin(ReadOnlySpan<byte> row, Span<SqlValue> target) =>
        target[XminSlot] = SqlValue.From((long)new RowReader(row).Transaction);

    private void ReadKey(ReadOnlySpan<byte> columns, Span<SqlValue> target)
    {
        foreach (ref readonly KeyField field in Key.AsSpan())
        {
            SqlValue read = field.IsAscendingInteger && KeyEncoding.TryReadSmallInteger(ref columns, out long number)
                ? SqlValue.From(number) : KeyEncoding.Read(ref columns, field.Column);
            if (field.Slot >= 0)
                read.CopyTo(ref target[field.Slot]);
        }
    }

    // The fast path for the usual row, whose ids and offsets take one byte each. Returns false for any other, and for a pointer.
    private bool TryReadShort(ReadOnlySpan<byte> row, Span<SqlValue> target)
    {
        const int IdsAt = RowEncoding.HeaderBytes + 2;
        if (row.Length < IdsAt || RowEncoding.WidthOf(row[0]) != 1)
            return false;
        int count = row[IdsAt - 2], endsAt = IdsAt + count + row[IdsAt - 1], valuesAt = endsAt + count;
        if (valuesAt > row.Length)
            return false;
        foreach (StoredField field in Stored)
        {
            int index = IndexOfId(row[IdsAt..], count, field.Id);
            if ((uint)index >= (uint)count)
            {
                bool isNull = field.Missing.IsNull || (field.Id <= byte.MaxValue && row[(IdsAt + count)..endsAt].Contains((byte)field.Id));
                target[field.Slot] = isNull ? SqlValue.Null : field.Missing;
                continue;
            }

            int start = valuesAt + (index == 0 ? 0 : row[endsAt + index - 1]), end = valuesAt + row[endsAt + index];
            if (start > end || end > row.Length)
                return false;
            SqlValue value;
            if (field.IsInteger && end - start <= sizeof(long))
                value = SqlValue.From(ReadInteger(row, start, end));
            else if (field.IsNumeric && (uint)(end - start - 1) <= sizeof(long) && row[start] <= OneByteVarintMax)
                value = SqlValue.From(SqlNumeric.Create(ReadInteger(row, start + 1, end), row[start]));
            else if (RowEncoding.IsPointer(row, count, index))
                return false;
            else
                value = ReadOther(row[start..end], field);
            value.CopyTo(ref target[field.Slot]);
        }

        return true;
    }

    [MethodImpl(MethodImplOptions.NoInlining)]
    private static SqlValue ReadOther(ReadOnlySpan<byte> bytes, StoredField field) =>
        field.IsText ? SqlValue.From(field.Repeated?.Decode(bytes) ?? Texts.FromUtf8(bytes)) : StoredValue.Read(bytes, field.Type);

    // Returns a number outside the range from 0 to count - 1 if the id is not among the first count bytes.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int IndexOfId(ReadOnlySpan<byte> ids, int count, int id) =>
        id > byte.MaxValue ? -1
        : count <= Vector128<byte>.Count && ids.Length >= Vector128<byte>.Count
            ? BitOperations.TrailingZeroCount(
                Vector128.Equals(Vector128.Create(ids), Vector128.Create((byte)id)).ExtractMostSignificantBits())
            : ids[..count].IndexOf((byte)id);

    // Reads the eight bytes that end with the integer and shifts out the excess, which avoids a loop whose length varies from row to row.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static long ReadInteger(ReadOnlySpan<byte> row, int start, int end)
    {
        // A row with a value has at least nine bytes before it.
        if (start == end)
            return 0;
        int others = 8 * (sizeof(long) - (end - start));
        return BinaryPrimitives.ReadInt64BigEndian(row[(end - sizeof(long))..]) << others >> others;
    }

    private void ReadAny(ReadOnlySpan<byte> key, ReadOnlySpan<byte> row, Span<SqlValue> target)
    {
        RowReader reader = new(row);
        foreach (StoredField field in Stored)
        {
            if (reader.FindPointer(field.Id) is not { } pointer)
                target[field.Slot] = reader.Read(field.Id, field.Type, out SqlValue read) == StoredColumn.Missing ? field.Missing : read;
            else if (KeepsPointers)
                target[field.Slot] = new SqlValue(0, new UnreadValue(pointer, field.Type, key.ToArray()));
            else
                throw new SqlException(SqlState.InternalError, "a large value cannot be read here");
        }
    }

    private bool HasPointer(ReadOnlySpan<byte> row)
    {
        RowReader reader = new(row);
        foreach (StoredField field in Stored)
        {
            if (!field.IsInteger && reader.FindPointer(field.Id) is not null)
                return true;
        }

        return false;
    }
}
