using System.Data.Common;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Types;

namespace ShardForge;

public sealed partial class ShardForgeCluster
{
    /// <summary>
    /// Like <see cref="LeaderConnectionString"/>, but each session runs on the node that leads a tenant's rows when the connection is
    /// opened. Ask for the string in each request. The tenants of one shard get the same one, and so share a connection pool.
    /// </summary>
    /// <param name="tenant">The value of the column in <c>placed_by</c>. A session can use the rows of all other tenants too.</param>
    /// <exception cref="IOException">No temporary directory is writable and has a path that is short enough for a socket.</exception>
    /// <exception cref="PlatformNotSupportedException">The operating system has no Unix sockets.</exception>
    /// <example><code>
    /// await using NpgsqlConnection connection = new(db.ConnectionStringFor(tenantId));
    /// </code></example>
    public string ConnectionStringFor(long tenant) => ConnectionStringAt(HashOf(tenant));

    /// <inheritdoc cref="ConnectionStringFor(long)"/>
    public string ConnectionStringFor(Guid tenant) => ConnectionStringAt(HashOf(tenant));

    /// <inheritdoc cref="ConnectionStringFor(long)"/>
    public string ConnectionStringFor(string tenant) => ConnectionStringAt(HashOf(tenant));

    /// <summary>Finds the node that leads a tenant's rows, so that a load balancer can send the tenant's requests there.</summary>
    /// <remarks>It costs one request to that node. Any node serves any tenant, so an answer may be kept for a while.</remarks>
    /// <param name="tenant">The value of the column in <c>placed_by</c>.</param>
    /// <param name="database">The tenant's database, or null for that of <see cref="ConnectionString"/>.</param>
    /// <param name="cancellationToken">Cancels the look-up.</param>
    /// <returns>The node's <see cref="NodeId"/>, or null if there is no such database or the tenant's shard has no leader.</returns>
    public Task<string?> FindLeaderAsync(long tenant, string? database = null, CancellationToken cancellationToken = default) =>
        FindLeaderAtAsync(HashOf(tenant), database, cancellationToken);

    /// <inheritdoc cref="FindLeaderAsync(long, string, CancellationToken)"/>
    public Task<string?> FindLeaderAsync(Guid tenant, string? database = null, CancellationToken cancellationToken = default) =>
        FindLeaderAtAsync(HashOf(tenant), database, cancellationToken);

    /// <inheritdoc cref="FindLeaderAsync(long, string, CancellationToken)"/>
    public Task<string?> FindLeaderAsync(string tenant, string? database = null, CancellationToken cancellationToken = default) =>
        FindLeaderAtAsync(HashOf(tenant), database, cancellationToken);

    private static Slot HashOf(long tenant) => DatabaseLeader.HashOf(SqlTypes.Int8, SqlValue.From(tenant));

    private static Slot HashOf(Guid tenant) => DatabaseLeader.HashOf(SqlTypes.Uuid, SqlValue.From(tenant));

    private static Slot HashOf(string tenant) =>
        DatabaseLeader.HashOf(SqlTypes.Text, SqlValue.From(tenant ?? throw new ArgumentNullException(nameof(tenant))));

    private string ConnectionStringAt(Slot hash) => new DbConnectionStringBuilder
    {
        ConnectionString = LeaderConnectionString,
        ["Options"] = DatabaseLeader.OptionsFor(_node.Sql, hash),
    }.ConnectionString;

    private Task<string?> FindLeaderAtAsync(Slot hash, string? database, CancellationToken cancellationToken) =>
        DatabaseLeader.FindAsync(_node.Sql, database ?? _database?.Name ?? _node.Sql.DatabaseName, hash, cancellationToken);
}
