using ShardForge.Consensus.Members;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Node;
using ShardForge.Routing;
using static ShardForge.Tests.Metadata.MetadataParts;

namespace ShardForge.Tests.Metadata;

/// <summary>What holds for every history of moves, splits and replaced nodes (R29, R40, R41).</summary>
internal sealed class PlacementHistoryTests
{
    [Test]
    public void R41_A_replica_is_gone_exactly_from_the_end_of_its_removal_and_its_id_never_returns()
    {
        HashSet<ulong> removed = [];
        foreach ((MetadataImage before, MetadataCommand command, MetadataImage after) in Walk())
        {
            ClusterState state = after.State;
            if (command is EndChangeCommand end)
                removed.Add(end.Replica.Value);
            IEnumerable<ReplicaId> ids = Enumerable.Range(1, (int)state.NextReplicaId + 2).Select(static id => new ReplicaId((ulong)id));
            Assert.That(state.GoneOf(ids).Select(static id => id.Value), Is.EqualTo(removed.Order()), command.ToString());
            Assert.That(state.Nodes.Any(node => node.IsRemoved && state.Groups.Any(each => each.Group.Change?.Replica.NodeId == node.NodeId
                || each.Group.Replicas.Any(member => member.NodeId == node.NodeId))), Is.False, command.ToString());
            foreach (ShardInfo shard in before.State.Shards)
            {
                ShardInfo now = state.FindShard(shard.Shard)!;
                Assert.That(now.Epoch > shard.Epoch, Is.EqualTo(now.Slots != shard.Slots));
                if (shard.Split is { } split && now.Split is null)
                {
                    ShardInfo child = state.ShardOf(split.At);
                    Assert.That((child.Shard, child.Epoch, child.Slots.Last), Is.EqualTo((split.Child, now.Epoch, shard.Slots.Last)));
                    Assert.That(NodesOf(child), Is.EqualTo(NodesOf(now)));
                }
            }
        }

        Assert.That(removed, Is.Not.Empty);

        static IEnumerable<string> NodesOf(ShardInfo shard) => shard.Group.Replicas.Select(static member => member.NodeId);
    }

    [Test]
    public void R41_A_step_that_has_taken_effect_does_nothing_however_late_it_is_repeated()
    {
        List<MetadataCommand> done = [];
        foreach ((MetadataImage before, MetadataCommand command, MetadataImage after) in Walk())
        {
            if (command is AddReplicaCommand or RemoveReplicaCommand or EndAddCommand or EndChangeCommand or CancelAddCommand
                or SplitShardCommand or EndSplitCommand or ReplaceNodeCommand or BeginLockLeaseCommand or EndLockLeaseCommand
                or OracleWindowCommand)
                done.Add(command);
            Assert.That(done.Where(old => after.Apply(old, out _) != after), Is.Empty, command.ToString());
            Assert.That(after.State.Version - before.State.Version, Is.EqualTo(ReferenceEquals(before.State, after.State) ? 0 : 1));
        }
    }

    [Test]
    public void R32_An_image_keeps_every_step_in_progress_and_every_lease()
    {
        foreach ((_, _, MetadataImage image) in Walk())
            Assert.That(Describe(MetadataImage.Decode(image.Encode())), Is.EqualTo(Describe(image)));

        static string Describe(MetadataImage image) => string.Join('\n', (IEnumerable<object?>)
        [
            image.OracleWindow.Value, image.Leases.Version, image.Leases.LastEnd, .. image.Leases.Live, image.State.NextReplicaId,
            .. image.State.Nodes,
            .. image.State.Groups.Select(static each => (each.Shard, each.Group.Epoch, each.Group.PlacementEpoch, each.Group.Change,
                string.Concat(each.Group.Replicas))),
            .. image.State.Shards.Select(static each =>
                (each.Slots, each.PreferredLeader, each.Split?.Child, each.Split?.At, string.Concat(each.Split?.Replicas ?? []))),
        ]);
    }

    [Test]
    public void R40_A_map_routes_to_a_child_only_after_its_split_and_a_late_state_does_not_replace_it()
    {
        ShardMaps maps = new(null!);
        foreach ((MetadataImage before, _, MetadataImage after) in Walk())
        {
            ShardMap map = maps.Of(after.State);
            Assert.That(maps.Of(before.State), Is.SameAs(map));
            Assert.That(maps.Current!.Shards.Select(static route => (route.Shard, route.Slots, route.Epoch, route.Nodes[0])),
                Is.EqualTo(after.State.Shards.Select(
                    static shard => (shard.Shard, shard.Slots, shard.Epoch, shard.Group.NodeOf(shard.PreferredLeader)))));
        }
    }

    [Test]
    public void R160_A_directory_is_retired_only_if_each_of_its_groups_waits_for_it_to_remove_another_member()
    {
        ClusterState state = After(States.Formation(4, 2, 3), new RemoveReplicaCommand(new(2), 0, new(8)));
        Assert.That(state.FindShard(new(2))!.Group.Change!.Replica.NodeId, Is.EqualTo("n1"));

        Assert.That(IsRetired(state, "n4", down: "n4"), Is.True);
        Assert.That(IsRetired(state, "n4", down: "n3"), Is.False, "the removal in progress can end");
        Assert.That(IsRetired(state, "n2", down: "n2"), Is.False, "its other groups have not given it up");
        state = After(States.Formation(4, 2, 3), new RemoveReplicaCommand(new(2), 0, new(7)));
        Assert.That(IsRetired(state, "n4", down: "n2"), Is.False, "its own removal has not been committed");

        static bool IsRetired(ClusterState state, string node, string down) =>
            Replacement.IsRetired(state, state.FindNode(node)!, other => other != down);
    }

    /// <summary>Yields the commands of a random history that have changed something.</summary>
    private static IEnumerable<(MetadataImage Before, MetadataCommand Command, MetadataImage After)> Walk()
    {
        Random random = new(7);
        MetadataImage image = MetadataImage.OfFormation(States.Formation(6, 2, 2));
        for (int i = 0; i < 600; i++)
        {
            ClusterState state = image.State;
            (ShardId id, GroupInfo group) = state.Groups.ElementAt(random.Next(state.Shards.Count + 1));
            ShardInfo? shard = state.FindShard(id);
            NodeInfo node = state.Nodes[random.Next(state.Nodes.Count)];
            ReplicaId member = group.Replicas[random.Next(group.Replicas.Count)].Replica, changed = group.Change?.Replica.Replica ?? member;
            MetadataCommand command = random.Next(16) switch
            {
                0 or 1 => new AddReplicaCommand(id, group.PlacementEpoch, node.NodeId),
                2 or 3 => new RemoveReplicaCommand(id, group.PlacementEpoch, member),
                4 => new CancelAddCommand(id, changed),
                5 when shard is not null && state.Shards.Count < 8 =>
                    new SplitShardCommand(id, group.Epoch, new((ushort)random.Next(shard.Slots.First, shard.Slots.Last + 1))),
                6 => new PreferLeaderCommand(id, member),
                7 => new ReplaceNodeCommand(node.NodeId, "", node.InstanceId, Instance(100 + i), 1, 1),
                8 => new RemoveNodeCommand(node.NodeId),
                9 when i % 2 == 0 => new ForgetNodeCommand(node.NodeId, node.InstanceId, node.OpenCounter),
                9 => new StopNodeCommand(node.NodeId, node.InstanceId, node.OpenCounter, i % 3 == 0),
                10 when i % 2 == 0 => new BeginLockLeaseCommand(node.NodeId, (ulong)i, image.Leases.Version),
                10 => new EndLockLeaseCommand(image.Leases.Live is [var first, ..] ? first.Number : 0),
                11 => new OracleWindowCommand(new((ulong)random.Next(i + 1))),
                _ when shard?.Split is { } split => new EndSplitCommand(id, split.Child),
                _ when group.Change?.Kind == MemberChange.Add => new EndAddCommand(id, changed),
                _ => new EndChangeCommand(id, changed),
            };
            MetadataImage before = image;
            if ((image = image.Apply(command, out _)) != before)
                yield return (before, command, image);
        }
    }
}
