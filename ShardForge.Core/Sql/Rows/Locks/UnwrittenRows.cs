using ShardForge.Replication;
using ShardForge.Replication.RowLocks;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>The rows that a transaction has locked exclusively and not written. It can write them without a request (R94).</summary>
internal sealed class UnwrittenRows(ClientTransaction transaction)
{
    private const int BytesMax = 256 * 1024, OverheadBytes = 96;

    // The timestamp from which a row is validated tells whether the lock is still the one that has read it.
    private readonly Dictionary<byte[], (RowLockResult Row, Timestamp Moment)> _rows = new(KeyComparer.Instance);
    private int _bytes;

    /// <summary>Remembers the answer to a lock request, if it has granted such a lock.</summary>
    public void Note(KeyToLock key, RowLockResult result)
    {
        if (!result.IsPresent || (result.Value ?? key.Read) is not { } value || value.Length > BytesMax - _bytes
            || transaction.Rows.Find(key.Item.Key) is not { Level.IsExclusive: true } claim || transaction.Writes.Contains(key.Item.Key))
        {
            return;
        }

        _bytes += key.Item.Key.Length + value.Length + OverheadBytes;
        _rows[key.Item.Key] = (result with { Value = value }, claim.Moment);
    }

    /// <summary>Grants a lock for a write if the row is held in that mode. Returns null if the leader has to be asked.</summary>
    public RowLockResult? TryLock(RowLockItem item, Timestamp snapshot) =>
        item.Level.Writes && item.IsKeptFor(isPresent: true) && _rows.Remove(item.Key, out (RowLockResult Row, Timestamp Moment) held)
        && held.Row.Written <= snapshot && !transaction.Writes.Contains(item.Key)
        && transaction.Rows.TryBecomeWriter(item, held.Moment) ? held.Row : null;
}
