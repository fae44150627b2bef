using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Storage;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The catalog of a transaction that has written catalog rows: the committed catalog overlaid with those rows (R43).</summary>
/// <remarks>
/// The overlay is brought up to date from the rows that either side has changed since it was last built. A rollback to a savepoint is just
/// another such change.
/// </remarks>
internal sealed class UncommittedCatalog(TransactionStore store)
{
    private readonly SortedMapEditor _writes = new(SortedMap.Empty);
    private (Timestamp At, CatalogImage Image)? _committed;
    private (CatalogImage Image, SortedMap Writes, SortedMap Committed)? _overlay;

    /// <summary>The written rows, in which null is a delete. A savepoint remembers and restores them.</summary>
    public SortedMap Writes
    {
        get => _writes.ToMap();
        set => _writes.Reset(value);
    }

    public void Put(byte[] key, byte[]? value) => _writes.Put(key, value);

    /// <remarks>Rows become visible together, when <see cref="CatalogChange.Finish"/> has given the catalog a new version.</remarks>
    public async ValueTask<CatalogImage> ReadAsync(CatalogVersions catalogs, CancellationToken cancellationToken)
    {
        Timestamp at = store.CatalogAt;
        if (_committed?.At != at)
            _committed = (at, await catalogs.ReadAsync(store.At(at, seesOwnWrites: false), cancellationToken).ConfigureAwait(false));
        return !_writes.TryGet(CatalogRows.VersionKey, out byte[]? row) ? _committed!.Value.Image
            : _overlay?.Image is { } known && known.Version == CatalogRows.ReadVersion(row!).Version ? known : Build(catalogs);
    }

    /// <summary>Logs the transaction's changes. Called last before the commit, under the lock on the version row.</summary>
    public async ValueTask PublishAsync(CatalogVersions catalogs, CancellationToken cancellationToken)
    {
        CatalogImage own = await ReadAsync(catalogs, cancellationToken).ConfigureAwait(false), committed = _committed!.Value.Image;
        StoredEntry version = CatalogRows.OfVersion(store.TakeRowId(), own.NextId, committed.Number + 1);
        store.Write(version.Key, version.Value);
        own = Build(catalogs);
        if (CatalogLog.EntryOf(committed, own, store.Client.Context.Limits.ValueBytesMax) is { } entry)
            store.WriteDerived(entry.Key, entry.Value);
        catalogs.Expect(own);
    }

    private CatalogImage Build(CatalogVersions catalogs)
    {
        (SortedMap writes, CatalogImage committed) = (Writes, _committed!.Value.Image);
        SortedMap rows = committed.Contents.Rows;
        (CatalogImage image, SortedMap oldWrites, SortedMap oldRows) = _overlay ?? (committed, SortedMap.Empty, rows);
        image = CatalogBuilder.Apply(image, CatalogDifference.OfKeys(oldWrites, writes).Concat(CatalogDifference.OfKeys(oldRows, rows))
            .Select(key => new SortedMapEntry(key, writes.TryGet(key, out byte[]? value) || rows.TryGet(key, out value) ? value : null)));
        _overlay = (image, writes, rows);
        catalogs.NoteBuilt(image);
        return image;
    }
}
