using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>A primary key column to decode. <paramref name="Slot"/> is the slot for its value, or -1 to skip the column.</summary>
internal readonly record struct KeyField(KeyColumn Column, int Slot);

/// <summary>
/// A non-key column to decode. <paramref name="Missing"/> is its value in rows that were written before the column was added.
/// </summary>
internal sealed record StoredField(int Id, SqlType Type, int Slot, SqlValue Missing)
{
    public bool IsInteger { get; } = StoredValue.IsInteger(Type);

    public bool IsText { get; } = Type.Format is TextFormat and not InternalCharFormat;

    public bool IsNumeric { get; } = Type.Format is NumericFormat;
}

/// <summary>
/// Decodes selected columns of stored rows into their slots. The decoder does not depend on the catalog, so it can be sent to another node.
/// </summary>
/// <param name="PrefixBytes">The length of the table and index ids that precede a key's columns.</param>
/// <param name="Key">The key columns, up to the last column that is needed.</param>
/// <param name="Stored">The needed non-key columns, in ascending order of id.</param>
internal sealed record RowDecoder(int PrefixBytes, KeyField[] Key, StoredField[] Stored)
{
    /// <summary>The slot for <c>xmin</c>, or -1 if it is not needed.</summary>
    public int XminSlot { get; init; } = -1;

    public bool Fills(int place) =>
        place == XminSlot || Array.Exists(Key, each => each.Slot == place) || Array.Exists(Stored, each => each.Slot == place);

    public void Read(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Span<SqlValue> target)
    {
        if (Key.Length > 0)
            ReadKey(NamespaceKey.BytesOf(key)[PrefixBytes..], target);
        if (XminSlot >= 0)
            target[XminSlot] = SqlValue.From((long)new RowReader(value).Transaction);
        if (Stored.Length > 0 && !TryReadShort(value, target))
            ReadAny(value, target);
    }

    private void ReadKey(ReadOnlySpan<byte> columns, Span<SqlValue> target)
    {
        foreach ((KeyColumn column, int place) in Key)
        {
            SqlValue read = KeyEncoding.Read(ref columns, column);
            if (place >= 0)
                target[place] = read;
        }
    }

    // The fast path for the usual row, whose ids and offsets take one byte each: one pass over the ids finds every column. Returns false
    // for a wider format or a corrupt row.
    private bool TryReadShort(ReadOnlySpan<byte> row, Span<SqlValue> target)
    {
        const int IdsAt = RowEncoding.HeaderBytes + 2;
        if (row.Length < IdsAt || RowEncoding.WidthOf(row[0]) != 1)
            return false;
        int count = row[IdsAt - 2], endsAt = IdsAt + count + row[IdsAt - 1], valuesAt = endsAt + count, index = 0;
        if (valuesAt > row.Length)
            return false;
        foreach (StoredField field in Stored)
        {
            while (index < count && row[IdsAt + index] < field.Id)
                index++;
            if (index == count || row[IdsAt + index] != field.Id)
            {
                bool isNull = field.Missing.IsNull || (field.Id <= byte.MaxValue && row[(IdsAt + count)..endsAt].Contains((byte)field.Id));
                target[field.Slot] = isNull ? SqlValue.Null : field.Missing;
                continue;
            }

            int start = index == 0 ? 0 : row[endsAt + index - 1], end = row[endsAt + index];
            if (start > end || valuesAt + end > row.Length)
                return false;
            ReadOnlySpan<byte> bytes = row.Slice(valuesAt + start, end - start);
            if (field.IsInteger && bytes.Length <= sizeof(long))
                SqlValue.From(ReadInteger(row, valuesAt + end, bytes)).CopyTo(ref target[field.Slot]);
            else if (field.IsNumeric)
                SqlValue.From(StoredValue.ReadNumeric(bytes)).CopyTo(ref target[field.Slot]);
            else
                target[field.Slot] = field.IsText ? SqlValue.From(Texts.FromUtf8(bytes))
                    : StoredValue.Read(bytes, field.Type);
        }

        return true;
    }

    // Reads the eight bytes that end with the integer and shifts out the excess, which avoids a loop whose length varies from row to row.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static long ReadInteger(ReadOnlySpan<byte> row, int end, ReadOnlySpan<byte> bytes)
    {
        if (end < sizeof(long) || bytes.IsEmpty)
            return StoredValue.ReadInteger(bytes);
        int others = 8 * (sizeof(long) - bytes.Length);
        return BinaryPrimitives.ReadInt64BigEndian(row[(end - sizeof(long))..]) << others >> others;
    }

    private void ReadAny(ReadOnlySpan<byte> row, Span<SqlValue> target)
    {
        RowReader reader = new(row);
        foreach (StoredField field in Stored)
            target[field.Slot] = reader.Read(field.Id, field.Type, out SqlValue read) == StoredColumn.Missing ? field.Missing : read;
    }
}
