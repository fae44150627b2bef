using System.Globalization;
using System.Net;
using ShardForge.Sql;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>The environment variables and the cluster that the concurrency tests have in common.</summary>
internal static class TestSettings
{
    /// <summary>The Npgsql connection strings in <c>SHARDFORGE_SERVERS</c>, one for each node, separated by <c>|</c>.</summary>
    public static string[] ExternalServers => List("SHARDFORGE_SERVERS", '|');

    public static string? Text(string name) => Environment.GetEnvironmentVariable(name) is { Length: > 0 } text ? text : null;

    public static int Number(string name, int otherwise) =>
        Text(name) is { } text ? int.Parse(text, CultureInfo.InvariantCulture) : otherwise;

    public static string[] List(string name, char separator = ',') =>
        Text(name)?.Split(separator, StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries) ?? [];

    /// <summary>Starts nodes with PostgreSQL listeners. The election timeout is so long that a busy machine changes no leader.</summary>
    public static Task<ShardForgeTestCluster> StartHealthyClusterAsync(int nodes) => ShardForgeTestCluster.StartAsync(new()
    {
        Nodes = nodes,
        ShardCount = 3,
        ElectionTimeout = TimeSpan.FromSeconds(3),
        OperationTimeout = TimeSpan.FromMinutes(1),
        ReadyTimeout = TimeSpan.FromMinutes(2),
        Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
    });

    public static string[] ConnectionStrings(this ShardForgeTestCluster cluster) => [.. Enumerable.Range(0, cluster.Count)
        .Select(node => (IPEndPoint)cluster[node].PostgresEndPoint!)
        .Select(static address => $"Host={address.Address};Port={address.Port};Username=shardforge;Database=postgres")];
}
