using NUnit.Framework;
using ShardForge.Metadata;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;

namespace ShardForge.Tests.Metadata;

[Parallelizable(ParallelScope.All)]
internal sealed class MetadataServiceTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(20);

    [Test]
    public async Task A_single_node_forms_its_cluster_at_start()
    {
        await using MetadataNodes nodes = new();
        MetadataService service = await nodes.StartAsync(1, static options => options with { Link = null });
        Assert.That(service.Formed.IsCompletedSuccessfully);
        Assert.That(service.State.Shards, Has.Count.EqualTo(4));
        Assert.That(service.State.ReplicasOn("n1"), Has.Count.EqualTo(5));
        Timestamp first = await NextAsync(service);
        Assert.That(await NextAsync(service), Is.GreaterThan(first));
    }

    [Test]
    public async Task Three_nodes_form_one_cluster_and_all_get_increasing_timestamps()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        ClusterState[] records = await Task.WhenAll(nodes.Services.Select(static service => service.Formed)).WaitAsync(s_limit);
        Assert.That(records.Select(static record => record.ClusterId).Distinct().Count(), Is.EqualTo(1));
        Timestamp last = Timestamp.Zero;
        for (int round = 0; round < 5; round++)
        {
            foreach (MetadataService service in nodes.Services)
            {
                Timestamp next = await NextAsync(service);
                Assert.That(next, Is.GreaterThan(last));
                last = next;
            }
        }
    }

    [Test]
    public async Task R01_timestamps_increase_across_a_leader_change()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        int leader = await nodes.WaitForLeaderAsync();
        Timestamp before = Timestamp.Zero;
        foreach (MetadataService service in nodes.Services)
            before = await NextAsync(service);

        await nodes.KillAsync(leader);
        foreach (MetadataService service in nodes.Services)
        {
            Timestamp after = await NextAsync(service);
            Assert.That(after, Is.GreaterThan(before));
            before = after;
        }
    }

    [Test]
    public async Task R01_a_partitioned_leader_issues_no_timestamp_once_another_leader_does()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        int leader = await nodes.WaitForLeaderAsync();
        await NextAsync(nodes[$"n{leader}"]);
        nodes.Isolate(leader);
        int next = await nodes.WaitForLeaderAsync(except: leader);
        Timestamp after = await NextAsync(nodes[$"n{next}"]);
        Assert.That(nodes[$"n{leader}"].Replica!.Oracle.TryNext(1, out Timestamp _), Is.False);
        Task<Timestamp> waiting = NextAsync(nodes[$"n{leader}"]);
        nodes.Heal();
        Assert.That(await waiting, Is.GreaterThan(after));
    }

    [Test]
    public async Task A_frozen_clock_stops_neither_the_formation_nor_the_oracle()
    {
        await using MetadataNodes nodes = new();
        ScriptedTime time = new();
        for (int number = 1; number <= 3; number++)
            await nodes.StartAsync(number, options => options with { Members = MetadataNodes.Members(3), TimeProvider = time });
        foreach (MetadataService service in nodes.Services)
            Assert.That((await NextAsync(service)).Milliseconds, Is.GreaterThanOrEqualTo(time.WallMilliseconds));
    }

    // The leader hears from the node only through another node, and for longer than the timeout for silent nodes.
    [Category("Slow")]
    [Test]
    public async Task R28_a_snapshot_retains_history_although_the_link_to_the_oracle_is_broken_one_way()
    {
        await using MetadataNodes nodes = new();
        ScriptedTime time = new();
        Dictionary<string, Timestamp?> open = new(StringComparer.Ordinal);
        for (int number = 1; number <= 3; number++)
        {
            string node = $"n{number}";
            open[node] = null;
            await nodes.StartAsync(number, options =>
                options with
                {
                    Members = MetadataNodes.Members(3),
                    TimeProvider = time,
                    HistoryWindow = TimeSpan.Zero,
                    OldestOpenSnapshot = () => open[node]
                });
        }

        int leader = await nodes.WaitForLeaderAsync();
        string cut = $"n{(leader % 3) + 1}", other = $"n{((leader + 1) % 3) + 1}";
        Timestamp held = await NextAsync(nodes[cut]);
        open[cut] = held;
        nodes.Hub.CutOneWay(cut, $"n{leader}");
        for (int i = 0; i < 8; i++)
        {
            time.Advance(SnapshotReports.SilenceMax / 4);
            await NextAsync(nodes[cut]);
            await NextAsync(nodes[other]);
            Assert.That(nodes[$"n{leader}"].HistoryNeededFrom(), Is.LessThanOrEqualTo(held));
        }

        open[cut] = null;
        await MetadataNodes.WaitAsync(
            () =>
            {
                time.Advance(SnapshotReports.SilenceMax / 4);
                return NextAsync(nodes[cut]).IsCompleted | NextAsync(nodes[other]).IsCompleted | nodes[$"n{leader}"].HistoryNeededFrom() > held;
            },
            "history to go on once the snapshot is closed");
    }

    [Test]
    public async Task A_node_without_a_metadata_replica_follows_the_state_and_gets_timestamps()
    {
        await using MetadataNodes nodes = new();
        for (int number = 1; number <= 4; number++)
            await nodes.StartAsync(number, static options => options with { Members = MetadataNodes.Members(4) });
        await NextAsync(nodes["n4"]);
        Assert.That(nodes["n4"].Replica, Is.Null);
        await ProposeAsync(nodes["n4"], States.Register("n9", 99, 1, FeatureLevels.Supported));
        await MetadataNodes.WaitAsync(
            () => nodes.Services.All(static service => service.Current?.FindNode("n9") is not null), "the change on every node");
    }

    [Test]
    public async Task R38_a_restarted_node_registers_its_run_and_knows_the_state_before_it_reaches_anyone()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        await Task.WhenAll(nodes.Services.Select(static service => service.Formed)).WaitAsync(s_limit);
        await NextAsync(nodes["n3"]);
        await nodes.StopAsync(3);
        await nodes.StartAsync(3);
        await MetadataNodes.WaitAsync(
            () => nodes.Services.All(static service => service.State.FindNode("n3")!.OpenCounter == 2), "the second run on every node");
        await MetadataNodes.WaitAsync(() => nodes.DiskOf("n3").FileExists("/data/topology"), "the cache");
        ulong known = nodes["n3"].State.Version;
        await nodes.StopAsync(3);
        nodes.Isolate(3);
        MetadataService again = await nodes.StartAsync(3);
        Assert.That(again.State.Version, Is.GreaterThanOrEqualTo(known));
    }

    [Test]
    public async Task A_cluster_killed_all_at_once_recovers_its_state_and_keeps_timestamps_increasing()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        await NextAsync(nodes["n1"]);
        await ProposeAsync(nodes["n1"], States.Register("n9", 99, 1, FeatureLevels.Supported));
        Timestamp before = await NextAsync(nodes["n2"]);
        await Task.WhenAll(Enumerable.Range(1, 3).Select(nodes.KillAsync));
        await StartThreeAsync(nodes);
        Assert.That(await NextAsync(nodes["n3"]), Is.GreaterThan(before));
        await MetadataNodes.WaitAsync(
            () => nodes.Services.All(static service => service.Current?.FindNode("n9") is not null), "the state of before on every node");
    }

    [Test]
    public async Task R38_a_restored_copy_is_told_that_it_cannot_participate()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        await Task.WhenAll(nodes.Services.Select(static service => service.Formed)).WaitAsync(s_limit);
        await nodes.StopAsync(3);
        await nodes.StartAsync(3);
        await MetadataNodes.WaitAsync(() => nodes["n1"].State.FindNode("n3")!.OpenCounter == 2, "the second run");
        await nodes.StopAsync(3);
        nodes.DiskOf("n3").Delete("/data/topology");
        MetadataService copy = await nodes.StartAsync(
            3, static options => options with { Members = MetadataNodes.Members(3), OpenCounter = 1 });
        await MetadataNodes.WaitAsync(() => copy.Rejection is not null, "the rejection");
        Assert.That(copy.Rejection!.Setting, Is.EqualTo("DataDirectory"));
    }

    [Test]
    public async Task R37_a_wiped_node_forms_no_cluster_and_rejoins_under_its_own_id()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        await NextAsync(nodes["n1"]);
        Guid cluster = nodes["n1"].State.ClusterId;
        await nodes.WipeAsync(2);
        MetadataService wiped = await nodes.StartAsync(2, static options => options with { Members = MetadataNodes.Members(3) });
        ClusterState joined = await wiped.Formed.WaitAsync(s_limit);
        Assert.That(joined.ClusterId, Is.EqualTo(cluster));
        Assert.That(joined.Version, Is.GreaterThan(ClusterState.FormationVersion), "not the record, whose replicas it lost");
        Assert.That(joined.FindNode("n2")!.FirstReplica.Value, Is.GreaterThan(joined.MetadataGroup.ReplicaOn("n2")!.Value.Replica.Value));
        Assert.That((await NextAsync(nodes["n3"])).IsZero, Is.False);
        Assert.That(nodes["n3"].State.ClusterId, Is.EqualTo(cluster));
    }

    [Test]
    public async Task A_node_joins_a_running_cluster_without_replicas()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        MetadataService joining = await nodes.StartAsync(7, static options => options with { Join = [MetadataHub.AddressOf(2)] });
        ClusterState state = await joining.Formed.WaitAsync(s_limit);
        Assert.That(state.FindNode("n7")!.Address, Is.EqualTo(MetadataHub.AddressOf(7).ToString()));
        Assert.That(state.ReplicasOn("n7"), Is.Empty);
        await NextAsync(joining);
        await MetadataNodes.WaitAsync(
            () => nodes.Services.All(static service => service.Current?.FindNode("n7") is not null), "the new node on every node");

        await nodes.StopAsync(7);
        MetadataService again = await nodes.StartAsync(7);
        Assert.That(again.Formed.IsCompletedSuccessfully);
        await MetadataNodes.WaitAsync(() => nodes["n1"].State.FindNode("n7")!.OpenCounter == 2, "its second run");
        await ProposeAsync(nodes["n1"], new RemoveNodeCommand("n7"));
        await MetadataNodes.WaitAsync(() => again.Rejection is not null, "the removed node to learn of it");
    }

    [Test]
    public async Task A_node_with_an_id_that_is_in_use_cannot_join()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        await NextAsync(nodes["n1"]);
        JoinRequest request = new() { ClusterName = "test", Node = States.Register("n2", 77, 1) };
        byte[] answer = await nodes["n1"].HandleFormationAsync("n2", request.Encode(), default);
        Assert.That(((JoinAnswer)FormationMessage.Decode(answer)).Refusal, Is.EqualTo(FormationRefusal.OtherInstance));
    }

    [Test]
    public async Task Another_cluster_name_fails_the_join_and_the_formation()
    {
        await using MetadataNodes nodes = new();
        await nodes.StartAsync(1);
        MetadataService joining = await nodes.StartAsync(
            2, static options => options with { ClusterName = "other", Join = [MetadataHub.AddressOf(1)] });
        MetadataService forming = await nodes
            .StartAsync(3, static options => options with
            {
                ClusterName = "other",
                Members = new Dictionary<string,
            System.Net.EndPoint>
                { ["n1"] = MetadataHub.AddressOf(1), ["n3"] = MetadataHub.AddressOf(3) }
            });
        foreach (MetadataService service in (MetadataService[])[joining, forming])
        {
            ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(() => service.Formed.WaitAsync(s_limit));
            Assert.That(error!.Setting, Is.EqualTo("ClusterName"));
        }
    }

    [Test]
    public async Task R42_the_feature_level_can_rise_once_the_last_node_is_upgraded()
    {
        await using MetadataNodes nodes = new();
        for (int number = 1; number <= 3; number++)
            await nodes.StartAsync(
                number, static options => options with { Members = MetadataNodes.Members(3), SupportedFeatureLevel = 8 });
        await NextAsync(nodes["n1"]);
        for (int number = 1; number <= 3; number++)
        {
            Assert.That(await nodes["n1"].RaiseFeatureLevelAsync(9, CancellationToken.None).AsTask().WaitAsync(s_limit), Is.False);
            await nodes.StopAsync(number);
            await nodes.StartAsync(
                number, static options => options with { Members = MetadataNodes.Members(3), SupportedFeatureLevel = 9 });
            await MetadataNodes.WaitAsync(
                () => nodes.Services.All(service => service.Current?.FindNode($"n{number}")!.SupportedFeatureLevel == 9),
                $"the new build of n{number}");
        }

        Assert.That(nodes["n1"].State.FeatureLevel, Is.EqualTo(8));
        Assert.That(await nodes["n2"].RaiseFeatureLevelAsync(9, CancellationToken.None).AsTask().WaitAsync(s_limit), Is.True);
        await MetadataNodes.WaitAsync(() => nodes.Services.All(static service => service.Current?.FeatureLevel == 9), "the level");
    }

    [Test]
    public async Task R42_a_single_node_that_lost_its_saved_state_is_not_too_old_for_its_own_cluster()
    {
        await using MetadataNodes nodes = new();
        await nodes.StartAsync(1, static options => options with { Link = null, InitialFeatureLevel = FeatureLevels.MinSupported });
        await NextAsync(nodes["n1"]);
        Assert.That(
            await nodes["n1"].RaiseFeatureLevelAsync(FeatureLevels.Supported, CancellationToken.None).AsTask().WaitAsync(s_limit), Is.True);
        await nodes.KillAsync(1);
        if (nodes.DiskOf("n1").FileExists("/data/topology"))
            nodes.DiskOf("n1").Delete("/data/topology");
        MetadataService again = await nodes.StartAsync(1, static options => options with { Link = null });
        await MetadataNodes.WaitAsync(
            () => again.State.FindNode("n1") is { OpenCounter: 2, SupportedFeatureLevel: FeatureLevels.Supported },
            "the second run to be registered");
    }

    [Test]
    public async Task Invalid_settings_are_rejected_before_anything_is_written()
    {
        (string Setting, Func<MetadataOptions, MetadataOptions> Change)[] cases =
        [
            ("ListenEndPoint", static options => options with { Members = MetadataNodes.Members(3), Link = null }),
            ("ListenEndPoint", static options => options with { Join = [MetadataHub.AddressOf(2)], Link = null }),
            ("ShardCount", static options => options with { ShardCount = 0 }),
            ("ShardCount", static options => options with { ShardCount = 65_537 }),
            ("ReplicationFactor", static options => options with { ReplicationFactor = 2 }),
            ("ReplicationFactor", static options => options with { Members = MetadataNodes.Members(3), ReplicationFactor = 0 }),
            ("Members", static options => options with { Members = new Dictionary<string, System.Net.EndPoint> { ["n2"] = MetadataHub.AddressOf(2) } }),
            ("Join", static options => options with { Members = MetadataNodes.Members(3), Join = [MetadataHub.AddressOf(2)] }),
        ];
        foreach ((string setting, Func<MetadataOptions, MetadataOptions> change) in cases)
        {
            MetadataNodes nodes = new();
            ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(() => nodes.StartAsync(1, change));
            Assert.That(error!.Setting, Is.EqualTo(setting));
            Assert.That(nodes.DiskOf("n1").ListFiles("/data"), Is.Empty);
        }
    }

    [Test]
    public async Task A_directory_of_another_cluster_or_node_is_refused()
    {
        MetadataNodes nodes = new();
        await nodes.StartAsync(1);
        await nodes.StopAsync(1);
        foreach (Func<MetadataOptions, MetadataOptions> change in (Func<MetadataOptions, MetadataOptions>[])
            [static options => options with { ClusterName = "other" }, static options => options with { NodeId = "n5" }, static options =>
                options with { KnownClusterId = new Guid(9, 9, 9, new byte[8]) }])
        {
            ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(() => nodes.StartAsync(1, change));
            Assert.That(error!.Setting, Is.EqualTo("DataDirectory"));
        }
    }

    [Test]
    public async Task A_member_that_lost_its_record_gets_it_again_and_is_never_mistaken_for_empty()
    {
        await using MetadataNodes nodes = new();
        await StartThreeAsync(nodes);
        Guid cluster = (await nodes["n1"].Formed.WaitAsync(s_limit)).ClusterId;
        await nodes["n2"].Formed.WaitAsync(s_limit);
        await nodes.StopAsync(1);
        nodes.DiskOf("n1").Delete("/data/formation");
        MetadataService again = await nodes.StartAsync(
            1, options => options with { Members = MetadataNodes.Members(3), KnownClusterId = cluster });
        Assert.That((await again.Formed.WaitAsync(s_limit)).ClusterId, Is.EqualTo(cluster));
    }

    [Test]
    public async Task R38_a_log_end_is_reported_only_after_the_run_is_registered()
    {
        await using MetadataNodes nodes = new();
        long end = 100;
        for (int number = 1; number <= 3; number++)
            await nodes.StartAsync(
                number, options => options with { Members = MetadataNodes.Members(3), LogEnd = () => (ulong)Interlocked.Read(ref end) });
        await Task.WhenAll(nodes.Services.Select(static service => service.Formed)).WaitAsync(s_limit);
        nodes["n2"].OnSegmentBegan();
        await MetadataNodes.WaitAsync(() => nodes["n2"].State.FindNode("n2")?.LogEnd == 100, "the first end");
        for (int number = 1; number <= 3; number++)
            await nodes.KillAsync(number);

        // The node cannot register its run without a majority, and its log grows in the meantime.
        Interlocked.Exchange(ref end, 200);
        MetadataService again = await nodes.StartAsync(2);
        ConfigurationException? rejection = null;
        again.Rejected += error => Volatile.Write(ref rejection, error);
        Interlocked.Exchange(ref end, 900);
        again.OnSegmentBegan();
        await nodes.StartAsync(1);
        await nodes.StartAsync(3);
        await MetadataNodes.WaitAsync(
            () => Volatile.Read(ref rejection) is not null || again.State.FindNode("n2")?.LogEnd == 900, "the later end");
        Assert.That(Volatile.Read(ref rejection), Is.Null);
    }

    private static async Task<MetadataOutcome> ProposeAsync(MetadataService service, MetadataCommand command)
    {
        using CancellationTokenSource limit = new(s_limit);
        return await service.ProposeAsync(command, limit.Token);
    }

    private static async Task StartThreeAsync(MetadataNodes nodes)
    {
        for (int number = 1; number <= 3; number++)
            await nodes.StartAsync(number, static options => options with { Members = MetadataNodes.Members(3) });
    }

    private static async Task<Timestamp> NextAsync(MetadataService service)
    {
        using CancellationTokenSource limit = new(s_limit);
        return await service.Timestamps.NextAsync(limit.Token);
    }
}
