using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Adding and removing nodes while another node is down must never cost a shard its majority.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class RemovalTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(60);

    [Category("Slow")]
    [Test]
    public async Task A_live_node_that_is_still_needed_cannot_be_removed_but_a_dead_one_can()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using SteadyWriter writer = new(cluster);
        await writer.AdvanceAsync(10);
        await cluster.KillAsync(2);
        await writer.AdvanceAsync(10);
        string before = Placement(cluster);

        foreach (string living in (string[])["node-1", "node-2"])
        {
            MajorityAtRiskException? error = await Assert.ThrowsAsync<MajorityAtRiskException>(
                () => cluster[0].RemoveNodeAsync(living).WaitAsync(s_limit));
            Assert.That(error!.Message, Does.Contain("Bring node-3 back").And.Contain("Nothing was changed"));
        }

        Assert.That(cluster[0].Node.ClusterState.Nodes.Any(static node => node.IsLeaving), Is.False);
        Assert.That(Placement(cluster), Is.EqualTo(before));
        await writer.AdvanceAsync(10);

        // Follow the advice in the message, and remove the dead node first.
        await cluster[0].RemoveNodeAsync("node-3").WaitAsync(s_limit);
        await cluster[0].RemoveNodeAsync("node-2").WaitAsync(s_limit);
        await cluster.KillAsync(1);
        await writer.AdvanceAsync(10);
        await writer.CheckAsync(0);
    }

    [Category("Slow")]
    [Test]
    public async Task A_removal_begun_before_another_node_was_lost_waits_and_names_that_node([Values] bool isLostForGood)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using SteadyWriter writer = new(cluster, pause: TimeSpan.FromMilliseconds(10));
        await writer.AdvanceAsync(10);

        // The second node reaches both others, which cannot reach each other. So the removal can begin, but they cannot continue without
        // it.
        cluster.BlockLink(0, 2);
        cluster.BlockLink(2, 0);
        await UntilAsync(() => !IsConnected(cluster, 0, "node-3") && !IsConnected(cluster, 2, "node-1"), "the link to be lost");
        Task removal = cluster[1].RemoveNodeAsync("node-2");
        await UntilAsync(
            () => cluster[0].GetStatus().Problems.Any(static problem => problem.Contains("node-2 is to be "
            + "removed", StringComparison.Ordinal)), "the first node to say what waits");
        await writer.AdvanceAsync(10);
        Assert.That(removal.IsCompleted, Is.False);

        if (isLostForGood)
        {
            await cluster.KillAsync(2);
            await cluster[0].RemoveNodeAsync("node-3").WaitAsync(s_limit);
        }
        else
        {
            cluster.Heal();
        }

        await removal.WaitAsync(s_limit);
        await cluster.KillAsync(1);
        await writer.AdvanceAsync(10);
        await writer.CheckAsync(0);
    }

    [Category("Slow")]
    [Test]
    public async Task A_joining_node_replaces_the_one_that_is_down()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 4 });
        await using SteadyWriter writer = new(cluster);
        await writer.AdvanceAsync(10);
        await cluster.KillAsync(2);

        await cluster.AddNodeAsync();

        await UntilAsync(
            () => cluster[0].GetStatus().Shards.Count(static shard => Has(shard, "node-4") && !Has(shard, "node-3")) == 3,
            "the new node to have the replicas of the dead one");
        Assert.That(
            cluster[0].GetStatus().Shards, Is.All.Matches<ShardGroupStatus>(static shard => Has(shard!, "node-1") && Has(shard!, "node-2")),
            "those of the living ones stay");
        await writer.AdvanceAsync(10);
        await writer.CheckAsync(3);
    }

    private static bool Has(ShardGroupStatus shard, string node) => shard.Replicas.Any(replica => replica.NodeId == node);

    private static bool IsConnected(ShardForgeTestCluster cluster, int node, string other) =>
        cluster[node].GetStatus().Nodes.Single(status => status.NodeId == other).IsConnected;

    /// <summary>Describes the placement of replicas and its pending changes, as the first node knows them.</summary>
    private static string Placement(ShardForgeTestCluster cluster) =>
        string.Join(
            '\n', cluster[0].Node.ClusterState.Shards.Select(static shard => $"{shard.Shard}: {string.Join(", ", shard.Group.Replicas)} "
            + $"{shard.Group.Change}"));
}
