using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Admin;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Chaos;

namespace ShardForge.Tests.Admin;

/// <summary>A new cluster has the newest feature level, and an upgraded one gets it when the user says so (R42).</summary>
public sealed class UpgradeFinishTests
{
    private static ShardForgeConfig Logging => new() { Durable = false, LoggerFactory = NullLoggerFactory.Instance };

    [Test]
    public async Task A_new_cluster_has_nothing_to_finish()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Logging);
        Assert.That(node.GetStatus().FeatureLevel, Is.EqualTo(FeatureLevels.Supported));
        Assert.That(node.GetStatus().Recommendations, Is.Empty);
        Assert.That((await node.Admin.FinishUpgradeAsync()).Text, Does.Contain("already"));
    }

    [Test]
    public async Task An_unfinished_upgrade_has_the_level_of_the_last_release_is_healthy_and_recommends_finishing(
        [Range(1, FeatureLevels.MinSupported)] int level)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Logging with { InitialFeatureLevel = level });
        Assert.That((await node.Admin.FinishUpgradeAsync(dryRun: true)).IsDone, Is.False);
        ClusterOverview before = await node.Admin.GetStatusAsync();
        Assert.That((before.Health, before.FeatureLevel), Is.EqualTo((ClusterHealth.Healthy, FeatureLevels.MinSupported)));
        Assert.That(before.Recommendations, Has.One.Contains("shardforge upgrade finish").And.Contains("which 0.7.0 can open"));

        Assert.That((await node.Admin.FinishUpgradeAsync()).IsDone, Is.True);
        ClusterOverview after = await node.Admin.GetStatusAsync();
        Assert.That(after.FeatureLevel, Is.EqualTo(FeatureLevels.Supported));
        Assert.That(after.Recommendations, Is.Empty);
    }

    [Category("Slow")]
    [Test]
    public async Task Mixed_versions_prevent_finishing_and_are_a_problem_only_after_a_day()
    {
        JumpingTime time = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            Logging with { InitialFeatureLevel = FeatureLevels.Release07, TimeProvider = time, ReplicationFactor = 1 });
        await node.Node.Metadata.ProposeAsync(
            new RegisterNodeCommand("old", "", Guid.NewGuid(), OpenCounter: 1, FeatureLevels.Release07), CancellationToken.None);
        await node.Node.Metadata.WaitForAsync(static state => state.FindNode("old") is not null, CancellationToken.None);
        Assert.That(node.GetStatus().Recommendations, Has.One.Contains("old runs 0.7.0"));
        Assert.That(HasVersionProblem(), Is.False);
        await Assert.ThatAsync(() => node.Admin.FinishUpgradeAsync(), Throws.InvalidOperationException.With.Message.Contains("0.7.0"));

        // The day begins when the monitor first sees the other version, so the clock goes on until it has.
        await TestData.UntilAsync(() =>
        {
            time.JumpWall(TimeSpan.FromHours(1));
            return HasVersionProblem();
        }, "the problem");

        bool HasVersionProblem() => node.GetStatus().ProblemDetails.Any(static problem => problem.Kind == HealthProblemKinds.Version);
    }
}
