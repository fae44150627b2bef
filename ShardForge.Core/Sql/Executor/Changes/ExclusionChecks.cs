using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Exclusions;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>The checks of exclusion constraints that run after the statement's rows are written (R110).</summary>
/// <remarks>
/// Claims are kept in memory and can be lost, so the commit checks all rows again while it holds their guard keys. Two transactions that
/// book one room therefore commit one after the other. The guard is also written, so if its lock is lost, the two commits conflict.
/// </remarks>
internal static class ExclusionChecks
{
    /// <summary>Makes the rows of deferrable constraints known to other transactions, and notes in the events whom they met.</summary>
    public static async ValueTask ClaimAsync(List<KeyEvent> events, StatementRun run)
    {
        foreach (int[] places in Enumerable.Range(0, events.Count).Where(at => IsDeferrable(events[at]))
            .GroupBy(at => (events[at].Table.Id, events[at].Index.Id)).Select(static same => same.ToArray()).ToArray())
        {
            ExclusionRound round = new(events[places[0]].Table, [RuleOf(events[places[0]])], run);
            foreach ((int done, int at) in places.Index())
            {
                await run.YieldIfDue();
                byte[][][] earlier = await round.ClaimAsync(events[at].Row, places.Skip(done + 1).Select(next => events[next].Row))
                    .ConfigureAwait(false);
                events[at] = events[at] with { Earlier = earlier[0] };
            }

            round.End();
        }
    }

    /// <summary>Runs the due checks of deferrable constraints, which may wait for other transactions.</summary>
    public static async ValueTask CheckDeferrableAsync(IEnumerable<KeyEvent> events, StatementRun run)
    {
        StoreView? latest = null;
        foreach (KeyEvent each in events.Where(IsDeferrable))
        {
            latest ??= await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false);
            if (await FindRowAsync(each, latest, run).ConfigureAwait(false) is not var (key, row))
                continue;

            // If the row has got other values since, a later event has the transactions to wait for.
            ExclusionRule rule = RuleOf(each);
            byte[][] earlier = each.Earlier is [_, ..] met && rule.HaveSameValues(each.Row, row) ? met : [];
            await ExclusionRound.SettleAsync(rule, key, row, earlier, run).ConfigureAwait(false);
        }
    }

    /// <summary>Runs the last check, after which the rows need no other. It keeps other commits in their groups waiting.</summary>
    public static async ValueTask GuardAsync(IEnumerable<KeyEvent> events, StatementRun run)
    {
        (KeyEvent Event, ExclusionRule Rule)[] due =
            [.. events.Where(static each => each.Index.IsExclusion).Select(static each => (each, RuleOf(each)))];
        if (due.Length == 0)
            return;

        await LockAsync(due.Select(static each => (each.Event.Table, each.Rule.GuardKeyOf(each.Event.Row))), run).ConfigureAwait(false);
        StoreView latest = await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false);
        foreach ((KeyEvent each, ExclusionRule rule) in due)
        {
            if (await FindRowAsync(each, latest, run).ConfigureAwait(false) is var (key, row)
                && await rule.FindConflictAsync(latest, key, row, run.Cancellation).ConfigureAwait(false) is { } other)
            {
                throw rule.Violation(row, other.Values, run.Context);
            }
        }
    }

    private static bool IsDeferrable(KeyEvent each) => each.Index is { IsExclusion: true, Timing: not ConstraintTiming.Immediate };

    private static ExclusionRule RuleOf(KeyEvent each) => new(each.Table, each.Index);

    /// <summary>Returns the row that has the event's key now, if any.</summary>
    private static async ValueTask<(byte[] Key, SqlValue[] Row)?> FindRowAsync(KeyEvent each, StoreView latest, StatementRun run)
    {
        await run.YieldIfDue();
        byte[] key = each.Table.Storage.KeyOf(each.Row);
        return await latest.GetManyAsync([key], run.Cancellation).ConfigureAwait(false) is [{ } value]
            ? (key, await new LargeValueReader(latest, run.Cancellation)
                .ReadAsync(each.Table, key, value, each.Table.Storage.LargeValues.IsIndexed).ConfigureAwait(false)) : null;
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
