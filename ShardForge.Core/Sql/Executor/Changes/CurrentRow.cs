using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Finds the primary key that a cursor's row has now, with which WHERE CURRENT OF then looks it up.</summary>
/// <remarks>
/// Other transactions can have moved the row only before this one has changed it, so their traces (R61) are followed first, and the own
/// <see cref="MovedRows"/> next. A move after the statement's snapshot is followed when the row is locked, as for any statement.
/// </remarks>
internal static class CurrentRow
{
    /// <summary>Sets <see cref="IOpenCursor.Followed"/>, or returns false if the row has been deleted.</summary>
    public static async ValueTask<bool> FollowAsync(IOpenCursor cursor, Table table, StatementRun run)
    {
        SqlValue[] fetched = cursor.Followed = cursor.KeyIn(table).ToArray();
        if (cursor.Moves is not { } moves)
            return true;
        TransactionStore store = run.Transaction;
        int[] ordinals = table.Storage.LayoutOf(table.PrimaryKey).Ordinals;
        SqlValue[] row = new SqlValue[table.Columns.Count];
        for (int i = 0; i < ordinals.Length; i++)
            row[ordinals[i]] = fetched[i];
        byte[] first = table.Storage.KeyOf(row);

        // With a transaction-wide snapshot, the lock refuses a row that another transaction has changed.
        bool isShared = !cursor.LocksRows && store.Snapshot.IsZero && store.Rows.LocksRowsOf(table) && fetched[^1].Integer != store.Id;
        if ((isShared ? await FollowOthersAsync(table, first, cursor.ReadAt, run).ConfigureAwait(false) : first) is not { } committed
            || moves.Follow(committed, await IsWrittenAsync(committed, run).ConfigureAwait(false)) is not { } key)
        {
            return false;
        }

        if (UniqueKeys.IsSame(key, first))
            return true;
        if (await run.Store.GetManyAsync([key], run.Cancellation).ConfigureAwait(false) is not [{ } value])
            return false;
        row = table.Storage.Read(key, value);
        cursor.Followed = [.. ordinals.Select(ordinal => row[ordinal]), fetched[^1]];
        return true;
    }

    private static async ValueTask<byte[]?> FollowOthersAsync(Table table, byte[] key, Timestamp since, StatementRun run)
    {
        RowLocker locker = run.Transaction.Rows;
        while (true)
        {
            // A staged write hides the older versions of its key from a lock request.
            if (run.Transaction.Transaction.Writes.Staged is not null && await IsWrittenAsync(key, run).ConfigureAwait(false))
                return key;
            KeyToLock[] wanted = [new(table, new RowLockItem(key, new RowLockLevel(RowLockMode.NoKeyUpdate), RowLockKeep.IfPresent))];
            RowLockResult result = (await locker.PeekAsync(wanted, since, run.Cancellation).ConfigureAwait(false))[0];
            if (result.IsBlocked)
            {
                result = (await locker.LockAsync(wanted, since, knowsValues: false, stopsAtDuplicate: false, run.Cancellation)
                    .ConfigureAwait(false))[0];
            }

            if (result.EndedAt.IsZero || result.EndedAt > run.View.ReadAt)
                return key;
            if (result.MovedTo is not { } moved || UniqueKeys.IsSame(moved, RowTraces.OtherPartition))
                return null;
            (key, since) = (moved, result.EndedAt);
        }
    }

    private static async ValueTask<bool> IsWrittenAsync(byte[] key, StatementRun run)
    {
        if (run.Transaction.Transaction.Writes.Staged is not null)
            await run.Transaction.Transaction.Staging.RecallAsync([key], run.Cancellation).ConfigureAwait(false);
        return run.Transaction.Transaction.Writes.Contains(key);
    }
}
