using ShardForge.Admin;
using ShardForge.Metadata;
using ShardForge.Transactions;

namespace ShardForge.Tests.Admin;

/// <summary>Which nodes keep an upgrade from being finished (R42).</summary>
public sealed class UpgradeDecisionTests
{
    [TestCase("0.9.0", "0.10.0", true)]
    [TestCase("0.5.0-rc.1", "0.6.0-rc.1", true)]
    [TestCase("0.6.0-rc.1", "0.6.0", false)]
    [TestCase("0.7.0", "0.6.0", false)]
    [TestCase(null, "0.6.0", false)]
    [TestCase("0.5.0", null, false)]
    public void Versions_are_compared_as_numbers_without_their_suffixes(string? version, string? than, bool isOlder) =>
        Assert.That(UpgradeFinish.IsOlder(version, than), Is.EqualTo(isOlder));

    [Test]
    public async Task Every_older_member_and_client_node_is_named_and_only_a_real_run_without_them_asks_for_the_level()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        ClusterState ready = node.Node.ClusterState with { FeatureLevel = FeatureLevels.Release07 };
        NodeInfo old = ready.Nodes[0] with { NodeId = "old", SupportedFeatureLevel = FeatureLevels.Release07 };
        ClusterState mixed = ready with { Nodes = [.. ready.Nodes, old, old with { NodeId = "removed", IsRemoved = true }] };
        ClusterOverview current = new() { Cluster = "c", Node = "me", ClientNodes = [new() { Id = "me", Version = "0.8.0" }] };
        ClusterOverview behind = current with { ClientNodes = [new() { Id = "web", Version = "0.7.0" }, .. current.ClientNodes] };
        int requests = 0;
        ClusterFeatures features = new(static () => FeatureLevels.Supported, () => ready.FeatureLevel, (_, _) => new(++requests > 1));

        AdminAction refused = await RunAsync(mixed, behind, dryRun: true);
        Assert.That((refused.IsPossible, refused.IsDone), Is.EqualTo((false, false)));
        Assert.That(refused.Text, Does.Contain("while old runs 0.7.0 and the client node web runs 0.7.0."));
        await Assert.ThatAsync(() => RunAsync(ready, behind, dryRun: false), Throws.InvalidOperationException);
        Assert.That((await RunAsync(ready, current, dryRun: true)).IsPossible, Is.True);
        Assert.That((await RunAsync(node.Node.ClusterState, behind, dryRun: true)).IsDone, Is.False);
        Assert.That((await RunAsync(node.Node.ClusterState, behind, dryRun: false)).IsDone, Is.True);
        Assert.That(requests, Is.Zero);

        // The metadata group refuses the first request, as if a node had just been rolled back.
        await Assert.ThatAsync(() => RunAsync(ready, current, dryRun: false), Throws.InvalidOperationException);
        Assert.That((await RunAsync(ready, current, dryRun: false)).IsDone, Is.True);

        Task<AdminAction> RunAsync(ClusterState state, ClusterOverview status, bool dryRun) =>
            UpgradeFinish.RunAsync(state, status, features, dryRun, CancellationToken.None);
    }
}
