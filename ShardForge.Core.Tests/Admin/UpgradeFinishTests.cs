using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Admin;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Settings;
using ShardForge.Node.Monitoring;
using ShardForge.Testing;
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
    public async Task The_week_survives_a_restart_and_begins_again_after_a_rollback()
    {
        JumpingTime time = new();
        using TempFolder data = new();
        ShardForgeConfig config =
            new() { DataDirectory = data, ShardCount = 1, InitialFeatureLevel = FeatureLevels.Release07, TimeProvider = time };
        DateTimeOffset first = await RunAsync();
        time.JumpWall(TimeSpan.FromDays(6));
        Assert.That(await RunAsync(), Is.EqualTo(first));

        await (await ShardForgeCluster.OpenAsync(config with { SupportedFeatureLevel = FeatureLevels.Release07 })).DisposeAsync();
        time.JumpWall(TimeSpan.FromDays(2));
        Assert.That(await RunAsync(), Is.GreaterThanOrEqualTo(first.AddDays(8)));

        time.JumpWall(TimeSpan.FromDays(7));
        await using ShardForgeCluster last = await ShardForgeCluster.OpenAsync(config);
        await TestData.UntilAsync(() => last.GetStatus().FeatureLevel == FeatureLevels.Supported, "the finish");

        async Task<DateTimeOffset> RunAsync()
        {
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config);
            DateTimeOffset since = await WaitForWeekAsync(node);
            Assert.That(node.GetStatus().FeatureLevel, Is.EqualTo(FeatureLevels.Release07));
            Assert.That(node.GetStatus().Recommendations, Has.One.Contains($"by itself at {UpgradeNotes.Show(since.AddDays(7))}"));
            return since;
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Three_nodes_finish_by_themselves_unless_the_setting_says_not_to()
    {
        JumpingTime time = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            ShardCount = 1,
            TimeProvider = time,
            Configure = static (_, config) => config with { InitialFeatureLevel = FeatureLevels.Release07 },
        });
        await cluster[0].Admin.SetSettingAsync("upgrade.finish-after", "none");
        DateTimeOffset since = await WaitForWeekAsync(cluster[0]);
        time.JumpWall(TimeSpan.FromDays(8));
        for (int i = 0; i < cluster.Count; i++)
        {
            await cluster.StopAsync(i);
            await cluster.RestartAsync(i);
            Assert.That(await WaitForWeekAsync(cluster[i]), Is.EqualTo(since));
        }

        Assert.That(cluster[0].GetStatus().FeatureLevel, Is.EqualTo(FeatureLevels.Release07));
        Assert.That(cluster[0].GetStatus().Recommendations, Has.One.Contains("does not finish it by itself"));
        await cluster[0].Admin.SetSettingAsync("upgrade.finish-after", "7d");
        await TestData.UntilAsync(() => cluster[0].GetStatus().FeatureLevel == FeatureLevels.Supported, "the finish");
    }

    [Category("Slow")]
    [Test]
    public async Task An_older_node_ends_the_week()
    {
        await using ShardForgeCluster node =
            await ShardForgeCluster.OpenAsync(Logging with { InitialFeatureLevel = FeatureLevels.Release07, ReplicationFactor = 1 });
        await WaitForWeekAsync(node);
        await node.Node.Metadata.ProposeAsync(
            new RegisterNodeCommand("old", "", Guid.NewGuid(), OpenCounter: 1, FeatureLevels.Release07), CancellationToken.None);
        await TestData.UntilAsync(() => UpgradeNotes.FindSince(node.Node.ClusterState) is null, "the end of the week");
    }

    private static async Task<DateTimeOffset> WaitForWeekAsync(ShardForgeCluster node)
    {
        await TestData.UntilAsync(() => node.Node.ClusterState is var state && UpgradeNotes.FindSince(state) is not null
            && UpgradeNotes.HasNoted(state, node.NodeId, NodeMonitor.Version, node.Node.Metadata.Hello(0).OpenCounter), "the week");
        return UpgradeNotes.FindSince(node.Node.ClusterState)!.Value;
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
