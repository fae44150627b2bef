using System.Security.Cryptography;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;

namespace ShardForge.Hosting;

/// <summary>An id for the databases that have some names, for the caches of ShardForge.AspNetCore. Thread-safe.</summary>
/// <remarks>
/// It is the same on all nodes, and changes when a name passes to another database or to none. A database that is created or restored gets
/// a new OID. The default database keeps its OID when it is dropped, so its last drop is a part of the id.
/// </remarks>
internal sealed class DatabaseIdentity(ShardForgeCluster cluster, IEnumerable<string> names)
{
    private readonly string[] _names = [.. names.Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal)];
    private volatile Reading? _last;

    /// <summary>The id that was read last, or null if a session of this node has seen another version of the catalog since.</summary>
    public Guid? Known => _last is { } last && last.Catalog == (cluster.Node.Sql.Catalogs.Versions.Last?.Item2.Version ?? Guid.Empty)
        ? last.Id : null;

    /// <summary>Reads the present id. That needs no I/O under a lease of the catalog (R81).</summary>
    public async ValueTask<Guid> ReadAsync(CancellationToken cancellationToken)
    {
        SqlEngine engine = cluster.Node.Sql;
        CatalogImage catalog = engine.Catalogs.FindCurrentOfCluster(engine.Client.Context)
            ?? await engine.Catalogs.Versions.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false);
        if (_last is { } last && last.Catalog == catalog.Version)
            return last.Id;
        uint?[] numbers = Array.ConvertAll(_names, name => catalog.Databases.Find(name, engine.ClusterName)?.Id.Number);
        byte[]? drop = Array.Exists(numbers, static number => number == 0)
            ? await DefaultDatabase.ReadLastDropAsync(engine.Client, cancellationToken).ConfigureAwait(false) : null;
        Guid id = new(SHA256.HashData([.. Encoding.UTF8.GetBytes($"{string.Join(',', numbers)};"), .. drop ?? []]).AsSpan(0, 16));
        _last = new Reading(catalog.Version, id);
        return id;
    }

    private sealed record Reading(Guid Catalog, Guid Id);
}
