using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Three nodes on which each test gets a schema of its own, with what <paramref name="objects"/> creates.</summary>
public abstract class SchemaPerTestFixture(string objects)
{
    private int _schemaCount;

    protected ShardForgeTestCluster Cluster { get; private set; } = null!;

    protected string Schema => $"s{_schemaCount}";

    [OneTimeSetUp]
    public async Task StartAsync() => Cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);

    [OneTimeTearDown]
    public async Task StopAsync() => await Cluster.DisposeAsync();

    [SetUp]
    public async Task CreateSchemaAsync()
    {
        _schemaCount++;
        await TestContext.Out.WriteLineAsync($"seed {Cluster.Seed}");
        await Cluster[0].RunAsync($"create schema {Schema}; set search_path = {Schema}; {objects}");
    }

    protected async Task<ShardForgeConnection> OpenAsync(int node, string text = "select 1")
    {
        ShardForgeConnection session = await Cluster[node].OpenAsync($"set search_path = {Schema}");
        await session.RunAsync(text);
        return session;
    }
}
