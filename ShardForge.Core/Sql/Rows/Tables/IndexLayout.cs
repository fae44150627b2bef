using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>
/// The storage layout of one index or primary key: builds entries from rows, decodes them, and computes their hash slots.
/// </summary>
/// <remarks><code>
/// non-unique index   table | index | columns | primary key | slot      (included columns)
/// unique index       table | index | columns | slot                    primary key | (included columns)
///   with a NULL      table | index | columns | primary key | slot      the same
/// </code>
/// The slot is the hash of the partition key columns, each encoded in ascending order. A non-unique index without a partition key is local:
/// each entry has the slot of its row, so both are written to one shard. Included columns are stored like a row
/// (<see cref="RowEncoding"/>), together with the key columns whose key encoding is lossy. Safe for concurrent use.
/// </remarks>
internal sealed class IndexLayout
{
    [ThreadStatic]
    private static ArrayBufferWriter<byte>? s_key, s_placing;

    private readonly Table _table;
    private readonly IndexLayout _primary;
    private readonly byte[] _head;      // the bytes that precede a key's columns

    // The positions of the partition key columns. Empty for a local index whose columns do not determine the row's slot.
    private readonly int[] _placing;
    private readonly bool _isPlacedAsEncoded;

    // Otherwise all rows without a parent would have their entries in one slot, which no split divides.
    private readonly bool _keepsNullsBesideRows;
    private readonly int[] _storedOrdinals;
    private readonly int[] _storedIds;
    private readonly SqlType[] _storedTypes;
    private byte[]? _guardHead;

    /// <summary>
    /// Creates the layout. <paramref name="primary"/> is the layout of the table's primary key, or null if this index is the primary key.
    /// </summary>
    public IndexLayout(Table table, TableIndex index, IndexLayout? primary)
    {
        (_table, Index, _primary) = (table, index, primary ?? this);
        Ordinals = [.. index.Columns.Select(column => column.Expression is null ? table.IndexOfColumn(column.ColumnId) : -1)];
        Settings = IndexSettings.ToContext(index.Settings);
        Expressions = [.. index.Columns.Select(
            column => column.Expression is { } text ? RowExpression.Bind(table, text, isCondition: false, Settings) : null)];
        Condition = index.Condition is { } condition ? RowExpression.Bind(table, condition, isCondition: true, Settings) : null;
        Dependence = Expressions.Append(Condition)
            .Aggregate(SettingDependence.None, static (all, each) => all | (each?.Dependence ?? SettingDependence.None));
        Columns = [.. index.Columns.Select((column, i) =>
            new KeyColumn(Expressions[i]?.Type ?? table.Columns[Ordinals[i]].Type, column.IsDescending, column.IsNullsFirst))];
        if (index.Marks.HasFlag(IndexMarks.Digests) && Columns[0].Type.Length < 0)
            Columns[0] = Columns[0] with { HasDigests = true };
        Classes = index.Method is not { } method ? []
            : [.. index.Columns.Select((column, i) => OperatorClasses.Get(method, column.OperatorClass, Columns[i].Type))];
        DataVersion = IndexDataVersion.Of([.. Expressions, Condition], Classes.Any(static each => each.Tokens == TokenScheme.Trigrams));

        bool isCorrected = index.Marks.HasFlag(IndexMarks.Corrected);
        for (int i = 0; i < Columns.Length && isCorrected; i++)
            Columns[i] = Columns[i] with { PutsEmptyArrayFirst = Expressions[i]?.Type == SqlTypes.Jsonb };
        HasFormerResults = !isCorrected && Expressions.Append(Condition).Any(static each => each is { HasCorrectedResults: true });

        // Until its rebuild, such an index is maintained as it was built. Older nodes read it, and its keys may violate the domain.
        bool keepsDomains = !IndexDataVersion.HasDomains(DataVersion) || IndexDataVersion.HasDomains(index.DataVersion);
        if (HasFormerResults || !keepsDomains)
        {
            Expressions = Array.ConvertAll(Expressions, each => each?.AsBuilt(keepsDomains, HasFormerResults));
            Condition = Condition?.AsBuilt(keepsDomains, HasFormerResults);
        }

        CollationVersion = IndexCollations.VersionOf(Columns.Select(static column => column.Type)
            .Concat(Expressions.Append(Condition).SelectMany(static each => each?.Types ?? [])));
        CanHavePortableKeys = CollationVersion is not null
            && Columns.Select(static column => column.Type).Where(IndexCollations.NeedsIcu)
                .All(static type => type.Format is CollatedFormat { KeepsEquality: true })
            && !Expressions.Append(Condition).SelectMany(static each => each?.Types ?? []).Any(IndexCollations.NeedsIcu);
        if (index.IsSuspended || index.IsPortable)
        {
            if (CanHavePortableKeys && (index.Method is null || index.IsExclusion))
                Columns = [.. Columns.Select(static column => column with { IsPortable = column.Type.Format is CollatedFormat })];
        }
        else if (HasOtherCollation)
        {
            // No key can be computed with this type, and no condition or order matches it, so every way to the index is closed.
            Collation refusing = IndexCollations.Refuse(table, index, CollationVersion!);
            Columns = [.. Columns.Select(
                column => IndexCollations.NeedsIcu(column.Type) ? column with { Type = SqlTypes.Text.WithCollation(refusing) } : column)];
            Refusal = refusing.Refusal;
        }

        DependsOnSession = Expressions.Append(Condition).Any(static each => each is { DependsOnSession: true } or { UsesRowType: true });
        Prefix = PrefixOf(table, index);
        _head = NamespaceKey.Prefix(KeyNamespace.Tables, Prefix).Start.ToArray();

        _placing = index.PlacedBy.Count > 0 ? [.. index.PlacedBy]
            : index.IsUnique || index.IsDeferrable ? [.. Enumerable.Range(0, Columns.Length)]
            : Array.ConvertAll(_primary._placing, position => Array.IndexOf(Ordinals, _primary.Ordinals[position]));
        if (_placing.Contains(-1))
            _placing = [];
        _keepsNullsBesideRows = index.Marks.HasFlag(IndexMarks.BesideParent) && !index.IsNullsNotDistinct;
        _isPlacedAsEncoded = _placing.SequenceEqual(Enumerable.Range(0, Columns.Length))
            && Array.TrueForAll(Columns, static column => !column.IsDescending && !column.IsNullsFirst);

        IEnumerable<int> lossy = Ordinals.Where(ordinal => ordinal >= 0 && KeyEncoding.IsLossy(table.Columns[ordinal].Type));
        _storedOrdinals = index.Included.Count == 0 || index.IsPrimary ? []
            : [.. index.Included.Select(table.IndexOfColumn).Union(lossy).OrderBy(ordinal => table.Columns[ordinal].Id)];
        _storedIds = Array.ConvertAll(_storedOrdinals, ordinal => table.Columns[ordinal].Id);
        _storedTypes = Array.ConvertAll(_storedOrdinals, ordinal => table.Columns[ordinal].Type);
        Inverted = index.Method is null ? null : InvertedLayout.TryCreate(table, this, _primary);
        Vectors = VectorLayout.TryCreate(table, this, _primary);
    }

    public TableIndex Index { get; }

    /// <inheritdoc cref="Table.Home"/>
    public SlotRange Home => _table.Home;

    /// <summary>The table ordinal of each key column, or -1 for an expression.</summary>
    public int[] Ordinals { get; }

    /// <summary>The expression of each key column, or null for a plain column.</summary>
    public RowExpression?[] Expressions { get; }

    /// <summary>The predicate of a partial index, or null if every row has an entry.</summary>
    public RowExpression? Condition { get; }

    public KeyColumn[] Columns { get; }

    /// <summary>The operator class of each key column, or none for a B-tree or hash index.</summary>
    public OperatorClass[] Classes { get; }

    /// <summary>The layout that replaces this one's entries in an inverted index, or null if a row has at most one entry.</summary>
    public InvertedLayout? Inverted { get; }

    /// <summary>The layout of a vector index, or null. To all code that does not ask, that is an inverted index without tokens.</summary>
    public VectorLayout? Vectors { get; }

    /// <summary>The Unicode and time zone data with which this node computes entries, or null if it needs none.</summary>
    public string? DataVersion { get; }

    /// <summary>Whether entries may have been computed with other Unicode or time zone data.</summary>
    public bool HasOtherData => DataVersion is not null && DataVersion != Index.DataVersion;

    /// <summary>Whether entries may have results that version 0.7 has corrected (<see cref="IndexMarks.Corrected"/>).</summary>
    public bool HasFormerResults { get; }

    /// <summary>Whether entries may differ from what a query computes. Queries do not read such an index until it is rebuilt.</summary>
    public bool IsOutdated => HasOtherData || HasFormerResults || Index.IsSuspended;

    /// <summary>Whether a rebuild with <see cref="IndexMarks.Corrected"/> would let the index serve more queries.</summary>
    public bool AwaitsCorrection => HasFormerResults || (!Index.IsHash && Inverted is null
        && Columns.Where((column, i) => Expressions[i]?.Type == SqlTypes.Jsonb && !column.PutsEmptyArrayFirst).Any());

    /// <summary>The version of ICU with which this node computes keys, or null if it needs none.</summary>
    public string? CollationVersion { get; }

    /// <summary>Whether a rebuild on this node would give the index another <see cref="TableIndex.CollationVersion"/>.</summary>
    public bool HasOtherCollation => Index.CollationVersion is not null && CollationVersion is not null
        && CollationVersion != Index.CollationVersion;

    /// <summary>Whether ICU decides only the order of the keys, and not which rows have an entry or which are equal.</summary>
    public bool CanHavePortableKeys { get; }

    /// <summary>
    /// Whether two nodes may compute different keys for one value of a suspended index. Its writers then take turns on
    /// <see cref="CommonKey"/>, and store no entries, which another node could not delete.
    /// </summary>
    public bool HasNodeKeys => Index.IsSuspended && !CanHavePortableKeys;

    public byte[] CommonKey =>
        NamespaceKey.Create(KeyNamespace.Tables, _table.Storage.GuardPrefixOf(Index), Home.Place(Slot.OfPartitionKey([])));

    /// <summary>Creates the error for a write, if the index was built with another version of ICU. Queries do not read it.</summary>
    public Func<SqlException>? Refusal { get; }

    /// <summary>The settings with which entries are computed, whoever writes them (<see cref="IndexSettings"/>).</summary>
    public EvaluationContext Settings { get; }

    /// <summary>Those of them that may make a difference.</summary>
    public SettingDependence Dependence { get; }

    /// <summary>See <see cref="RowExpression.DependsOnSession"/>.</summary>
    public bool DependsOnSession { get; }

    /// <summary>The table and index ids with which all keys of the index begin.</summary>
    public byte[] Prefix { get; }

    /// <summary>Whether each entry is in the slot of its row, and ends with that row's key.</summary>
    public bool IsBesideRows => Index is { IsUnique: false, IsDeferrable: false, PlacedBy.Count: 0 } && Inverted is null;

    /// <summary>The bytes that precede the columns in the keys of the table's rows.</summary>
    public ReadOnlySpan<byte> RowHead => _primary._head;

    public int HeadBytes => _head.Length;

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

    /// <summary>Whether a row satisfies the predicate, if there is one.</summary>
    public bool Includes(SqlValue[] row) =>
        Refusal is not null ? throw Refusal() : Condition?.Evaluate(row) is null or { IsNull: false, Boolean: true };

    /// <summary>Whether an update is known to keep a row's entry, without computing it.</summary>
    public bool IsUntouched(SqlValue[] old, SqlValue[] row) => Condition is null && Refusal is null && !Ordinals.Contains(-1)
        && SqlValue.AreIdentical(old, row, Ordinals) && SqlValue.AreIdentical(old, row, _storedOrdinals)
        && SqlValue.AreIdentical(old, row, _primary.Ordinals);

    /// <summary>Returns a row's storage key. Valid only for the primary key's layout.</summary>
    public byte[] KeyOfRow(ReadOnlySpan<SqlValue> row) => KeyOfRow(_head, row);

    /// <inheritdoc cref="TableStorage.GuardKeyOf"/>
    public byte[] GuardKeyOf(ReadOnlySpan<SqlValue> row) =>
        KeyOfRow(_guardHead ??= NamespaceKey.Prefix(KeyNamespace.Tables, _table.Storage.GuardPrefixOf(Index)).Start.ToArray(), row);

    private byte[] KeyOfRow(byte[] head, ReadOnlySpan<SqlValue> row)
    {
        ArrayBufferWriter<byte> key = BeginKey(head);
        AppendPlainColumns(key, row);
        TableKey.AppendSlot(key, SlotOf(key.WrittenSpan[head.Length..]));
        return key.WrittenSpan.ToArray();
    }

    /// <summary>Returns a row's index entry, or null if a partial index excludes the row.</summary>
    public StoredEntry? EntryOf(SqlValue[] row) => TryMakeEntry(row, rowKey: [], out ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value)
        ? new StoredEntry(key.ToArray(), value.ToArray()) : null;

    public bool DependsOn(int ordinal) => DependsOnSession || Index.DependsOn(_table.Columns[ordinal]);

    /// <summary>Whether a row's entries depend on a large value that has not been read.</summary>
    public bool DependsOnUnread(SqlValue[] row) =>
        Array.Exists(row, UnreadValue.Is) && row.Where((value, ordinal) => UnreadValue.Is(value) && DependsOn(ordinal)).Any();

    /// <summary>Builds a row's index entry in a thread-local buffer, which is valid until this thread next calls any layout.</summary>
    /// <remarks>
    /// If <paramref name="rowKey"/> is not empty, the primary key is copied from it, and the row needs only the index's columns.
    /// </remarks>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public bool TryMakeEntry(SqlValue[] row, ReadOnlySpan<byte> rowKey, out ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value)
    {
        key = value = default;
        Invariant.Check(Inverted is null);
        if (!Includes(row))
            return false;
        ArrayBufferWriter<byte> entry = BeginKey(_head);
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
        TableKey.AppendSlot(entry, IsPlaced(entry.WrittenSpan[_head.Length..end]) ? SlotOf(entry.WrittenSpan[_head.Length..end])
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
        ArrayBufferWriter<byte> key = BeginKey(head: []);
        AppendPlainColumns(key, row);
        return key.WrittenSpan.ToArray();
    }

    /// <summary>Whether two versions of a row have the same <see cref="ColumnsOf"/>. An update copies the values that it keeps.</summary>
    public bool HasSameColumns(SqlValue[] old, SqlValue[] row) =>
        SqlValue.AreIdentical(old, row, Ordinals) || ColumnsOf(old).AsSpan().SequenceEqual(ColumnsOf(row));

    private byte[] EncodeStored(SqlValue[] row) =>
        RowEncoding.Encode(transaction: 0, _storedIds, _storedTypes, Array.ConvertAll(_storedOrdinals, ordinal => row[ordinal]));

    private void AppendPlainColumns(ArrayBufferWriter<byte> key, ReadOnlySpan<SqlValue> row)
    {
        for (int i = 0; i < Ordinals.Length; i++)
            KeyEncoding.Append(key, Columns[i], row[Ordinals[i]]);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ArrayBufferWriter<byte> BeginKey(ReadOnlySpan<byte> head)
    {
        ArrayBufferWriter<byte> key = s_key ??= new ArrayBufferWriter<byte>();
        key.ResetWrittenCount();
        Append(key, head);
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

    // The standard Write extension method would go through an interface call.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void Append(ArrayBufferWriter<byte> key, ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(key.GetSpan(bytes.Length));
        key.Advance(bytes.Length);
    }

    // ---- from encoded columns

    /// <summary>Returns the key of a value in a unique index. <paramref name="columns"/> holds all key columns, encoded.</summary>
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

    /// <summary>Returns the range of keys that start with the given encoded columns.</summary>
    public KeyRange RangeOf(ReadOnlySpan<byte> columns) => KeyRange.Prefix((byte[])[.. _head, .. columns]);

    /// <summary>
    /// Returns whether the first <paramref name="columnCount"/> key columns include the whole partition key, and so determine the slot.
    /// </summary>
    public bool IsPlacedWithin(int columnCount) => _placing.Length > 0 && !_placing.ContainsAnyInRange(columnCount, int.MaxValue);

    /// <summary>
    /// Returns the slots that can hold keys with the given leading columns: one slot if they determine it, and otherwise the home.
    /// </summary>
    public SlotRange SlotsOf(ReadOnlySpan<byte> columns, int columnCount) =>
        IsPlacedWithin(columnCount) && IsPlaced(columns) ? SlotRange.Of(SlotOf(columns)) : Home;

    /// <summary>Returns the slot of a row's entry from its partition key columns alone, or null if one of them is NULL.</summary>
    public Slot? FindPlace(SqlValue[] row)
    {
        ArrayBufferWriter<byte> placing = s_placing ??= new ArrayBufferWriter<byte>();
        placing.ResetWrittenCount();
        foreach (int position in _placing)
        {
            if (row[Ordinals[position]].IsNull)
                return null;
            KeyEncoding.Append(placing, Columns[position].AsHashed(), row[Ordinals[position]]);
        }

        return Home.Place(Slot.OfPartitionKey(placing.WrittenSpan));
    }

    /// <summary>Whether these encoded columns decide the slot of their entry, which is otherwise that of its row.</summary>
    private bool IsPlaced(ReadOnlySpan<byte> columns)
    {
        for (int i = 0; _keepsNullsBesideRows && i < _placing.Length; i++)
        {
            ReadOnlySpan<byte> from = Skip(columns, _placing[i]);
            if (KeyEncoding.Read(ref from, Columns[_placing[i]]).IsNull)
                return false;
        }

        return _placing.Length > 0;
    }

    /// <summary>
    /// Computes a key's slot. <paramref name="columns"/> must hold the encoded columns at least up to the last partition key column.
    /// </summary>
    public Slot SlotOf(ReadOnlySpan<byte> columns)
    {
        if (_table.IsSystemTable)
            return SystemTables.Slot;
        if (_isPlacedAsEncoded)
            return Home.Place(Slot.OfPartitionKey(columns));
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

        return Home.Place(Slot.OfPartitionKey(placing.WrittenSpan));
    }

    private ReadOnlySpan<byte> Skip(ReadOnlySpan<byte> columns, int count)
    {
        for (int i = 0; i < count; i++)
            KeyEncoding.Skip(ref columns, Columns[i]);
        return columns;
    }

    // ---- from an entry

    /// <summary>Computes the slot of a row or an entry from its key, whichever slot that ends with.</summary>
    public Slot SlotOfEntry(ReadOnlySpan<byte> key)
    {
        if (Vectors is not null)
            return Vectors.SlotOfEntry(key);
        if (Inverted is not null)
            return _primary.SlotOfEntry(Inverted.RowKeyOf(key));
        ReadOnlySpan<byte> columns = ColumnsIn(key), rest = Skip(columns, Columns.Length);
        return IsPlaced(columns) ? SlotOf(columns[..^rest.Length]) : _primary.SlotOf(rest);
    }

    /// <summary>Returns the encoded key columns of an entry. They cannot be encoded again from what <see cref="Read"/> returns.</summary>
    public ReadOnlySpan<byte> ColumnsOfEntry(ReadOnlySpan<byte> key) => ColumnsIn(key)[..^Skip(ColumnsIn(key), Columns.Length).Length];

    /// <summary>Returns the key of the row that an entry points to. For a unique index only the entry's value is needed.</summary>
    public byte[] RowKeyOf(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        Inverted?.RowKeyOf(key) ?? _primary.KeyOf(PrimaryKeyIn(key, value));

    /// <summary>Adds the key of the row that an entry points to to a read batch.</summary>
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

    /// <summary>Returns whether the entries hold every needed column, which allows an index-only scan.</summary>
    /// <remarks><paramref name="places"/> has the target position of each table column, or -1 if the column is not needed.</remarks>
    public bool Covers(ReadOnlySpan<int> places)
    {
        for (int i = 0; i < places.Length; i++)
        {
            bool isInKey = ((Ordinals.Contains(i) && !Columns[0].HasDigests) || _primary.Ordinals.Contains(i))
                && !KeyEncoding.IsLossy(_table.Columns[i].Type);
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
