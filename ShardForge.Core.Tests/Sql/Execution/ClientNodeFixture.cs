using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>One server and a client node. The client has no replica, so each of its reads, locks and writes waits for an answer.</summary>
public abstract class ClientNodeFixture
{
    private ShardForgeTestCluster _cluster = null!;

    protected ShardForgeCluster Server => _cluster[0];

    protected ShardForgeCluster Client => _cluster[1];

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = 1,
            ShardCount = 2,
            ReplicationFactor = 1,
            ElectionTimeout = TimeSpan.FromSeconds(1),
            OperationTimeout = SqlCalls.Limit,
            ReadyTimeout = SqlCalls.Limit,
        });
        await _cluster.AddClientNodeAsync();
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    /// <summary>Runs statements on the client in a transaction that is rolled back, and returns their rows or their SQLSTATE.</summary>
    protected async Task<string> TryAsync(string text)
    {
        await using ShardForgeConnection session = await Client.OpenAsync("begin");
        Task<string> running = session.RunAsync(text);
        string answer = await running.StateAsync() is not "done" and var state ? state : await running;
        await session.RunAsync("rollback");
        return answer;
    }
}
