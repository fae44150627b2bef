using System.Runtime.CompilerServices;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Partitions;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>
/// The MERGE operator. Assigns each joined row to the first WHEN branch that applies, and writes only afterwards, so that all conditions
/// see the same state.
/// </summary>
/// <remarks>
/// If a matched row has changed by the time it is locked, its branch is chosen again. If the row was deleted or no longer satisfies the
/// join condition, it counts as not matched, as in PostgreSQL.
/// <para>A join that exceeds <c>work_mem</c> is sorted by target row, with the unmatched rows last, and merged a part at a time. Its
/// conditions read a view that was frozen before the first write.</para>
/// </remarks>
internal sealed class MergeNode(PlanNode source, LockedTable target, RowRecheck recheck, IReadOnlyList<MergeStep> steps) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [source];

    public override IEnumerable<PlanNode> Subplans =>
        steps.SelectMany(static step => new[] { step.Choice, step.Change }).OfType<PlanNode>();

    /// <summary>Whether the actions run in the order of the joined rows, which row triggers can observe.</summary>
    public bool KeepsOrder { get; init; }

    /// <summary>Whether the statement draws from a sequence, so that the inserts of all branches run in the order of the rows.</summary>
    public bool DrawsNumbers { get; init; }

    /// <summary>Whether no action gives up a unique value, so that a subscriber can apply them in any order.</summary>
    private bool AreIndependent => !target.Table.Indexes.Any(static index => index.IsExclusion)
        && steps.All(static step => step.Change is null or InsertNode or PartitionInsertNode or UpdateNode { KeepsUniqueKeys: true });

    /// <summary>With WHEN NOT MATCHED BY SOURCE, the source's tables, of which the last has one column that marks a source row.</summary>
    public IReadOnlyList<ScopeTable>? SourceTables { get; init; }

    public override string Describe() => $"Merge on {target.Table.Name}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() => DescribeChange("Merge", target.Table.Name);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        using StatementMemory.Share memory = run.Memory.OpenForSpilling();
        using ExternalSorter sorter = new(run, [SortKey.OfSlot(SqlTypes.Bytea, target.KeySlot)]);
        List<SqlValue[]> joined = [];
        bool isLarge = false;
        await foreach (List<SqlValue[]> rows in source.ReadAsync(run, seed).ConfigureAwait(false))
        {
            joined.AddRange(rows);
            memory.AddAll(rows);
            isLarge |= memory.IsFull;
            if (!isLarge)
                continue;
            memory.Clear();
            joined.ForEach(sorter.Add);
            joined.Clear();
        }

        StatementRun reading = isLarge && !run.View.IsFrozen ? run.With(run.View.Freeze()) : run;
        await using ConfiguredAsyncDisposable endingRun = (reading == run ? StatementRun.For(run.Context) : reading).ConfigureAwait(false);
        foreach (List<SqlValue[]> part in isLarge ? Divide(sorter.Read(), memory) : [joined])
        {
            await foreach (List<SqlValue[]> rows in MergeAsync(part, reading, run, seed).ConfigureAwait(false))
                yield return rows;
        }
    }

    // The rows of one target row stay in one part, where a second change of it is found.
    private IEnumerable<List<SqlValue[]>> Divide(IEnumerable<SqlValue[]> sorted, StatementMemory.Share memory)
    {
        List<SqlValue[]> part = [];
        foreach (SqlValue[] row in sorted)
        {
            if ((part.Count >= BatchRowsMax || memory.IsFull) && (row[target.KeySlot].IsNull
                || !UniqueKeys.IsSame(part[^1][target.KeySlot].Bytes, row[target.KeySlot].Bytes)))
            {
                yield return part;
                part = [];
                memory.Clear();
            }

            part.Add(row);
            memory.Add(row);
        }

        yield return part;
    }

    private async IAsyncEnumerable<List<SqlValue[]>> MergeAsync(
        List<SqlValue[]> open, StatementRun reading, StatementRun run, SqlValue[] seed)
    {
        List<(SqlValue[] Row, MergeStep Step)> chosen = await ChooseAsync(open, reading, seed).ConfigureAwait(false);
        HashSet<SqlValue[]> reopened = await LockAsync(chosen.FindAll(ChangesTarget), open, run).ConfigureAwait(false);
        if (reopened.Count > 0)
        {
            chosen.RemoveAll(each => reopened.Contains(each.Row));
            chosen.AddRange(await ChooseAsync(open.FindAll(reopened.Contains), reading, seed).ConfigureAwait(false));
        }

        HashSet<byte[]> changed = new(ByteOrder.Instance);
        if (!chosen.TrueForAll(each => !ChangesTarget(each) || changed.Add(each.Row[target.KeySlot].Bytes)))
            throw AffectedTwice();

        chosen.RemoveAll(static each => each.Step.Change is null);
        bool isPublished = !KeepsOrder && TransactionJournal.IsPublished(run.Context.Server?.Catalog, target.Table);
        if (isPublished && AreIndependent && !run.IsRowByRow)
        {
            foreach (List<SqlValue[]> rows in InBatches(await SortRecordsAsync(open, chosen, run, seed).ConfigureAwait(false), run))
                yield return rows;
            yield break;
        }

        foreach ((MergeStep step, List<SqlValue[]> some) in KeepsOrder || isPublished ? InOrder(open, chosen) : InGroups(open, chosen))
        {
            run.KeepResult(step.Rows, some);
            await foreach (List<SqlValue[]> rows in step.Change!.ReadAsync(run, seed).ConfigureAwait(false))
            {
                rows.ForEach(row => step.Returned.Apply(row, run));
                yield return rows;
            }
        }
    }

    /// <summary>Runs the actions in groups, which saves lock requests, and journals them in the order of the joined rows.</summary>
    private async ValueTask<List<SqlValue[]>> SortRecordsAsync(
        List<SqlValue[]> joined, List<(SqlValue[] Row, MergeStep Step)> chosen, StatementRun run, SqlValue[] seed)
    {
        using RecordOrder order = TransactionJournal.BeginOrder(run.Transaction, run.Context.Server!.Catalog)!;
        Dictionary<SqlValue[], int> positions = joined.Index().ToDictionary(static each => each.Item, static each => each.Index);
        List<SqlValue[]> changed = [];
        foreach ((MergeStep step, List<SqlValue[]> some) in InGroups(joined, chosen))
        {
            run.KeepResult(step.Rows, some.ToList());
            await foreach (List<SqlValue[]> rows in step.Change!.ReadAsync(run, seed).ConfigureAwait(false))
            {
                rows.ForEach(row => step.Returned.Apply(row, run));
                changed.AddRange(rows);
            }

            order.Place(some, row => positions[row]);
        }

        order.Release();
        return changed;
    }

    // Without triggers, neighbouring rows with the same action are still written together.
    private List<(MergeStep Step, List<SqlValue[]> Rows)> InOrder(List<SqlValue[]> joined, List<(SqlValue[] Row, MergeStep Step)> chosen)
    {
        List<(MergeStep Step, List<SqlValue[]> Rows)> runs = [];
        foreach ((SqlValue[] row, MergeStep step) in
            joined.Join(chosen, static row => row, static each => each.Row, static (_, each) => each))
        {
            if (!KeepsOrder && runs is [.., var last] && ReferenceEquals(last.Step, step))
                last.Rows.Add(row);
            else
                runs.Add((step, [row]));
        }

        return runs;
    }

    private IEnumerable<(MergeStep, List<SqlValue[]>)> InGroups(List<SqlValue[]> joined, List<(SqlValue[] Row, MergeStep Step)> chosen)
    {
        // Run deletes and updates first, because they free unique values that inserts may need.
        return steps.Where(step => step.Change is not null && (step.IsMatched || !DrawsNumbers))
            .OrderBy(static step => Deletes(step) ? 0 : step.IsMatched ? 1 : 2)
            .Select(step => (step, chosen.Where(each => ReferenceEquals(each.Step, step)).Select(static each => each.Row).ToList()))
            .Concat(DrawsNumbers ? InOrder(joined, chosen.FindAll(static each => !each.Step.IsMatched)) : []);
    }

    private static SqlException AffectedTwice() => new(SqlState.CardinalityViolation, "MERGE command cannot affect row a second time")
    {
        Hint = "Ensure that not more than one source row matches any one target row.",
    };

    private bool LacksSource(SqlValue[] row) => SourceTables is not null && row[SourceTables[^1].Columns[0].Slot].IsNull;

    private static bool Deletes(MergeStep step) => step.Change is DeleteNode or PartitionChangeNode { IsDelete: true };

    private static bool ChangesTarget((SqlValue[] Row, MergeStep Step) each) => each.Step is { IsMatched: true, Change: not null };

    private async ValueTask<List<(SqlValue[] Row, MergeStep Step)>> ChooseAsync(List<SqlValue[]> open, StatementRun run, SqlValue[] seed)
    {
        List<(SqlValue[] Row, MergeStep Step)> chosen = [];
        foreach (MergeStep step in steps)
        {
            run.KeepResult(step.Rows,
                open.FindAll(row => row[target.KeySlot].IsNull != step.IsMatched && LacksSource(row) == step.LacksSource));
            using StatementMemory.Share share = run.Memory.OpenForSpilling();
            List<SqlValue[]> rows = await step.Choice.ReadAllAsync(run, seed, share).ConfigureAwait(false);
            open = [.. open.Except(rows)];
            chosen.AddRange(rows.Select(row => (row, step)));
        }

        return chosen;
    }

    /// <summary>Locks the matched target rows, and returns the rows whose branches must be chosen again.</summary>
    /// <remarks>A target row that no longer joins has lost its source row too, and is added to <paramref name="open"/>.</remarks>
    private async ValueTask<HashSet<SqlValue[]>> LockAsync(
        List<(SqlValue[] Row, MergeStep Step)> matched, List<SqlValue[]> open, StatementRun run)
    {
        HashSet<SqlValue[]> reopened = [];
        foreach ((SqlValue[] Row, MergeStep Step)[] some in matched.OrderBy(each => each.Row[target.KeySlot].Bytes, ByteOrder.Instance)
            .Chunk(BatchRowsMax))
        {
            LockedRow[] locked = await RowVersions.LockAsync(Array.ConvertAll(some, each => new RowToLock(
                target.Of(each.Row).Table, each.Row[target.KeySlot].Bytes, each.Row[target.ValueSlot].Bytes,
                Deletes(each.Step) ? DeleteNode.Level : new RowLockLevel(RowLockMode.NoKeyUpdate, Writes: true))), run)
                .ConfigureAwait(false);
            foreach (((SqlValue[] row, _), LockedRow newest) in some.Zip(locked)
                .Where(static each => each.Second.State != RowState.Unchanged))
            {
                // Another transaction has moved the row to a new key, at which an earlier part has changed it.
                if (!UniqueKeys.IsSame(newest.Key, row[target.KeySlot].Bytes) && run.Transaction.Transaction.Writes.Contains(newest.Key))
                    throw AffectedTwice();
                reopened.Add(row);
                run.Transaction.Rows.KeepLockOnly(newest.Key);
                if (newest.State == RowState.Changed)
                    await target.Of(row).ReplaceVersionAsync(newest, row, run).ConfigureAwait(false);
                if (newest.State == RowState.Changed && (LacksSource(row) || await recheck.HoldsAsync(row, run).ConfigureAwait(false)))
                    continue;
                if (newest.State == RowState.Changed && SourceTables is not null)
                {
                    open.Add(Copy(row));
                    RowRecheck.SetNull(SourceTables, open[^1]);
                    reopened.Add(open[^1]);
                }

                RowRecheck.SetNull([target.Names], row);
                row[target.KeySlot] = SqlValue.Null;
            }
        }

        return reopened;
    }
}
