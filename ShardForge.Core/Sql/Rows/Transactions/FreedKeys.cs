using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Storage;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>The unique keys that other transactions have freed since a REPEATABLE READ snapshot, and that its transaction reuses.</summary>
/// <remarks>
/// Example: the snapshot has a row with id 1, another transaction deletes it, and this one inserts id 1. The insert is valid, and the
/// transaction now sees two rows with one key, as in PostgreSQL. The new row's writes would hide the old row and the index entries that
/// they share, so the old row is kept here with its entries, and scans merge it in. A reader that can handle only one row for a key, such
/// as a foreign key check, fails instead.
/// </remarks>
internal sealed class FreedKeys
{
    private readonly Dictionary<long, OfTable> _byStorage = [];

    private sealed record OfTable(KeyRange Range, HashSet<long> Indexes)
    {
        public HashSet<byte[]> Reused { get; } = new(ByteOrder.Instance);

        public SortedMapEditor Old { get; } = new(SortedMap.Empty);
    }

    /// <summary>Notes a reused key, and the row that has this key in the snapshot.</summary>
    public void Add(Table table, byte[] key, byte[] rowKey, byte[] rowValue, SqlValue[] row)
    {
        TableStorage storage = table.Storage;
        TableIndex[] indexes =
            [.. table.Indexes.Where(index => table.Catalog?.UnreadableIndexes?.Contains(index) != true && !storage.IsOutdated(index)
                && storage.InvertedOf(index) is null && storage.LayoutOf(index).Refusal is null)];
        IEnumerable<long> ids = indexes.Select(static index => (long)index.StorageId);
        if (!_byStorage.TryGetValue(table.StorageId, out OfTable? freed))
            _byStorage.Add(table.StorageId, freed = new(RowSnapshot.RangeOf(storage.TablePrefix).Keys, [.. ids]));
        freed.Indexes.IntersectWith(ids);
        StoredEntry?[] entries =
            Array.ConvertAll(indexes, index => index.IsPrimary ? new StoredEntry(rowKey, rowValue) : storage.EntryOf(index, row));
        foreach (StoredEntry entry in entries.OfType<StoredEntry>())
            freed.Old.Put(entry.Key, entry.Value);
        freed.Reused.Add(key);
    }

    /// <summary>Returns a table's old rows with their entries, or null if there are none or the index is newer than they are.</summary>
    public SortedMap? FindOldRows(Table table, TableIndex index) =>
        _byStorage.GetValueOrDefault(table.StorageId) is { } freed && freed.Indexes.Contains(index.StorageId) ? freed.Old.ToMap() : null;

    /// <summary>Checks a row that is to be locked under a key that the transaction has written. The value is null if unknown.</summary>
    /// <exception cref="TransactionConflictException">It may be the old row, which another transaction has changed.</exception>
    public void RequireOwnRow(byte[] key, byte[]? value)
    {
        if (Find(key)?.Old.TryGet(key, out byte[]? old) == true && (value is null || UniqueKeys.IsSame(old, value)))
            throw Conflict();
    }

    /// <exception cref="TransactionConflictException">The writes have reused this key.</exception>
    public void RequireReadable(ReadOnlySpan<byte> key, OwnWrites own)
    {
        if (Find(key)?.Reused.Contains(key.ToArray()) == true && own.MayHave(key))
            throw Conflict();
    }

    /// <exception cref="TransactionConflictException">The writes have reused a key of the table that the range is in.</exception>
    public void RequireScannable(KeyRange range, OwnWrites own)
    {
        if (Find(range.Start.Span)?.Reused.Any(key => own.MayHave(key)) == true)
            throw Conflict();
    }

    private OfTable? Find(ReadOnlySpan<byte> key)
    {
        foreach (OfTable freed in _byStorage.Values)
        {
            if (freed.Range.ContainsOfNamespace(key))
                return freed;
        }

        return null;
    }

    private static TransactionConflictException Conflict() =>
        new("The transaction has reused the key of a row that another transaction has changed since its snapshot. Nothing was written.");
}
