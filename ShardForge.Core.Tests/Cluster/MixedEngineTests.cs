using ShardForge.Mvcc;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Nodes of one cluster use different storage engines, and send each other snapshots as streams of keys and values.</summary>
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class MixedEngineTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromMinutes(2);

    [Category("Slow")]
    [Test]
    public Task A_cluster_changes_its_engine_node_by_node_while_clients_write() =>
        ChangeEnginesAsync(StorageEngines.Sqlite(), StorageEngines.Lsm());

    [Test]
    public async Task Versions_that_arrive_in_different_memtables_keep_their_order()
    {
        IStorageEngineFactory small = StorageEngines.Lsm(new LsmOptions { MemtableBytes = 64 * 1024 });
        await using ShardForgeTestCluster cluster = await StartAsync(1, node => node == 0 ? StorageEngines.InMemory() : small);
        byte[] value = new byte[100_000];
        for (value[0] = 1; value[0] <= 8; value[0]++)
            await UntilServedAsync(() => cluster[0].PutAsync(Bytes("key"), value).AsTask());

        await cluster.AddNodeAsync();

        await UntilAsync(() => cluster[1].Node.FindGroup(new(1))?.AppliedIndex.Value >= 8, s_limit, "the snapshot");
        IStorageEngine received = cluster[1].Node.Replicas.Single().Engine;
        Assert.That(MvccReader.Read(received, "key"u8, Timestamp.Max).ValueAt(Timestamp.Max)![0], Is.EqualTo(8));
    }

    [Test]
    public async Task Files_of_another_engine_are_refused_before_they_replace_the_replica()
    {
        // A leader of an older version sends its files to every follower. So does this one, which has the follower's name for its engine.
        using TestLog log = new();
        await using ShardForgeTestCluster cluster =
            await StartAsync(1, static node => node == 0 ? new Misnamed(StorageEngines.InMemory()) : StorageEngines.Lsm(), log);
        await UntilServedAsync(() => cluster[0].PutAsync("key", "value").AsTask());

        await cluster.AddNodeAsync();

        await UntilAsync(() => log.Has("The leader sent files of the engine 'memory', and this node uses 'lsm'"), s_limit, "the refusal");
        Assert.That(cluster[1].Node.Replicas.Select(static replica => replica.Fault), Is.All.Null);
        await cluster.StopAsync(1);
        await cluster.RestartAsync(1);
    }

    /// <summary>Takes a cluster of the default engine through the given ones, by wiping one node after another.</summary>
    internal static async Task ChangeEnginesAsync(params IStorageEngineFactory[] steps)
    {
        using TestLog log = new();
        IStorageEngineFactory[] engines = [StorageEngines.Lsm(), StorageEngines.Lsm(), StorageEngines.Lsm()];
        await using ShardForgeTestCluster cluster = await StartAsync(3, node => engines[node], log);
        try
        {
            // This value is larger than a chunk of a snapshot.
            byte[] large = new byte[3 * 1024 * 1024];
            new Random(1).NextBytes(large);
            await UntilServedAsync(() => cluster[0].PutAsync(Bytes("large"), large).AsTask());
            await RunAsync(cluster[0], "create table if not exists t (id int primary key, n int)");
            await RunAsync(cluster[0], "insert into t select i, i from generate_series(1, 500) i on conflict do nothing");
            await using SteadyWriter writer = new(cluster, writers: 1);
            foreach (IStorageEngineFactory engine in steps)
            {
                for (int node = 0; node < 3; node++)
                {
                    await writer.AvoidAsync(node);
                    await cluster.StopAsync(node);
                    await cluster.WipeAsync(node);
                    engines[node] = engine;
                    await cluster.RestartAsync(node);
                    await UntilAsync(() => IsRebuilt(cluster, node), s_limit, $"node {node} to be rebuilt with {engine.Name}");
                    await writer.AvoidAsync(-1);
                    Assert.That(cluster[node].Node.Replicas.Single().EngineStatistics?.Engine, Is.EqualTo(engine.Name));
                }
            }

            await writer.CheckAsync(0);
            await UntilServedAsync(async () => Assert.That((await cluster[1].GetAsync(Bytes("large"))).AsSpan().SequenceEqual(large)));
            Assert.That(await RunAsync(cluster[2], "select sum(n) from t"), Does.Contain("125250"));
        }
        catch
        {
            log.WriteState(cluster);
            log.Print();
            throw;
        }
    }

    private static Task<ShardForgeTestCluster> StartAsync(int nodes, Func<int, IStorageEngineFactory> engineOf, TestLog? log = null) =>
        ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = nodes,
            ShardCount = 1,
            StorageEngineOf = engineOf,
            LoggerFactory = log,
            ElectionTimeout = TimeSpan.FromMilliseconds(500),
            OperationTimeout = TimeSpan.FromSeconds(20),
            ReadyTimeout = s_limit,
        });

    private static async Task<string> RunAsync(ShardForgeCluster node, string statement)
    {
        string result = "";
        await SqlCalls.UntilAsync(
            async () => await SqlWorkloads.AttemptAsync(node, async session => result = await session.RunAsync(statement)) == "done",
            statement);
        return result;
    }

    /// <summary>Whether every node sees the wiped node's new replicas as members of every group, with no change under way.</summary>
    private static bool IsRebuilt(ShardForgeTestCluster cluster, int node)
    {
        ShardId[] shards = [ShardId.Metadata, new(1)];
        return shards.All(shard => cluster[node].Node.FindGroup(shard) is { AppliedIndex.Value: > 0 } own
            && Enumerable.Range(0, 3).All(other =>
                cluster[other].Node.ClusterState.FindGroup(shard) is { Change: null, Replicas.Count: 3 } group
                && group.Replicas.Any(member => member.Replica == own.LocalReplica)));
    }

    private sealed class Misnamed(IStorageEngineFactory inner) : IStorageEngineFactory
    {
        public string Name => "lsm";

        public ValueTask<IStorageEngine> OpenAsync(string? directory, CancellationToken cancellationToken = default) =>
            inner.OpenAsync(directory, cancellationToken);

        public ValueTask<IStorageEngine> OpenAsync(StorageEngineContext context, CancellationToken cancellationToken = default) =>
            inner.OpenAsync(context, cancellationToken);
    }
}
