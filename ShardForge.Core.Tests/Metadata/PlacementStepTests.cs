using System.Threading.Channels;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using static ShardForge.Tests.Metadata.MetadataParts;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests single decisions of placement: for a replacement, a node's share, a group's leader and a stop.</summary>
internal sealed class PlacementStepTests
{
    private static readonly ShardId s_shard = new(1);

    [Test]
    public void R160_Retiring_a_directory_cancels_its_additions_and_leaves_busy_groups_for_later()
    {
        ClusterState state = After(States.Formation(), new AddReplicaCommand(new(1), 0, "n3"),
            new SplitShardCommand(new(2), new(1), new(States.Formation().Shards[1].Slots.Last)), new AddReplicaCommand(new(3), 0, "n1"));
        NodeInfo node = state.FindNode("n3")!;
        Assert.That(Replacement.FindHeld(state, node).Select(static shard => shard.Value), Is.EqualTo((int[])[0, 1, 2, 3]));
        Assert.That(Replacement.FindNeeded(state, node, static _ => true).Select(static shard => shard.Value), Is.EqualTo((int[])[2, 3]));
        Assert.That(Replacement.Plan(state, node),
            Is.EqualTo((MetadataCommand[])[new RemoveReplicaCommand(ShardId.Metadata, 0, new(3)), new CancelAddCommand(new(1), new(12))]));
    }

    [Test]
    public void A_removal_that_would_cost_the_majority_waits_unless_a_dead_member_can_go_first()
    {
        ClusterState state = After(States.Formation(3, 1, 3), new RemoveReplicaCommand(s_shard, 0, new(5)));
        RaftMember[] all = [.. state.Shards[0].Group.Replicas];
        Assert.That(Next(state, all), Is.Null);
        Assert.That(Next(state, [all[0], all[2]]), Is.TypeOf<ApplyChangeStep>(), "only the record of the removal is missing");
        Assert.That(Next(After(state, new LeaveNodeCommand("n3")), all), Is.EqualTo(new RemoveMemberStep(all[2])));

        state = After(States.Formation(3, 1, 3), Replace(3, 9));
        Assert.That(Next(state, all[..2]), Is.EqualTo(new RecordStep(new RemoveReplicaCommand(s_shard, 0, new(6)))));
        Assert.That(Next(state, [all[0], all[2], new(new(7), "n2")]), Is.Null, "the leader's state may be out of date");

        static GroupStep? Next(ClusterState state, RaftMember[] members) =>
            GroupSteps.Next(state, s_shard, state.Shards[0].Group, members, new(4), static node => node != "n3");
    }

    [Test]
    public void R161_A_node_misses_only_the_replicas_that_the_planner_is_going_to_give_it()
    {
        ClusterState state = States.Formation(4, 1, 3), wiped = After(state, Replace(3, 9));
        Assert.That(Share(state, "n1"), Is.EqualTo("0 1/"));
        Assert.That(Share(state, "n4", down: "n3"), Is.EqualTo("/"));
        Assert.That(Share(wiped, "n3"), Is.EqualTo("/0 1"));
        Assert.That(Share(After(state, new AddReplicaCommand(s_shard, 0, "n4")), "n4"), Is.EqualTo("/1"));
        Assert.That(Share(After(wiped, new LeaveNodeCommand("n4")), "n4"), Is.EqualTo("/"));
        ClusterState forbidden = PlacementForecast.With(wiped, ClusterSetting.ForbiddenLabels, "disk=hdd");
        Assert.That(Share(After(forbidden, new LabelNodeCommand("n4", "disk=hdd")), "n4"), Is.EqualTo("/0"));
        ClusterState removing = After(state, new RemoveReplicaCommand(s_shard, 0, new(5)));
        Assert.That(Share(removing, "n4"), Is.EqualTo("/1"));
        Assert.That(Share(removing, "n2", down: "n3"), Is.EqualTo("0 1/"), "the removal waits for n3");

        static string Share(ClusterState state, string node, string down = "")
        {
            NodeShare share = NodeShare.Of(state, state.FindNode(node)!, other => other != down);
            return string.Join(' ', share.Held.Select(static held => held.Shard.Value)) + "/"
                + string.Join(' ', share.Missing.Select(static shard => shard.Value));
        }
    }

    [Test]
    public void R273_A_lost_shard_is_missed_only_by_a_node_that_has_lost_a_replica_of_it()
    {
        ClusterState wiped = After(States.Formation(4, 1, 3), Replace(3, 9));
        Assert.That(Missing("n4", down: "n2"), Is.Empty);
        Assert.That(Missing("n4", down: ""), Has.Member(s_shard));
        Assert.That(Missing("n3", down: "n2"), Has.Member(s_shard));

        IReadOnlyList<ShardId> Missing(string node, string down) =>
            NodeShare.Of(wiped, wiped.FindNode(node)!, other => other != down, skipsLost: true).Missing;
    }

    [Test]
    public void R138_A_group_is_saved_by_a_replica_in_another_zone_and_then_loses_the_member_that_stopped_first()
    {
        ClusterState state = After(States.Formation(5, 1, 3), new LabelNodeCommand("n5", "zone=b"),
            new StopNodeCommand("n3", Instance(3), 1, true));
        Assert.That(Planner(state).Plan(), Is.Empty);
        state = After(state, new StopNodeCommand("n2", Instance(2), 1, true));
        Assert.That(Planner(state).FindAwaited("n2"), Is.EquivalentTo([s_shard]));
        AddReplicaCommand add = new(s_shard, 2, "n5");
        Assert.That(Planner(state).Plan(), Is.EquivalentTo([add]));
        state = After(state, add);
        Assert.That(Planner(state).Plan(), Is.Empty);
        Assert.That(Planner(state, down: "n5").Plan(), Does.Contain(new CancelAddCommand(s_shard, new(9))));
        state = After(state, new EndAddCommand(s_shard, new(9)));
        RemoveReplicaCommand remove = new(s_shard, 4, new(8));
        Assert.That(Planner(state).Plan(), Is.EquivalentTo([remove]));
        state = After(state, remove);
        Assert.That(Planner(state).FindAwaited("n2"), Is.Not.Empty, "the group may not have made the change yet");
        Assert.That(Planner(After(state, new EndChangeCommand(s_shard, new(8)))).FindAwaited("n2"), Is.Empty);

        static StopPlanner Planner(ClusterState state, string down = "") => new(state, node => node != down);
    }

    [Test]
    public async Task R40_A_leader_runs_one_split_at_a_time_records_it_only_once_committed_and_waits_for_it_when_it_stops()
    {
        using GroupZero group = new();
        group.Elect(1);
        ClusterState state = After(group.Formation, new SplitShardCommand(s_shard, new(1), new(10)));
        await using MetadataParts node = new(1, state);
        Channel<TaskCompletionSource<bool>> splits = Channel.CreateUnbounded<TaskCompletionSource<bool>>();
        Task running = new GroupStepRunner(
            node.Options, node.Known, node.Client, shard => shard == s_shard ? group.Group(1) : null, SplitAsync, null, node.Stop)
            .RunAsync();
        TaskCompletionSource<bool> first = await NextSplitAsync();
        node.Publish(state with { Version = 3 });
        Task<TaskCompletionSource<bool>> second = NextSplitAsync();
        await AssertPendingAsync(second);
        first.SetResult(false);
        await second;
        Assert.That(node.IsQuiet);
        (await second).SetResult(true);
        Assert.That(await node.ApplyNextAsync(), Is.EqualTo(new EndSplitCommand(s_shard, new(5))));

        // The node has not learned of the end, so it repeats the step.
        TaskCompletionSource<bool> third = await NextSplitAsync();
        await node.DisposeAsync();
        await AssertPendingAsync(running);
        third.SetResult(false);
        await Assert.ThatAsync(() => running.WaitAsync(Patience), Throws.InstanceOf<OperationCanceledException>());

        Task<TaskCompletionSource<bool>> NextSplitAsync() => splits.Reader.ReadAsync().AsTask().WaitAsync(Patience);

        Task<bool> SplitAsync(ShardSplit split, ShardInfo shard, CancellationToken cancellationToken)
        {
            TaskCompletionSource<bool> committed = new(TaskCreationOptions.RunContinuationsAsynchronously);
            splits.Writer.TryWrite(committed);
            return committed.Task;
        }
    }
}
