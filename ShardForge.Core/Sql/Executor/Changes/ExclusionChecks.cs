using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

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

        if (isFinal)
            await LockAsync(due.Select(static each => (each.Event.Table, each.Rule.GuardKeyOf(each.Event.Row))), run).ConfigureAwait(false);
        StoreView latest = await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false);
        foreach ((KeyEvent each, ExclusionRule rule) in due)
        {
            await run.YieldIfDue();
            await rule.CheckAsync(latest, each.Table.Storage.KeyOf(each.Row), run.Context, run.Cancellation).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// For ON CONFLICT DO NOTHING, returns the test whether a row of a batch conflicts, or null if no exclusion constraint is an arbiter.
    /// The guards are locked now, so that no row that passes can fail at the commit.
    /// </summary>
    public static async ValueTask<Func<SqlValue[], ValueTask<bool>>?> BeginArbitersAsync(
        Table table, ConflictAction action, List<NewRow> rows, StatementRun run)
    {
        if (!table.Indexes.Any(index => index.IsExclusion && action.IsArbiter(index)))
            return null;
        ExclusionRule[] rules =
            [.. table.Indexes.Where(index => index.IsExclusion && action.IsArbiter(index))
                .Select(index => new ExclusionRule(table, index))];
        await LockAsync(rules.SelectMany(_ => rows, (rule, row) => (table, rule.GuardKeyOf(row.Values))), run).ConfigureAwait(false);
        StoreView latest = await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false);
        return async row =>
        {
            foreach (ExclusionRule rule in rules)
            {
                if (await rule.FindConflictAsync(latest, key: null, row, run.Cancellation).ConfigureAwait(false) is not { } other)
                    continue;

                // As for a unique key, a transaction with one snapshot must not rely on a row that it cannot see.
                if (!run.Transaction.Snapshot.IsZero
                    && await run.View.Thaw().GetManyAsync([table.Storage.KeyOf(other)], run.Cancellation).ConfigureAwait(false) is [null])
                    throw RowVersions.Conflict();
                return true;
            }

            return false;
        };
    }

    // The guards are locked in key order, so that two commits cannot deadlock.
    private static async ValueTask LockAsync(IEnumerable<(Table Table, byte[]? Guard)> guards, StatementRun run)
    {
        foreach ((Table table, byte[]? guard) in guards
            .Where(each => each.Guard is not null && run.Transaction.Rows.LocksRowsOf(each.Table))
            .DistinctBy(static each => each.Guard!, ByteOrder.Instance).OrderBy(static each => each.Guard!, ByteOrder.Instance))
        {
            KeyToLock key = new(table, new RowLockItem(guard!, RowLockLevel.Writer, RowLockKeep.Always), LockWait.Wait);
            await run.Transaction.Rows.LockAsync([key], Timestamp.Max, knowsValues: true, stopsAtDuplicate: false, run.Cancellation)
                .ConfigureAwait(false);
            run.Transaction.Write(guard!, value: null);
        }
    }
}
