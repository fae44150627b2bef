using ShardForge.Consensus;
using ShardForge.Consensus.Entries;
using ShardForge.Metadata;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>A node that returns gets what it has missed, and status says when that is its whole shard.</summary>
[Category("Slow")]
public sealed class ReturningNodeTests
{
    private const int Megabyte = 1_000_000;

    private int _keys;

    [Test]
    public async Task R240_A_node_gets_the_log_until_it_has_missed_most_of_its_shard()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with { Durable = true, ShardCount = 1 });
        await WriteAsync(cluster, megabytes: 20);

        await cluster.StopAsync(2);
        await WriteAsync(cluster, megabytes: 24);
        await cluster[0].UntilProblemAsync(HealthProblemKinds.NodeGone,
            static problem => problem.Remedy.Contains("no leader expects it to need a snapshot", StringComparison.Ordinal));
        await cluster.KillAsync(0);
        await cluster.RestartAsync(0);
        await cluster.RestartAsync(2);
        await cluster[2].UntilHealthyAsync();
        Assert.That(GroupOn(cluster, 2).Log.Stored.Generation, Is.EqualTo(1), "no snapshot was installed");

        await cluster.StopAsync(2);
        for (int round = 0; round < 4; round++)
            await WriteAsync(cluster, megabytes: 16, isCompressible: true);
        HealthProblem needed = await cluster[1].UntilProblemAsync(HealthProblemKinds.SnapshotNeeded);
        Assert.That((needed.Node, needed.Shards.Single()), Is.EqualTo(("node-3", 1)));
        await cluster.RestartAsync(2);
        await cluster[2].UntilHealthyAsync();
        Assert.That(GroupOn(cluster, 2).Log.Stored.Generation, Is.EqualTo(2));
    }

    private static RaftGroup GroupOn(ShardForgeTestCluster cluster, int node) => (RaftGroup)cluster[node].Node.FindGroup(new(1))!;

    /// <summary>Writes, and waits until the entries have left the node logs of the first two nodes.</summary>
    private async Task WriteAsync(ShardForgeTestCluster cluster, int megabytes, bool isCompressible = false)
    {
        for (int i = 0; i < megabytes; i++)
        {
            byte[] key = Bytes($"key/{_keys++}"), value = new byte[Megabyte];
            if (!isCompressible)
                new Random(_keys).NextBytes(value);
            await UntilServedAsync(() => cluster[0].PutAsync(key, value).AsTask());
        }

        LogIndex last = GroupOn(cluster, 0).CommitIndex;
        foreach (int node in (int[])[0, 1])
        {
            await UntilAsync(() => GroupOn(cluster, node).AppliedIndex >= last, Patience, "the writes are applied");
            await cluster[node].Node.Replicas.Single().ReleaseLogAsync(CancellationToken.None);
            await UntilAsync(() => GroupOn(cluster, node).Log.Stored.CompactedIndex >= last, Patience, "the log is compacted");
        }
    }
}
