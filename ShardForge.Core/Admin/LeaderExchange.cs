using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Admin;

/// <summary>Chooses the shard whose leadership a node gives up in exchange for one that it is asked to lead. A pure function.</summary>
/// <remarks>
/// The placement planner balances leaders. With three nodes that lead one shard each, moving a second leader to a node leaves it two ahead
/// of another, and the planner might move the requested shard straight back. This class simulates the planner's rules, as
/// <see cref="RemovalCheck"/> does.
/// </remarks>
internal static class LeaderExchange
{
    /// <param name="state">The current cluster state.</param>
    /// <param name="shard">The shard whose leader is moved.</param>
    /// <param name="target">The replica that should lead the shard.</param>
    /// <param name="isReachable">Whether a node is up.</param>
    /// <returns>The other shard and its new leader, or null if no exchange is needed or none helps.</returns>
    public static (ShardId Shard, ReplicaId Replica)? Find(
        ClusterState state, ShardId shard, ReplicaId target, Func<string, bool> isReachable)
    {
        string? nodeId = state.FindShard(shard)?.Group.NodeOf(target);
        ClusterState moved = Prefer(state, shard, target);
        if (IsEven(moved))
            return null;
        foreach (ShardInfo other in moved.Shards)
        {
            if (other.Shard == shard || !string.Equals(other.Group.NodeOf(other.PreferredLeader), nodeId, StringComparison.Ordinal))
                continue;
            foreach (RaftMember replica in other.Group.Replicas)
            {
                if (replica.Replica != other.PreferredLeader && isReachable(replica.NodeId)
                    && IsEven(Prefer(moved, other.Shard, replica.Replica)))
                    return (other.Shard, replica.Replica);
            }
        }

        return null;

        bool IsEven(ClusterState planned) =>
            !PlacementPlanner.Plan(planned, isReachable, changesMax: 0).OfType<PreferLeaderCommand>().Any();
    }

    private static ClusterState Prefer(ClusterState state, ShardId shard, ReplicaId replica) =>
        MetadataImage.OfFormation(state).Apply(new PreferLeaderCommand(shard, replica), out _).State;
}
