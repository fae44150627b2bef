namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>
/// Tests a downgrade: the released build either works on a directory of the current build, or refuses it clearly and changes nothing.
/// </summary>
[Category("Upgrade")]
public sealed class WayBackTests
{
    private const int Operations = 50;

    [Test]
    public async Task A_member_of_an_upgraded_cluster_can_be_downgraded_until_the_upgrade_is_finished()
    {
        await using MixedCluster cluster =
            await MixedCluster.StartAsync(("n1", Build.Previous), ("n2", Build.Previous), ("n3", Build.Previous));
        foreach ((string node, Build build) in ((string, Build)[])
            [("n1", Build.Present), ("n2", Build.Present), ("n3", Build.Present), ("n3", Build.Previous), ("n3", Build.Present)])
        {
            await cluster.StopAsync(node);
            await cluster.RestartAsync(node, build);
            await cluster.WorkAsync(node);
            await cluster.WaitForWorkAsync(Operations);
        }

        await FinishAsync(cluster);
    }

    /// <summary>Finishes the upgrade, and checks that the release then refuses a directory and changes nothing in it.</summary>
    internal static async Task FinishAsync(MixedCluster cluster)
    {
        await MixedCluster.UntilAsync(() => cluster["n3"].AskAsync<bool>("finish"), "the upgrade is finished");
        await cluster.StopAsync("n3");
        Dictionary<string, string> before = DirectoryFingerprint.Take(cluster.DirectoryOf("n3"));
        cluster.Start("n3", Build.Previous);
        Assert.That(await cluster["n3"].TryWaitUntilReadyAsync(), Does.Contain("ConfigurationException"));
        Assert.That(DirectoryFingerprint.Take(cluster.DirectoryOf("n3")), Is.EqualTo(before), "files that the refused build changed");
        await cluster.StopAsync("n3", isKilled: true);
        await cluster.RestartAsync("n3", Build.Present);
        await cluster.VerifyAsync();
    }
}
