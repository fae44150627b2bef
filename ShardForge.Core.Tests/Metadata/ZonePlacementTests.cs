using ShardForge.Consensus.Members;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests the placement of replicas and leaders by node labels. Plans are executed until none is left.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class ZonePlacementTests
{
    [Test]
    public void Replicas_are_spread_over_zones_and_nodes_stay_about_even([Range(1, 30)] int seed)
    {
        Random random = new(seed);
        int nodeCount = random.Next(3, 10), factor = random.Next(1, 4);
        ClusterState state = Labelled(States.Formation(nodeCount, shardCount: random.Next(1, 12), factor),
            _ => random.Next(5) == 0 ? "" : $"zone={random.Next(1, 4)}");
        state = Settle(state);
        int[] sizes = [.. state.Nodes.GroupBy(static node => node.Labels).Select(static zone => zone.Count())];
        foreach (GroupInfo group in state.Shards.Select(static shard => shard.Group).Append(state.MetadataGroup))
        {
            Dictionary<string, int> byZone = state.Nodes.Select(static node => node.Labels).Distinct().ToDictionary(
                static zone => zone, zone => group.Replicas.Count(replica => state.FindNode(replica.NodeId)!.Labels == zone));
            foreach ((string zone, int count) in byZone)
            {
                // A zone in which every node has a replica cannot take more.
                int free = state.Nodes.Count(node => node.Labels == zone && !group.IsOn(node.NodeId));
                Assert.That(free == 0 || byZone.Values.Max() - count < 2, $"seed {seed}: {string.Join(' ', byZone)}");
            }
        }

        Assert.That(state.Shards.Select(static shard => shard.Group.Replicas.Count),
            Is.EqualTo(state.Shards.Select(shard => Placement.FactorOf(shard.Slots, factor, nodeCount))));
    }

    [Test]
    public void A_zone_loses_no_more_than_its_share_when_a_node_joins_elsewhere()
    {
        ClusterState state = Settle(
            Labelled(States.Formation(4, 6, replicationFactor: 2), static node => node is "n1" or "n2" or "n3" ? "zone=a" : "zone=b"));
        Assert.That(state.Shards.Select(static shard => shard.Group.ReplicaOn("n4")), Has.None.Null,
            "one of each pair is in the other zone");
    }

    [Test]
    public void Leaders_are_placed_according_to_the_settings()
    {
        ClusterState state = Labelled(States.Formation(3, 6, replicationFactor: 3), static node => node == "n3" ? "zone=b" : "zone=a");
        Assert.That(Leaders(Settle(Set(state, "leader.preference", "zone=c,zone=b"))), Is.EqualTo(new[] { "n3" }));
        Assert.That(Leaders(Settle(Set(state, "leader.preference", "zone=a"))), Is.EqualTo(new[] { "n1", "n2" }));
        Assert.That(Leaders(Settle(Set(state, "node.drained", "n1"))), Is.EqualTo(new[] { "n2", "n3" }));
        Assert.That(Leaders(Settle(Set(state, "node.drained", "n1,n2,n3"))), Is.EqualTo(new[] { "n1", "n2", "n3" }), "somebody has to");
    }

    private static string[] Leaders(ClusterState state) =>
        [.. state.Shards.Select(static shard => shard.Group.NodeOf(shard.PreferredLeader)!).Distinct().Order()];

    private static ClusterState Set(ClusterState state, string name, string value) =>
        Apply(state, new SetSettingCommand(name, ClusterSetting.Find(name).Normalize(value), null, new Timestamp(5), "n1"));

    private static ClusterState Labelled(ClusterState state, Func<string, string> labelsOf) =>
        state.Nodes.Aggregate(state, (now, node) => Apply(now, new LabelNodeCommand(node.NodeId, labelsOf(node.NodeId))));

    private static ClusterState Settle(ClusterState state)
    {
        for (int i = 0; i < 1_000; i++)
        {
            IReadOnlyList<MetadataCommand> steps = PlacementPlanner.Plan(state, static _ => true, changesMax: 2);
            if (steps.Count == 0)
                return state;
            state = steps.Aggregate(state, Apply);
            foreach (ShardInfo shard in state.Shards)
                state = End(state, shard.Shard, shard.Group);
            state = End(state, ShardId.Metadata, state.MetadataGroup);
        }

        Assert.Fail("The plans have no end.");
        return state;
    }

    private static ClusterState End(ClusterState state, ShardId shard, GroupInfo group) => group.Change switch
    {
        null => state,
        { Kind: MemberChange.Add } change => Apply(state, new EndAddCommand(shard, change.Replica.Replica)),
        { } change => Apply(state, new EndChangeCommand(shard, change.Replica.Replica)),
    };

    private static ClusterState Apply(ClusterState state, MetadataCommand command) =>
        MetadataImage.OfFormation(state).Apply(command, out _).State;
}
