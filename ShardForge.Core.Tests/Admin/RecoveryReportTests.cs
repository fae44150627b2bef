using ShardForge.Admin;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Admin;

/// <summary>Tests what a recovery reports and copies when no replica is lost.</summary>
public sealed class RecoveryReportTests
{
    [Test]
    public async Task A_whole_cluster_is_recovered_without_warnings_and_with_each_live_key_once()
    {
        using TempFolder data = new();
        ShardForgeConfig config = new() { Durable = false, ShardCount = 2, OperationTimeout = SqlCalls.Limit };
        await using (ShardForgeCluster lost = await ShardForgeCluster.OpenAsync(config with { DataDirectory = data }))
        {
            for (int i = 0; i < 12; i++)
                await lost.PutAsync($"k{i % 8}", $"{i}");
            await lost.DeleteAsync("k7");
        }

        await using StoppedNode node = StoppedNode.Open(data);
        ClusterRecovery recovery = await ClusterRecovery.PlanAsync([node]);
        RecoveryReport report = recovery.Report;
        Assert.That(report is { IsComplete: true, IsConsistent: true, AreTransactionsWhole: true, DiscardedWrites: 0, Warnings: [] });
        Assert.That(report.Shards.Select(static shard => shard.State), Is.EqualTo(Enumerable.Repeat(RecoveredShardState.Complete, 2)));
        Assert.That(report.Shards.SelectMany(static shard => new[] { shard.Slots.First, shard.Slots.Last + 1 }),
            Is.EqualTo(new[] { 0, Slot.Count / 2, Slot.Count / 2, Slot.Count }));
        Assert.That(report.Shards.Max(static shard => shard.Reached), Is.EqualTo(report.At));

        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config);
        Assert.That(await recovery.CopyToAsync(db.Admin), Is.EqualTo(7));
        Assert.That(await db.ScanStringsAsync().Select(static each => each.Value).ToListAsync(),
            Is.EqualTo(new[] { "8", "9", "10", "11", "4", "5", "6" }));
        await Assert.ThatAsync(() => ClusterRecovery.PlanAsync([]), Throws.InvalidOperationException);
    }
}
