using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>A follower that nobody reads applies its entries in groups.</summary>
public sealed class FollowerApplyTests
{
    private const int Puts = 300;

    [Test]
    public async Task An_unread_follower_applies_a_stream_of_puts_in_fewer_batches_than_its_leader()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Durable = false, ShardCount = 1 });
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        int leader = cluster.LeaderOf(Bytes("k")), follower = (leader + 1) % 3;
        long before = CountWrites(cluster[follower]);

        for (int i = 0; i < Puts; i++)
            await cluster[leader].PutAsync($"k{i}", "v");

        LogIndex last = cluster[leader].Node.Replicas.Single().AppliedIndex;
        await UntilAsync(() => cluster[follower].Node.Replicas.Single().AppliedIndex >= last, "the follower has applied all puts");

        // Each batch writes the applied index beside its keys.
        Assert.That(CountWrites(cluster[follower]) - before - Puts, Is.InRange(1, Puts * 3 / 4));
    }

    private static long CountWrites(ShardForgeCluster node) => node.Node.Replicas.Single().EngineStatistics!.Writes;
}
