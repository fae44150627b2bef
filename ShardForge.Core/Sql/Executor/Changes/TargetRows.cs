using System.Runtime.CompilerServices;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>
/// Finds and locks the target rows of an UPDATE or DELETE. Each row is returned once, however many rows it was joined with.
/// </summary>
/// <remarks><paramref name="recheck"/> is null if the rows are already locked, as in MERGE.</remarks>
internal sealed class TargetRows(PlanNode source, LockedTable target, RowRecheck? recheck)
{
    private const int ScannedRowsMax = 16 * PlanNode.BatchRowsMax;

    public PlanNode Source => source;

    public LockedTable Target => target;

    /// <summary>The cursor of WHERE CURRENT OF.</summary>
    public string? Cursor { get; init; }

    public bool IsLookup => source is TableScanNode { IsPureLookup: true } && Cursor is null;

    public bool AreLocked => recheck is null;

    /// <inheritdoc cref="RowRecheck.Reads"/>
    public IEnumerable<BoundExpression>? Reads => recheck?.Reads;

    /// <summary>Returns the same for rows of one partition, which <paramref name="rows"/> supplies.</summary>
    public TargetRows With(PlanNode rows, LockedTable partition) => new(rows, partition, recheck);

    /// <summary>
    /// Reads the target rows. All are found before the first is changed, unless a volatile function must see each change before the next
    /// row, or they are many and come from a plain scan. That scan does not see the statement's writes.
    /// </summary>
    public async IAsyncEnumerable<List<SqlValue[]>> ReadAsync(StatementRun run, SqlValue[] seed)
    {
        if (Cursor is not null && !await CurrentRow.FollowAsync(run.Session.GetCursor(Cursor), target.Table, run).ConfigureAwait(false))
            yield break;
        using StatementMemory.Share memory = run.Memory.OpenForSpilling();
        HashSet<byte[]> seen = new(ByteOrder.Instance);
        if (run.IsRowByRow)
        {
            await foreach (List<SqlValue[]> rows in source.ReadAsync(run, seed).ConfigureAwait(false))
            {
                foreach (SqlValue[] row in rows)
                {
                    if (source is TableScanNode || seen.Add(KeyOf(row)) || await WasPassedAsync(row, run).ConfigureAwait(false))
                        yield return [row];
                }
            }

            yield break;
        }

        List<SqlValue[]> found = [];
        bool streams = source is TableScanNode { IsPureLookup: false };
        StatementRun reading = streams && !run.View.IsFrozen ? run.With(run.View.Freeze()) : run;
        await using ConfiguredAsyncDisposable endingRun = (reading == run ? StatementRun.For(run.Context) : reading).ConfigureAwait(false);
        IAsyncEnumerator<List<SqlValue[]>> batches = source.ReadAsync(reading, seed).GetAsyncEnumerator(CancellationToken.None);
        await using ConfiguredAsyncDisposable ending = batches.ConfigureAwait(false);
        bool isLarge = false;
        while (!isLarge && await batches.MoveNextAsync().ConfigureAwait(false))
        {
            memory.AddAll(batches.Current);
            found.AddRange(batches.Current);
            isLarge = memory.IsFull || (streams && found.Count > ScannedRowsMax);
        }
        if (isLarge)
        {
            memory.Clear();
            IAsyncEnumerable<List<SqlValue[]>> all = ResumeAsync(found, batches, run);
            await foreach (List<SqlValue[]> rows in (streams ? all : SortAsync(all, run)).ConfigureAwait(false))
                yield return rows;
            yield break;
        }

        List<SqlValue[]> again = found.Count > 1 ? found.FindAll(row => !seen.Add(KeyOf(row))) : [];
        if (again.Count > 0)
            found = [.. found.DistinctBy(KeyOf, ByteOrder.Instance)];
        for (int first = 0; first < found.Count; first += PlanNode.BatchRowsMax)
            yield return found.Count <= PlanNode.BatchRowsMax
                ? found : found.GetRange(first, Math.Min(PlanNode.BatchRowsMax, found.Count - first));
        foreach (SqlValue[] row in again)
        {
            if (await WasPassedAsync(row, run).ConfigureAwait(false))
                yield return [row];
        }
    }

    private static async IAsyncEnumerable<List<SqlValue[]>> ResumeAsync(
        List<SqlValue[]> first, IAsyncEnumerator<List<SqlValue[]>> rest, StatementRun run)
    {
        foreach (List<SqlValue[]> rows in PlanNode.InBatches(first, run))
            yield return rows;
        first.Clear();
        while (await rest.MoveNextAsync().ConfigureAwait(false))
            yield return rest.Current;
    }

    /// <summary>Finds the repeated rows of a join that does not fit into memory, by sorting it by key.</summary>
    private async IAsyncEnumerable<List<SqlValue[]>> SortAsync(IAsyncEnumerable<List<SqlValue[]>> joined, StatementRun run)
    {
        using ExternalSorter sorter = new(run, [SortKey.OfSlot(SqlTypes.Bytea, target.KeySlot)]);
        await foreach (List<SqlValue[]> rows in joined.ConfigureAwait(false))
            rows.ForEach(sorter.Add);

        byte[]? previous = null;
        foreach (List<SqlValue[]> rows in PlanNode.InBatches(sorter.Read(), run))
        {
            List<SqlValue[]> first = [], again = [];
            foreach (SqlValue[] row in rows)
            {
                (UniqueKeys.IsSame(previous, KeyOf(row)) ? again : first).Add(row);
                previous = KeyOf(row);
            }
            if (first.Count > 0)
                yield return first;
            foreach (SqlValue[] row in again)
            {
                if (await WasPassedAsync(row, run).ConfigureAwait(false))
                    yield return [row];
            }
        }
    }

    /// <summary>
    /// Returns whether a row was skipped because its newer version failed the recheck. It may still qualify with another join partner.
    /// </summary>
    private async ValueTask<bool> WasPassedAsync(SqlValue[] row, StatementRun run)
    {
        run.Transaction.FreedKeys?.RequireOwnRow(KeyOf(row), row[target.ValueSlot].Bytes);
        if (recheck is null || !run.Transaction.Rows.LocksRowsOf(target.Of(row).Table))
            return false;
        await run.Transaction.Transaction.Staging.RecallAsync([KeyOf(row)], run.Cancellation).ConfigureAwait(false);
        return !run.Transaction.Transaction.Writes.Contains(KeyOf(row));
    }

    /// <summary>Lists the lock on the row of a primary-key lookup.</summary>
    public bool TryListLock(LocksAhead locks, RowLockLevel level, StatementRun run, SqlValue[] seed) =>
        ((TableScanNode)source).SingleKeyOf(run, seed) is not { } key
        || locks.TryAdd(target.Table, new RowLockItem(key, level, RowLockKeep.IfPresent));

    /// <summary>Finds the row of a primary-key lookup, or null. Without a snapshot, this also locks the row if it is free.</summary>
    public ValueTask<(SqlValue[]? Row, bool IsLocked)> FindOneAsync(RowLockLevel level, bool hasSnapshot, StatementRun run, SqlValue[] seed)
    {
        ((TableScanNode)source).CountScans(run, 1);
        return hasSnapshot ? ReadOneAsync(run, seed) : LockOneAsync(level, run, seed);
    }

    private async ValueTask<(SqlValue[]? Row, bool IsLocked)> ReadOneAsync(StatementRun run, SqlValue[] seed)
    {
        TableScanNode lookup = (TableScanNode)source;
        if (lookup.FindOldRows(run) is not null)
            return ((await lookup.RunAsync(run, seed).FirstOrDefaultAsync(run.Cancellation).ConfigureAwait(false))?[0], false);
        return lookup.SingleKeyOf(run, seed) is { } key
            && (await run.Store.GetManyAsync([key], run.Cancellation).ConfigureAwait(false))[0] is { } value
            ? (await lookup.RowOfAsync(key, value, run, seed).ConfigureAwait(false), false) : default;
    }

    /// <summary>Locks the row of a lookup without a filter and reads it in the same request, which needs no snapshot.</summary>
    /// <exception cref="StatementOutdatedException">The statement has to wait for the row, and needs a snapshot for that.</exception>
    private async ValueTask<(SqlValue[]? Row, bool IsLocked)> LockOneAsync(RowLockLevel level, StatementRun run, SqlValue[] seed)
    {
        // A filter could reject the row after it has been locked.
        Invariant.Check(source is TableScanNode { IsPureLookup: true, HasFilter: false });
        TableScanNode lookup = (TableScanNode)source;
        if (lookup.SingleKeyOf(run, seed) is not { } key)
            return default;
        KeyToLock wanted = new(target.Table, new RowLockItem(key, level, RowLockKeep.IfPresent), LockWait.SkipLocked);
        RowLockResult result = (await run.Transaction.Rows
            .LockAsync([wanted], Timestamp.Max, knowsValues: false, stopsAtDuplicate: false, run.Cancellation).ConfigureAwait(false))[0];
        if (!result.IsBlocked)
            return result.Value is { } value ? (await lookup.RowOfAsync(key, value, run, seed).ConfigureAwait(false), true) : default;
        if (result.Value is null || !run.Transaction.Mode.HasNoSnapshot || run.Transaction.Transaction.Writes.Contains(key))
            throw new StatementOutdatedException();

        // The version that came with the refusal serves as the snapshot. The caller waits for the lock, and rechecks a newer version (R45).
        run.Transaction.Advance(result.Written);
        return (await lookup.RowOfAsync(key, result.Value, run, seed).ConfigureAwait(false), false);
    }

    public void RequireUnchanged(SqlValue[] row, StatementRun run) =>
        RowVersions.RequireUnchanged(KeyOf(row), row[target.ValueSlot].Bytes, run);

    /// <summary>MERGE locks its rows long before it changes them, and the triggers of its other actions may run in between.</summary>
    public void RequireUnchangedInMerge(List<SqlValue[]> rows, StatementRun run)
    {
        for (int i = 0; AreLocked && run.View.IsFrozen && i < rows.Count; i++)
            RequireUnchanged(rows[i], run);
    }

    public byte[] KeyOf(SqlValue[] row) => row[target.KeySlot].Bytes;

    public byte[] StoredOf(SqlValue[] row) => row[target.ValueSlot].Bytes;

    /// <inheritdoc cref="LargeValueReader.ReadAsync"/>
    public ValueTask<SqlValue[]> ColumnsOfAsync(SqlValue[] row, Func<int, bool>? isWanted, StatementRun run) =>
        run.LargeValues.ReadAsync(target.Table, KeyOf(row), StoredOf(row), isWanted);

    /// <summary>
    /// Locks the first rows, one for each entry of <paramref name="levels"/>. A row that has changed and still qualifies is replaced by its
    /// new version.
    /// </summary>
    public async ValueTask<RowState[]> LockAsync(List<SqlValue[]> rows, List<RowLockLevel> levels, StatementRun run)
    {
        bool areInOrder = true;
        for (int i = 1; i < levels.Count && areInOrder; i++)
            areInOrder = ByteOrder.Instance.Compare(KeyOf(rows[i - 1]), KeyOf(rows[i])) < 0;

        // Rows that need no lock can have changed only by the transaction's own writes.
        if (areInOrder && levels.Count > 1 && !run.Transaction.Rows.LocksRowsOf(target.Table)
            && !run.Transaction.Transaction.Writes.MayContain(
                KeyRange.Between(KeyOf(rows[0]), (byte[])[.. KeyOf(rows[levels.Count - 1]), 0])))
        {
            return new RowState[levels.Count];
        }

        RowToLock[] wanted = new RowToLock[levels.Count];
        for (int i = 0; i < wanted.Length; i++)
            wanted[i] = new RowToLock(target.Table, KeyOf(rows[i]), rows[i][target.ValueSlot].Bytes, levels[i]);

        // Lock in key order, so that two statements that change the same rows do not deadlock.
        int[] places = [.. Enumerable.Range(0, wanted.Length)];
        if (!areInOrder)
            Array.Sort(wanted, places, Comparer<RowToLock>.Create(static (left, right) => ByteOrder.Instance.Compare(left.Key, right.Key)));

        LockedRow[] locked = await RowVersions.LockAsync(wanted, run).ConfigureAwait(false);
        RowState[] states = new RowState[locked.Length];
        for (int i = 0; i < locked.Length; i++)
        {
            if ((states[places[i]] = locked[i].State) != RowState.Changed)
                continue;
            await target.ReplaceVersionAsync(locked[i], rows[places[i]], run).ConfigureAwait(false);
            if (await recheck!.HoldsAsync(rows[places[i]], run).ConfigureAwait(false))
                continue;
            states[places[i]] = RowState.Gone;
            run.Transaction.Rows.KeepLockOnly(locked[i].Key);
        }

        return states;
    }
}
