using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Decides when an empty data directory may take the place of a node's earlier one (R160). All functions are pure.</summary>
/// <remarks>
/// <code>
/// a shard is on n1 n2 n3, and n3 starts without its volume
/// n2 is down      n1 alone is no majority, so nothing changes, and n3 can return with its volume
/// n2 is up        the shard removes the replica of n3, which Raft commits only when n1 and n2 both have every committed entry
/// none is left    the earlier directory is voided, which cannot be undone and now costs nothing
/// </code>
/// If the volume returns between two of these steps, placement adds the removed replicas again.
/// </remarks>
internal static class Replacement
{
    /// <summary>The groups that have a replica in the node's registered directory, or are adding one.</summary>
    public static IReadOnlyList<ShardId> FindHeld(ClusterState state, NodeInfo node) =>
        [.. state.Groups.Where(each => ReplicaIn(each.Group, node) is not null).Select(static each => each.Shard)];

    /// <summary>The groups that have a replica in the node's registered directory, and no reachable majority without it.</summary>
    public static IReadOnlyList<ShardId> FindNeeded(ClusterState state, NodeInfo node, Func<string, bool> isReachable) =>
    [
        .. FindHeld(state, node).Where(shard =>
            !PlacementPlanner.HasMajority(state, state.FindGroup(shard)!.Replicas, other => other != node.NodeId && isReachable(other))),
    ];

    /// <summary>The steps that take the node's replicas out of their groups. A group with a step in progress ends that first.</summary>
    public static IEnumerable<MetadataCommand> Plan(ClusterState state, NodeInfo node)
    {
        foreach ((ShardId shard, GroupInfo group) in state.Groups)
        {
            if (ReplicaIn(group, node) is not { } replica || state.FindShard(shard)?.Split is not null)
                continue;
            if (group.Change is null)
                yield return new RemoveReplicaCommand(shard, group.PlacementEpoch, replica.Replica);
            else if (group.Change is { Kind: MemberChange.Add } change && change.Replica == replica)
                yield return new CancelAddCommand(shard, replica.Replica);
        }
    }

    /// <summary>Whether every replica of the node's directory has left its group, if it can.</summary>
    /// <remarks>
    /// A group keeps the replica if its step in progress is the removal of another member, which waits for this very node. The group's
    /// leader then removes the voided replica first (<see cref="GroupSteps"/>).
    /// </remarks>
    public static bool IsRetired(ClusterState state, NodeInfo node, Func<string, bool> isReachable) =>
        FindHeld(state, node).Select(state.FindGroup).All(group =>
            group!.Change is { Kind: MemberChange.Remove } change && change.Replica.NodeId != node.NodeId
            && !PlacementPlanner.HasMajorityThroughout(state, group, change, isReachable));

    private static RaftMember? ReplicaIn(GroupInfo group, NodeInfo node) => RaftMember.Find(
        group.Change is { } change ? [.. group.Replicas, change.Replica] : group.Replicas, node, static (each, host) => host.Has(each));
}
