using System.Collections.Concurrent;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Storage;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>Derives the catalog of any other database from the cluster's catalog. There is one for each node. Thread-safe.</summary>
/// <remarks>
/// Only the databases that a node's sessions use are decoded. A version is built from the one that was built last for its database, and
/// from the rows in which the two versions of the cluster's catalog differ.
/// </remarks>
internal sealed class DatabaseCatalogs
{
    private const int DatabasesMax = 1_024;

    private readonly ConcurrentDictionary<DatabaseId, CatalogImage> _last = new();

    /// <summary>Raised when a database that was in use is found to be gone.</summary>
    public event Action<DatabaseId>? Dropped;

    /// <exception cref="SqlException">3D000: that version has no such database.</exception>
    public CatalogImage Get(CatalogImage cluster, DatabaseId database) => database.IsDefault ? cluster
        : cluster.OfDatabases.GetOrAdd(database, static (id, from) =>
        from.Catalogs.Keep(from.Catalogs.Build(from.Cluster, id)), (Catalogs: this, Cluster: cluster));

    /// <summary>Like <see cref="Get"/>, but keeps nothing in memory. It is for work that visits databases which nobody may use.</summary>
    public CatalogImage Visit(CatalogImage cluster, DatabaseId database) =>
        database.IsDefault ? cluster : cluster.OfDatabases.GetValueOrDefault(database) ?? Build(cluster, database);

    /// <summary>Forgets the databases that a committed version lacks.</summary>
    public void ForgetDropped(CatalogImage cluster)
    {
        foreach ((DatabaseId id, _) in _last)
        {
            if (cluster.Databases.Find(id) is null && _last.TryRemove(id, out _))
                Dropped?.Invoke(id);
        }
    }

    private CatalogImage Build(CatalogImage cluster, DatabaseId database)
    {
        if (cluster.Databases.Find(database) is null)
            throw new SqlException(SqlState.UndefinedDatabase, $"database with OID {database.Oid} does not exist");
        CatalogImage? known = _last.GetValueOrDefault(database);
        if (known?.Cluster == cluster)
            return known;
        CatalogImage built = known is not null && cluster != CatalogImage.Empty ? known
            : new(Guid.Empty, cluster.NextId, CatalogContents.Empty with { Database = database }) { Cluster = cluster };
        if (cluster == CatalogImage.Empty)
            return built;

        SortedMap rows = cluster.Contents.Rows;
        IEnumerable<byte[]> keys = known is not null ? CatalogDifference.OfKeys(known.Cluster.Contents.Rows, rows)
            : DatabaseTables.SharedRanges.Append(DatabaseTables.RangeOf(database))
                .SelectMany(range => rows.In(range, reverse: false)).Select(static row => row.Key);
        List<SortedMapEntry> changes = [];
        foreach (byte[] stored in keys)
        {
            if (DatabaseTables.FindOwnKey(database, stored) is { } own)
                changes.Add(new SortedMapEntry(own, rows.TryGet(stored, out byte[]? value) ? value : null));
        }

        return CatalogBuilder.Apply(built, changes, cluster);
    }

    private CatalogImage Keep(CatalogImage catalog)
    {
        if (catalog.Cluster == CatalogImage.Empty)
            return catalog;
        if (!_last.ContainsKey(catalog.Database) && _last.Count >= DatabasesMax)
            _last.TryRemove(_last.ToArray().OrderBy(static each => each.Value.Number).FirstOrDefault().Key, out _);
        return _last[catalog.Database] = catalog;
    }
}
