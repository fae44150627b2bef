using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using static ShardForge.Tests.Metadata.MetadataParts;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests what each command of the metadata group changes, and when it changes nothing.</summary>
internal sealed class MetadataCommandTests
{
    [Test]
    public void R41_A_refused_or_repeated_command_has_its_outcome_and_changes_nothing()
    {
        // Shard 1 adds replica 12, shard 2 splits, and shard 3 removes replica 8. Shard 4 is idle, with replicas 10 and 11.
        Slot at = new((ushort)(States.Formation().Shards[1].Slots.First + 1)), edge = new(States.Formation().Shards[3].Slots.First);
        ClusterState state = After(States.Formation(),
            new AddReplicaCommand(new(1), 0, "n3"), new SplitShardCommand(new(2), new(1), at), new RemoveReplicaCommand(new(3), 0, new(8)),
            States.Register("n4", 4, 1), new LeaveNodeCommand("n4"), States.Register("n5", 5, 1), new RemoveNodeCommand("n5"));
        Check(state, MetadataOutcome.Outdated,
            new AddReplicaCommand(new(1), 1, "n3"), new AddReplicaCommand(new(2), 1, "n2"), new AddReplicaCommand(new(4), 1, "n3"),
            new AddReplicaCommand(new(4), 0, "n1"), new AddReplicaCommand(new(4), 0, "n4"), new AddReplicaCommand(new(4), 0, "n9"),
            new RemoveReplicaCommand(new(4), 0, new(4)), new RemoveReplicaCommand(new(2), 1, new(6)),
            new PreferLeaderCommand(new(1), new(12)), new PreferLeaderCommand(new(9), new(4)),
            new SplitShardCommand(new(1), new(1), new(1)),
            new SplitShardCommand(new(2), new(1), new((ushort)(at.Value + 1))), new SplitShardCommand(new(2), new(2), at),
            new SplitShardCommand(new(4), new(2), new(ushort.MaxValue)), new StopNodeCommand("n1", Instance(1), 2, true),
            new StopNodeCommand("n1", Instance(9), 1, true), new StopNodeCommand("n5", Instance(5), 1, true),
            new ForgetNodeCommand("n4", Instance(4), 2), new BeginLockLeaseCommand("n1", 1, 1));
        Check(state, MetadataOutcome.Ok,
            new EndAddCommand(new(1), new(4)), new EndAddCommand(new(3), new(8)), new EndChangeCommand(new(3), new(9)),
            new CancelAddCommand(new(1), new(4)), new CancelAddCommand(new(3), new(8)), new EndSplitCommand(new(2), new(9)),
            new SplitShardCommand(new(2), new(1), at), new PreferLeaderCommand(new(4), state.Shards[3].PreferredLeader), Replace(1, 1),
            new LeaveNodeCommand("n4"), new LeaveNodeCommand("n5"), new RemoveNodeCommand("n5"), new LabelNodeCommand("n1", ""),
            new ForgetNodeCommand("n1", Instance(1), 1), new DropHoldCommand("none"), new RaiseFeatureLevelCommand(1),
            new ListNodesCommand("n1", Instance(1), 1, "", ""), new LogEndCommand("n1", Instance(1), 1, 0));
        Check(state, MetadataOutcome.UnknownNode, Replace(9, 8), new LeaveNodeCommand("n9"), new RemoveNodeCommand("n9"),
            new LabelNodeCommand("n9", "a=b"), new LogEndCommand("n9", Instance(9), 1, 1));
        Check(state, MetadataOutcome.UnknownShard, new AddReplicaCommand(new(9), 0, "n1"), new SplitShardCommand(new(9), new(1), at));
        Check(state, MetadataOutcome.CannotSplit, new SplitShardCommand(new(4), new(1), at), new SplitShardCommand(new(4), new(1), edge));
        Check(state, MetadataOutcome.OtherInstance, Replace(1, 8) with { OldInstance = Instance(7) });
        Check(state, MetadataOutcome.LevelNotKnown, Replace(1, 8) with { SupportedFeatureLevel = 0 }, States.Register("n6", 6, 1, 0));
        Check(state, MetadataOutcome.NodeRemoved, new LogEndCommand("n5", Instance(5), 1, 1));
        Check(States.Formation(1, 1, 1), MetadataOutcome.Outdated, new RemoveReplicaCommand(new(1), 0, new(2)));
        Check(After(state, new LeaveNodeCommand("n1"), new LeaveNodeCommand("n2")), MetadataOutcome.LastNode, new LeaveNodeCommand("n3"));
    }

    [Test]
    public void R38_A_new_run_keeps_the_record_of_its_node_and_a_new_directory_starts_afresh()
    {
        ClusterState state = After(States.Formation(), new AddReplicaCommand(new(1), 0, "n3"), Replace(3, 8),
            new LabelNodeCommand("n3", "zone=a"), new LogEndCommand("n3", Instance(8), 1, 500), new LeaveNodeCommand("n3"),
            new ListNodesCommand("n3", Instance(8), 1, "n3", "n1,n3"), new StopNodeCommand("n3", Instance(8), 1, true));
        NodeInfo node = state.FindNode("n3")!;
        Assert.That(node.FirstReplica, Is.EqualTo(new ReplicaId(13)));
        Assert.That(state.ReplicasToAddOn("n3"), Is.Empty, "replica 12 may have voted in the earlier directory");
        Check(state, MetadataOutcome.Ok, States.Register("n3", 8, 1), new StopNodeCommand("n3", Instance(8), 1, false));
        Assert.That(After(state, States.Register("n3", 8, 2)).FindNode("n3"), Is.EqualTo(node with { OpenCounter = 2, Stop = null }));
        Assert.That(After(state, Replace(3, 9) with { OldInstance = Instance(8) }).FindNode("n3"),
            Is.EqualTo(node with { InstanceId = Instance(9), LogEnd = 0, IsLeaving = false, Stop = null }));
    }

    [Test]
    public void R138_A_stop_voids_the_steps_that_were_planned_before_it()
    {
        ClusterState before = After(States.Formation(), States.Register("n4", 4, 1));
        ClusterState state = After(before, new StopNodeCommand("n4", Instance(4), 1, true));
        Assert.That(state.FindNode("n4")!.Stop, Is.EqualTo(new NodeStop(before.Version, true)));
        foreach ((ShardId shard, GroupInfo group) in before.Groups)
            Check(state, MetadataOutcome.Outdated, new RemoveReplicaCommand(shard, group.PlacementEpoch, group.Replicas[0].Replica));
        Assert.That(After(state, new ForgetNodeCommand("n4", Instance(4), 1)).FindNode("n4"),
            Is.EqualTo(before.FindNode("n4")! with { IsRemoved = true }));
    }

    [Test]
    public void R40_Two_splits_in_progress_get_different_children_that_are_named_from_the_start()
    {
        ClusterState state = After(States.Formation(3, 2, 2), new PreferLeaderCommand(new(1), new(5)),
            new SplitShardCommand(new(1), new(1), new(10)), new SplitShardCommand(new(2), new(1), new(ushort.MaxValue)));
        Assert.That(state.Shards.Select(static shard => shard.Split!.Child.Value), Is.EqualTo((int[])[3, 4]));
        Assert.That(state.GoneOf([new(8), new(9), new(10), new(11), new(12)]), Is.Empty);
        HostedReplica child = state.ChildrenOn("n2").Single();
        Assert.That((child.Slots, child.Epoch), Is.EqualTo((new SlotRange(10, state.Shards[0].Slots.Last), new Epoch(2))));
        Assert.That(child.Members, Is.EqualTo((RaftMember[])[new(new(8), "n1")]));
        Assert.That(After(state, Replace(2, 9)).ChildrenOn("n2"), Is.Empty);

        state = After(state, new EndSplitCommand(new(1), new(3)));
        Assert.That(state.FindShard(new(3))!.PreferredLeader, Is.EqualTo(new ReplicaId(9)), "the node that the parent prefers");
        Assert.That(state.ChildrenOn("n2").Select(static hosted => hosted.Replica.Value), Is.EqualTo((ulong[])[5, 9]));
        Check(state, MetadataOutcome.Outdated, new AddReplicaCommand(new(1), 1, "n3"));
    }

    [Test]
    public void R56_A_hold_is_renewed_only_unexpired_and_unmoved_and_the_limit_counts_live_holds()
    {
        ClusterState state = After(States.Formation(), Set(Hold("a"), 10), Set(Hold("b"), 10));
        HistoryHold later = Hold("a") with { Created = new(50), Expires = new(200) };
        Check(state, MetadataOutcome.Outdated, Set(later, 100, true), Set(later with { At = new(6) }, 50, true), Set(Hold("c"), 50, true));
        Assert.That(After(state, Set(later, 99, true)).Holds, Is.EquivalentTo([Hold("b"), later with { Created = new(10) }]));
        Assert.That(After(state, Set(later, 50) with { Drops = "b" }).Holds, Is.EquivalentTo([later]));
        Assert.That(After(state, new DropHoldCommand("a")).HoldsNumber, Is.EqualTo(3));

        ClusterState full = state with { Holds = [.. Enumerable.Range(1, 999).Select(static number => Hold($"h{number}"))] };
        full = After(full, Set(Hold("a"), 50), Set(later, 50, true));
        Check(full, MetadataOutcome.TooManyHolds, Set(Hold("c"), 99));
        Assert.That(After(full, Set(later with { Name = "c" }, 100)).Holds, Has.Count.EqualTo(2));

        static HistoryHold Hold(string name) => new(name, HoldKind.History, new(5), "n1", "", new(10), new(100));
        static SetHoldCommand Set(HistoryHold hold, ulong now, bool isRenewal = false) => new(hold, new(now), isRenewal, "");
    }

    [Test]
    public void R136_An_entry_belongs_to_one_node_and_a_shorter_list_drops_only_those_that_it_leaves_out()
    {
        ClusterState state = After(States.Formation(), List(1, "a", "a,b,c"), List(2, "b", "a,b,c"), List(3, "c", "a,b,c"));
        Assert.That(Dropped(After(state, List(1, "a", "a,b"))), Is.EqualTo("n3"));
        Assert.That(Dropped(After(state, List(1, "a", "a,b"), List(3, "c", "a,b,c"))), Is.EqualTo("n3"));
        Assert.That(Dropped(After(state, List(3, "", "a,b"))), Is.EqualTo("n3"));
        Assert.That(Dropped(After(state, List(3, "", "a,b"), List(3, "c", "a,b,c"))), Is.Empty, "the deployment was rolled back");
        Assert.That(Dropped(After(state, List(1, "", ""))), Is.Empty);
        Assert.That(After(state, States.Register("n4", 4, 1), List(4, "c", "a,b,c")).FindNode("n3")!.Listing,
            Is.EqualTo(new NodeListing("", "a,b,c", WasDropped: true)));

        static ListNodesCommand List(int number, string name, string list) => new($"n{number}", Instance(number), 1, name, list);
        static string Dropped(ClusterState state) =>
            string.Join(' ', state.Nodes.Where(static node => node.Listing.WasDropped).Select(static node => node.NodeId));
    }

    private static void Check(ClusterState state, MetadataOutcome expected, params MetadataCommand[] commands)
    {
        MetadataImage image = MetadataImage.OfFormation(state);
        foreach (MetadataCommand command in commands)
        {
            Assert.That(image.Apply(command, out MetadataOutcome outcome), Is.EqualTo(image), command.ToString());
            Assert.That(outcome, Is.EqualTo(expected), command.ToString());
        }
    }
}
