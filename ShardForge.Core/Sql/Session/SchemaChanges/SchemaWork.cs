using ShardForge.Metadata;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Session.Locks;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>What a transaction that changes definitions holds besides its writes: a job, private key ranges, and ids.</summary>
/// <remarks>A range is private when the transaction has drawn its id. No other transaction knows it, so its keys need neither locks nor
/// epochs, and may be written in bulk before the commit.</remarks>
internal sealed class SchemaWork(SqlSession session, TransactionStore store, SchemaJob? outerJob = null)
{
    private readonly List<byte[]> _private = [];
    private readonly List<ChangedRows> _feeds = [];

    // Nodes of older builds take ids from the catalog's version row, so beside them DDL runs one transaction at a time, under its lock.
    private readonly bool _hasOlderNodes = !session.Engine.Client.Context.Features.AreKnown(FeatureLevels.Locks);
    private int _keptCount, _drawnCount;
    private TableLoad? _load;

    public SqlSession Session { get; } = session;

    public SchemaChangeService Service => Session.Engine.SchemaChanges;

    public SchemaJob Job { get; } = outerJob ?? new SchemaJob(session.Engine.SchemaChanges);

    public CatalogMerge Merge { get; } = new(store, session.Engine.Catalogs);

    /// <summary>The tables that the current statement has opened to writers for a copy, with the modes that it has to take again.</summary>
    public Dictionary<long, TableLockMode> Lowered { get; } = [];

    public bool HasLetWritersIn { get; set; }

    /// <summary>The tables whose rows the current statement has checked or copied, so that writers have to stay out.</summary>
    public HashSet<long> Checked { get; } = [];

    public TableLoad Load => _load ??= new TableLoad(this, store);

    /// <summary>What a savepoint has to remember.</summary>
    public (int Ranges, TableLoad.Mark Load) Mark => (_keptCount, _load?.Position ?? default);

    /// <summary>Comes before each DDL statement, and before each restart of one.</summary>
    /// <exception cref="StatementOutdatedException">Definitions have changed since the snapshot of the statement.</exception>
    public async ValueTask BeginAsync(CatalogImage catalog, CancellationToken cancellationToken)
    {
        Lowered.Clear();
        Checked.Clear();
        await PrepareIdsAsync(catalog, cancellationToken).ConfigureAwait(false);
        _drawnCount = 0;
        if (!_hasOlderNodes || store.HasChangedCatalog)
            return;
        byte[]? newest = await store.Rows.LockSystemKeyAsync(CatalogRows.VersionKey, cancellationToken).ConfigureAwait(false);
        byte[]? seen = await store.ForCatalog().GetSharedAsync(Session.Engine.Catalogs.Version, cancellationToken).ConfigureAwait(false);
        if (!newest.AsSpan().SequenceEqual(seen))
            throw new StatementOutdatedException();
    }

    public ValueTask PrepareIdsAsync(CatalogImage catalog, CancellationToken cancellationToken) =>
        _hasOlderNodes ? default : Service.ObjectIds.PrepareAsync(catalog.NextId, _drawnCount, cancellationToken);

    public long DrawId(long lowest)
    {
        _drawnCount++;
        return _hasOlderNodes ? lowest : Service.ObjectIds.Take(lowest);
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
        Merge.NoteRollback();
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
