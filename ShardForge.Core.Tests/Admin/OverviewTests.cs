using System.Text.Json;
using ShardForge.Admin;
using ShardForge.Metadata;
using ShardForge.Testing;
using ShardForge.Tests.Metadata;
using static ShardForge.Tests.Cluster.HealthWaits;

namespace ShardForge.Tests.Admin;

/// <summary>Tests the readings of nodes and shards in the overview.</summary>
public sealed class OverviewTests
{
    [Category("Slow")]
    [Test]
    public async Task Every_node_reports_its_resources_and_the_load_of_its_shards()
    {
        const int Keys = 24;
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm);
        ClusterOverview overview = null!;
        await EventuallyAsync(async () =>
        {
            for (int i = 0; i < Keys; i++)
                await cluster[0].PutAsync($"k{i}", "v");
            overview = await cluster[1].Admin.GetStatusAsync();
            return overview.Nodes.All(static node => node is { Statistics.CpuUsage: not null, RoundTrips.Count: 2 })
                && overview.Shards.All(static shard => shard.WritesPerSecond > 0);
        }, "the rates are sampled");

        foreach (NodeStatistics node in overview.Nodes.Select(static node => node.Statistics!))
        {
            Assert.That(node.UptimeSeconds, Is.Positive);
            Assert.That(node.MemoryBytes, Is.Positive);
            Assert.That(node.Memory.Select(static part => part.Name), Is.SupersetOf(["block cache", "write buffers", "statements"]));
        }
    }

    [Test]
    public async Task The_size_of_a_node_includes_data_that_is_not_flushed_yet()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 2, OperationTimeout = Patience });
        Random random = new(1);
        for (int i = 0; i < 48; i++)
        {
            byte[] value = new byte[64 * 1024];
            random.NextBytes(value);
            await node.PutAsync($"k{i}", value);
        }

        Assert.That((await node.Admin.GetStatusAsync()).Nodes[0].Statistics!.DataBytes, Is.InRange(3 << 20, 8 << 20));
        await node.Admin.CompactAsync();
        Assert.That((await node.Admin.GetStatusAsync()).Nodes[0].Statistics!.DataBytes, Is.InRange(3 << 20, 8 << 20));
    }

    [Test]
    public void An_overview_of_a_thousand_shards_on_nine_nodes_is_smaller_than_half_a_megabyte()
    {
        ClusterState state = States.Formation(nodeCount: 9, shardCount: 1_000, replicationFactor: 3);
        ClusterStatus status = new()
        {
            NodeId = "n1",
            ClusterName = "test",
            Nodes = [.. state.Nodes.Select(static node => new NodeStatus(node.NodeId, null, node.NodeId == "n1", true))],
            Shards = [.. state.Shards.Select(static shard => new ShardGroupStatus(
                shard.Shard.Value, shard.Slots.First, shard.Slots.Last, 1, shard.Group.Replicas[0].NodeId, 1,
                [.. shard.Group.Replicas.Select(static (replica, i) => new ReplicaStatus(i, replica.NodeId, i == 0, null))]))],
        };
        Dictionary<string, NodeReport> reports = state.Nodes.ToDictionary(static node => node.NodeId, node => new NodeReport
        {
            Version = "0.2.0",
            Health = new("0.2.0", CannotLead: false, [], []) { BadLinks = [], Work = new(0, false, []) },
            RoundTrips = [],
            Statistics = new NodeStatistics(),
            Replicas = [.. state.ReplicasOn(node.NodeId).Select(static replica => new ReplicaReport
            {
                Shard = replica.Shard.Value,
                Bytes = 1L << 36,
                Reads = 1L << 40,
                Writes = 1L << 40,
                ReadsPerSecond = 12_345.6,
                WritesPerSecond = 12_345.6,
            })],
        });

        ClusterOverview overview = new OverviewBuilder(status, state, reports).Build();
        Assert.That(overview.Shards.Select(static shard => shard.Bytes), Has.Exactly(1_000).EqualTo(1L << 36));
        Assert.That(JsonSerializer.SerializeToUtf8Bytes(overview, AdminJson.Default.ClusterOverview), Has.Length.LessThan(512 * 1024));
    }
}
