using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>The replicas that a node is to hold, as far as the cluster state tells (R161).</summary>
/// <param name="Held">The groups of which the node has a member, with that replica's id.</param>
/// <param name="Missing">The groups that are adding a replica on the node, or have too few and could add one there.</param>
internal sealed record NodeShare(IReadOnlyList<(ShardId Shard, ReplicaId Replica)> Held, IReadOnlyList<ShardId> Missing)
{
    /// <remarks>
    /// A group must count as missing only if <see cref="PlacementPlanner"/> is going to fill it, or the node would wait for ever. So a
    /// member on a node that is merely down counts as present, and the number of votes is the lowest that the planner may want.
    /// <para>The planner cannot fill a group without a majority. With <paramref name="skipsLost"/>, such a group counts only if the node
    /// has lost a replica of it (R273).</para>
    /// </remarks>
    public static NodeShare Of(ClusterState state, NodeInfo node, Func<string, bool> isReachable, bool skipsLost = false)
    {
        HashSet<string> unlisted = NodeListing.FindUnlisted(state, isReachable);
        NodeInfo[] hosts = [.. state.Nodes.Where(each => each.IsActive && state.MayHoldReplicas(each) && !unlisted.Contains(each.NodeId))];
        bool isHost = hosts.Contains(node), isAllowed = PlacementRules.Of(state).Allows(node.Labels);
        int votes = Placement.MetadataReplicaCount(Math.Max(1, hosts.Count(static each => each.Stop is null)));

        List<(ShardId, ReplicaId)> held = [];
        List<ShardId> missing = [];
        foreach ((ShardId shard, GroupInfo group) in state.Groups)
        {
            RaftMember[] kept = [.. group.Replicas.Where(replica => IsKept(group, replica))];
            bool isShort = shard == ShardId.Metadata ? kept.Length < votes
                : isAllowed && kept.Length < state.ReplicasWanted(state.FindShard(shard)!, hosts);
            if (RaftMember.Find(kept, node, static (each, host) => host.Has(each)) is { } own)
                held.Add((shard, own.Replica));
            else if (skipsLost && group.ReplicaOn(node.NodeId) is null && !PlacementPlanner.HasMajority(state, group.Replicas, isReachable))
                continue;
            else if ((isHost && isShort) || (group.Change is { Kind: MemberChange.Add } change && node.Has(change.Replica)))
                missing.Add(shard);
        }

        return new(held, missing);

        bool IsKept(GroupInfo group, RaftMember replica) =>
            !PlacementPlanner.IsDead(state, replica, isReachable) && (isReachable(replica.NodeId) || !unlisted.Contains(replica.NodeId))
            && !(group.Change is { Kind: MemberChange.Remove } change && change.Replica == replica
                && PlacementPlanner.HasMajorityThroughout(state, group, change, isReachable));
    }
}
