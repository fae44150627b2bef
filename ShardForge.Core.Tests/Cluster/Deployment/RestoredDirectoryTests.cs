using System.Diagnostics;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>One node or all of them go back to copies of their directories, such as volume snapshots.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
[Platform(Exclude = "Win", Reason = "It copies files that are open.")]
public sealed class RestoredDirectoryTests
{
    private const int Client = 4;

    [Test]
    public async Task R38_Copies_of_one_moment_serve_and_a_client_node_that_has_seen_more_asks_for_a_restart([Values(1, 3)] int nodes)
    {
        await using ServiceCopies copies = new();
        int[] all = [.. Enumerable.Range(1, nodes)];
        Func<int, ShardForgeConfig> listed = Impatient(copies.Listing(all)), onCopy = copies.OnVolume("copy", listed);
        await copies.StartAsync(listed, [.. all, Client]);
        await copies[Client].PutAsync("order", "before");
        await copies.StopAsync(all);
        foreach (int node in all)
            await CopyAsync(listed(node), onCopy(node));
        await copies.StartAsync(listed, all);
        await copies[Client].PutAsync("order", "after");
        await UntilToldAsync(copies, all);
        Assert.That(await copies.IsAliveAsync(Client), "a restart of all storage nodes is no reason");

        await copies.StopAsync(all);
        await copies.StartAsync(onCopy, all);
        await HealthWaits.EventuallyAsync(async () => !await copies.IsAliveAsync(Client), "the client node to ask for a restart");
        await Assert.ThatAsync(async () => await copies[Client].GetStringAsync("order"),
            Throws.TypeOf<ConfigurationException>().With.Message.Contains("has gone back"));

        await copies.DeployAsync(listed, Client);
        foreach (int node in all.Append(Client))
            Assert.That((await copies[node].GetStringAsync("order"), await copies.IsAliveAsync(node)), Is.EqualTo(("before", true)));
        Assert.That(copies.Log.With("StaleCopy"), Is.Empty, "a storage node of version 0.5 would stop");
    }

    [Test]
    public async Task R38_A_refused_copy_forms_no_majority_with_a_node_that_was_away()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = Impatient(copies.Listing(1, 2, 3)), onCopy = copies.OnVolume("copy", three);
        await CopyWhileThirdIsAwayAsync(copies, three, onCopy);
        await copies.StopAsync(2);
        await AssertRefusedAsync(copies, onCopy, 2, "older copy");

        await copies.StopAsync(1);
        await copies.OpenAsync(three, 3);
        await AssertRefusedAsync(copies, onCopy, 2, "from an earlier start");
        await copies.StartAsync(three, 1);
        await copies.WriteAndVerifyAsync();
        await copies.StartAsync(three, 2);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R38_A_copy_that_was_started_too_early_is_unchanged_and_serves_with_the_others_of_its_moment()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = Impatient(copies.Listing(1, 2, 3)), onCopy = copies.OnVolume("copy", three);
        await copies.StartAsync(three, 1, 2, 3, Client);
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(1, 2, 3);
        await Task.WhenAll(Enumerable.Range(1, 3).Select(node => CopyAsync(three(node), onCopy(node))));
        await copies.StartAsync(three, 1, 2, 3);
        await copies.UntilReadyAsync();
        await copies.DeployAsync(three, 1);
        await copies.UntilReadyAsync();
        await copies[1].PutAsync("later", "");
        await copies.StopAsync(1);
        await AssertRefusedAsync(copies, onCopy, 1, "older copy");
        Assert.That(await copies[Client].GetStringAsync("later"), Is.Empty, "one refused copy does not stop a client node");

        await copies.StopAsync(2, 3, Client);
        File.Delete(Path.Combine(onCopy(1).DataDirectory!, "peer-runs"));
        await copies.StartAsync(onCopy, 1, 2, 3);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R139_A_refused_copy_of_a_node_that_was_removed_since_starts_as_a_new_node()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = Impatient(copies.Listing(1, 2, 3)), onCopy = copies.OnVolume("copy", three);
        await CopyWhileThirdIsAwayAsync(copies, three, onCopy);
        await copies.StartAsync(three, 3);
        await copies.UntilReadyAsync();
        await copies.StopAsync(2);
        await AssertRefusedAsync(copies, onCopy, 2, "older copy");
        await copies[1].RemoveNodeAsync("n2").WaitAsync(HealthWaits.Patience);
        await copies.UntilAsync(static status => status.Nodes.Count == 2, "the removal to be known");

        await copies.StartAsync(onCopy, 2);
        await copies.DeployAsync(onCopy, 2);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R38_A_copy_from_before_the_cluster_grew_does_not_serve_alone()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = Impatient(copies.Listing(1, 2, 3)), onCopy = copies.OnVolume("copy", three);
        await copies.StartAsync(copies.Listing(1), 1);
        await copies.StopAsync(1);
        await CopyAsync(three(1), onCopy(1));
        await copies.StartAsync(three, 1, 2, 3);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3");
        await copies.WriteAndVerifyAsync();

        await copies.StopAsync(1);
        await AssertRefusedAsync(copies, onCopy, 1, "older copy");
        await copies.StartAsync(three, 1);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R38_Diverged_logs_are_a_health_problem_with_a_remedy([Values] bool copyStillRuns)
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = Impatient(copies.Listing(1, 2, 3)), onCopy = copies.OnVolume("copy", three);
        await CopyWhileThirdIsAwayAsync(copies, three, onCopy);
        await copies.StopAsync(1, 2);

        // Nobody who runs can tell the copy from its original. Later starts must not hide where it branched off.
        for (int start = 0; start < (copyStillRuns ? 1 : 3); start++)
        {
            await copies.StopAsync(2, 3);
            await Task.WhenAll(copies.StartAsync(onCopy, 2), copies.StartAsync(three, 3));
            await copies.UntilReadyAsync();
        }

        await copies[3].PutAsync("other side", "");
        if (!copyStillRuns)
            await copies.StopAsync(2);
        ShardForgeCluster returned = await copies.OpenAsync(three, 1);
        HealthProblem problem = await returned.UntilProblemAsync(HealthProblemKinds.LogsDiverged);
        Assert.That(problem.ToString(), Does.Contain("older copy").And.Contain("shardforge recover"));
        await copies[3].UntilProblemAsync(HealthProblemKinds.LogsDiverged, static each => each.Node == "n1");
    }

    [Test]
    public async Task R38_A_replica_stops_if_its_leader_lacks_a_committed_entry()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = Impatient(copies.Listing(1, 2, 3)), onCopy = copies.OnVolume("copy", three);
        await CopyWhileThirdIsAwayAsync(copies, three, onCopy);

        // The metadata group stores what it has applied when it stops. The other side then goes on until its terms are higher.
        for (long rate = 1; rate <= 40; rate++)
            await copies[1].Settings.SetAsync(ClusterSetting.MoveBytesPerSecond, (long?)(rate << 20));
        long term = copies[1].GetStatus().Metadata!.Term;
        await copies.StopAsync(1, 2);
        await Task.WhenAll(copies.StartAsync(onCopy, 2), copies.StartAsync(three, 3));
        while (copies[3].GetStatus().Metadata!.Term <= term + 1)
        {
            await copies.StopAsync(2, 3);
            await Task.WhenAll(copies.StartAsync(onCopy, 2), copies.StartAsync(three, 3));
        }

        await copies.StopAsync(2);
        ShardForgeCluster returned = await copies.OpenAsync(three, 1);
        await returned.UntilProblemAsync(HealthProblemKinds.LogsDiverged, static each => each.Severity == ClusterHealth.Unhealthy);
    }

    private static Func<int, ShardForgeConfig> Impatient(Func<int, ShardForgeConfig> settings) =>
        copy => settings(copy) with { StopTimeout = TimeSpan.Zero };

    private static Task CopyAsync(ShardForgeConfig from, ShardForgeConfig to) => TestData.UntilAsync(() =>
    {
        using Process copy = Process.Start("cp", ["-R", $"{from.DataDirectory}/.", to.DataDirectory!]);
        copy.WaitForExit();
        return copy.ExitCode == 0;
    }, HealthWaits.Patience, "a copy during which no file was renamed");

    /// <summary>Stops n3, copies the directory of n2, and lets n1 and n2 acknowledge writes that the other two directories lack.</summary>
    private static async Task CopyWhileThirdIsAwayAsync(
        ServiceCopies copies, Func<int, ShardForgeConfig> three, Func<int, ShardForgeConfig> onCopy)
    {
        await copies.StartAsync(three, 1, 2, 3);
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(3);
        await copies.WriteAndVerifyAsync();
        await CopyAsync(three(2), onCopy(2));
        await copies.WriteAndVerifyAsync();
    }

    private static Task UntilToldAsync(ServiceCopies copies, int[] nodes) => TestData.UntilAsync(
        () => nodes.Select(node => copies[node].Node.ClusterState.FindNode($"n{node}")!)
            .All(node => copies[Client].Node.Policy.FindRun(node.InstanceId)?.OpenCounter == 2),
        HealthWaits.Patience, "the client node to be told of the second runs");

    // The open throws if a peer answers early enough.
    private static async Task AssertRefusedAsync(ServiceCopies copies, Func<int, ShardForgeConfig> settings, int copy, string text)
    {
        await Assert.ThatAsync(() => copies.StartAsync(settings, copy),
            Throws.TypeOf<ConfigurationException>().With.Message.Contains(text));
        await copies.StopAsync(copy);
    }
}
