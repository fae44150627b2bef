using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions.Locks;

namespace ShardForge.Sql.Rows.Exclusions;

/// <summary>Checks a batch of rows against exclusion constraints, and waits for the open transactions that they meet (R110).</summary>
/// <remarks>
/// The work is done in rounds. A round latches the groups of the next rows, and asks all nodes for uncommitted rows that conflict with
/// them. While it has the latches, nobody else can claim a row in those groups, so of two rows that conflict, exactly the later one waits.
/// A round ends before any wait for a transaction.
/// </remarks>
internal sealed class ExclusionRound(Table table, ExclusionRule[] rules, IWriteRun run)
{
    private const int RowsMax = 32;

    // For each row of the round and each rule: its probe, and the lock keys of the earlier claims that conflict with it.
    private readonly Dictionary<SqlValue[], (ExclusionProbe? Probe, byte[][] Earlier)[]> _rows = new(ReferenceEqualityComparer.Instance);
    private byte[][] _latches = [];
    private StoreView? _latest;
    private SqlValue[]? _last;

    private TransactionStore Store => run.Transaction;

    /// <summary>Releases the latches. Must be called before anything that can wait, and at the end of the batch.</summary>
    public void End()
    {
        Store.Transaction.Rows.Restore(_latches.Select(static key => (key, default(KeyClaim))));
        _latches = [];
        _rows.Clear();
    }

    /// <summary>Makes a written row known to other transactions.</summary>
    /// <param name="row">The row.</param>
    /// <param name="next">The rows that are to follow it.</param>
    /// <returns>For each rule, the keys to wait for before the row can pass.</returns>
    public async ValueTask<byte[][][]> ClaimAsync(SqlValue[] row, IEnumerable<SqlValue[]> next)
    {
        (ExclusionProbe? Probe, byte[][] Earlier)[] found = await LookUpAsync(row, next).ConfigureAwait(false);
        for (int i = 0; i < rules.Length; i++)
        {
            if (found[i].Probe is { } probe)
                Store.Claims.Add(rules[i], probe);
        }

        return Array.ConvertAll(found, static each => each.Earlier);
    }

    /// <summary>Claims and checks a row that has just been written.</summary>
    /// <param name="key">The key of the row.</param>
    /// <param name="row">The row.</param>
    /// <param name="next">The rows that are to follow it.</param>
    /// <param name="beforeWait">Called if the check may have to wait.</param>
    /// <returns>Whether <paramref name="beforeWait"/> was called.</returns>
    /// <exception cref="Syntax.SqlException">23P01: another row conflicts with it.</exception>
    public async ValueTask<bool> CheckAsync(byte[] key, SqlValue[] row, IEnumerable<SqlValue[]> next, Action? beforeWait = null)
    {
        await run.YieldIfDue();
        byte[][][] earlier = await ClaimAsync(row, next).ConfigureAwait(false);

        // The round has no further row to claim, so other writers need not wait for the search.
        if (ReferenceEquals(row, _last))
            End();
        int first = 0;
        while (first < rules.Length && earlier[first].Length == 0
            && await rules[first].FindConflictAsync(_latest!, key, row, run.Cancellation).ConfigureAwait(false) is null)
        {
            first++;
        }

        if (first == rules.Length)
            return false;
        End();
        beforeWait?.Invoke();
        for (int i = first; i < rules.Length; i++)
            await SettleAsync(rules[i], key, row, earlier[i], run).ConfigureAwait(false);
        return true;
    }

    /// <summary>Waits until it is certain whether a row conflicts. <paramref name="earlier"/> is from <see cref="ClaimAsync"/>.</summary>
    /// <exception cref="Syntax.SqlException">23P01: another row conflicts with it.</exception>
    public static async ValueTask SettleAsync(ExclusionRule rule, byte[]? key, SqlValue[] row, byte[][] earlier, IWriteRun run)
    {
        for (int next = 0; ;)
        {
            StoreView latest = await run.Transaction.LatestAsync(run.Cancellation).ConfigureAwait(false);
            if (await rule.FindConflictAsync(latest, key, row, run.Cancellation).ConfigureAwait(false) is { } other)
            {
                // An open transaction may be deleting or changing the other row.
                if (!run.Transaction.Rows.LocksRowsOf(rule.Table)
                    || UniqueKeys.IsSame((await LockAsync(WaitFor(rule.Table, other.Key), run).ConfigureAwait(false)).Value, other.Stored))
                {
                    throw rule.Violation(row, other.Values, run.Context);
                }
            }
            else if (next < earlier.Length)
            {
                await LockAsync(WaitFor(rule.Table, earlier[next++]), run).ConfigureAwait(false);
            }
            else
            {
                return;
            }
        }
    }

    /// <summary>For ON CONFLICT DO NOTHING, tests a row that has not been written. It never waits.</summary>
    /// <returns>Whether the row is to be skipped, or else the key that the caller must wait for before it asks again, if any.</returns>
    public async ValueTask<(bool IsExcluded, KeyToLock? Blocked)> TestAsync(
        SqlValue[] row, IEnumerable<SqlValue[]> next, Func<TableIndex, bool> isArbiter)
    {
        await run.YieldIfDue();
        (ExclusionProbe? Probe, byte[][] Earlier)[] found = await LookUpAsync(row, next).ConfigureAwait(false);
        foreach ((int i, ExclusionRule rule) in rules.Index().Where(each => isArbiter(each.Item.Index)))
        {
            if (await rule.FindConflictAsync(_latest!, key: null, row, run.Cancellation).ConfigureAwait(false) is { } other)
                return await IsKeptAsync(other).ConfigureAwait(false) ? (true, null) : (false, WaitFor(table, other.Key));
            if (found[i].Earlier is not [var key, ..])
                continue;

            // A claim can outlast its lock, for a moment at a commit or for good after a crash of the lock's leader.
            if (!(await LockAsync(WaitFor(table, key) with { Wait = LockWait.SkipLocked }, run).ConfigureAwait(false)).IsBlocked)
                Store.Claims.Passed.Add(key);
            return (false, WaitFor(table, key));
        }

        return default;
    }

    private async ValueTask<bool> IsKeptAsync(ConflictingRow other)
    {
        if (Store.Rows.LocksRowsOf(table) && !UniqueKeys.IsSame(other.Stored,
            await LockAsync(WaitFor(table, other.Key) with { Wait = LockWait.SkipLocked }, run).ConfigureAwait(false)
                is { IsBlocked: false } now ? now.Value : null))
        {
            return false;
        }

        // As for a unique key, a transaction with one snapshot must not rely on a version that it cannot see.
        return Store.Snapshot.IsZero
            || UniqueKeys.IsSame(other.Stored, (await run.View.Thaw().GetManyAsync([other.Key], run.Cancellation).ConfigureAwait(false))[0])
            ? true : throw RowVersions.Conflict();
    }

    private static KeyToLock WaitFor(Table table, byte[] key) => new(table, new RowLockItem(key, RowLockLevel.Writer, RowLockKeep.Never));

    private static async ValueTask<RowLockResult> LockAsync(KeyToLock key, IWriteRun run) => (await run.Transaction.Rows
        .LockAsync([key], Timestamp.Max, knowsValues: false, stopsAtDuplicate: false, run.Cancellation).ConfigureAwait(false))[0];

    private async ValueTask<(ExclusionProbe? Probe, byte[][] Earlier)[]> LookUpAsync(SqlValue[] row, IEnumerable<SqlValue[]> next)
    {
        if (!_rows.ContainsKey(row))
            await BeginAsync([row, .. next.Take(RowsMax - 1)]).ConfigureAwait(false);
        return _rows[row];
    }

    private async ValueTask BeginAsync(SqlValue[][] rows)
    {
        End();
        _last = rows[^1];
        bool isShared = Store.Rows.LocksRowsOf(table);
        ExclusionProbe?[] probes = [.. rows.SelectMany(_ => rules, (row, rule) => isShared ? rule.ProbeOf(row) : null)];
        ExclusionProbe[] asked = [.. probes.OfType<ExclusionProbe>()];
        byte[][][] answers = [];
        if (asked.Length > 0)
        {
            // The latches are taken in key order, so that two rounds cannot deadlock.
            _latches = [.. probes.Select((probe, i) => probe is null ? null : rules[i % rules.Length].LatchKeyOf(probe)).OfType<byte[]>()
                .Distinct(ByteOrder.Instance).Order(ByteOrder.Instance)];
            await Store.Rows.LockAsync([.. _latches.Prepend(Store.Claims.ChooseLockKey(rules[0]))
                .Select(key => new KeyToLock(table, new RowLockItem(key, RowLockLevel.Writer, RowLockKeep.Always)))],
                Timestamp.Max, knowsValues: true, stopsAtDuplicate: false, run.Cancellation).ConfigureAwait(false);
            answers = await Store.Session!.Engine.Locks.FindClaimsAsync(Store.Transaction.Id.ToGuid(), asked)
                .WaitAsync(run.Cancellation).ConfigureAwait(false);
        }

        // A transaction that had withdrawn its claims before the question has committed before this timestamp.
        _latest = await Store.LatestAsync(run.Cancellation).ConfigureAwait(false);
        int answered = 0;
        foreach ((SqlValue[] row, ExclusionProbe?[] own) in rows.Zip(probes.Chunk(rules.Length)))
            _rows[row] = Array.ConvertAll(own, probe => (probe, probe is null ? [] : Array.FindAll(answers[answered++], IsOpen)));

        bool IsOpen(byte[] key) => !Store.Claims.Passed.Contains(key);
    }
}
