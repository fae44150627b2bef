using ShardForge.Admin;
using ShardForge.Metadata;

namespace ShardForge.Tests.Admin;

/// <summary>A new cluster has the newest feature level, and an upgraded one gets it when the user says so (R42).</summary>
public sealed class UpgradeFinishTests
{
    [Test]
    public async Task A_new_cluster_has_nothing_to_finish()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        Assert.That(node.GetStatus().FeatureLevel, Is.EqualTo(FeatureLevels.Supported));
        Assert.That(node.GetStatus().Recommendations, Is.Empty);
        Assert.That((await node.Admin.FinishUpgradeAsync()).Text, Does.Contain("already"));
    }

    [Test]
    public async Task An_unfinished_upgrade_is_healthy_and_recommends_finishing()
    {
        await using ShardForgeCluster node =
            await ShardForgeCluster.OpenAsync(new ShardForgeConfig { InitialFeatureLevel = FeatureLevels.Locks });
        Assert.That((await node.Admin.FinishUpgradeAsync(dryRun: true)).IsDone, Is.False);
        ClusterOverview before = await node.Admin.GetStatusAsync();
        Assert.That((before.Health, before.FeatureLevel), Is.EqualTo((ClusterHealth.Healthy, FeatureLevels.Locks)));
        Assert.That(before.Recommendations, Has.One.Contains("shardforge upgrade finish"));

        Assert.That((await node.Admin.FinishUpgradeAsync()).IsDone, Is.True);
        ClusterOverview after = await node.Admin.GetStatusAsync();
        Assert.That(after.FeatureLevel, Is.EqualTo(FeatureLevels.Supported));
        Assert.That(after.Recommendations, Is.Empty);
    }
}
