using System.Net;
using Npgsql;
using ShardForge.Sql;

namespace ShardForge.Tests.Clients;

/// <summary>An empty ShardForge node and an empty PostgreSQL database, so that a test can run the same client against both.</summary>
internal sealed class ServerPair(ShardForgeCluster node) : IAsyncDisposable
{
    public ShardForgeCluster Node { get; } = node;

    public Server Ours { get; } = new(((IPEndPoint)node.PostgresEndPoint!).Port);

    public Server Postgres => field ??= ReferenceServer.CreateEmpty();

    public static async Task<ServerPair> StartAsync()
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            Postgres = new PostgresListenerOptions { EndPoint = new(IPAddress.Loopback, 0), AdministratorPassword = Server.Password },
        });
        await node.WaitUntilReadyAsync();
        return new ServerPair(node);
    }

    /// <returns>The result, which is the same on both servers.</returns>
    public async Task<string> AssertSameAsync(Func<Server, Task<string>> ask)
    {
        string expected = await ask(Postgres), actual = await ask(Ours);
        string[] theirs = expected.Split('\n'), ours = actual.Split('\n');
        Assert.That(actual, Is.EqualTo(expected), () => string.Join('\n',
            [.. theirs.Except(ours).Select(static line => $"- {line}"), .. ours.Except(theirs).Select(static line => $"+ {line}")]));
        return actual;
    }

    public ValueTask DisposeAsync()
    {
        NpgsqlConnection.ClearAllPools();
        return Node.DisposeAsync();
    }
}
