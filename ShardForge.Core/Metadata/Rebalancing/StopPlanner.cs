using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Plans the moves that let every group keep its majority when nodes stop (R138). All functions are pure.</summary>
/// <remarks>
/// <code>
/// a shard is on n1 n4 n5, and n4 and n5 get SIGTERM together
/// n4's stop is recorded first   n1 and n5 are a majority, so n4 goes at once
/// n5's stop is recorded         only n1 would stay, so n5 waits
/// add n2                        n1 n2 n4 n5
/// remove n4                     n1 n2 n5: n1 and n2 are a majority, so n5 goes
/// </code>
/// Members are removed in the order of their stops, because a node that stopped earlier may be about to close its links.
/// </remarks>
/// <param name="state">The cluster state.</param>
/// <param name="isReachable">Tells whether a node is connected, even if it is stopping.</param>
internal sealed class StopPlanner(ClusterState state, Func<string, bool> isReachable)
{
    /// <summary>The fewest nodes that must stay, so that no group is left with a single copy.</summary>
    private const int StayingMin = 2;

    /// <summary>The smallest group that has a majority without one of its members.</summary>
    private const int MembersMin = 3;

    /// <summary>More than for rebalancing, because a stopping node has little time.</summary>
    private const int ChangesMax = 16;

    private readonly PlacementRules _rules = PlacementRules.Of(state);

    /// <summary>Whether a node is up, and is not stopping.</summary>
    public bool Stays(string nodeId) => isReachable(nodeId) && state.FindNode(nodeId) is { IsRemoved: false, Stop: null };

    /// <summary>Finds the groups that still need a stopping node for their majority, and that moves can save.</summary>
    public IReadOnlyList<ShardId> FindAwaited(string nodeId) =>
        [.. state.Groups.Where(each => each.Group.IsOn(nodeId) && IsToSave(each.Shard, each.Group)).Select(static each => each.Shard)];

    public IReadOnlyList<MetadataCommand> Plan()
    {
        List<MetadataCommand> steps = [];
        if (!state.Nodes.Any(node => node is { IsRemoved: false, Stop: not null } && isReachable(node.NodeId)))
            return steps;
        Dictionary<string, int> loads = new(
            state.Groups.SelectMany(static each => each.Group.Replicas).CountBy(static replica => replica.NodeId), StringComparer.Ordinal);
        foreach ((ShardId shard, GroupInfo group) in state.Groups.Where(each => IsToSave(each.Shard, each.Group)).Take(ChangesMax))
        {
            if (group.Change is { Kind: MemberChange.Add, Replica: var added } && !isReachable(added.NodeId))
                steps.Add(new CancelAddCommand(shard, added.Replica));
            else if (group.Change is null && state.FindShard(shard)?.Split is null && Next(shard, group, loads) is { } step)
                steps.Add(step);
        }

        return steps;
    }

    private bool IsToSave(ShardId shard, GroupInfo group) =>
        !KeepsMajority(group) && PlacementPlanner.HasMajority(state, group.Replicas, isReachable)
        && state.Nodes.Count(node => Stays(node.NodeId) && (MayTake(shard, node) || group.IsOn(node.NodeId))) >= StayingMin;

    // The replica of a change in progress may or may not be in the group's Raft configuration, so both cases must be safe.
    private bool KeepsMajority(GroupInfo group) => group.Change is not { Replica: var changed }
        ? PlacementPlanner.HasMajority(state, group.Replicas, Stays)
        : PlacementPlanner.HasMajority(state, group.Replicas.Except([changed]), Stays)
            && PlacementPlanner.HasMajority(state, group.Replicas.Union([changed]), Stays);

    private bool MayTake(ShardId shard, NodeInfo node) =>
        node.IsActive && state.MayHoldReplicas(node) && (shard == ShardId.Metadata || _rules.Allows(node.Labels));

    private MetadataCommand? Next(ShardId shard, GroupInfo group, Dictionary<string, int> loads)
    {
        RaftMember first = group.Replicas.Where(replica => IsLost(replica) || !Stays(replica.NodeId))
            .MinBy(replica => (!IsLost(replica), isReachable(replica.NodeId), state.FindNode(replica.NodeId)!.Stop?.Order ?? 0));
        NodeInfo? free = state.Nodes.Where(node => Stays(node.NodeId) && MayTake(shard, node) && !group.IsOn(node.NodeId))
            .MinBy(node => (CountInZone(node), loads.GetValueOrDefault(node.NodeId)));
        int size = shard == ShardId.Metadata || free is null ? MembersMin : state.ReplicationFactor;
        if (IsLost(first) || group.Replicas.Count > size)
            return new RemoveReplicaCommand(shard, group.PlacementEpoch, first.Replica);
        if (free is null)
            return null;
        loads[free.NodeId] = loads.GetValueOrDefault(free.NodeId) + 1;
        return new AddReplicaCommand(shard, group.PlacementEpoch, free.NodeId);

        int CountInZone(NodeInfo node) =>
            group.Replicas.Count(replica => Stays(replica.NodeId) && ZoneOf(state.FindNode(replica.NodeId)!) == ZoneOf(node));
    }

    private bool IsLost(RaftMember replica) => replica.Replica.Value < state.FindNode(replica.NodeId)!.FirstReplica.Value;

    private static string ZoneOf(NodeInfo node) => NodeLabels.Get(node.Labels, NodeLabels.Zone);
}
