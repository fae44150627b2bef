using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests the planner's steps for replicas on nodes that a placement rule excludes or that have been dead for too long.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class MisplacedReplicaTests
{
    [Test]
    public void No_group_shrinks_and_no_replica_goes_to_an_excluded_or_dead_node([Range(1, 40)] int seed)
    {
        Random random = new(seed);
        int nodeCount = random.Next(2, 8), factor = random.Next(1, Math.Min(3, nodeCount) + 1);
        ClusterState state = States.Formation(nodeCount, shardCount: random.Next(1, 10), factor);
        state = state with
        {
            Nodes = [.. state.Nodes.Select(node =>
            node with { Labels = random.Next(4) == 0 ? "disk=hdd" : "disk=ssd" })]
        };
        state = PlacementForecast.With(state, ClusterSetting.ForbiddenLabels, "disk=hdd");
        HashSet<string> dead = random.Next(2) == 0 ? [] : [$"n{random.Next(nodeCount) + 1}"];
        string[] good =
            [.. state.Nodes.Where(node => node.Labels == "disk=ssd" && !dead.Contains(node.NodeId)).Select(static node => node.NodeId)];

        for (int round = 0; PlacementPlanner.Plan(state, IsUp, changesMax: 4, dead) is { Count: > 0 } steps; round++)
        {
            Assert.That(round, Is.LessThan(500), $"seed {seed}: the planner settles");
            Assert.That(steps.OfType<AddReplicaCommand>().Where(static add => add.Shard != ShardId.Metadata)
                .Select(static add => add.NodeId)
                .Except(good), Is.Empty, $"seed {seed}");
            state = steps.Aggregate(state, Finish);
            Assert.That(state.Shards.Select(static shard => shard.Group.Replicas.Count), Has.All.AtLeast(factor), $"seed {seed}");
        }

        // A shard without a majority cannot change its members. So it keeps the replica on the dead node, which may be its only copy.
        foreach (ShardInfo shard in state.Shards.Where(shard => PlacementPlanner.HasMajority(state, shard.Group.Replicas, IsUp)))
        {
            int wanted = Placement.FactorOf(shard.Slots, factor, state.Nodes.Count(static node => node.Labels == "disk=ssd"));
            Assert.That((shard.Group.Replicas.Count, shard.Group.Replicas.Count(replica => good.Contains(replica.NodeId))),
                Is.EqualTo((wanted, Math.Min(wanted, good.Length))), $"seed {seed}");
        }

        bool IsUp(string node) => !dead.Contains(node);
    }

    [Test]
    public void The_replicas_of_a_dead_node_stay_until_it_is_overdue_and_an_only_copy_stays_for_good()
    {
        HashSet<string> overdue = ["n2"];
        Assert.That(PlacementPlanner.Plan(States.Formation(4, 4, replicationFactor: 3), IsUp, changesMax: 4), Is.Empty);
        Assert.That(PlacementPlanner.Plan(States.Formation(4, 4, replicationFactor: 3), IsUp, changesMax: 4, overdue), Is.Not.Empty);
        Assert.That(PlacementPlanner.Plan(States.Formation(3, 3, replicationFactor: 1), IsUp, changesMax: 4, overdue), Is.Empty);

        static bool IsUp(string node) => node != "n2";
    }

    [Test]
    public void An_addition_is_cancelled_when_the_labels_of_its_node_turn_out_to_be_forbidden()
    {
        ClusterState state = PlacementForecast.With(States.Formation(3, 1, replicationFactor: 2), ClusterSetting.ForbiddenLabels, "zone=c");
        ShardId shard = state.Shards[0].Shard;
        state = Apply(state, new AddReplicaCommand(shard, state.Shards[0].Group.PlacementEpoch, "n3"));
        Assert.That(PlacementPlanner.CancelHopeless(state, shard, state.Shards[0].Group), Is.Null);
        state = Apply(state, new LabelNodeCommand("n3", "zone=c"));
        Assert.That(PlacementPlanner.CancelHopeless(state, shard, state.Shards[0].Group), Is.Not.Null);
    }

    private static ClusterState Finish(ClusterState state, MetadataCommand step)
    {
        state = Apply(state, step);
        ShardId? shard = (step as AddReplicaCommand)?.Shard ?? (step as RemoveReplicaCommand)?.Shard;
        return shard is { } id && state.FindGroup(id)!.Change is { } change
            ? Apply(state, new EndChangeCommand(id, change.Replica.Replica)) : state;
    }

    private static ClusterState Apply(ClusterState state, MetadataCommand step) =>
        MetadataImage.OfFormation(state).Apply(step, out _).State;
}
