using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>Reads the catalog of one database as of a statement's snapshot (R44). Safe for concurrent use.</summary>
/// <remarks>All databases share one version row, so one read or one lease shows whether a catalog is current, roles included.</remarks>
internal sealed class CatalogReader(CatalogVersions versions, DatabaseId database)
{
    /// <summary>Creates a reader of the default database that has a cache of its own.</summary>
    public CatalogReader()
        : this(new CatalogVersions(), default)
    {
    }

    public CatalogVersions Versions => versions;

    /// <summary>The key of the version row, which every catalog change writes.</summary>
    public byte[] VersionKey => Version.Key;

    /// <inheritdoc cref="CatalogVersions.Version"/>
    public SharedKey Version { get; } = versions.Version;

    /// <summary>Returns whether this node knows, without I/O, that a catalog is current at a timestamp.</summary>
    public bool IsCurrent(CatalogImage catalog, TransactionContext context, Timestamp readAt) =>
        Version.TryGet(context, readAt, out byte[]? row) && IsVersionOf(row, catalog);

    /// <summary>Returns whether this node's lease (R81) proves that a catalog is the newest, and already was at a timestamp.</summary>
    public bool IsLeased(CatalogImage catalog, Timestamp since) => Version.Lease is { } lease && lease.TryGet(since, out byte[]? row)
        && (row is null ? catalog == CatalogImage.Empty && database.IsDefault : IsVersionOf(row, catalog));

    /// <summary>Returns whether a version row is known to belong to a catalog.</summary>
    public bool IsVersionOf(byte[]? row, CatalogImage catalog) => VersionOf(catalog) is { } known && known.AsSpan().SequenceEqual(row);

    /// <summary>Returns a catalog's version row, or null if that catalog is not the most recently read one of this database.</summary>
    public byte[]? VersionOf(CatalogImage catalog) =>
        versions.Last is { } last && last.Item2 == catalog.Cluster && catalog.Database == database && catalog.IsPlain ? last.Item1 : null;

    /// <summary>Returns the newest catalog of the cluster if this node knows it without I/O, and otherwise null.</summary>
    public CatalogImage? FindCurrentOfCluster(TransactionContext context) =>
        !Version.TryGet(context, Timestamp.Max, out byte[]? row) ? null
        : row is null ? CatalogImage.Empty : versions.Last is { } last && last.Item1.AsSpan().SequenceEqual(row) ? last.Item2 : null;

    /// <summary>Returns the catalog at the store's snapshot. This costs a single row read unless DDL has changed the version.</summary>
    /// <exception cref="Syntax.SqlException">3D000: the database does not exist at that snapshot.</exception>
    public ValueTask<CatalogImage> ReadAsync(IRowStore store, CancellationToken cancellationToken) =>
        database.IsDefault ? versions.ReadAsync(store, cancellationToken) : NarrowAsync(versions.ReadAsync(store, cancellationToken));

    /// <summary>Reads the latest committed catalog in a separate transaction.</summary>
    public ValueTask<CatalogImage> ReadLatestAsync(StoreClient client, CancellationToken cancellationToken) =>
        NarrowAsync(versions.ReadLatestAsync(client, cancellationToken));

    /// <summary>Reads the catalog of a past timestamp. The result is null if the database does not exist at that time.</summary>
    public async Task<CatalogImage?> ReadAtAsync(StoreClient client, Timestamp at, CancellationToken cancellationToken)
    {
        TransactionOptions options = new() { Timeout = TransactionOptions.PatientTimeoutMax, IsPatient = true, AtTimestamp = at };
        ClientTransaction past = await client.BeginTransactionAsync(options, cancellationToken).ConfigureAwait(false);
        try
        {
            CatalogImage cluster = await versions.ReadAsync(new TransactionStore(past, client), cancellationToken).ConfigureAwait(false);
            return cluster.Databases.Find(database) is null ? null : Of(cluster, database);
        }
        finally
        {
            past.Rollback();
        }
    }

    /// <summary>Returns the catalog that a database has in the same version as the given catalog.</summary>
    public CatalogImage Of(CatalogImage catalog, DatabaseId other) => versions.Databases.Get(catalog.Cluster, other);

    /// <inheritdoc cref="DatabaseCatalogs.Visit"/>
    public CatalogImage Visit(CatalogImage catalog, DatabaseId other) => versions.Databases.Visit(catalog.Cluster, other);

    /// <summary>Visits the catalogs of all databases in the same version as the given catalog. Each enumeration decodes them.</summary>
    public IEnumerable<CatalogImage> AllOf(CatalogImage catalog) => catalog.Databases.All.Select(each => Visit(catalog, each.Id));

    private async ValueTask<CatalogImage> NarrowAsync(ValueTask<CatalogImage> cluster) => Of(await cluster.ConfigureAwait(false), database);
}
