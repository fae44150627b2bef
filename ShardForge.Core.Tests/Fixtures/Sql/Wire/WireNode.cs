using System.Net;
using Npgsql;
using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>A node with a PostgreSQL listener on a free port, and an Npgsql data source for it.</summary>
internal sealed class WireNode : IAsyncDisposable
{
    public const string Password = "correct horse";

    private WireNode(ShardForgeCluster cluster, NpgsqlDataSource clients)
    {
        Cluster = cluster;
        Clients = clients;
    }

    public ShardForgeCluster Cluster { get; }

    public NpgsqlDataSource Clients { get; }

    public IPEndPoint EndPoint => (IPEndPoint)Cluster.PostgresEndPoint!;

    public static async Task<WireNode> OpenAsync(Func<PostgresListenerOptions, PostgresListenerOptions>? change = null)
    {
        PostgresListenerOptions options = new() { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true };
        ShardForgeCluster cluster = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, Postgres = change is null ? options : change(options) });
        NpgsqlConnectionStringBuilder builder = ConnectionString((IPEndPoint)cluster.PostgresEndPoint!);
        return new WireNode(cluster, NpgsqlDataSource.Create(builder));
    }

    public NpgsqlConnectionStringBuilder ConnectionString() => ConnectionString(EndPoint);

    public static NpgsqlConnectionStringBuilder ConnectionString(IPEndPoint address) => new()
    {
        Host = address.Address.ToString(),
        Port = address.Port,
        Username = "shardforge",
        Database = "shardforge",
        Timeout = 60,
        CommandTimeout = 120,
        IncludeErrorDetail = true,
    };

    public async Task<int> ExecuteAsync(string text)
    {
        await using NpgsqlCommand command = Clients.CreateCommand(text);
        return await command.ExecuteNonQueryAsync();
    }

    public async ValueTask DisposeAsync()
    {
        await Clients.DisposeAsync();
        await Cluster.DisposeAsync();
    }
}
