using ShardForge.Sql.Catalog;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>Three nodes whose shards have one replica each, so that any key is remote for at least one of any two nodes.</summary>
public abstract class SingleReplicaFixture
{
    protected ShardForgeTestCluster Nodes { get; private set; } = null!;

    [OneTimeSetUp]
    public async Task StartAsync() => Nodes = await ShardForgeTestCluster.StartAsync(new()
    {
        Nodes = 3,
        ShardCount = 3,
        ReplicationFactor = 1,
        ElectionTimeout = TimeSpan.FromSeconds(1),
        OperationTimeout = SqlCalls.Limit,
        ReadyTimeout = SqlCalls.Limit,
    });

    [OneTimeTearDown]
    public async Task StopAsync() => await Nodes.DisposeAsync();

    private protected static async Task<Table> FindTableAsync(ShardForgeCluster node, string name) =>
        (await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Sql.Client, default)).Tables.Single(table => table.Name == name);
}
