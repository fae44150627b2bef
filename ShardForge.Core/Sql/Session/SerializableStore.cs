using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>SERIALIZABLE: what it has read is checked at the commit, and of the catalog only what that depends on.</summary>
/// <remarks><code>
/// begins at 10, reads table a     another creates table b at 12     commits: the snapshot moves to 15, from where on the catalog must stay
///                                 another truncates a at 12         fails: later writes of a go to rows that it has not read
/// </code></remarks>
internal sealed class SerializableStore(ClientTransaction transaction, OperationId id, SqlEngine engine)
    : SnapshotStore(transaction, id), IRowStore
{
    private bool _hasPlanned;

    public IRowStore ForCatalog()
    {
        _hasPlanned = true;
        Transaction.PinSnapshot();
        return Unchecked();
    }

    /// <summary>The range counts as read from now on, so programs may run over it.</summary>
    public IRowStore ForAllOf(PlacedRange range)
    {
        if (!Transaction.IsInTime)
            return this;
        Transaction.KeepUnchanged(range);
        return Unchecked();
    }

    public override IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
        Transaction.ScanAsync(range, options with { ReadsInPlace = true }, cancellationToken);

    public override async ValueTask PrepareCommitAsync(StoreClient client, CancellationToken cancellationToken)
    {
        byte[] version = engine.Catalogs.VersionKey;
        if (_hasPlanned && Schema is null && Transaction.Writes.Count > 0 && !Transaction.Writes.Contains(version))
            await PassOtherChangesAsync(cancellationToken).ConfigureAwait(false);
        if (_hasPlanned)
            Transaction.KeepUnchanged(version);
        await base.PrepareCommitAsync(client, cancellationToken).ConfigureAwait(false);
    }

    private CommittedStore Unchecked() => new(Transaction, Operation, engine.Client, SnapshotUse.Transaction);

    private async ValueTask PassOtherChangesAsync(CancellationToken cancellationToken)
    {
        CatalogImage planned = await engine.Catalogs.ReadAsync(this, cancellationToken).ConfigureAwait(false);
        CommittedStore now = new(Transaction, Operation, engine.Client, SnapshotUse.Statement);
        await now.BeginStatementAsync(cancellationToken).ConfigureAwait(false);
        CatalogImage present = await engine.Catalogs.ReadAsync(now, cancellationToken).ConfigureAwait(false);
        if (present.Version == planned.Version)
            return;
        if (!KeepsWhatWasRead(planned, present))
        {
            throw new TransactionConflictException(
                "A table that the transaction has read, or a view, function or type, was changed meanwhile. Nothing was written.");
        }

        await AdvanceAsync(now.ReadAt, cancellationToken).ConfigureAwait(false);
    }

    // Which views, functions and types were used is not kept, so all of them count.
    private bool KeepsWhatWasRead(CatalogImage planned, CatalogImage present) =>
        planned.Defined.IsKeptBy(present.Defined)
        && !planned.Views.Select(static view => (view.Schema, view.Name, view.Text))
            .Except(present.Views.Select(static view => (view.Schema, view.Name, view.Text))).Any()
        && planned.Tables.All(table => (present.TryGetTable(table.Schema, table.Name, out Table? later) && IsStoredAlike(table, later))
            || !Transaction.HasReadWithin(RowSnapshot.RangeOf(table.Storage.TablePrefix).Keys));

    private static bool IsStoredAlike(Table table, Table later) => later.StorageId == table.StorageId
        && table.Indexes.All(index => later.Indexes.Any(kept => kept.StorageId == index.StorageId));
}
