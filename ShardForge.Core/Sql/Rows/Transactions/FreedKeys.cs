using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>The unique keys that other transactions have freed since a REPEATABLE READ snapshot, and that its transaction reuses.</summary>
/// <remarks>
/// Example: the snapshot has a row with id 1, another transaction deletes it, and this one inserts id 1. The insert is valid, but the
/// transaction's view now has two rows with one key. PostgreSQL shows both. Here the new row would hide the old one and the index entries
/// that they share, so a later lookup of that key, and any later scan of the table or its indexes, fails instead. A freed key counts only
/// while the transaction has written it, so a rollback to a savepoint makes the table readable again.
/// </remarks>
internal sealed class FreedKeys(ClientTransaction transaction)
{
    private readonly Dictionary<long, (KeyRange Range, HashSet<byte[]> Keys)> _byStorage = [];

    public void Add(Table table, byte[] key)
    {
        if (!_byStorage.ContainsKey(table.StorageId))
            _byStorage.Add(table.StorageId, (RowSnapshot.RangeOf(table.Storage.TablePrefix).Keys, new(ByteOrder.Instance)));
        _byStorage[table.StorageId].Keys.Add(key);
    }

    /// <exception cref="TransactionConflictException">The transaction has reused this key.</exception>
    public void RequireReadable(ReadOnlySpan<byte> key)
    {
        if (transaction.Writes.MayContain(key) && FindKeysOfTable(key)?.Contains(key.ToArray()) == true)
            throw Conflict();
    }

    /// <exception cref="TransactionConflictException">The transaction has reused a key of the table that the range is in.</exception>
    public void RequireScannable(KeyRange range)
    {
        if (FindKeysOfTable(range.Start.Span)?.Any(key => transaction.Writes.MayContain(key)) == true)
            throw Conflict();
    }

    private HashSet<byte[]>? FindKeysOfTable(ReadOnlySpan<byte> key)
    {
        foreach ((KeyRange range, HashSet<byte[]> keys) in _byStorage.Values)
        {
            if (range.ContainsOfNamespace(key))
                return keys;
        }

        return null;
    }

    private static TransactionConflictException Conflict() =>
        new("The transaction has reused the key of a row that its snapshot still has, and cannot read both rows. Nothing was written.");
}
