using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Sql.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>The keys of one index, or of the primary key: how they follow from a row, and in which slot they are.</summary>
/// <remarks><code>
/// plain index    table | index | columns | primary key | slot      (included columns)
/// unique index   table | index | columns | slot                    primary key | (included columns)
///   with a NULL  table | index | columns | primary key | slot      the same
/// </code>
/// The slot is the hash of the placing columns, each encoded ascending. A plain index without placing columns is local: an entry has the
/// slot of its row, so both are written in one step. Included columns are stored as a row is (<see cref="RowEncoding"/>), together with
/// the key columns that a key cannot give back. Safe for concurrent use.</remarks>
internal sealed class IndexLayout
{
    [ThreadStatic]
    private static ArrayBufferWriter<byte>? s_key, s_placing;

    private readonly Table _table;
    private readonly IndexLayout _primary;
    private readonly byte[] _head;      // all that a key has before its columns

    // Positions of the columns that give the slot; empty: the index is local, and its columns do not tell the slot of the row.
    private readonly int[] _placing;
    private readonly bool _isPlacedAsEncoded;
    private readonly int[] _storedOrdinals;
    private readonly int[] _storedIds;
    private readonly SqlType[] _storedTypes;

    /// <summary><paramref name="primary"/>: null: this is the primary key.</summary>
    public IndexLayout(Table table, TableIndex index, IndexLayout? primary)
    {
        (_table, Index, _primary) = (table, index, primary ?? this);
        Ordinals = [.. index.Columns.Select(column => column.Expression is null ? table.IndexOfColumn(column.ColumnId) : -1)];
        Expressions = [.. index.Columns.Select(
            column => column.Expression is { } text ? new RowExpression(table, text, isCondition: false) : null)];
        Condition = index.Condition is { } condition ? new RowExpression(table, condition, isCondition: true) : null;
        Columns = [.. index.Columns.Select((column, i) =>
            new KeyColumn(Expressions[i]?.Value.Type ?? table.Columns[Ordinals[i]].Type, column.IsDescending, column.IsNullsFirst))];
        DataVersion = IndexDataVersion.Of([.. Expressions, Condition]);
        DependsOnSession = Expressions.Append(Condition).Any(static each => each is { DependsOnSession: true });
        Prefix = PrefixOf(table, index);
        _head = NamespaceKey.Prefix(KeyNamespace.Tables, Prefix).Start.ToArray();

        _placing = index.PlacedBy.Count > 0 ? [.. index.PlacedBy]
            : index.IsUnique || index.IsDeferrable ? [.. Enumerable.Range(0, Columns.Length)]
            : Array.ConvertAll(_primary._placing, position => Array.IndexOf(Ordinals, _primary.Ordinals[position]));
        if (_placing.Contains(-1))
            _placing = [];
        _isPlacedAsEncoded = _placing.SequenceEqual(Enumerable.Range(0, Columns.Length))
            && Array.TrueForAll(Columns, static column => !column.IsDescending && !column.IsNullsFirst);

        IEnumerable<int> lossy = Ordinals.Where(ordinal => ordinal >= 0 && KeyEncoding.IsLossy(table.Columns[ordinal].Type));
        _storedOrdinals = index.Included.Count == 0 || index.IsPrimary ? []
            : [.. index.Included.Select(table.IndexOfColumn).Union(lossy).OrderBy(ordinal => table.Columns[ordinal].Id)];
        _storedIds = Array.ConvertAll(_storedOrdinals, ordinal => table.Columns[ordinal].Id);
        _storedTypes = Array.ConvertAll(_storedOrdinals, ordinal => table.Columns[ordinal].Type);
    }

    public TableIndex Index { get; }

    /// <summary>Of each key column in the table; -1: an expression.</summary>
    public int[] Ordinals { get; }

    /// <summary>Of each key column; null: a column of the table.</summary>
    public RowExpression?[] Expressions { get; }

    /// <summary>Null: every row has an entry.</summary>
    public RowExpression? Condition { get; }

    public KeyColumn[] Columns { get; }

    /// <summary>The Unicode and time zone data with which this node computes entries, or null if it needs none.</summary>
    public string? DataVersion { get; }

    /// <summary>Entries may have been computed with other data, so no query reads the index until it is rebuilt.</summary>
    public bool IsOutdated => DataVersion is not null && DataVersion != Index.DataVersion;

    /// <summary>See <see cref="RowExpression.DependsOnSession"/>.</summary>
    public bool DependsOnSession { get; }

    /// <summary>What its keys begin with.</summary>
    public byte[] Prefix { get; }

    public static byte[] PrefixOf(Table table, TableIndex index)
    {
        ArrayBufferWriter<byte> prefix = new(18);
        TableKey.AppendPrefix(prefix, table.StorageId, index.StorageId);
        return prefix.WrittenSpan.ToArray();
    }

    // ---- from a row

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public SqlValue ValueOf(int position, SqlValue[] row) =>
        Ordinals[position] is >= 0 and int ordinal ? row[ordinal] : Expressions[position]!.Evaluate(row);

    /// <summary>The key of a row. Of the primary key only.</summary>
    public byte[] KeyOfRow(ReadOnlySpan<SqlValue> row)
    {
        ArrayBufferWriter<byte> key = BeginKey();
        AppendPlainColumns(key, row);
        TableKey.AppendSlot(key, SlotOf(key.WrittenSpan[_head.Length..]));
        return key.WrittenSpan.ToArray();
    }

    /// <returns>Null: the index is partial, and leaves the row out.</returns>
    public StoredEntry? EntryOf(SqlValue[] row) => TryMakeEntry(row, rowKey: [], out ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value)
        ? new StoredEntry(key.ToArray(), value.ToArray()) : null;

    /// <summary>The same in bytes that live until the thread's next call of any layout.</summary>
    /// <remarks><paramref name="rowKey"/>: where it is not empty, the row needs no columns but those of the index.</remarks>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public bool TryMakeEntry(SqlValue[] row, ReadOnlySpan<byte> rowKey, out ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value)
    {
        key = value = default;
        if (Condition?.Evaluate(row) is { } holds && (holds.IsNull || !holds.Boolean))
            return false;
        ArrayBufferWriter<byte> entry = BeginKey();
        bool hasNull = false;
        for (int i = 0; i < Columns.Length; i++)
        {
            SqlValue column = ValueOf(i, row);
            hasNull |= column.IsNull;
            KeyEncoding.Append(entry, Columns[i], column);
        }

        int end = entry.WrittenCount;
        if (!Index.IsUnique || (hasNull && !Index.IsNullsNotDistinct))
            _primary.AppendColumns(entry, row, rowKey);
        TableKey.AppendSlot(entry, _placing.Length > 0 ? SlotOf(entry.WrittenSpan[_head.Length..end])
            : rowKey.IsEmpty ? _primary.SlotOf(entry.WrittenSpan[end..]) : NamespaceKey.SlotOf(rowKey));
        int keyBytes = entry.WrittenCount;
        if (Index.IsUnique)
            _primary.AppendColumns(entry, row, rowKey);
        if (_storedOrdinals.Length > 0)
            Append(entry, EncodeStored(row));
        key = entry.WrittenSpan[..keyBytes];
        value = entry.WrittenSpan[keyBytes..];
        return true;
    }

    /// <summary>The encoded key columns of a row, for an index without expressions.</summary>
    public byte[] ColumnsOf(ReadOnlySpan<SqlValue> row)
    {
        ArrayBufferWriter<byte> key = BeginKey();
        AppendPlainColumns(key, row);
        return key.WrittenSpan[_head.Length..].ToArray();
    }

    private byte[] EncodeStored(SqlValue[] row) =>
        RowEncoding.Encode(transaction: 0, _storedIds, _storedTypes, Array.ConvertAll(_storedOrdinals, ordinal => row[ordinal]));

    private void AppendPlainColumns(ArrayBufferWriter<byte> key, ReadOnlySpan<SqlValue> row)
    {
        for (int i = 0; i < Ordinals.Length; i++)
            KeyEncoding.Append(key, Columns[i], row[Ordinals[i]]);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ArrayBufferWriter<byte> BeginKey()
    {
        ArrayBufferWriter<byte> key = s_key ??= new ArrayBufferWriter<byte>();
        key.ResetWrittenCount();
        Append(key, _head);
        return key;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private void AppendColumns(ArrayBufferWriter<byte> key, SqlValue[] row, ReadOnlySpan<byte> rowKey)
    {
        if (rowKey.IsEmpty)
            AppendPlainColumns(key, row);
        else
            Append(key, ColumnsIn(rowKey));
    }

    // The library's Write goes by an interface.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void Append(ArrayBufferWriter<byte> key, ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(key.GetSpan(bytes.Length));
        key.Advance(bytes.Length);
    }

    // ---- from encoded columns

    /// <summary>The one key that a unique index has for a value. <paramref name="columns"/>: all of them, encoded.</summary>
    public byte[] KeyOf(ReadOnlySpan<byte> columns)
    {
        byte[] key = new byte[KeyBytesOf(columns)];
        WriteKey(key, columns, SlotOf(columns));
        return key;
    }

    private int KeyBytesOf(ReadOnlySpan<byte> columns) => _head.Length + columns.Length + NamespaceKey.SlotBytes;

    private void WriteKey(Span<byte> key, ReadOnlySpan<byte> columns, Slot slot)
    {
        _head.AsSpan().CopyTo(key);
        columns.CopyTo(key[_head.Length..]);
        BinaryPrimitives.WriteUInt16BigEndian(key[^NamespaceKey.SlotBytes..], slot.Value);
    }

    /// <summary>The keys that begin with some encoded columns.</summary>
    public KeyRange RangeOf(ReadOnlySpan<byte> columns) => KeyRange.Prefix((byte[])[.. _head, .. columns]);

    /// <summary>Whether the first columns of a key tell its slot.</summary>
    public bool IsPlacedWithin(int columnCount) => _placing.Length > 0 && !_placing.ContainsAnyInRange(columnCount, int.MaxValue);

    /// <summary>Where the keys are that begin with so many encoded columns.</summary>
    public SlotRange SlotsOf(ReadOnlySpan<byte> columns, int columnCount) =>
        IsPlacedWithin(columnCount) && SlotOf(columns).Value is var slot ? new SlotRange(slot, slot) : SlotRange.All;

    /// <summary><paramref name="columns"/>: encoded, up to the last placing one at least.</summary>
    public Slot SlotOf(ReadOnlySpan<byte> columns)
    {
        if (_table.IsOfCatalog)
            return SystemTables.Slot;
        if (_isPlacedAsEncoded)
            return Slot.OfPartitionKey(columns);
        ArrayBufferWriter<byte> placing = s_placing ??= new ArrayBufferWriter<byte>();
        placing.ResetWrittenCount();
        foreach (int position in _placing)
        {
            ReadOnlySpan<byte> from = Skip(columns, position), rest = from;
            if (KeyEncoding.Read(ref rest, Columns[position]).IsNull)
            {
                KeyEncoding.Append(placing, KeyColumn.Ascending(Columns[position].Type), SqlValue.Null);
                continue;
            }

            int start = placing.WrittenCount;
            placing.Write(from[..^rest.Length]);
            if (Columns[position].IsDescending)
                KeyEncoding.Complement(placing, start);
        }

        return Slot.OfPartitionKey(placing.WrittenSpan);
    }

    private ReadOnlySpan<byte> Skip(ReadOnlySpan<byte> columns, int count)
    {
        for (int i = 0; i < count; i++)
            KeyEncoding.Skip(ref columns, Columns[i]);
        return columns;
    }

    // ---- from an entry

    /// <summary>The key of the row that an entry names. A unique index needs the value alone.</summary>
    public byte[] RowKeyOf(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => _primary.KeyOf(PrimaryKeyIn(key, value));

    /// <summary>Adds the same to a batch.</summary>
    public void AddRowKey(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, ReadBatch batch)
    {
        ReadOnlySpan<byte> columns = PrimaryKeyIn(key, value);
        Slot slot = _placing.Length > 0 ? _primary.SlotOf(columns) : NamespaceKey.SlotOf(key);
        _primary.WriteKey(batch.AddBlank(_primary.KeyBytesOf(columns)), columns, slot);
    }

    private ReadOnlySpan<byte> PrimaryKeyIn(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        !Index.IsUnique ? Skip(ColumnsIn(key), Columns.Length)
        : _storedOrdinals.Length == 0 ? value : value[..^_primary.Skip(value, _primary.Columns.Length).Length];

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ReadOnlySpan<byte> ColumnsIn(ReadOnlySpan<byte> key) => key[_head.Length..^NamespaceKey.SlotBytes];

    /// <summary>Whether an entry holds every column that is asked for, so that the row need not be read.</summary>
    /// <remarks><paramref name="places"/>: for each column of the table, where its value goes; -1: nobody asks.</remarks>
    public bool Covers(ReadOnlySpan<int> places)
    {
        for (int i = 0; i < places.Length; i++)
        {
            bool isInKey = (Ordinals.Contains(i) || _primary.Ordinals.Contains(i)) && !KeyEncoding.IsLossy(_table.Columns[i].Type);
            if (places[i] >= 0 && !isInKey && !_storedOrdinals.Contains(i))
                return false;
        }

        return true;
    }

    /// <summary>Reads columns from an entry that <see cref="Covers"/> them.</summary>
    public void Read(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, ReadOnlySpan<int> places, Span<SqlValue> target)
    {
        ReadOnlySpan<byte> rest = ReadColumns(ColumnsIn(key), places, target);
        rest = _primary.ReadColumns(Index.IsUnique ? value : rest, places, target);
        if (_storedOrdinals.Length == 0)
            return;
        RowReader reader = new(Index.IsUnique ? rest : value);
        for (int i = 0; i < _storedOrdinals.Length; i++)
        {
            if (places[_storedOrdinals[i]] is >= 0 and int place)
                reader.Read(_storedIds[i], _storedTypes[i], out target[place]);
        }
    }

    private ReadOnlySpan<byte> ReadColumns(ReadOnlySpan<byte> columns, ReadOnlySpan<int> places, Span<SqlValue> target)
    {
        for (int i = 0; i < Columns.Length; i++)
        {
            SqlValue read = KeyEncoding.Read(ref columns, Columns[i]);
            if (Ordinals[i] >= 0 && places[Ordinals[i]] is >= 0 and int place)
                target[place] = read;
        }

        return columns;
    }
}
