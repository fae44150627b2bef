using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests cluster-wide settings that are changed at run time.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SettingsTests
{
    [Category("Slow")]
    [Test]
    public async Task A_setting_change_applies_on_all_nodes_and_survives_a_restart()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        SettingValue set = await cluster[0].Settings.SetAsync("history.window", "02:00:00");
        Assert.That(set, Has.Property(nameof(set.Value)).EqualTo("02:00:00").And.Property(nameof(set.Default)).EqualTo("00:10:00"));
        Assert.That(await cluster[0].Settings.GetAsync(ClusterSetting.HistoryWindow), Is.EqualTo(TimeSpan.FromHours(2)));
        await cluster[0].Settings.SetAsync(ClusterSetting.OperationTimeout, TimeSpan.FromSeconds(20));
        for (int i = 0; i < 3; i++)
            await UntilAsync(() => cluster[i].Node.StartDeadline(default).Limit == TimeSpan.FromSeconds(20), $"node {i} has the new limit");

        for (int i = 0; i < 3; i++)
            await cluster.KillAsync(i);
        await Task.WhenAll(cluster.RestartAsync(0), cluster.RestartAsync(1), cluster.RestartAsync(2));
        Assert.That(await cluster[1].Settings.GetAsync(ClusterSetting.HistoryWindow), Is.EqualTo(TimeSpan.FromHours(2)));
        Assert.That(cluster[1].Node.StartDeadline(default).Limit, Is.EqualTo(TimeSpan.FromSeconds(20)));
        IReadOnlyList<SettingChange> history = await cluster[2].Settings.GetHistoryAsync();
        Assert.That(history.Select(static change => $"{change.Name} {change.OldValue}->{change.NewValue}"),
            Is.EqualTo(new[] { "operation.timeout ->00:00:20", "history.window ->02:00:00" }));
        Assert.That(history[0].By, Is.EqualTo(cluster[0].NodeId));
    }

    [Test]
    public async Task An_invalid_setting_is_rejected_and_changes_nothing()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        ConfigurationException unknown =
            (await Assert.ThrowsAsync<ConfigurationException>(() => node.Settings.SetAsync("history.windw", "1h")))!;
        Assert.That(unknown.Message, Does.Contain("history.window"));
        await Assert.ThrowsAsync<ConfigurationException>(() => node.Settings.SetAsync("history.window", "long"));
        await Assert.ThrowsAsync<ConfigurationException>(() => node.Settings.SetAsync(ClusterSetting.ReplicationFactor, 0));
        Assert.That(await node.Settings.GetHistoryAsync(), Is.Empty);
        Assert.That((await node.Settings.ListAsync()).Select(static setting => setting.IsChanged), Has.All.False);
    }

    [Test]
    public async Task A_conditional_change_fails_after_a_concurrent_change()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        SettingValue read = await node.Settings.GetAsync("shard.max-bytes");
        Assert.That(await node.Settings.TrySetAsync(read.Name, "1GiB", read.Revision));
        Assert.That(await node.Settings.TrySetAsync(read.Name, "2GiB", read.Revision), Is.False);
        Assert.That(await node.Settings.GetAsync(ClusterSetting.MaxShardBytes), Is.EqualTo(1L << 30));
        Assert.That((await node.Settings.ResetAsync(read.Name)).Value, Is.EqualTo(read.Default));
    }

    [Test]
    public async Task Raising_the_replication_factor_adds_replicas()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ReplicationFactor = 1, ShardCount = 2 });
        await cluster[0].PutAsync(Bytes("a"), Bytes("1"));
        await cluster[1].Settings.SetAsync(ClusterSetting.ReplicationFactor, 3);
        await UntilAsync(() => cluster[2].GetStatus().Shards.All(static shard => shard.Replicas.Count == 3), TimeSpan.FromMinutes(1),
            "three replicas each");
        int leader = cluster.LeaderOf(Bytes("a"));
        await cluster.KillAsync(Math.Max(0, leader));
        await UntilServedAsync(async () => Assert.That(
            Text(await cluster[(Math.Max(0, leader) + 1) % 3].GetAsync(Bytes("a"))), Is.EqualTo("1"), "others have it"));
    }

    [Category("Slow")]
    [Test]
    public async Task Lowering_the_maximum_shard_size_splits_a_shard()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        for (int i = 0; i < 20; i++)
            await node.PutAsync(Bytes($"{i}"), new byte[16 * 1024]);
        Assert.That(node.GetStatus().Shards, Has.Count.EqualTo(1));
        await node.Settings.SetAsync("shard.max-bytes", "128KiB");
        await UntilAsync(() => node.GetStatus().Shards.Count > 1, "the shard is split");
    }

    [Category("Slow")]
    [Test]
    public async Task A_drained_node_leads_no_shard_until_the_drain_is_lifted()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        string drained = cluster[0].NodeId;
        Assert.That((await cluster[1].Admin.DrainNodeAsync(drained, dryRun: true)).Text, Does.StartWith("Others would lead"));
        Assert.That((await cluster[1].Admin.DrainNodeAsync(drained)).IsDone);
        Assert.That(await cluster[2].Settings.GetAsync(ClusterSetting.DrainedNodes), Is.EqualTo(drained));
        await cluster[1].Admin.DrainNodeAsync(drained, ends: true);
        await UntilAsync(() => cluster[1].GetStatus().Shards.Any(shard => shard.LeaderNodeId == drained), TimeSpan.FromMinutes(1),
            "it leads again");
        await Assert.ThrowsAsync<InvalidOperationException>(() => cluster[1].Admin.DrainNodeAsync("nobody"));
    }

    [Test]
    public async Task Node_labels_appear_in_the_status_and_follow_changes()
    {
        using TempFolder data = new();
        ShardForgeConfig config = new()
        {
            DataDirectory = data,
            Labels = new Dictionary<string, string> { ["zone"] = "a", ["disk"] = "ssd" },
        };
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config))
        {
            await UntilAsync(() => node.GetStatus().Nodes[0].Labels.Count == 2, "the cluster knows them");
            Assert.That((await node.Admin.GetStatusAsync()).Nodes[0].Labels["zone"], Is.EqualTo("a"));
        }

        await using ShardForgeCluster again = await ShardForgeCluster.OpenAsync(config with { Labels = new Dictionary<string, string>() });
        await UntilAsync(() => again.GetStatus().Nodes[0].Labels.Count == 0, "they are gone");
        config = config with { Labels = new Dictionary<string, string> { ["zone"] = "a,b" } };
        Assert.That(Assert.Throws<ConfigurationException>(() => ShardForgeCluster.Open(config))!.Setting, Is.EqualTo("Labels"));
    }

    [Category("Slow")]
    [Test]
    public async Task Shortening_the_history_window_releases_old_history()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.PutAsync(Bytes("a"), Bytes("1"));
        Timestamp then = node.Node.Timestamps.LastKnown;
        Assert.That(await node.GetAsync(Bytes("a"), new ReadOptions { AtTimestamp = then }), Is.Not.Null);
        await node.Settings.SetAsync("history.window", "1s");
        await UntilAsync(() => node.Node.Replicas.Single().HistoryLimit > then, "the limit of history passes the old value");
        await Assert.ThrowsAsync<HistoryGoneException>(() => node.GetAsync(Bytes("a"), new ReadOptions { AtTimestamp = then }).AsTask());
    }
}
