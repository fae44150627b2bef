using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Encodings;

/// <summary>A column of a row's key. <paramref name="Place"/>: where its value goes; -1: it is stepped over.</summary>
internal readonly record struct KeyField(KeyColumn Column, int Place);

/// <summary>A column of a row's value. <paramref name="Missing"/>: what rows have that are older than the column.</summary>
internal sealed record StoredField(int Id, SqlType Type, int Place, SqlValue Missing)
{
    public bool IsInteger { get; } = StoredValue.IsInteger(Type);

    public bool IsText { get; } = Type.Format is TextFormat and not InternalCharFormat;

    public bool IsNumeric { get; } = Type.Format is NumericFormat;
}

/// <summary>Reads some columns of stored rows into their places. It knows nothing else of the table, so it can go to another node.</summary>
/// <param name="PrefixBytes">Of table and index, before the columns of a key.</param>
/// <param name="Key">Up to the last one that is wanted.</param>
/// <param name="Stored">Those that are wanted, by ascending ids.</param>
internal sealed record RowDecoder(int PrefixBytes, KeyField[] Key, StoredField[] Stored)
{
    /// <summary>Where <c>xmin</c> goes; -1: nobody asks.</summary>
    public int TransactionPlace { get; init; } = -1;

    public bool Fills(int place) =>
        place == TransactionPlace || Array.Exists(Key, each => each.Place == place) || Array.Exists(Stored, each => each.Place == place);

    public void Read(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Span<SqlValue> target)
    {
        if (Key.Length > 0)
            ReadKey(NamespaceKey.BytesOf(key)[PrefixBytes..], target);
        if (TransactionPlace >= 0)
            target[TransactionPlace] = SqlValue.From((long)new RowReader(value).Transaction);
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

    // Most rows: all numbers have one byte, so one walk along the ids finds every column. False: another form, or damage.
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
                target[field.Place] = isNull ? SqlValue.Null : field.Missing;
                continue;
            }

            int start = index == 0 ? 0 : row[endsAt + index - 1], end = row[endsAt + index];
            if (start > end || valuesAt + end > row.Length)
                return false;
            ReadOnlySpan<byte> bytes = row.Slice(valuesAt + start, end - start);
            if (field.IsInteger && bytes.Length <= sizeof(long))
                SqlValue.From(ReadInteger(row, valuesAt + end, bytes)).CopyTo(ref target[field.Place]);
            else if (field.IsNumeric)
                SqlValue.From(StoredValue.ReadNumeric(bytes)).CopyTo(ref target[field.Place]);
            else
                target[field.Place] = field.IsText ? SqlValue.From(Texts.FromUtf8(bytes))
                    : StoredValue.Read(bytes, field.Type);
        }

        return true;
    }

    // The eight bytes that end with it, less those before it: no loop whose length changes from row to row.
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
            target[field.Place] = reader.Read(field.Id, field.Type, out SqlValue read) == StoredColumn.Missing ? field.Missing : read;
    }
}
