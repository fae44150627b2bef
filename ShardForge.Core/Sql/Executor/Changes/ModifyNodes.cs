using System.Runtime.ExceptionServices;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>The UPDATE operator: updates each target row once, and passes on the new rows for RETURNING.</summary>
/// <remarks>
/// As in PostgreSQL, the new row is computed and checked before the old row is locked, because the lock mode depends on whether a key
/// changes. If the old row has changed in the meantime, the new row is computed again.
/// </remarks>
internal sealed class UpdateNode(TargetRows found, RowUpdate update) : PlanNode, IRowChange
{
    private static readonly RowLockLevel s_keepingKeys = new(RowLockMode.NoKeyUpdate, Writes: true);

    private readonly Func<int, bool> _needsOld = update.NeedsOld;

    public override IReadOnlyList<PlanNode> Inputs => [found.Source];

    public override IEnumerable<BoundExpression?>? ReadsOfInput => found.Reads?.Concat<BoundExpression?>(update.Values);

    public Table Table => update.Table;

    public bool IsSingleRow => found.IsLookup && update.Checks is null;

    public bool ReadsOnlyItsKeys => found.Source is TableScanNode { HasFilter: false } && update.KeepsUniqueKeys && !update.NeedsSnapshot;

    /// <inheritdoc cref="RowUpdate.KeepsUniqueKeys"/>
    public bool KeepsUniqueKeys => update.KeepsUniqueKeys;

    /// <inheritdoc cref="RowUpdate.KeepsReferences"/>
    public bool KeepsReferences => update.KeepsReferences;

    /// <summary>The new value of each column, or null where the column keeps its value.</summary>
    public IReadOnlyList<BoundExpression?> Values => update.Values;

    public override string Describe() => $"Update on {update.Table.Name}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() => DescribeChange("Update", update.Table.Name);

    public async ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed, bool hasSnapshot) =>
        await found.FindOneAsync(s_keepingKeys, hasSnapshot, run, seed).ConfigureAwait(false) is ({ } shown, bool isLocked)
            && await ChangeAsync([shown], isLocked, run).ConfigureAwait(false) is [var changed] ? changed : null;

    public bool TryListLocks(LocksAhead locks, StatementRun run, SqlValue[] seed) => found.TryListLock(locks, s_keepingKeys, run, seed)
        && Table.ForeignKeys.All(key => key.Columns.All(id => Values[Table.IndexOfColumn(id)] is null))
        && !Table.Indexes.Any(static index => index.IsCheckedAfterwards) && update.Triggers is null;

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in found.ReadAsync(run, seed).ConfigureAwait(false))
        {
            for (List<SqlValue[]> batch = rows, rest = []; batch.Count > 0; (batch, rest) = (rest, []))
            {
                if (await ChangeAsync(batch, found.AreLocked, run, rest).ConfigureAwait(false) is { Count: > 0 } changed)
                    yield return changed;
                await run.Transaction.EndBatchAsync(run.Cancellation).ConfigureAwait(false);
            }
        }
    }

    // New rows can be far larger than the old ones. If they fill a batch, the remaining rows are left to the caller in `rest`.
    private ValueTask<List<SqlValue[]>> ChangeAsync(
        List<SqlValue[]> shown, bool areLocked, StatementRun run, List<SqlValue[]>? rest = null) =>
        update.Triggers?.HasBeforeRow == true ? ChangeEachAsync(shown, areLocked, run, rest) : ChangeAllAsync(shown, areLocked, run, rest);

    /// <summary>Updates rows one by one. A BEFORE trigger gets the newest version of its row, and sees the earlier changes.</summary>
    private async ValueTask<List<SqlValue[]>> ChangeEachAsync(
        List<SqlValue[]> shown, bool areLocked, StatementRun run, List<SqlValue[]>? rest)
    {
        using TransactionStore.OpenBatch batch = await run.Transaction.BeginBatchAsync(shown, run.Cancellation).ConfigureAwait(false);
        run.References?.SpillIfLarge(run);
        RowLockLevel level = update.AssignsKey ? DeleteNode.Level : s_keepingKeys;
        RowState[] states = areLocked
            ? new RowState[shown.Count] : await found.LockAsync(shown, shown.ConvertAll(_ => level), run).ConfigureAwait(false);
        List<SqlValue[]> changed = [];
        long bytes = 0;
        for (int i = 0; i < states.Length; i++)
        {
            if (states[i] == RowState.Gone)
                continue;
            if (bytes >= 2 * BatchBytesMax)
            {
                rest!.Add(shown[i]);
                continue;
            }

            await run.YieldIfDue();
            found.RequireUnchanged(shown[i], run);
            ChangedRow row = await ComputeAsync(shown[i], run).ConfigureAwait(false);
            if (row.New is null)
            {
                run.Transaction.Rows.KeepLockOnly(row.Key);
                continue;
            }

            found.RequireUnchanged(shown[i], run);
            await update.WriteAsync([row], new TableWriter(Table, run), run).ConfigureAwait(false);
            changed.Add(shown[i]);
            bytes += SizeOf(row);
        }

        return changed;
    }

    private async ValueTask<List<SqlValue[]>> ChangeAllAsync(
        List<SqlValue[]> shown, bool areLocked, StatementRun run, List<SqlValue[]>? rest)
    {
        using TransactionStore.OpenBatch batch = await run.Transaction.BeginBatchAsync(shown, run.Cancellation).ConfigureAwait(false);
        run.References?.SpillIfLarge(run);
        List<ChangedRow> rows = new(shown.Count);
        ExceptionDispatchInfo? failure = null;
        try
        {
            for (long bytes = 0; rows.Count < shown.Count && bytes < 2 * BatchBytesMax; bytes += SizeOf(rows[^1]))
                rows.Add(await ComputeAsync(shown[rows.Count], run).ConfigureAwait(false));
            if (rows.Count < shown.Count)
                rest!.AddRange(shown.Skip(rows.Count));
        }
        catch (SqlException error)
        {
            // Defer the error: as in PostgreSQL, the earlier rows must be updated first, and they may wait or fail.
            failure = ExceptionDispatchInfo.Capture(error);
        }

        bool hasNewLevels = areLocked;
        RowState[] states = areLocked
            ? new RowState[rows.Count] : await found.LockAsync(shown, rows.ConvertAll(LevelOf), run).ConfigureAwait(false);
        int count = 0;
        for (int i = 0; i < states.Length; i++)
        {
            hasNewLevels |= states[i] == RowState.Changed && !update.KeepsUniqueKeys;
            if (states[i] == RowState.Gone)
                continue;
            rows[count] = states[i] == RowState.Changed ? await ComputeAsync(shown[i], run).ConfigureAwait(false) : rows[i];
            shown[count++] = shown[i];
        }

        rows.RemoveRange(count, rows.Count - count);
        shown.RemoveRange(count, shown.Count - count);
        if (hasNewLevels)
        {
            await run.Transaction.Rows.StrengthenAsync(Table, rows.Select(row => (row.Key, LevelOf(row))), run.Cancellation)
                .ConfigureAwait(false);
        }

        found.RequireUnchangedInMerge(shown, run);
        await update.WriteAsync(rows, new TableWriter(Table, run), run).ConfigureAwait(false);
        failure?.Throw();
        return shown;
    }

    // The new row is null if a BEFORE trigger has skipped it.
    private async ValueTask<ChangedRow> ComputeAsync(SqlValue[] shown, StatementRun run)
    {
        SqlValue[] old = await found.ColumnsOfAsync(shown, _needsOld, run).ConfigureAwait(false);
        return new ChangedRow(found.KeyOf(shown), shown[found.Target.ValueSlot].Bytes, old,
            (await update.ComputeAsync(old, shown, run).ConfigureAwait(false))!);
    }

    private static long SizeOf(ChangedRow row) =>
        StatementMemory.SizeOf(row.New) + (RowEncoding.HasLargeValues(row.Stored) ? StatementMemory.SizeOf(row.Old) : 0);

    private RowLockLevel LevelOf(ChangedRow row) =>
        update.KeepsUniqueKeys || RowVersions.KeepsKeys(Table, row.Old, row.New) ? s_keepingKeys : DeleteNode.Level;
}

/// <summary>The DELETE operator: deletes the target rows, and passes on their old values for RETURNING.</summary>
internal sealed class DeleteNode(TargetRows found) : PlanNode, IRowChange
{
    public static RowLockLevel Level => new(RowLockMode.Update, Writes: true);

    public override IReadOnlyList<PlanNode> Inputs => [found.Source];

    public override IEnumerable<BoundExpression?>? ReadsOfInput => found.Reads;

    public Table Table => found.Target.Table;

    public bool IsSingleRow => found.IsLookup;

    public bool ReadsOnlyItsKeys => found.Source is TableScanNode { HasFilter: false } && Triggers?.NeedsSnapshot != true;

    public TriggerSet? Triggers { get; init; }

    private Func<int, bool> NeedsOld =>
        field ??= ordinal => Table.Storage.LargeValues.IsIndexed(ordinal) || Triggers?.Uses(ordinal) == true;

    /// <summary>For MERGE, the policies that a row must satisfy.</summary>
    public PolicyCheck? Policies { get; init; }

    public override string Describe() => $"Delete on {Table.Name}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() => DescribeChange("Delete", Table.Name);

    public async ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed, bool hasSnapshot) =>
        await found.FindOneAsync(Level, hasSnapshot, run, seed).ConfigureAwait(false) is ({ } shown, bool isLocked)
            && await DeleteAsync([shown], isLocked, run).ConfigureAwait(false) is [var deleted] ? deleted : null;

    public bool TryListLocks(LocksAhead locks, StatementRun run, SqlValue[] seed) => found.TryListLock(locks, Level, run, seed)
        && Triggers is null && Table.Storage.UniqueIndexes.Length == 0 && locks.Store.Catalog!.ReferencesTo(Table.Id).Count == 0;

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in found.ReadAsync(run, seed).ConfigureAwait(false))
        {
            if (await DeleteAsync(rows, found.AreLocked, run).ConfigureAwait(false) is { Count: > 0 } deleted)
                yield return deleted;
            await run.Transaction.EndBatchAsync(run.Cancellation).ConfigureAwait(false);
        }
    }

    private async ValueTask<List<SqlValue[]>> DeleteAsync(List<SqlValue[]> shown, bool areLocked, StatementRun run)
    {
        using TransactionStore.OpenBatch batch = await run.Transaction.BeginBatchAsync(shown, run.Cancellation).ConfigureAwait(false);
        run.References?.SpillIfLarge(run);
        if (areLocked)
        {
            await run.Transaction.Rows.StrengthenAsync(Table, shown.Select(row => (found.KeyOf(row), Level)), run.Cancellation)
                .ConfigureAwait(false);
        }
        else
        {
            RowState[] states = await found.LockAsync(shown, shown.ConvertAll(static _ => Level), run).ConfigureAwait(false);
            shown = [.. shown.Where((_, i) => states[i] != RowState.Gone)];
        }

        for (int i = 0; Policies is not null && i < shown.Count; i++)
            await Policies.CheckAsync(shown[i], run).ConfigureAwait(false);
        if (Triggers?.HasBeforeRow == true)
            return await DeleteEachAsync(shown, Triggers, run).ConfigureAwait(false);
        found.RequireUnchangedInMerge(shown, run);
        List<(byte[] Key, byte[] Stored, SqlValue[] Row)> rows = new(shown.Count);
        long largeBytes = 0;
        foreach (SqlValue[] row in shown)
        {
            rows.Add((found.KeyOf(row), found.StoredOf(row), await found.ColumnsOfAsync(row, NeedsOld, run).ConfigureAwait(false)));
            if (!RowEncoding.HasLargeValues(rows[^1].Stored) || (largeBytes += StatementMemory.SizeOf(rows[^1].Row)) < BatchBytesMax)
                continue;
            await WriteAsync(rows, run).ConfigureAwait(false);
            (rows, largeBytes) = ([], 0);
        }

        await WriteAsync(rows, run).ConfigureAwait(false);
        return shown;
    }

    private async ValueTask<List<SqlValue[]>> DeleteEachAsync(List<SqlValue[]> locked, TriggerSet triggers, StatementRun run)
    {
        List<SqlValue[]> deleted = [];
        foreach (SqlValue[] shown in locked)
        {
            await run.YieldIfDue();
            found.RequireUnchanged(shown, run);
            SqlValue[] columns = await found.ColumnsOfAsync(shown, NeedsOld, run).ConfigureAwait(false);
            if (await triggers.BeforeRowAsync(columns, row: null, run).ConfigureAwait(false) is not { } old)
            {
                run.Transaction.Rows.KeepLockOnly(found.KeyOf(shown));
                continue;
            }

            found.RequireUnchanged(shown, run);
            await WriteAsync([(found.KeyOf(shown), found.StoredOf(shown), old)], run).ConfigureAwait(false);
            deleted.Add(shown);
        }

        return deleted;
    }

    private async ValueTask WriteAsync(List<(byte[] Key, byte[] Stored, SqlValue[] Row)> rows, StatementRun run)
    {
        Triggers?.Watch(run);
        await new TableWriter(Table, run).DeleteAsync(rows).ConfigureAwait(false);
        if (Triggers is not null)
            await Triggers.AfterRowsAsync(rows.ConvertAll(static each => new RowPair(each.Row, New: null)), run).ConfigureAwait(false);
    }
}
