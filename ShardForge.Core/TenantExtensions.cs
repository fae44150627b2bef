using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Types;

namespace ShardForge;

/// <summary>Finds the node that leads the rows of a tenant, in a spread database whose tables are placed by it.</summary>
public static class TenantExtensions
{
    /// <summary>Finds the node that leads a tenant's rows, so that a load balancer can send the tenant's requests there.</summary>
    /// <remarks>It costs one request to that node. Any node serves any tenant, so an answer may be kept for a while.</remarks>
    /// <param name="cluster">The node.</param>
    /// <param name="tenant">The value of the column in <c>placed_by</c>.</param>
    /// <param name="database">The tenant's database, or null for that of <see cref="ShardForgeCluster.ConnectionString"/>.</param>
    /// <param name="cancellationToken">Cancels the look-up.</param>
    /// <returns>The leader's id, or null if there is no such database or the tenant's shard has no leader.</returns>
    public static Task<string?> FindLeaderAsync(
        this ShardForgeCluster cluster, long tenant, string? database = null, CancellationToken cancellationToken = default) =>
        FindLeaderAtAsync(cluster, HashOf(tenant), database, cancellationToken);

    /// <inheritdoc cref="FindLeaderAsync(ShardForgeCluster, long, string, CancellationToken)"/>
    public static Task<string?> FindLeaderAsync(
        this ShardForgeCluster cluster, Guid tenant, string? database = null, CancellationToken cancellationToken = default) =>
        FindLeaderAtAsync(cluster, HashOf(tenant), database, cancellationToken);

    /// <inheritdoc cref="FindLeaderAsync(ShardForgeCluster, long, string, CancellationToken)"/>
    public static Task<string?> FindLeaderAsync(
        this ShardForgeCluster cluster, string tenant, string? database = null, CancellationToken cancellationToken = default) =>
        FindLeaderAtAsync(cluster, HashOf(tenant), database, cancellationToken);

    private static Slot HashOf(long tenant) => DatabaseLeader.HashOf(SqlTypes.Int8, SqlValue.From(tenant));

    private static Slot HashOf(Guid tenant) => DatabaseLeader.HashOf(SqlTypes.Uuid, SqlValue.From(tenant));

    private static Slot HashOf(string tenant) =>
        DatabaseLeader.HashOf(SqlTypes.Text, SqlValue.From(tenant ?? throw new ArgumentNullException(nameof(tenant))));

    private static Task<string?> FindLeaderAtAsync(
        ShardForgeCluster cluster, Slot hash, string? database, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        string name = database ?? cluster.LentDatabase ?? cluster.Node.Sql.DatabaseName;
        return DatabaseLeader.FindAsync(cluster.Node.Sql, name, hash, cancellationToken);
    }
}
