using System.Buffers;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Exclusions;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>A storage key and its value. A null value means that the key is to be deleted.</summary>
internal readonly record struct StoredEntry(byte[] Key, byte[]? Value);

/// <summary>
/// Converts one table's rows to and from storage keys and values, and builds their index entries. A row is an array in table column order.
/// </summary>
/// <remarks><code>
/// row            table | 1 | primary key | slot of the key                   columns that are not in the key
/// index          see IndexLayout
/// guard          table | -index | columns | slot of the columns            always a tombstone: written when a row that foreign keys
///                                                                          can reference is deleted or changes these columns
/// </code></remarks>
internal sealed class TableStorage
{
    private readonly IndexLayout?[] _layouts;
    private readonly IndexLayout _primary;
    private readonly int[] _keyOrdinals;
    private readonly KeyColumn[] _keyColumns;
    private readonly int[] _storedOrdinals;

    // These two begin with the pseudo-column RowEncoding.KeyUpdatesId.
    private readonly int[] _storedIds;
    private readonly SqlType[] _storedTypes;
    private readonly int[] _keyPlaces;
    private readonly byte[] _rowPrefix;
    private RowDecoder? _wholeRows;
    private byte[]?[]? _epochKeys;

    public TableStorage(Table table)
    {
        Table = table;
        _layouts = new IndexLayout?[table.Indexes.Count];
        _primary = new IndexLayout(table, table.PrimaryKey, primary: null);
        _keyOrdinals = _primary.Ordinals;
        _keyColumns = _primary.Columns;
        _keyPlaces = new int[table.Columns.Count];
        Array.Fill(_keyPlaces, -1);
        for (int i = 0; i < _keyOrdinals.Length; i++)
        {
            if (!KeyEncoding.IsLossy(_keyColumns[i].Type))
                _keyPlaces[_keyOrdinals[i]] = i;
        }

        _storedOrdinals = [.. Enumerable.Range(0, table.Columns.Count).Where(ordinal => _keyPlaces[ordinal] < 0)
            .OrderBy(ordinal => table.Columns[ordinal].Id)];
        _storedIds = [RowEncoding.KeyUpdatesId, .. _storedOrdinals.Select(ordinal => table.Columns[ordinal].Id)];
        _storedTypes = [SqlTypes.Int8, .. _storedOrdinals.Select(ordinal => table.Columns[ordinal].Type)];
        _rowPrefix = _primary.Prefix;
    }

    public Table Table { get; }

    /// <summary>The ids of the columns that are in a row's value, in ascending order.</summary>
    public ReadOnlySpan<int> StoredIds => _storedIds.AsSpan(1);

    /// <summary>The unique indexes other than the primary key.</summary>
    public TableIndex[] UniqueIndexes => field ??= [.. Table.Indexes.Where(static index => index.IsUnique && !index.IsPrimary)];

    /// <summary>The exclusion constraints that cannot be deferred, and are checked after each row.</summary>
    public ExclusionRule[] Exclusions => field ??=
        [.. Table.Indexes.Where(static index => index is { IsExclusion: true, Timing: ConstraintTiming.Immediate })
            .Select(index => new ExclusionRule(Table, index))];

    public VectorLayout[] VectorIndexes => field ??=
        [.. Table.Indexes.Where(static index => index.Method is not null).Select(index => LayoutOf(index).Vectors).OfType<VectorLayout>()];

    public TableIndex[] OutdatedUniqueIndexes => field ??= Array.FindAll(UniqueIndexes, IsOutdated);

    /// <summary>The checks of the unique and exclusion indexes whose keys depend on settings.</summary>
    public KeySettingsCheck[] SettingsChecks => field ??=
        [.. Table.Indexes.Where(static index => (index.IsUnique || index.IsExclusion) && index.IsComputed).Select(LayoutOf)
            .Where(static layout => layout.Dependence != SettingDependence.None).Select(layout => new KeySettingsCheck(Table, layout))];

    public LargeValueLayout LargeValues => field ??= new LargeValueLayout(this);

    public bool IsOutdated(TableIndex index) => index.IsSuspended || (index.IsComputed && LayoutOf(index).IsOutdated);

    /// <summary>Returns an index's layout. It is created on first use, when the catalog that its expressions need is complete.</summary>
    public IndexLayout LayoutOf(TableIndex index)
    {
        if (index.IsPrimary)
            return _primary;
        for (int i = 1; i < _layouts.Length; i++)
        {
            if (ReferenceEquals(Table.Indexes[i], index))
                return _layouts[i] ??= new IndexLayout(Table, index, _primary);
        }

        return new IndexLayout(Table, index, _primary);
    }

    public KeyColumn[] KeyColumnsOf(TableIndex index) => LayoutOf(index).Columns;

    /// <summary>Returns the prefix that all keys of an index share.</summary>
    public byte[] PrefixOf(TableIndex index) => LayoutOf(index).Prefix;

    /// <summary>The prefix that the table's rows and all its index entries share.</summary>
    public byte[] TablePrefix
    {
        get
        {
            ArrayBufferWriter<byte> prefix = new(9);
            KeyEncoding.AppendInteger(prefix, Table.StorageId);
            return prefix.WrittenSpan.ToArray();
        }
    }

    /// <summary>Returns an epoch key; see <see cref="TableEpoch"/>. The keys are cached, because every commit needs them.</summary>
    public byte[] EpochKeyOf(int part) =>
        (_epochKeys ??= new byte[]?[TableEpoch.PartCount + TableEpoch.InnerPartCount])[part] ??= TableEpoch.KeyOf(Table, part);

    // ---- rows

    public byte[] KeyOf(ReadOnlySpan<SqlValue> row) => _primary.KeyOfRow(row);

    /// <summary>Returns the storage key for the encoded columns of a primary key.</summary>
    public byte[] KeyOfPrimary(ReadOnlySpan<byte> primaryKey) => _primary.KeyOf(primaryKey);

    public byte[] ValueOf(ReadOnlySpan<SqlValue> row, uint transaction, long keyUpdates = 0, MovedValues? moved = null)
    {
        InlineArray16<SqlValue> few = default;
        Span<SqlValue> stored = _storedIds.Length <= 16 ? few[.._storedIds.Length] : new SqlValue[_storedIds.Length];
        stored[0] = SqlValue.From(keyUpdates);
        for (int i = 1; i < stored.Length; i++)
            stored[i] = row[_storedOrdinals[i - 1]];
        int first = keyUpdates == 0 ? 1 : 0;
        return RowEncoding.Encode(transaction, _storedIds.AsSpan(first), _storedTypes.AsSpan(first), stored[first..], moved);
    }

    /// <summary>Creates a decoder for the needed columns.</summary>
    /// <remarks><paramref name="places"/> has the target position of each table column, or -1 if the column is not needed.</remarks>
    public RowDecoder CreateDecoder(int[] places)
    {
        KeyField[] key =
            [.. _keyOrdinals.Select((ordinal, i) => new KeyField(_keyColumns[i], _keyPlaces[ordinal] < 0 ? -1 : places[ordinal]))];
        IEnumerable<StoredField> stored = from ordinal in _storedOrdinals
                                          where places[ordinal] >= 0
                                          let column = Table.Columns[ordinal]
                                          select new StoredField(column.Id, column.Type, places[ordinal], column.MissingValue);
        return new RowDecoder(_rowPrefix.Length, key[..(Array.FindLastIndex(key, static field => field.Slot >= 0) + 1)], [.. stored]);
    }

    /// <summary>Decodes all columns of a stored row. Large values are left to a <see cref="LargeValueReader"/>.</summary>
    public SqlValue[] Read(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        SqlValue[] row = new SqlValue[_keyPlaces.Length];
        (_wholeRows ??= CreateDecoder([.. Enumerable.Range(0, row.Length)]) with { KeepsPointers = true }).Read(key, value, row);
        return row;
    }

    // ---- index entries

    /// <summary>Returns a row's index entry, or null if a partial index excludes the row.</summary>
    public StoredEntry? EntryOf(TableIndex index, SqlValue[] row) => LayoutOf(index).EntryOf(row);

    /// <summary>Returns the layout of an inverted index, or null for any other index.</summary>
    public InvertedLayout? InvertedOf(TableIndex index) => index.Method is null ? null : LayoutOf(index).Inverted;

    /// <summary>Returns a row's entries in an index of any kind.</summary>
    public List<StoredEntry> EntriesOf(TableIndex index, SqlValue[] row) =>
        InvertedOf(index)?.EntriesOf(row) ?? (EntryOf(index, row) is { } entry ? [entry] : []);

    /// <summary>
    /// Returns the guard key, which is written only when a row gives up its values in a unique index. A serializable transaction that
    /// references the row validates this key at commit, so other updates of the row do not conflict.
    /// </summary>
    public byte[] GuardKeyOf(TableIndex index, ReadOnlySpan<SqlValue> row) => LayoutOf(index).GuardKeyOf(row);

    /// <summary>Returns the prefix of an index's guard keys.</summary>
    public byte[] GuardPrefixOf(TableIndex index)
    {
        ArrayBufferWriter<byte> bytes = new(18);
        TableKey.AppendPrefix(bytes, Table.StorageId, -index.Id);
        return bytes.WrittenSpan.ToArray();
    }

    /// <summary>Returns the key of the row that an index entry points to.</summary>
    public byte[] RowKeyOf(TableIndex index, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => LayoutOf(index).RowKeyOf(key, value);
}
