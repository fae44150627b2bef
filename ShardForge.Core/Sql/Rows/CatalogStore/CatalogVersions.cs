using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Storage;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>
/// Reads the cluster's catalog, which has the rows of all databases, and caches recent versions in memory. There is one for each node. Safe
/// for concurrent use.
/// </summary>
internal sealed class CatalogVersions
{
    // Several committed versions are cached, because snapshots differ in age.
    private const int ImagesMax = 32;

    // The number of versions, committed or not, that keep their caches. DDL builds two or three.
    private const int ImagesWithCachesMax = 6;

    private readonly Lock _gate = new();
    private readonly List<CatalogImage> _images = [];       // the most recently built one comes first
    private readonly Queue<CatalogImage> _withCaches = new();
    private readonly Dictionary<Guid, Task> _loading = [];
    private readonly SharedKey _version = new(CatalogRows.VersionKey);
    private volatile CatalogImage? _expected;
    private volatile Tuple<byte[], CatalogImage>? _last;

    /// <summary>The version row as a shared key, which every statement reads.</summary>
    public SharedKey Version => _version;

    /// <summary>The version row that was read last, and its catalog.</summary>
    public Tuple<byte[], CatalogImage>? Last => _last;

    public DatabaseCatalogs Databases { get; } = new();

    /// <summary>Returns the catalog at the store's snapshot. This costs a single row read unless DDL has changed the version.</summary>
    public ValueTask<CatalogImage> ReadAsync(IRowStore store, CancellationToken cancellationToken) =>
        store is TransactionStore { Uncommitted: { } own } ? own.ReadAsync(this, cancellationToken)
            : ReadSnapshotAsync(store.ForCatalog(), cancellationToken);

    /// <summary>Reads the latest committed catalog in a separate transaction.</summary>
    public async ValueTask<CatalogImage> ReadLatestAsync(StoreClient client, CancellationToken cancellationToken)
    {
        ClientTransaction transaction = await client.BeginTransactionAsync(options: null, cancellationToken).ConfigureAwait(false);
        try
        {
            return await ReadSnapshotAsync(new TransactionStore(transaction, client), cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            transaction.Rollback();
        }
    }

    private async ValueTask<CatalogImage> ReadSnapshotAsync(IRowStore store, CancellationToken cancellationToken)
    {
        byte[]? row = await store.GetSharedAsync(_version, cancellationToken).ConfigureAwait(false);
        if (row is null)
            return CatalogImage.Empty;
        if (_last is { } last && last.Item1.AsSpan().SequenceEqual(row))
            return last.Item2;
        CatalogImage catalog = await FindOrLoadAsync(row, store, cancellationToken).ConfigureAwait(false);
        _last = new(row, catalog);
        return catalog;
    }

    /// <summary>Notes the catalog that a commit on this node is about to publish, so that it need not be read back.</summary>
    public void Expect(CatalogImage catalog) => _expected = catalog;

    /// <summary>Notes a new version, committed or not, and releases the caches of an older one.</summary>
    public void NoteBuilt(CatalogImage catalog)
    {
        lock (_gate)
        {
            _withCaches.Enqueue(catalog);
            if (_withCaches.Count > ImagesWithCachesMax)
                _withCaches.Dequeue().ReleaseCaches();
        }
    }

    // The sessions of a node share the load of a version. Otherwise the catalog's leader would scan it for each of them after a start.
    private async ValueTask<CatalogImage> FindOrLoadAsync(byte[] row, IRowStore store, CancellationToken cancellationToken)
    {
        (Guid version, _, long number) = CatalogRows.ReadVersion(row);
        TaskCompletionSource? own = null;
        Task? loading;
        lock (_gate)
        {
            if (_images.Find(image => image.Version == version) is { } known)
                return known;
            if (!_loading.TryGetValue(version, out loading))
                _loading.Add(version, (own = new(TaskCreationOptions.RunContinuationsAsynchronously)).Task);
        }

        try
        {
            // If that load fails, the waiters do not queue again, or each would wait for the timeouts of all before it.
            if (loading is not null)
                await loading.WaitAsync(cancellationToken).ConfigureAwait(false);
            return await LoadAsync(version, number, store, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            if (own is not null)
            {
                lock (_gate)
                    _loading.Remove(version);
                own.SetResult();
            }
        }
    }

    private async ValueTask<CatalogImage> LoadAsync(Guid version, long number, IRowStore store, CancellationToken cancellationToken)
    {
        CatalogImage nearest;
        lock (_gate)
        {
            if (_images.Find(image => image.Version == version) is { } known)
                return known;
            nearest = _images.Where(image => image.Number < number).MaxBy(static image => image.Number)
                ?? _images.FirstOrDefault(CatalogImage.Empty);
        }

        CatalogImage read = _expected is { } expected && expected.Version == version ? expected
            : CatalogBuilder.Apply(
                nearest, await ReadChangesAsync(store, nearest, version, number, cancellationToken).ConfigureAwait(false));
        lock (_gate)
        {
            if (_images.Find(image => image.Version == version) is { } known)
                return known;
            _images.Insert(0, read);
            NoteBuilt(read);
            Databases.ForgetDropped(read);
            if (_images.Count > ImagesMax)
            {
                // An old snapshot may have filled the caches again.
                _images[ImagesMax].ReleaseCaches();
                _images.RemoveAt(ImagesMax);
            }

            return read;
        }
    }

    /// <summary>Reads the rows in which the store's catalog may differ from a known one.</summary>
    private static async ValueTask<IEnumerable<SortedMapEntry>> ReadChangesAsync(
        IRowStore store, CatalogImage known, Guid version, long number, CancellationToken cancellationToken)
    {
        if (known != CatalogImage.Empty
            && await CatalogLog.ReadKeysAsync(store, known, version, number, cancellationToken).ConfigureAwait(false) is { } keys)
        {
            PlacedRange[] databases = [.. keys.Select(DatabaseTables.HolderOf).Distinct()
                .Where(each => !each.IsDefault && keys.Contains(DatabaseTables.KeyOfAll(each)))
                .Select(static each => DatabaseTables.Everything with { Keys = DatabaseTables.RangeOf(each) })];
            byte[]?[] values = await store.GetManyAsync([.. keys.Select(static key => (ReadOnlyMemory<byte>)key)], cancellationToken)
                .ConfigureAwait(false);
            return keys.Zip(values, static (key, value) => new SortedMapEntry(key, value))
                .Concat(await ScanAsync(store, known, databases, cancellationToken).ConfigureAwait(false));
        }

        return await ScanAsync(store, known, CatalogRows.Ranges, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Returns the rows in some ranges, and a delete for each row there that only the known catalog has.</summary>
    private static async ValueTask<IEnumerable<SortedMapEntry>> ScanAsync(
        IRowStore store, CatalogImage known, IReadOnlyList<PlacedRange> ranges, CancellationToken cancellationToken)
    {
        SortedMapEditor rows = new(SortedMap.Empty);
        foreach (PlacedRange range in ranges)
        {
            await foreach ((byte[] key, byte[] value) in store.ScanAsync(range, new ScanOptions(), cancellationToken).ConfigureAwait(false))
                rows.Put(key, value);
        }

        return rows.ToMap().ToArray().Concat(ranges.SelectMany(range => known.Contents.Rows.In(range.Keys, reverse: false))
            .Where(old => !rows.TryGet(old.Key, out _)).Select(static old => old with { Value = null }));
    }
}
