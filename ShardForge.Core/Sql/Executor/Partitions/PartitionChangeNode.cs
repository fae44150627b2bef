using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Partitions;

/// <summary>
/// UPDATE or DELETE of a partitioned table. It hands the target rows to the operators of their leaves, which <paramref name="leaves"/>
/// has by their oids. <paramref name="mover"/> is null unless an update may move rows to other partitions.
/// </summary>
internal sealed class PartitionChangeNode(
    TargetRows found, bool isDelete, IReadOnlyDictionary<long, PartitionWriter> leaves, RowMover? mover = null) : PlanNode
{
    public bool IsDelete => isDelete;

    public override IReadOnlyList<PlanNode> Inputs => [found.Source];

    public override string Describe() => $"{(isDelete ? "Delete" : "Update")} on {found.Target.Table.Name}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() =>
        DescribeChange(isDelete ? "Delete" : "Update", found.Target.Table.Name);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in found.ReadAsync(run, seed).ConfigureAwait(false))
        {
            foreach (IGrouping<long, SqlValue[]> group in rows.ToLookup(row => row[found.Target.OidSlot].Integer))
            {
                List<SqlValue[]> changed = mover is null ? await leaves[group.Key].WriteAsync([.. group], run, seed).ConfigureAwait(false)
                    : await mover.UpdateAsync(group.Key, leaves[group.Key], [.. group], run, seed).ConfigureAwait(false);
                if (changed.Count > 0)
                    yield return changed;
            }
        }
    }
}

/// <summary>Runs an update that may change a partition key, by an assignment or a trigger (row movement).</summary>
/// <remarks>
/// The rows are locked first, so that each new row is computed once, from the newest version. A row that belongs in another leaf is then
/// deleted and inserted. Its trace fails the transactions that have waited for it, which would otherwise take it for deleted.
/// </remarks>
/// <param name="found">The target rows of the partitioned table.</param>
/// <param name="values">The new value of each visible column.</param>
/// <param name="routing">The operators that insert.</param>
/// <param name="deletes">The operators that delete locked rows, by the oids of their leaves.</param>
internal sealed class RowMover(
    TargetRows found, BoundExpression[] values, RowRouting routing, IReadOnlyDictionary<long, PartitionWriter> deletes)
{
    private static readonly RowLockLevel s_level = new(RowLockMode.NoKeyUpdate, Writes: true);

    /// <summary>
    /// The BEFORE UPDATE triggers by the oids of their leaves. They fire here, because their result decides the partition.
    /// </summary>
    public required IReadOnlyDictionary<long, TriggerSet> Triggers { get; init; }

    /// <inheritdoc cref="RowUpdate.OldRow"/>
    public required SlotCopies OldRow { get; init; }

    /// <summary>Whether triggers see the order of the changes, so that each row is finished before the next.</summary>
    public bool IsRowByRow { get; init; }

    public async ValueTask<List<SqlValue[]>> UpdateAsync(
        long oid, PartitionWriter update, List<SqlValue[]> rows, StatementRun run, SqlValue[] seed)
    {
        await update.LockAsync(run).ConfigureAwait(false);
        TargetRows leaf = found.With(found.Source, found.Target.Of(rows[0]));
        if (!found.AreLocked)
        {
            RowState[] states = await leaf.LockAsync(rows, rows.ConvertAll(static _ => s_level), run).ConfigureAwait(false);
            rows = [.. rows.Where((_, i) => states[i] != RowState.Gone)];
        }

        List<SqlValue[]> changed = [];
        foreach (SqlValue[][] some in rows.Chunk(IsRowByRow ? 1 : PlanNode.BatchRowsMax))
        {
            List<SqlValue[]> staying = [], moving = [];
            foreach (SqlValue[] row in some)
            {
                if (await ComputeAsync(leaf, Triggers.GetValueOrDefault(oid), row, run).ConfigureAwait(false) is not { } next)
                    continue;
                routing.Route(next, row, run);
                (row[routing.OidSlot].Integer == oid ? staying : moving).Add(row);
            }

            using RecordOrder? order = some.Length < 2 || moving.Count == 0 ? null
                : TransactionJournal.BeginOrder(run.Transaction, run.Context.Server?.Catalog);
            Dictionary<SqlValue[], long>? positions = order is null ? null
                : some.Index().ToDictionary(static each => each.Item, static each => (long)each.Index);
            moving = await DeleteAsync(deletes[oid], leaf.Target.Table, moving, run, seed).ConfigureAwait(false);
            order?.Place(moving, row => positions!.GetValueOrDefault(row));
            changed.AddRange(await update.WriteAsync(staying, run, seed).ConfigureAwait(false));

            // A row that stays may have taken a unique value of a later one that moves.
            bool mayDepend = leaf.Target.Table.Indexes.Any(static index => !index.IsPrimary && (index.IsUnique || index.IsExclusion));
            order?.Place(staying, row => mayDepend ? some.Length : positions![row]);
            changed.AddRange(await routing.InsertAsync(moving, run, seed).ConfigureAwait(false));
            order?.Place(moving, row => positions!.GetValueOrDefault(row));
            order?.Release();
        }

        return changed;
    }

    /// <returns>The new row of the partitioned table, or null if a trigger has skipped it.</returns>
    private async ValueTask<SqlValue[]?> ComputeAsync(TargetRows leaf, TriggerSet? triggers, SqlValue[] shown, StatementRun run)
    {
        OldRow.Apply(shown, run);
        SqlValue[] next = new SqlValue[found.Target.Table.Columns.Count];
        BoundExpression.EvaluateAll(values, shown, run).CopyTo(next, 0);
        if (triggers is null)
            return next;
        int[] ordinals = [.. found.Target.Table.Columns.Take(values.Length).Select(column => column.OrdinalIn(leaf.Target.Table))];
        SqlValue[] old = await leaf.ColumnsOfAsync(shown, isWanted: null, run).ConfigureAwait(false), row = [.. old];
        for (int i = 0; i < ordinals.Length; i++)
            row[ordinals[i]] = next[i];
        leaf.RequireUnchanged(shown, run);
        if (await triggers.BeforeRowAsync(old, row, run).ConfigureAwait(false) is null)
        {
            run.Transaction.Rows.KeepLockOnly(leaf.KeyOf(shown));
            return null;
        }

        for (int i = 0; i < ordinals.Length; i++)
            next[i] = row[ordinals[i]];
        return next;
    }

    private async ValueTask<List<SqlValue[]>> DeleteAsync(
        PartitionWriter delete, Table leaf, List<SqlValue[]> rows, StatementRun run, SqlValue[] seed)
    {
        if (rows.Count == 0)
            return rows;
        TransactionStore store = run.Transaction;
        if (store.Catalog!.LineOf(leaf).Skip(1).TakeWhile(table => table.Id != found.Target.Table.Id)
            .Any(table => store.Catalog!.Links.ChildrenOf(table.Id).Any()))
        {
            throw new SqlException(SqlState.FeatureNotSupported, "cannot move tuple across partitions when a non-root ancestor of the "
                + "source partition is directly referenced in a foreign key");
        }

        int[] slots = [.. leaf.Columns.Select(column => column.IsHidden ? -1 : routing.Slots[column.OrdinalIn(found.Target.Table)])];
        await store.Transaction.Staging.RecallAsync(rows.Select(found.KeyOf), run.Cancellation).ConfigureAwait(false);
        Dictionary<byte[], byte[]> origins = rows.Select(found.KeyOf)
            .ToDictionary(static key => key, key => store.Rows.Traces.FindOrigin(store.Transaction, key) ?? key, ByteOrder.Instance);
        run.References!.MovedRows = rows.ToDictionary(
            found.KeyOf, row => Array.ConvertAll(slots, slot => slot < 0 ? SqlValue.Null : row[slot]), ByteOrder.Instance);
        try
        {
            // A BEFORE DELETE trigger may keep a row, which then does not move.
            rows = await delete.WriteAsync(rows, run, seed).ConfigureAwait(false);
            foreach (SqlValue[] row in store.Tables!.IsOwn(leaf) ? [] : rows)
                RowTraces.NoteMoveToOtherPartition(store.Transaction, origins[found.KeyOf(row)]);
            return rows;
        }
        finally
        {
            run.References.MovedRows = null;
        }
    }
}
