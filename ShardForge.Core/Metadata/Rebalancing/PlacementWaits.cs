using ShardForge.Consensus.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Builds the messages that explain why placement steps are waiting, and why a node cannot be removed now.</summary>
internal static class PlacementWaits
{
    /// <summary>One sentence for each step that is blocked by an unreachable node.</summary>
    public static IReadOnlyList<string> Describe(ClusterState state, Func<string, bool> isReachable)
    {
        List<string> waits = [];
        if (state.Nodes.All(node => node.IsRemoved || isReachable(node.NodeId)))
            return waits;
        foreach (NodeInfo node in state.Nodes)
        {
            if (node.IsLeaving && RemovalCheck.Find(state, node.NodeId, isReachable) is { Count: > 0 } stuck)
                waits.Add($"Node {node.NodeId} is to be removed and keeps its replica of {Groups(stuck)}: "
                    + $"{Reason(state, stuck[0], isReachable)}");
        }

        Look(ShardId.Metadata, state.MetadataGroup);
        foreach (ShardInfo shard in state.Shards)
            Look(shard.Shard, shard.Group);
        return waits;

        void Look(ShardId shard, GroupInfo group)
        {
            if (group.Change is { Kind: MemberChange.Add } change && !isReachable(change.Replica.NodeId))
                waits.Add($"{Name(shard)} waits for node {change.Replica.NodeId}, which is to get a replica and cannot be reached.");
        }
    }

    /// <summary>Explains why a running node cannot be removed.</summary>
    /// <param name="state">The state in which the removal was checked.</param>
    /// <param name="nodeId">The node.</param>
    /// <param name="stuck">The blocked groups that <see cref="RemovalCheck"/> found, at least one.</param>
    /// <param name="isReachable">Tells whether a node is up.</param>
    public static string DescribeRefusal(ClusterState state, string nodeId, IReadOnlyList<StuckGroup> stuck,
        Func<string, bool> isReachable) =>
        $"Node {nodeId} cannot be removed now: it has a replica of {Groups(stuck)}. {Reason(state, stuck[0], isReachable)} "
            + "Nothing was changed.";

    private static string Reason(ClusterState state, StuckGroup group, Func<string, bool> isReachable)
    {
        string[] silent = [.. state.Nodes.Where(node => !node.IsRemoved && !isReachable(node.NodeId)).Select(static node => node.NodeId)];
        string[] silentMembers = [.. group.Others.Where(silent.Contains)];
        string silence = silentMembers.Length == 0 ? "too few have its data" : $"{string.Join(", ", silentMembers)} cannot be reached";
        string loss = group.Others.Count == 0
            ? $"No other node that answers can take {Name(group.Shard)}, whose only replica it is."
            : $"Without it {Name(group.Shard)} has {string.Join(", ", group.Others)}, of which {silence}: "
                + "without a majority it can be neither read nor written.";
        string missing = string.Join(", ", silentMembers.Length > 0 ? silentMembers : silent);
        return $"{loss} Bring {missing} back; a node that is gone for good has to be removed first.";
    }

    private static string Groups(IReadOnlyList<StuckGroup> groups) => groups.Count switch
    {
        1 => Name(groups[0].Shard),
        2 => $"{Name(groups[0].Shard)} and one other group",
        _ => $"{Name(groups[0].Shard)} and {groups.Count - 1} other groups",
    };

    private static string Name(ShardId shard) => shard == ShardId.Metadata ? "the metadata group" : $"shard {shard}";
}
