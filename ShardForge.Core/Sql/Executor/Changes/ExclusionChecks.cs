using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Enforces exclusion constraints, for the rows that a transaction has written.</summary>
/// <remarks>
/// A statement checks its rows against the latest committed rows and the transaction's own. It cannot see those of other open
/// transactions, so the commit checks again while it holds the rows' guard keys. Two transactions that book one room therefore run side by
/// side, and commit one after the other: the second sees the first's row, and fails only if the times overlap. The guard is also written,
/// so if its lock is lost, the two commits conflict.
/// </remarks>
internal static class ExclusionChecks
{
    /// <summary>Checks the events of exclusion constraints. After a check that <paramref name="isFinal"/>, they need no other.</summary>
    public static async ValueTask CheckAsync(IEnumerable<KeyEvent> events, bool isFinal, StatementRun run)
    {
        (KeyEvent Event, ExclusionRule Rule)[] due =
            [.. events.Where(static each => each.Index.IsExclusion)
                .Select(static each => (each, new ExclusionRule(each.Table, each.Index)))];
        if (due.Length == 0)
            return;

        // All commits lock in key order, so they cannot deadlock on guards.
        SortedDictionary<byte[], KeyEvent> guards = new(ByteOrder.Instance);
        foreach ((KeyEvent each, ExclusionRule rule) in isFinal ? due : [])
        {
            if (run.Transaction.Rows.LocksRowsOf(each.Table) && rule.GuardKeyOf(each.Row) is { } guard)
                guards[guard] = each;
        }

        foreach ((byte[] guard, KeyEvent each) in guards)
        {
            KeyToLock key = new(each.Table, new RowLockItem(guard, RowLockLevel.Writer, RowLockKeep.Always), LockWait.Wait);
            await run.Transaction.Rows.LockAsync([key], Timestamp.Max, knowsValues: true, stopsAtDuplicate: false, run.Cancellation)
                .ConfigureAwait(false);
            run.Transaction.Write(guard, value: null);
        }

        StoreView latest = await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false);
        foreach ((KeyEvent each, ExclusionRule rule) in due)
        {
            await run.YieldIfDue();
            await rule.CheckAsync(latest, each.Table.Storage.KeyOf(each.Row), run.Context, run.Cancellation).ConfigureAwait(false);
        }
    }
}
