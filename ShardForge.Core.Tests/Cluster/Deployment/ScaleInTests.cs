namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>Nodes of a cluster that grew by <c>Join</c> stop, lose their disks and return, and nobody steps in.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class ScaleInTests
{
    [Test]
    public async Task R138_Six_nodes_become_three_and_a_kept_disk_returns_as_a_new_node()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> joining = copy => copies.Joining(copy) with { LogDirectory = $"{copies.DirectoryOf(copy)}-log" };
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await copies.StartAsync(joining, 4, 5, 6);
        await copies.WriteAndVerifyAsync();
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4", "n5", "n6");

        await copies.StopAsync(4, 5, 6);
        await copies.WriteAndVerifyAsync();
        await copies[1].Settings.SetAsync("node.replace-after", "2s");
        await copies.UntilPlacedOnAsync("n1", "n2", "n3");
        await copies[1].Settings.ResetAsync("node.replace-after");

        string usersFile = Path.Combine(copies.DirectoryOf(4), "shards", "notes.txt");
        await File.WriteAllTextAsync(usersFile, "mine");
        await copies.StartAsync(joining, 4);
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4");
        await copies.WriteAndVerifyAsync();
        Assert.That(copies.Log.Has("1081: Node n4"));
        Assert.That(usersFile, Does.Exist);
    }

    [Test]
    public async Task R96_A_new_leader_lets_the_table_leases_expire_when_two_members_are_gone()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await copies.StopAsync(2, 3);
        await copies.UntilAsync(static status => status.Nodes.Count(static node => !node.IsConnected) == 2, "the links to close");
        Assert.That(await copies[1].Node.LeaseHolders.RevokeTableAsync("", rows: null), Is.False);
    }

    [Test]
    public async Task R138_A_node_that_runs_out_of_time_names_the_shards_and_brings_them_back()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> hurried = copy => copies.Listing(1, 2, 3, 4, 5)(copy) with { StopTimeout = TimeSpan.FromTicks(1) };
        await copies.StartAsync(hurried, 1, 2, 3, 4, 5);
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(4);
        await copies[5].UntilProblemAsync(HealthProblemKinds.NodeGone);
        await copies.StopAsync(5);
        Assert.That(copies.Log.Errors, Has.Some.Match("1080: Node n5 .* down: shard 3. Start this node"));

        await copies.StartAsync(hurried, 5);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R138_All_nodes_stop_without_running_out_of_time_and_start_again([Values] bool atOnce)
    {
        await using ServiceCopies copies = new();
        int[] all = [5, 4, 3, 2, 1];
        await copies.StartAsync(copies.Listing(all), all);
        await copies.WriteAndVerifyAsync();
        foreach (int[] stopping in all.Chunk(atOnce ? all.Length : 1))
            await copies.StopAsync(stopping);
        Assert.That(copies.Log.Has("1080:"), Is.False);

        await copies.StartAsync(copies.Listing(all), all);
        await copies.WriteAndVerifyAsync();
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4", "n5");
    }

    [Test]
    public async Task Two_nodes_that_left_the_metadata_group_while_they_were_down_do_not_wait_for_each_other()
    {
        await using ServiceCopies copies = new();
        int[] all = [1, 2, 3, 4, 5];
        Func<int, ShardForgeConfig> settings = copy => copies.Listing(all)(copy) with { ReplicationFactor = 5 };
        await copies.StartAsync(settings, all);
        await copies.WriteAndVerifyAsync();
        foreach (int copy in all)
            await copies.StopAsync(copy);

        // At first, each of the two finds only the other to ask for the cluster's state.
        await copies.OpenAsync(settings, 1);
        await copies.OpenAsync(settings, 2);
        await copies.UntilAsync(static status => status.Nodes.Count(static node => node.IsConnected) == 2, "the two to connect");
        await Task.Delay(TimeSpan.FromSeconds(2));
        await copies.StartAsync(settings, 3, 4, 5);

        await Task.WhenAll(all.Select(copy => copies[copy].UntilHealthyAsync()));
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task A_node_returns_after_all_members_of_the_metadata_group_were_replaced()
    {
        await using ServiceCopies copies = new();
        int[] members = [1, 2, 3, 4, 5];
        await copies.StartAsync(copies.Listing(members), members);
        await copies[1].Settings.SetAsync("node.replace-after", "1h");
        await copies.StartAsync(copies.Joining, 6, 7);
        await copies.WriteAndVerifyAsync();
        await copies.UntilPlacedOnAsync("n1", "n2", "n3", "n4", "n5", "n6", "n7");
        Assert.That(copies[7].GetStatus().Metadata!.Replicas.Select(static replica => replica.NodeId), Has.None.AnyOf("n6", "n7"));

        await copies.StopAsync(7);
        await copies.StartAsync(copies.Joining, 8, 9);
        foreach (int copy in members)
            await copies[6].RemoveNodeAsync($"n{copy}").WaitAsync(HealthWaits.Patience);
        await copies.StopAsync(members);

        // Of the nodes that the seventh knows, only the sixth is left.
        await copies.StartAsync(copies.Joining, 7);
        await copies[7].UntilHealthyAsync();
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R137_Workers_without_a_disk_get_no_replica_and_are_forgotten()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        foreach (int[] workers in (int[][])[[4, 5], [4, 6]])
        {
            await copies.StartAsync(copy => copies.Joining(copy) with { DataDirectory = null, Durable = false }, workers);
            await copies.WriteAndVerifyAsync();
            await copies.StopAsync(workers);
            await copies.UntilAsync(static status => status is { Nodes.Count: 3, Health: ClusterHealth.Healthy }, "three members");
        }

        Assert.That(copies[1].GetStatus().Shards.SelectMany(static shard => shard.Replicas).Max(static each => each.ReplicaId),
            Is.EqualTo(18), "the replicas are still those of the formation");
        await copies.StopAsync(3);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R137_Workers_without_a_disk_cannot_replace_a_member_that_has_one()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Listing(1, 2, 3), 1, 2, 3);
        await copies.WriteAndVerifyAsync();
        await Assert.ThatAsync(
            () => copies.DeployAsync(copy => copies.Listing(1, 2, 3)(copy) with { DataDirectory = null, Durable = false }, 3),
            Throws.TypeOf<ConfigurationException>().With.Message.Contains("has no DataDirectory"));

        await copies.DeployAsync(copies.Listing(1, 2, 3), 3);
        await copies.StopAsync(1);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R137_Replicas_and_votes_move_from_memory_to_disks()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copy => copies.Listing(1, 2, 3)(copy) with { DataDirectory = null, Durable = false }, 1, 2, 3);
        await copies.WriteAndVerifyAsync();
        await copies.StartAsync(copies.Joining, 4);
        await copies[4].UntilProblemAsync(HealthProblemKinds.Placement, static problem => problem.Text.Contains("no DataDirectory"));

        await copies.StartAsync(copies.Joining, 5, 6);
        await copies.UntilPlacedOnAsync("n4", "n5", "n6");
        await copies.StopAsync(1, 2, 3);
        await copies.WriteAndVerifyAsync();
    }

    [Test]
    public async Task R139_A_sole_founder_that_returns_empty_joins_its_cluster_or_stops_serving()
    {
        await using ServiceCopies copies = new();
        await copies.StartAsync(copies.Listening, 1);
        await copies.StartAsync(copies.Joining, 2, 3);
        await copies.WriteAndVerifyAsync();
        await copies.UntilPlacedOnAsync("n1", "n2", "n3");

        // With its peers down, the founder cannot know of them.
        await copies.StopAsync(2, 3);
        await copies.WipeAsync(1);
        await copies.StartAsync(copies.Listening, 1);
        await copies[1].PutAsync("stray", "kept");
        await copies.StartAsync(copies.Joining, 2, 3);
        await copies[1].UntilProblemAsync(HealthProblemKinds.NotMember);
        foreach (Func<Task> call in (Func<Task>[])
            [async () => await copies[1].PutAsync("k", "v"), async () => await copies[1].GetAsync("stray")])
            await Assert.ThatAsync(call, Throws.TypeOf<ConfigurationException>().With.Message.Contains("second cluster"));
        await copies.StopAsync(1, 2, 3);
        await Assert.ThatAsync(() => copies.StartAsync(copies.Listening, 1),
            Throws.TypeOf<ConfigurationException>().With.Message.Contains("second cluster"));
        await copies.StartAsync(copies.Alone, 1);
        Assert.That(await copies[1].GetStringAsync("stray"), Is.EqualTo("kept"));
        File.Delete(Directory.GetFiles(copies.DirectoryOf(1), "second-cluster-*").Single());
        await copies.DeployAsync(copies.Listening, 1);

        await copies.WipeAsync(1);
        await copies.StartAsync(copies.Joining, 2, 3);
        await copies.StartAsync(copies.Listening, 1);
        await copies.WriteAndVerifyAsync();
        await copies.UntilPlacedOnAsync("n1", "n2", "n3");
    }
}
