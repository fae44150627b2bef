using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Partitions;

/// <summary>Runs the ordinary INSERT, UPDATE or DELETE operator of one leaf partition on a batch of the statement's rows.</summary>
/// <remarks>
/// A partition is locked only when it gets its first row, so a commit validates the epochs of the written partitions only. ATTACH and
/// DETACH lock the partitions whose rows they constrain, so a statement that has routed a row by the old bounds restarts here (R47).
/// </remarks>
internal sealed class PartitionWriter(CatalogImage catalog, Table table, WorkTableScanNode input, PlanNode change) : IStatementAccess
{
    public CatalogImage Catalog => catalog;

    public TableLock[] TableLocks { get; } = [new(table.Id, TableLockMode.RowExclusive)];

    public IReadOnlyList<long> Targets { get; } = [table.Id];

    public bool Writes => true;

    public bool ReadsWhileWriting => false;

    public bool KeepsSnapshot => false;

    public FastPaths FastPaths => FastPaths.None;

    public ValueTask LockAsync(StatementRun run) => run.Transaction.LockTablesAsync(this, run.Cancellation);

    /// <returns>The rows that were changed.</returns>
    public async ValueTask<List<SqlValue[]>> WriteAsync(List<SqlValue[]> rows, StatementRun run, SqlValue[] seed)
    {
        List<SqlValue[]> written = new(rows.Count);
        if (rows.Count == 0)
            return written;
        await LockAsync(run).ConfigureAwait(false);
        run.KeepResult(input, rows);
        await foreach (List<SqlValue[]> some in change.ReadAsync(run, seed).ConfigureAwait(false))
            written.AddRange(some);
        return written;
    }
}

/// <summary>Takes new rows of a partitioned table to their leaves.</summary>
/// <param name="Router">Finds the leaves.</param>
/// <param name="Slots">The slot of each of the table's visible columns, from which the leaves' operators read the new row.</param>
/// <param name="OidSlot">The slot of <c>tableoid</c>.</param>
/// <param name="OrderSlot">A slot for a row's position in its batch.</param>
/// <param name="Inserts">The leaves by their oids.</param>
internal sealed record RowRouting(
    PartitionRouter Router, int[] Slots, int OidSlot, int OrderSlot, IReadOnlyDictionary<long, PartitionWriter> Inserts)
{
    /// <summary>
    /// Whether the rows are written in their order, because triggers see it. Otherwise each leaf gets all its rows at once.
    /// </summary>
    public bool KeepsOrder { get; init; }

    /// <summary>Stores a new row and the oid of its leaf in the statement's row.</summary>
    public void Route(SqlValue[] values, SqlValue[] shown, StatementRun run)
    {
        for (int i = 0; i < Slots.Length; i++)
            shown[Slots[i]] = values[i];
        shown[OidSlot] = SqlValue.From((long)Oids.Of(Router.Route(values, run.Context).Id));
    }

    /// <summary>Inserts routed rows, and returns those that were written in their old order, on which RETURNING's users rely.</summary>
    public async ValueTask<List<SqlValue[]>> InsertAsync(List<SqlValue[]> rows, StatementRun run, SqlValue[] seed)
    {
        for (int i = 0; i < rows.Count; i++)
            rows[i][OrderSlot] = SqlValue.From((long)i);
        List<SqlValue[]> written = new(rows.Count);
        List<SqlValue[]> sorted = KeepsOrder ? rows : [.. rows.OrderBy(row => row[OidSlot].Integer)];
        for (int first = 0, end = 0; first < sorted.Count; first = end)
        {
            long oid = sorted[first][OidSlot].Integer;
            while (end < sorted.Count && sorted[end][OidSlot].Integer == oid)
                end++;
            written.AddRange(await Inserts[oid].WriteAsync(sorted[first..end], run, seed).ConfigureAwait(false));
        }

        written.Sort((left, right) => left[OrderSlot].Integer.CompareTo(right[OrderSlot].Integer));
        return written;
    }
}
