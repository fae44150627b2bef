namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>
/// Tests a rolling upgrade from the newest release under load. No acknowledged write may be lost, and clients may see only transient
/// errors.
/// </summary>
[Category("Upgrade")]
public sealed class UpgradeTests
{
    private const int Operations = 50, FillCount = 200, FillBytes = 1_000_000;
    private static readonly string[] s_nodes = ["n1", "n2", "n3"];

    [Test]
    public async Task Three_nodes_are_upgraded_one_after_another_while_clients_work()
    {
        await using MixedCluster cluster = await MixedCluster.StartAsync([.. s_nodes.Select(static node => (node, Build.Previous))]);
        foreach (string node in s_nodes)
            await cluster.WorkAsync(node);
        await cluster.WaitForWorkAsync(Operations);

        // One of three nodes is upgraded, so leaders of each build have followers of the other.
        await UpgradeAsync(cluster, "n1", Build.Present);
        foreach (string node in s_nodes)
            await cluster.UntilAsync(node, static report => report.Led > 0, "leads a shard");
        await cluster.WaitForWorkAsync(Operations);
        await cluster["n1"].AskAsync<int>("split put/n1/00");
        await cluster["n2"].AskAsync<int>("split put/n2/01");
        await cluster.WaitForWorkAsync(Operations);

        // The other nodes write more than their logs retain for the stopped node, so it needs snapshots.
        await cluster.StopAsync("n2");
        await cluster["n1"].AskAsync<bool>($"fill {FillCount} {FillBytes}");
        await cluster.RestartAsync("n2", Build.Present);
        await cluster.UntilAsync("n2", static report => report.Snapshots > 0, "takes a snapshot");
        await cluster.WorkAsync("n2");
        await cluster.WaitForWorkAsync(Operations);

        await cluster.StopAsync("n3", isKilled: true);
        await cluster.WaitForWorkAsync(Operations);
        await cluster.RestartAsync("n3", Build.Present);
        await cluster.WorkAsync("n3");
        await cluster.WaitForWorkAsync(Operations);
        await cluster.VerifyAsync();
    }

    [Test]
    public async Task Nodes_of_both_builds_form_a_cluster_join_it_and_catch_up()
    {
        await using MixedCluster cluster = await MixedCluster.StartAsync(
            ("n1", Build.Previous), ("n2", Build.Present), ("n3", Build.Previous));
        await cluster.WorkAsync("n1");
        await cluster.WorkAsync("n2");
        await cluster.WaitForWorkAsync(Operations);

        // An old node gets snapshots of new leaders.
        await cluster.StopAsync("n3");
        await cluster["n2"].AskAsync<bool>($"fill {FillCount} {FillBytes}");
        await cluster.RestartAsync("n3", Build.Previous);
        await cluster.UntilAsync("n3", static report => report.Snapshots > 0, "takes a snapshot");
        await cluster.JoinAsync("n4", Build.Present);
        await cluster.JoinAsync("n5", Build.Previous);
        foreach (string joined in (string[])["n4", "n5"])
        {
            await cluster.UntilAsync(joined, static report => report is { Held: > 0, Connected: 5 }, "has a replica and reaches all");
            await cluster.WorkAsync(joined);
        }

        await cluster.WaitForWorkAsync(Operations);
        await cluster.VerifyAsync();
    }

    [Test]
    public async Task A_change_of_the_storage_nodes_that_the_release_has_begun_is_completed()
    {
        await using MixedCluster cluster =
            await MixedCluster.StartAsync(isListed: true, [.. s_nodes.Select(static node => (node, Build.Previous))]);
        string[] changed = ["n1", "n2", "n4"];
        foreach (string node in (string[])["n4", "web"])
        {
            cluster.List(node, changed);
            await cluster.RestartAsync(node, Build.Previous);
        }

        await cluster.WorkAsync("web");

        // The release stores that n1 has dropped n3. Only the other two drop it with today's build.
        foreach ((string node, Build build) in ((string, Build)[])
            [("n1", Build.Previous), ("n4", Build.Present), ("n1", Build.Present), ("n2", Build.Present), ("n3", Build.Present)])
        {
            cluster.List(node, changed);
            await cluster.StopAsync(node);
            await cluster.RestartAsync(node, build);
            await cluster.WaitForWorkAsync(Operations);
        }

        await cluster.UntilAsync("n3", static report => report.Held == 0, "has given its replicas away");
        await cluster.StopAsync("n3");
        await cluster.UntilAsync("n4", static report => report is { Connected: 3, Problems: [], FeatureLevel: 8 }, "is healthy without n3");
        await cluster.VerifyAsync();
    }

    private static async Task UpgradeAsync(MixedCluster cluster, string node, Build build)
    {
        await cluster.StopAsync(node);
        await cluster.WaitForWorkAsync(Operations);
        await cluster.RestartAsync(node, build);
        await cluster.WorkAsync(node);
    }
}
