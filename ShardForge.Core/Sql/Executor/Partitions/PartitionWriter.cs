using System.Runtime.InteropServices;
using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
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

    /// <remarks>
    /// The lock finds only the DDL that has committed since the transaction last read the catalog. A trigger or function of this statement
    /// may have read it again, or run DDL itself. The operator would then miss a new index, so the definitions are compared as well.
    /// </remarks>
    /// <exception cref="StatementOutdatedException">Another session has changed the partition since the statement was planned.</exception>
    public async ValueTask LockAsync(StatementRun run)
    {
        TransactionStore store = run.Transaction;
        int lockCount = store.Session!.TableLocks.Mark;
        try
        {
            await store.LockTablesAsync(this, run.Cancellation).ConfigureAwait(false);
        }
        catch (StatementOutdatedException) when (!store.Mode.SkipsLocks)
        {
            // The lock is held now. ANALYZE, or DDL on another table, can be the cause, and needs no restart.
            await store.RefreshCatalogAsync(run.Cancellation).ConfigureAwait(false);
            CatalogImage now = await store.ReadCatalogAsync(run.Session.Engine.Catalogs, onlyReads: false, run.Cancellation, lockCount)
                .ConfigureAwait(false);
            if (now.Version != catalog.Version && !IsUnchangedIn(now))
                throw;
            await store.LockTablesAsync(this, run.Cancellation).ConfigureAwait(false);
        }

        if (ReferenceEquals(store.Catalog, catalog) || run.Access?.TableLocks.Contains(TableLocks[0]) == true)
            return;
        CatalogImage present = await run.Session.Engine.Catalogs.ReadAsync(store, run.Cancellation).ConfigureAwait(false);
        if (present.Version == catalog.Version || IsUnchangedIn(present))
            return;
        if (!store.Tables!.KeepsWritersOutOf(table.Id))
            throw new StatementOutdatedException();
        throw new SqlException(SqlState.ObjectInUse,
            $"cannot alter partition \"{table.Name}\" because it is being used by active queries in this session");
    }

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

    // A default partition also changes with its siblings.
    private bool IsUnchangedIn(CatalogImage present) => catalog.LineOf(table).All(each =>
            catalog.AnswersAlike(present, new CatalogLookup(CatalogLookupKind.Object, each.Id, Schema: "", Name: ""))
            && (each.Parent == 0 || each.Bound.Count > 0 || PartitionsOf(catalog, each).SequenceEqual(PartitionsOf(present, each))))
        && ForeignKeysTo(catalog).SequenceEqual(ForeignKeysTo(present));

    private static IEnumerable<long> PartitionsOf(CatalogImage version, Table sibling) =>
        PartitionMap.Of(version, sibling.Parent).Partitions.Select(static each => each.Id);

    private IEnumerable<long> ForeignKeysTo(CatalogImage version) => version.ReferencesTo(table.Id).Select(static each => each.Key.Oid);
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
        List<SqlValue[]> sorted = KeepsOrder ? rows : Sort([.. rows], row => (row[OidSlot].Integer << 31) | row[OrderSlot].Integer);
        using RecordOrder? order =
            KeepsOrder || rows.Count < 2 ? null : TransactionJournal.BeginOrder(run.Transaction, run.Context.Server?.Catalog);
        for (int first = 0, end = 0; first < sorted.Count; first = end)
        {
            long oid = sorted[first][OidSlot].Integer;
            while (end < sorted.Count && sorted[end][OidSlot].Integer == oid)
                end++;
            List<SqlValue[]> some = await Inserts[oid].WriteAsync(sorted[first..end], run, seed).ConfigureAwait(false);
            order?.Place(some, row => row[OrderSlot].Integer);
            written.AddRange(some);
        }

        order?.Release();
        return Sort(written, row => row[OrderSlot].Integer);
    }

    private static List<SqlValue[]> Sort(List<SqlValue[]> rows, Converter<SqlValue[], long> keyOf)
    {
        CollectionsMarshal.AsSpan(rows.ConvertAll(keyOf)).Sort(CollectionsMarshal.AsSpan(rows));
        return rows;
    }
}
