using System.Diagnostics;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>A node starts without its volume, or on a new machine. Nothing is given up that the cluster still needs.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class ReplacementTests
{
    [Test]
    public async Task R160_An_empty_node_waits_for_the_only_copy_of_a_shard_and_its_volume_can_return([Values] bool hasList)
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = hasList ? copies.Listing(1, 2, 3) : copies.Members(1, 2, 3);
        ShardForgeConfig Single(int copy) => three(copy) with { ReplicationFactor = 1, StopTimeout = TimeSpan.Zero };
        await copies.StartAsync(Single, 1, 2, 3);
        await copies.WriteAndVerifyAsync();
        int shard = copies[1].GetStatus().Shards.First(static each => each.Replicas[0].NodeId == "n2").ShardId;

        await copies.StopAsync(2);
        ShardForgeCluster empty = await copies.OpenAsync(copies.OnVolume("empty", Single), 2);
        HealthProblem wait = await empty.UntilProblemAsync(HealthProblemKinds.NotMember, static each => each.Text.Contains("is empty"));
        Assert.That(wait.Text, Does.Contain($"shard {shard}").And.Contain("shardforge recover").And.Not.Contain("metadata"));
        Assert.That(await copies.IsAliveAsync(2));

        await copies.DeployAsync(Single, 2);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R160_A_second_new_machine_waits_while_the_first_is_being_filled_and_the_old_one_can_return()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = copies.Listing(1, 2, 3);
        await StartWithSlowMovesAsync(copies, three);

        await copies.WipeAsync(3);
        await copies.StartAsync(three, 3);
        HealthProblem progress = await copies[3].UntilProblemAsync(HealthProblemKinds.CatchingUp, static each => each.Shards.Count > 0);
        Assert.That((copies[3].GetStatus().IsReady, progress.Severity), Is.EqualTo((false, ClusterHealth.Unhealthy)));
        Assert.That(await copies.IsAliveAsync(3));
        Assert.That(copies[1].GetStatus().IsReady);

        // The operator does not wait for readiness. The metadata group is small, and has a majority without n2 by now.
        await copies.UntilAsync(static status => status.Metadata!.Replicas.Count == 3, "n3 to have a vote");
        await copies.StopAsync(2);
        ShardForgeCluster empty = await copies.OpenAsync(copies.OnVolume("empty", Impatient(three)), 2);
        await empty.UntilProblemAsync(HealthProblemKinds.NotMember, static each => each.Text.Contains("Nothing was given up"));

        await copies.DeployAsync(three, 2);
        await copies[1].Settings.ResetAsync(ClusterSetting.MoveBytesPerSecond.Name);
        await copies.UntilReadyAsync();
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R161_Every_machine_is_replaced_as_soon_as_the_last_is_ready([Values(3, 4)] int nodes)
    {
        await using ServiceCopies copies = new();
        int[] all = [.. Enumerable.Range(1, nodes)];
        Func<int, ShardForgeConfig> listed = Impatient(copies.Listing(all));
        await copies.StartAsync(listed, all);
        await copies.WriteAndVerifyAsync();
        foreach (int copy in all)
        {
            await copies.WipeAsync(copy);
            await copies.OpenAsync(listed, copy);
            await copies.UntilReadyAsync();
            Assert.That(copies[copy].GetStatus().Shards.Select(static shard => shard.Replicas.Count), Is.All.AtLeast(3));
        }

        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R161_A_restarted_node_becomes_ready_while_another_is_dead()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = copies.Listing(1, 2, 3);
        await copies.StartAsync(three, 1, 2, 3);
        await copies.StopAsync(2);
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(3);
        await copies.StartAsync(three, 2);
        await copies.UntilReadyAsync();
        Assert.That(copies[2].GetStatus().Health, Is.EqualTo(ClusterHealth.Degraded));
    }

    [Test]
    public async Task R139_A_volume_that_returns_after_it_was_replaced_starts_as_a_new_one([Values] bool hasList)
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = hasList ? copies.Listing(1, 2, 3) : copies.Members(1, 2, 3);
        await copies.StartAsync(three, 1, 2, 3);
        await copies.WriteAndVerifyAsync();
        await copies.DeployAsync(copies.OnVolume("empty", three), 3);
        await copies.UntilReadyAsync();
        await copies.WriteAndVerifyAsync();

        await copies.DeployAsync(three, 3);
        await copies.UntilReadyAsync();
        await copies.StopAsync(1);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R160_A_replaced_directory_is_not_erased_while_it_may_be_the_last_copy()
    {
        await using ServiceCopies copies = new();
        ShardForgeConfig Four(int copy) => copies.Listing(1, 2, 3, 4)(copy) with { ReplicationFactor = 2, StopTimeout = TimeSpan.Zero };
        await copies.StartAsync(Four, 1, 2, 3, 4);
        await copies.WriteAndVerifyAsync();
        await copies[1].Settings.SetAsync(ClusterSetting.ReplicationFactor, 3);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4");
        await copies.DeployAsync(copies.OnVolume("empty", Four), 4);
        await copies.UntilReadyAsync();
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4");

        await copies.StopAsync(2, 3, 4);
        Assume.That(copies[1].GetStatus().Shards.Any(static shard => shard.Replicas.All(static replica => replica.NodeId != "n1")));
        string shards = Path.Combine(copies.DirectoryOf(4), "shards");
        string[] before = Directory.GetDirectories(shards);
        await Assert.ThatAsync(() => copies.StartAsync(Four, 4), Throws.TypeOf<ConfigurationException>());
        Assert.That(Directory.GetDirectories(shards), Is.Not.Empty.And.EquivalentTo(before));

        await copies.StopAsync(4);
        await copies.StartAsync(Four, 2, 3);
        await copies.StartAsync(Four, 4);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R139_A_removed_node_returns_through_any_member_that_it_knows()
    {
        await using ServiceCopies copies = new();
        ShardForgeConfig Joining(int copy) => copies.Listening(copy) with { Join = [copies.AddressOf(1)] };
        await copies.StartAsync(copies.Members(1, 2, 3), 1, 2, 3);
        await copies.StartAsync(Joining, 4);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4");
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(4);
        await copies[2].RemoveNodeAsync("n4").WaitAsync(HealthWaits.Patience);

        await copies.StopAsync(1);
        await copies.StartAsync(Joining, 4);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task A_removed_node_that_started_while_nobody_answered_fails_its_liveness_check_once_somebody_does()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Members(1, 2, 3), 1, 2, 3);
        await copies.StartAsync(copies.Joining, 4);
        await copies.StopAsync(4);
        await copies[2].RemoveNodeAsync("n4").WaitAsync(HealthWaits.Patience);
        await copies.StopAsync(1, 2, 3);

        await copies.OpenAsync(copies.Joining, 4);
        Assert.That(await copies.IsAliveAsync(4));
        await copies.OpenAsync(copies.Members(1, 2, 3), 3);
        await HealthWaits.EventuallyAsync(async () => !await copies.IsAliveAsync(4), "n4 to ask for a restart");
        await copies.StartAsync(copies.Members(1, 2, 3), 2);
        await copies.DeployAsync(copies.Joining, 4);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R38_A_copy_from_before_the_last_start_is_refused_by_a_node_that_has_missed_the_later_writes()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = copies.Listing(1, 2, 3), onCopy = copies.OnVolume("copy", three);
        await copies.StartAsync(three, 1, 2, 3);
        await copies.StopAsync(3);
        foreach (string file in Directory.EnumerateFiles(copies.DirectoryOf(3), "*", SearchOption.AllDirectories))
        {
            string target = Path.Combine(onCopy(3).DataDirectory!, Path.GetRelativePath(copies.DirectoryOf(3), file));
            Directory.CreateDirectory(Path.GetDirectoryName(target)!);
            File.Copy(file, target);
        }

        await copies.StartAsync(three, 3);
        await copies.UntilReadyAsync();
        await copies.StopAsync(1);
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(2, 3);

        await copies.OpenAsync(three, 1);
        await Assert.ThatAsync(() => copies.StartAsync(onCopy, 3), Throws.TypeOf<ConfigurationException>());
        await copies.DeployAsync(three, 3);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R38_A_deployment_under_writes_takes_no_node_for_an_old_copy()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = copies.Listing(1, 2, 3);
        await copies.StartAsync(three, 1, 2, 3);
        for (int round = 0; round < 6; round++)
        {
            await copies.DeployAsync(three, 1 + (round % 3));
            await copies.WriteAndVerifyAsync();
        }

        Assert.That(copies.Log.With("StaleCopy"), Is.Empty);
    }

    [Test]
    [Platform(Exclude = "Win", Reason = "It copies files that are open.")]
    public async Task R38_A_snapshot_of_a_running_node_is_refused_by_a_node_that_has_restarted([Values(0, 6)] int loneStarts)
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = copies.Members(1, 2, 3), onCopy = copies.OnVolume("copy", three);
        await copies.StartAsync(three, 1, 2, 3);
        await copies.WriteAndVerifyAsync();
        await TestData.UntilAsync(() =>
        {
            using Process copy = Process.Start("cp", ["-R", $"{copies.DirectoryOf(3)}/.", onCopy(3).DataDirectory!]);
            copy.WaitForExit();
            return copy.ExitCode == 0;
        }, HealthWaits.Patience, "a copy during which no file was renamed");
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(1);
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(2, 3);

        // Each start makes the copy's log longer.
        for (int start = 0; start < loneStarts; start++)
        {
            await copies.OpenAsync(Impatient(onCopy), 3);
            await copies.StopAsync(3);
        }

        await copies.OpenAsync(three, 1);
        await Assert.ThatAsync(() => copies.StartAsync(onCopy, 3), Throws.TypeOf<ConfigurationException>());
        await copies.DeployAsync(three, 3);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task A_node_that_joins_may_have_the_replication_factor_in_its_settings()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Members(1, 2), 1, 2);
        await copies.StartAsync(copy => copies.Joining(copy) with { ReplicationFactor = 3 }, 3);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3");
    }

    private static Func<int, ShardForgeConfig> Impatient(Func<int, ShardForgeConfig> settings) =>
        copy => settings(copy) with { StopTimeout = TimeSpan.Zero };

    private static async Task StartWithSlowMovesAsync(ServiceCopies copies, Func<int, ShardForgeConfig> settings)
    {
        await copies.StartAsync(Impatient(settings), 1, 2, 3);
        await copies.WriteAndVerifyAsync();

        // Rows are apart from the keys that the copies count. At this rate their shard takes minutes.
        await using System.Data.Common.DbCommand fill = copies[1].Sql.CreateCommand(
            "create table files as select gen_random_uuid() a, gen_random_uuid() b, md5(n::text) c from generate_series(1, 100000) n");
        fill.CommandTimeout = 0;
        await fill.ExecuteNonQueryAsync();
        await copies[1].Settings.SetAsync(ClusterSetting.MoveBytesPerSecond, (long?)(64 * 1024));
    }
}
