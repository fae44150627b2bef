using ShardForge.Admin;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Tests.Metadata;

namespace ShardForge.Tests.Admin;

/// <summary>Tests the dry-run results of admin actions, which depend only on the cluster state.</summary>
public sealed class ActionCheckTests
{
    private static readonly ShardId s_first = new(1);

    [Test]
    public void A_node_that_would_lead_too_many_shards_gives_one_in_exchange_and_the_planner_keeps_both_moves()
    {
        ClusterState state = States.Formation(nodeCount: 3, shardCount: 3, replicationFactor: 3);
        GroupInfo group = state.FindShard(s_first)!.Group;
        string leader = group.NodeOf(state.FindShard(s_first)!.PreferredLeader)!, next = leader == "n1" ? "n2" : "n1";
        ReplicaId target = group.ReplicaOn(next)!.Value.Replica;
        AdminAction action = ActionCheck.MoveLeader(state, s_first, next, leader, static _ => true, static _ => true);
        Assert.That((action.IsPossible, action.IsDone), Is.EqualTo((true, false)));
        Assert.That(action.Text, Does.StartWith($"Shard 1 would be led by node {next} instead of {leader}. In exchange, shard "));

        (ShardId shard, ReplicaId replica) = LeaderExchange.Find(state, s_first, target, static _ => true)!.Value;
        ClusterState moved = Prefer(Prefer(state, s_first, target), shard, replica);
        Assert.That(PlacementPlanner.Plan(moved, static _ => true, changesMax: 0).OfType<PreferLeaderCommand>(), Is.Empty);
    }

    [TestCase(9, "n1", "There is no shard 9 in cluster 'test'; it has 1, 2, 3.")]
    [TestCase(1, "n9", "Node n9 has no replica of shard 1, so it cannot lead it; n1, n2, n3 can.")]
    [TestCase(1, "n3", "Node n3 cannot be reached, so it cannot lead shard 1.")]
    public void An_impossible_leader_move_is_refused_with_the_reason(int shard, string node, string text)
    {
        ClusterState state = States.Formation(nodeCount: 3, shardCount: 3, replicationFactor: 3);
        AdminAction action = ActionCheck.MoveLeader(
            state, new ShardId(shard), node, leader: "n2", static node => node != "n3", static _ => true);
        Assert.That((action.IsPossible, action.Text), Is.EqualTo((false, text)));
    }

    [Test]
    public void A_removal_reports_what_happens_to_the_replicas()
    {
        ClusterState three = States.Formation(nodeCount: 3, shardCount: 3, replicationFactor: 3), four = States.Formation(nodeCount: 4);
        Assert.That(ActionCheck.RemoveNode(three, "n3", static _ => true).Text,
            Is.EqualTo("Node n3 would be removed, and 3 shards would have 2 replicas each: there are no more nodes to take one."));
        Assert.That(ActionCheck.RemoveNode(four, "n3", static _ => true).Text,
            Is.EqualTo("Node n3 would be removed once others have its replicas of 2 shards."));
        AdminAction unknown = ActionCheck.RemoveNode(three, "n7", static _ => true);
        Assert.That((unknown.IsPossible, unknown.Text), Is.EqualTo((false, "There is no node 'n7' in cluster 'test'; it has n1, n2, n3.")));
    }

    private static ClusterState Prefer(ClusterState state, ShardId shard, ReplicaId replica) =>
        MetadataImage.OfFormation(state).Apply(new PreferLeaderCommand(shard, replica), out _).State;
}
