using System.Net;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>A process has the data directory of one cluster, and settings that lead to another.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class OtherClusterTests
{
    public enum Setting
    {
        Join,
        Unlisted,
        Listed,
        Members,
    }

    [Test]
    public async Task R162_A_copy_that_ran_alone_takes_no_writes_names_both_clusters_and_keeps_its_data([Values] Setting setting)
    {
        await using ServiceCopies copies = new();
        Guid? own = await RunAloneAsync(copies, 4);
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await copies.WriteAndVerifyAsync();

        ShardForgeCluster stray = await OpenStrayAsync(copies, setting);
        await Assert.ThatAsync(() => stray.WaitUntilReadyAsync().WaitAsync(HealthWaits.Patience),
            Throws.TypeOf<ConfigurationException>().With.Message.Match($"{own}.*{copies[1].GetStatus().ClusterId}.*move the data"));
        await Assert.ThatAsync(async () => await stray.PutAsync("k", "lost"), Throws.InstanceOf<ShardForgeException>());
        Assert.That((stray.GetStatus().Health, await copies.IsAliveAsync(4)), Is.EqualTo((ClusterHealth.Unhealthy, false)));
        Assert.That(stray.FindProblem(HealthProblemKinds.OtherCluster), Is.Not.Null);

        await copies.StopAsync(4);
        await copies.WriteAndVerifyAsync();
        await copies.StartAsync(copies.Alone, 4);
        Assert.That(await copies[4].GetStringAsync("k"), Is.EqualTo("alone"));
    }

    [Test]
    public async Task R162_A_copy_that_ran_alone_takes_no_writes_before_the_named_nodes_have_started([Values] Setting setting)
    {
        await using ServiceCopies copies = new();
        await RunAloneAsync(copies, 4);
        ShardForgeCluster stray = await OpenStrayAsync(copies, setting);
        await Assert.ThatAsync(async () => await stray.PutAsync("k", "lost"), Throws.InstanceOf<ShardForgeException>());
        Assert.That(stray.FindProblem(HealthProblemKinds.NotMember)?.Text, Does.Contain("waits until it knows"));
        Assert.That(await copies.IsAliveAsync(4));

        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await Assert.ThatAsync(() => stray.WaitUntilReadyAsync().WaitAsync(HealthWaits.Patience), Throws.TypeOf<ConfigurationException>());
    }

    [Test]
    public async Task R162_A_single_node_that_might_have_been_growing_stops_when_the_listed_nodes_return_as_a_cluster()
    {
        await using ServiceCopies copies = new();
        await RunAloneAsync(copies, 4);
        Func<int, ShardForgeConfig> four = copies.Listing(1, 2, 3, 4);
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await copies.StopAsync(1, 2, 3);

        await copies.OpenAsync(four, 4);
        await copies.StartAsync(four, 1, 2, 3);
        await Assert.ThatAsync(() => copies[4].WaitUntilReadyAsync().WaitAsync(HealthWaits.Patience),
            Throws.TypeOf<ConfigurationException>());
        await copies[1].UntilProblemAsync(HealthProblemKinds.OtherCluster);
        await copies[1].PutAsync("k", "cluster");
    }

    [Test]
    public async Task R162_A_single_node_gives_up_to_a_cluster_that_has_no_majority_yet()
    {
        await using ServiceCopies copies = new();
        await RunAloneAsync(copies, 3);
        Func<int, ShardForgeConfig> three = copies.Listing(1, 2, 3);
        await copies.StartAsync(copies.OnVolume("own", three), 1, 2, 3);
        await copies.StopAsync(1, 2, 3);

        await copies.OpenAsync(three, 3);
        await copies.OpenAsync(copies.OnVolume("own", three), 1);
        await Assert.ThatAsync(() => copies[3].WaitUntilReadyAsync().WaitAsync(HealthWaits.Patience),
            Throws.TypeOf<ConfigurationException>());
        Assert.That(await copies.IsAliveAsync(1));
    }

    [Test]
    public async Task R162_Another_cluster_at_the_address_in_Join_does_not_stop_running_members()
    {
        await using ServiceCopies copies = new();
        EndPoint seed = new DnsEndPoint("localhost", copies.AddressOf(1).Port);
        await copies.StartAsync(copy => copies.Listening(copy) with { Join = copy == 1 ? [] : [seed] }, 1, 2, 3);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3");
        await copies.StopAsync(1);

        ShardForgeConfig founder = copies.Listening(4) with { ListenEndPoint = copies.AddressOf(1) };
        await copies.StartAsync(copy => copy == 4 ? founder : copies.Listening(5) with { Join = [seed] }, 4, 5);
        await copies[2].UntilProblemAsync(HealthProblemKinds.OtherCluster, static problem => problem.Node == "n2");
        await copies[2].UntilProblemAsync(HealthProblemKinds.OtherCluster, static problem => problem.Node == "n3");
        await copies[2].PutAsync("k", "v");
    }

    [Test]
    public async Task R162_A_single_node_grows_once_a_majority_of_its_list_has_answered()
    {
        await using ServiceCopies copies = new();
        await RunAloneAsync(copies, 1);
        Func<int, ShardForgeConfig> five = copies.Listing(1, 2, 3, 4, 5);
        await copies.OpenAsync(five, 2);
        ShardForgeCluster first = await copies.OpenAsync(copy => five(copy) with { OperationTimeout = TimeSpan.FromSeconds(2) }, 1);
        await Assert.ThatAsync(async () => await first.PutAsync("k", "early"), Throws.InstanceOf<ShardForgeException>());

        await copies.StartAsync(five, 3);
        Assert.That(await copies[3].GetStringAsync("k"), Is.EqualTo("alone"));
    }

    [Test]
    public async Task R162_A_single_node_grows_if_all_nodes_join_each_other()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Alone, 1);
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(1);

        ShardForgeConfig Mutual(int copy) => copies.Listening(copy) with { Join = [copies.AddressOf(3 - copy)] };
        await copies.StartAsync(Mutual, 1, 2);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R162_A_stray_node_in_the_list_stops_no_restart_no_replacement_and_no_client_node()
    {
        await using ServiceCopies copies = new();
        await RunAloneAsync(copies, 4);
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);

        // With its earlier settings and a listener, the stray node has no reason to give up.
        await copies.StartAsync(copies.Listening, 4);
        Func<int, ShardForgeConfig> four = copies.Listing(1, 2, 3, 4);
        await copies.DeployAsync(four, 1, 2, 3);
        await copies.WipeAsync(3);
        await copies.StartAsync(four, 3, 5, 6, 7);
        await copies[1].PutAsync("k", "cluster");
        foreach (int copy in new[] { 3, 5, 6, 7 })
            Assert.That(await copies[copy].GetStringAsync("k"), Is.EqualTo("cluster"));
    }

    [Test]
    public async Task R162_A_volume_of_a_cluster_nearby_does_not_serve_that_cluster_under_these_settings()
    {
        await using ServiceCopies copies = new();
        string ListAt(int first) => string.Join(',', Enumerable.Range(0, 3).Select(i => $"n{i + 1}={copies.AddressOf(first + i)}"));
        ShardForgeConfig Near(int copy) => copies.Alone(copy) with { NodeId = $"n{copy - 4}", StorageNodes = ListAt(5) };
        ShardForgeConfig Mixed(int copy) => copies.Listing(1, 2, 3)(copy) with { DataDirectory = copies.DirectoryOf(7) };
        await copies.StartAsync(Near, 5, 6, 7);
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await copies.StopAsync(3, 7);

        await Assert.ThatAsync(() => copies.StartAsync(Mixed, 3), Throws.TypeOf<ConfigurationException>());
        await copies.StopAsync(3);
        await copies.StartAsync(Near, 7);
        await copies.StartAsync(copies.Listing(1, 2, 3), 3);
        await copies.UntilReadyAsync();
    }

    [Test]
    public async Task R139_One_node_of_an_earlier_cluster_does_not_stop_the_founder_of_a_grown_one()
    {
        await using ServiceCopies copies = new();
        ShardForgeConfig Growing(int copy) => copies.Listening(copy) with { Join = copy == 1 ? [] : [copies.AddressOf(1)] };
        await copies.StartAsync(Growing, 1, 2);
        await copies.StopAsync(2);
        await copies.WipeAsync(1);
        await copies.StartAsync(Growing, 1, 3);

        ShardForgeCluster old = await copies.OpenAsync(Growing, 2);
        await old.UntilProblemAsync(HealthProblemKinds.OtherCluster);
        await TestData.UntilAsync(() => copies.Log.Has("n1: connection with n2"), HealthWaits.Patience, "the old node to dial");
        await copies.StopAsync(2);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R135_The_directory_of_another_listed_node_is_refused()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> three = copies.Listing(1, 2, 3);
        await copies.StartAsync(three, 1, 2, 3);
        await copies.StopAsync(2, 3);
        await Assert.ThatAsync(() => copies.OpenAsync(copy => three(copy) with { DataDirectory = copies.DirectoryOf(3) }, 2),
            Throws.TypeOf<ConfigurationException>().With.Message.Contains("belongs to node n3"));
    }

    [Test]
    public async Task R162_A_process_that_shares_a_directory_compares_the_owner_with_its_own_settings()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Listing(1), 1);
        await copies.StartAsync(copy => copies.Alone(copy) with { ShareDirectory = true }, 2);

        ShardForgeConfig joining = copies.Listening(2) with { ShareDirectory = true, Join = [copies.AddressOf(1)] };
        await Assert.ThatAsync(() => copies.StartAsync(_ => joining, 3),
            Throws.TypeOf<ConfigurationException>().With.Message.Contains($"{copies[1].GetStatus().ClusterId}"));
    }

    [Test]
    [Platform(Exclude = "Win", Reason = "It moves a directory that is in use.")]
    public async Task R162_A_takeover_does_not_continue_on_another_cluster([Values] bool isEmpty)
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copy => copies.Alone(1) with { DataDirectory = copies.DirectoryOf(copy) }, 3);
        await copies.StopAsync(3);
        ShardForgeConfig sharing = copies.Alone(1) with { ShareDirectory = true, OperationTimeout = TimeSpan.FromSeconds(5) };
        await copies.StartAsync(_ => sharing, 1);
        await copies.StartAsync(_ => sharing, 2);

        // The lock keeps the second process waiting while the directory's contents are exchanged.
        string directory = copies.DirectoryOf(1);
        File.Move(Path.Combine(directory, "OWNER"), Path.Combine(directory, "OWNER.old"));
        using (new FileStream(Path.Combine(directory, "OWNER"), FileMode.Create, FileAccess.ReadWrite, FileShare.None))
        {
            await copies.StopAsync(1);
            await copies[2].UntilProblemAsync(HealthProblemKinds.CatchingUp);
            foreach (string entry in Directory.GetFileSystemEntries(directory).Where(static path => Path.GetFileName(path) != "OWNER"))
                Directory.Move(entry, $"{directory}-{Path.GetFileName(entry)}");
            foreach (string entry in isEmpty ? [] : Directory.GetFileSystemEntries(copies.DirectoryOf(3)))
                Directory.Move(entry, Path.Combine(directory, Path.GetFileName(entry)));
        }

        await copies[2].UntilProblemAsync(HealthProblemKinds.TaskFailing, static problem => problem.Text.Contains("has used cluster"));
        await Assert.ThatAsync(async () => await copies[2].PutAsync("k", "lost"), Throws.InstanceOf<ShardForgeException>());
        Assert.That(copies[2].IsClientNode);
    }

    private static async Task<Guid?> RunAloneAsync(ServiceCopies copies, int copy)
    {
        await copies.StartAsync(copies.Alone, copy);
        await copies[copy].PutAsync("k", "alone");
        Guid? cluster = copies[copy].GetStatus().ClusterId;
        await copies.StopAsync(copy);
        return cluster;
    }

    private static Task<ShardForgeCluster> OpenStrayAsync(ServiceCopies copies, Setting setting)
    {
        ShardForgeConfig config = setting switch
        {
            Setting.Join => copies.Listening(4) with { Join = [new DnsEndPoint("localhost", copies.AddressOf(1).Port)] },
            Setting.Unlisted => copies.Listing(1, 2, 3)(4),
            Setting.Listed => copies.Listing(1, 2, 3, 4)(4),
            _ => copies.Members(1, 2, 3, 4)(4),
        };
        return copies.OpenAsync(_ => config with { OperationTimeout = TimeSpan.FromSeconds(1) }, 4);
    }
}
