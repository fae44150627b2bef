using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.AdoNet.Feed;

/// <summary>The database that had a data source's name when a feed was opened, with its catalog and settings at any timestamp.</summary>
internal sealed class WatchedDatabase(ShardForgeDataSource source, DatabaseId id, Timestamp openedAt)
{
    private (string[] Stored, SqlSession Session)? _settings;

    public DatabaseId Id => id;

    public Timestamp OpenedAt => openedAt;

    public StoreClient Client => source.Engine.Client;

    /// <exception cref="ShardForgeSqlException">3D000: no database has the name.</exception>
    public static async Task<WatchedDatabase> OpenAsync(ShardForgeDataSource source, CancellationToken cancellationToken)
    {
        // An open session would keep DROP DATABASE waiting.
        using SqlSession session = await source.OpenSessionAsync(cancellationToken).ConfigureAwait(false);
        return new(source, session.Engine.Database, await source.Engine.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Returns the database that had the name at a timestamp, or this one if none had it.</summary>
    public async Task<WatchedDatabase> AsOfAsync(Timestamp at, CancellationToken cancellationToken) =>
        !id.IsDefault && FindNamed(await ReadClusterAsync(at, cancellationToken).ConfigureAwait(false)) is { } then && then != id
            ? new(source, then, at) : this;

    /// <returns>Null if the database does not exist at that time.</returns>
    /// <exception cref="DatabaseRenamedException">It has got another name since it was opened.</exception>
    public async Task<CatalogImage?> ReadCatalogAsync(Timestamp at, CancellationToken cancellationToken)
    {
        CatalogImage cluster = await ReadClusterAsync(at, cancellationToken).ConfigureAwait(false);
        return cluster.Databases.Find(id) is null ? null
            : at < openedAt || FindNamed(cluster) == id ? source.Engine.Catalogs.Of(cluster, id) : throw new DatabaseRenamedException();
    }

    /// <summary>Returns the context of a session that is opened in a catalog, whose search path gives a table's name its meaning.</summary>
    public EvaluationContext CreateContext(CatalogImage catalog)
    {
        string[] stored = [.. catalog.Databases.SettingsFor(id, Role.Administrator.Oid)];
        if (_settings?.Stored.SequenceEqual(stored) != true)
            _settings = (stored, DatabaseLogin.SettingsIn(source.Engine, catalog));
        return _settings.Value.Session.CreateContext(catalog);
    }

    /// <summary>Checks that a connection by the name would still reach this database. That needs no I/O under a lease (R81).</summary>
    /// <exception cref="DatabaseRenamedException">It would not.</exception>
    public async ValueTask RequireNameAsync(CancellationToken cancellationToken)
    {
        if (!id.IsDefault && id != FindNamed(source.Engine.Catalogs.FindCurrentOfCluster(Client.Context)
            ?? await source.Engine.Catalogs.Versions.ReadLatestAsync(Client, cancellationToken).ConfigureAwait(false)))
        {
            throw new DatabaseRenamedException();
        }
    }

    private DatabaseId? FindNamed(CatalogImage cluster) => cluster.Databases.Find(source.Database, source.Engine.ClusterName)?.Id;

    // The catalog of the default database is that of the cluster, and exists at all times.
    private async Task<CatalogImage> ReadClusterAsync(Timestamp at, CancellationToken cancellationToken) =>
        (await source.Engine.Catalogs.ReadAtAsync(Client, at, cancellationToken).ConfigureAwait(false))!;
}
