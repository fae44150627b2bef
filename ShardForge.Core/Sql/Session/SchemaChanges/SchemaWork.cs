using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>What a transaction that changes definitions holds besides its writes: closed tables, a job, and private key ranges.</summary>
/// <remarks>A range is private when the transaction has drawn its id. No other transaction knows it, so its keys need neither locks nor
/// epochs, and may be written in bulk before the commit.</remarks>
internal sealed class SchemaWork(SqlSession session, TransactionStore store, SchemaJob? outerJob = null)
{
    private readonly List<byte[]> _private = [];
    private readonly List<ChangedRows> _feeds = [];
    private int _keptCount;
    private TableLoad? _load;

    public SqlSession Session { get; } = session;

    public SchemaChangeService Service => Session.Engine.SchemaChanges;

    public SchemaJob Job { get; } = outerJob ?? new SchemaJob(session.Engine.SchemaChanges);

    public ClosedTables Closed { get; } = new(session, store);

    public TableLoad Load => _load ??= new TableLoad(this, store);

    /// <summary>What a savepoint has to remember.</summary>
    public (int Ranges, TableLoad.Mark Load) Mark => (_keptCount, _load?.Position ?? default);

    /// <summary>Queues behind other transactions that change definitions: of two that overlap, one would fail (R43).</summary>
    /// <exception cref="StatementOutdatedException">Definitions have changed since the snapshot of the statement.</exception>
    public async ValueTask LockCatalogAsync(CancellationToken cancellationToken)
    {
        TimeSpan limit = Session.Settings.View.LockTimeout is { Ticks: > 0 } given ? given : TransactionOptions.PatientTimeoutMax;
        using Deadline deadline = new(limit, Service.Client.Context.TimeProvider, cancellationToken);
        try
        {
            byte[]? newest = (await store.Transaction.GetForUpdateAsync([CatalogRows.VersionKey], deadline.Token).ConfigureAwait(false))[0];
            byte[]? seen = (await store.GetManyAsync([CatalogRows.VersionKey], cancellationToken).ConfigureAwait(false))[0];
            if (!newest.AsSpan().SequenceEqual(seen))
                throw new StatementOutdatedException();
        }
        catch (OperationCanceledException error) when (!cancellationToken.IsCancellationRequested)
        {
            throw new SqlException(RuntimeState.LockNotAvailable, "canceling statement due to lock timeout", innerException: error);
        }
    }

    public void AddPrivate(byte[] prefix) => _private.Insert(_keptCount++, prefix);

    public bool IsPrivate(Table table) => table.StorageId < 0 && IsPrivate(RowSnapshot.RowsOf(table).Keys.Start.Span);

    /// <summary><paramref name="key"/>: or the start of a range.</summary>
    public bool IsPrivate(ReadOnlySpan<byte> key)
    {
        if (NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables)
            return false;
        foreach (byte[] prefix in _private)
        {
            if (key[NamespaceKey.HeadBytes..].StartsWith(prefix))
                return true;
        }

        return false;
    }

    /// <summary>The feed stays open until the end: while it is, shards validate the table from memory.</summary>
    public ChangedRows Follow(Table table, Timestamp from)
    {
        _feeds.Add(new ChangedRows(Service.Client, table, from));
        return _feeds[^1];
    }

    /// <summary>Makes what was loaded, or taken back, visible to the next statement.</summary>
    public ValueTask SettleAsync(CancellationToken cancellationToken) => _load?.SettleAsync(cancellationToken) ?? default;

    /// <summary>Ranges that were drawn since the savepoint stay private, and are not published.</summary>
    public void RollBackTo((int Ranges, TableLoad.Mark Load) mark, Timestamp snapshot)
    {
        _keptCount = mark.Ranges;
        _load?.RollBackTo(mark.Load, snapshot);
    }

    /// <summary>Comes right before the commit.</summary>
    public async ValueTask PublishAsync(CancellationToken cancellationToken)
    {
        await SettleAsync(cancellationToken).ConfigureAwait(false);
        foreach (byte[] prefix in _private.Take(_keptCount))
            Job.Publish(store.Transaction, prefix);
    }

    /// <summary>The transaction has ended, either way.</summary>
    public void End()
    {
        Closed.Open();
        Service.Client.Context.Background.Track(EndAsync());
        if (store.DroppedKeys.Count > 0)
            Service.Dropped.Wake();
    }

    private async Task EndAsync()
    {
        if (outerJob is null)
            await Job.EndAsync().ConfigureAwait(false);
        foreach (ChangedRows feed in _feeds)
            await feed.DisposeAsync().ConfigureAwait(false);
    }
}
