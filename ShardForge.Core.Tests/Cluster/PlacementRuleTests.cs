using System.Data.Common;
using ShardForge.Admin;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Wire;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests <c>replica.require</c>, <c>replica.forbid</c> and <c>node.replace-after</c> on running clusters.</summary>
public sealed class PlacementRuleTests
{
    [Test]
    public async Task A_rule_is_previewed_and_moves_replicas_and_is_reported_when_a_label_changes()
    {
        string[] disks = ["ssd", "ssd", "hdd"];
        await using ShardForgeTestCluster cluster = await StartAsync(node => $"disk={disks[node]}");
        await UntilServedAsync(() => cluster[0].PutAsync("k", "v").AsTask());
        int[] onThird = [.. ShardsOn(cluster[0], "node-3")];

        AdminAction preview = await cluster[0].Admin.SetSettingAsync("replica.require", "disk=ssd", dryRun: true);
        Assert.That(preview.Moves.Select(static move => (move.Shard, move.From)), Is.EqualTo(onThird.Select(static id => (id, "node-3"))));
        Assert.That(preview.Moves.Select(static move => move.To), Is.Not.Empty.And.All.AnyOf("node-1", "node-2"));
        Assert.That(await cluster[0].Settings.GetAsync(ClusterSetting.RequiredLabels), Is.EqualTo("none"));

        await UntilServedAsync(() => cluster[0].Settings.SetAsync(ClusterSetting.RequiredLabels, "disk=ssd"));
        await UntilAsync(() => !ShardsOn(cluster[0], "node-3").Any(), Patience, "the replicas leave the third node");
        await cluster[0].UntilHealthyAsync();
        Assert.That(await cluster[2].GetStringAsync("k"), Is.EqualTo("v"));
        await Assert.ThrowsAsync<ConfigurationException>(() => cluster[0].Settings.SetAsync(ClusterSetting.ReplicationFactor, 3));

        // No shard gives up a replica for a rule that cannot be met.
        disks[1] = "hdd";
        await cluster.StopAsync(1);
        await cluster.RestartAsync(1);
        HealthProblem unmet = await cluster[2].UntilProblemAsync(HealthProblemKinds.Placement,
            static problem => problem.Node is null && problem.Text.StartsWith("The placement rules", StringComparison.Ordinal)
                && !problem.Text.Contains("that are up", StringComparison.Ordinal));
        Assert.That(unmet.Text,
            Is.EqualTo("The placement rules (replica.require disk=ssd) admit only node-1, but each shard needs 2 replicas."));
        await cluster[2].UntilProblemAsync(
            HealthProblemKinds.Placement, static problem => problem is { Node: "node-2", Shards: [1, 2, 3] });

        await UntilServedAsync(() => cluster[0].Settings.ResetAsync("replica.require"));
        await cluster[2].UntilHealthyAsync();
    }

    [Test]
    [Category("Slow")]
    [NonParallelizable]
    public async Task A_replica_that_has_moved_away_frees_its_memory()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(static node => $"rack={"abc"[node]}");
        await using (DbConnection session = cluster[2].Sql.OpenConnection())
            await session.AskAsync("create table t (id serial primary key); insert into t select from generate_series(1, 100)");
        for (int key = 0; key < 20; key++)
            await UntilServedAsync(() => cluster[2].PutAsync($"k{key}", "v").AsTask());
        WeakReference[] moved = WatchReplicas();
        Assert.That(moved, Is.Not.Empty);

        await UntilServedAsync(() => cluster[0].Settings.SetAsync("replica.forbid", "rack=c"));

        await UntilAsync(() => cluster[2].Node.Replicas.Count == 0, Patience, "the replicas have left");
        await UntilAsync(() =>
        {
            GC.Collect();
            return !Array.Exists(moved, static part => part.IsAlive);
        }, Patience, "nothing holds the replicas or their engines");

        WeakReference[] WatchReplicas() =>
            [.. cluster[2].Node.Replicas.SelectMany(static replica => new WeakReference[] { new(replica), new(replica.Engine) })];
    }

    [Test]
    public async Task A_rule_that_admits_too_few_nodes_is_refused()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(static node => $"rack={"abc"[node]}");
        foreach ((string name, string value) in new[]
        {
            ("replica.require", "rack=a"), ("replica.require", "rack=a,rack=b,disk=ssd"), ("replica.forbid", "rack=a,rack=c"),
        })
        {
            Assert.That((await cluster[0].Admin.SetSettingAsync(name, value, dryRun: true)).IsPossible, Is.False, value);
            ConfigurationException? error =
                await Assert.ThrowsAsync<ConfigurationException>(() => cluster[0].Settings.SetAsync(name, value));
            Assert.That(error!.Message, Does.Contain("each shard needs 2 replicas. Nothing was changed."));
        }

        await Assert.ThrowsAsync<ConfigurationException>(() => cluster[0].Settings.SetAsync("replica.forbid", "rack"));
        Assert.That(await cluster[0].Settings.GetHistoryAsync(), Is.Empty);
        Assert.That((await cluster[0].Admin.SetSettingAsync("replica.require", "rack=a,rack=b", dryRun: true)).Moves, Has.Count.EqualTo(2));
        Assert.That((await cluster[0].Admin.SetSettingAsync("replica.forbid", "rack=c", dryRun: true)).Moves, Has.Count.EqualTo(2));
        Assert.That((await cluster[0].Admin.SetSettingAsync("replication.factor", "3", dryRun: true))
            .Moves.Select(static move => move.From),
            Is.EqualTo(new string?[3]));
    }

    [Category("Slow")]
    [Test]
    public async Task The_replicas_of_a_dead_node_are_rebuilt_after_the_set_time_and_the_node_can_return()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with { Nodes = 4, ShardCount = 2 });
        Assert.That(await cluster[0].Settings.GetAsync(ClusterSetting.ReplaceAfter), Is.EqualTo(TimeSpan.FromMinutes(10)));
        await UntilServedAsync(() => cluster[0].PutAsync("k", "v").AsTask());
        await UntilServedAsync(() => cluster[0].Settings.SetAsync("node.replace-after", "1s"));

        await cluster.KillAsync(1);
        await UntilAsync(() => cluster[0].GetStatus() is var status && status.Shards.Append(status.Metadata!).All(
            static group => group.Replicas.Count == 3 && group.Replicas.All(static replica => replica.NodeId != "node-2")),
            Patience, "every group has three replicas on the living nodes");
        await UntilAsync(() => cluster[0].GetStatus().ProblemDetails is [{ Kind: HealthProblemKinds.NodeGone }], Patience, "one problem");

        await UntilServedAsync(() => cluster[0].Settings.ResetAsync("node.replace-after"));
        await cluster.RestartAsync(1);
        await UntilAsync(() => ShardsOn(cluster[0], "node-2").Any(), Patience, "the node gets a replica again");
        await UntilServedAsync(async () => Assert.That(await cluster[1].GetStringAsync("k"), Is.EqualTo("v")));
    }

    [Category("Slow")]
    [Test]
    public async Task A_dead_node_is_replaced_although_no_leader_of_the_metadata_group_lasts_for_the_set_time()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with { Nodes = 4, ShardCount = 2 });
        await UntilServedAsync(() => cluster[0].Settings.SetAsync("node.replace-after", "5s"));
        await cluster.KillAsync(1);

        using CancellationTokenSource limit = new(Patience);
        for (; ShardsOn(cluster[0], "node-2").Any(); await Task.Delay(1_000, limit.Token))
        {
            if (cluster[0].GetStatus().Metadata!.LeaderNodeId is [.., ('1' or '3' or '4') and char leader])
                await cluster[leader - '1'].Node.TransferLeadershipAsync();
        }

        Assert.That(cluster[0].GetStatus().Shards.Select(static shard => shard.Replicas.Count), Is.All.EqualTo(3));
    }

    // The label must not be a zone. Labels arrive one node at a time, and the planner would start moves to even out the zones meanwhile.
    private static async Task<ShardForgeTestCluster> StartAsync(Func<int, string> labelOf)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with
        {
            ReplicationFactor = 2,
            LabelsOf = node => new Dictionary<string, string> { [labelOf(node).Split('=')[0]] = labelOf(node).Split('=')[1] },
        });
        await UntilAsync(() => cluster[0].GetStatus().Nodes.All(static node => node is { IsConnected: true, Labels.Count: 1 }), Patience,
            "the labels are known");
        return cluster;
    }

    private static IEnumerable<int> ShardsOn(ShardForgeCluster observer, string nodeId) => observer.GetStatus().Shards
        .Where(shard => shard.Replicas.Any(replica => replica.NodeId == nodeId)).Select(static shard => shard.ShardId);
}
