using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Admin;

/// <summary>
/// Pure functions that decide whether an administrative action is possible and describe its effect. They answer a dry run, and are the
/// precondition check of the real action.
/// </summary>
internal static class ActionCheck
{
    public static AdminAction MoveLeader(
        ClusterState state, ShardId shard, string nodeId, string? leader, Func<string, bool> isReachable, Func<string, bool> mayLead)
    {
        if (state.FindShard(shard) is not { } info)
            return NoSuchShard(state, shard);
        if (info.Group.ReplicaOn(nodeId) is not { } target)
        {
            string nodes = string.Join(", ", info.Group.Replicas.Select(static replica => replica.NodeId));
            return No($"Node {nodeId} has no replica of shard {shard.Value}, so it cannot lead it; {nodes} can.");
        }

        if (string.Equals(leader, nodeId, StringComparison.Ordinal))
            return Yes($"Node {nodeId} leads shard {shard.Value} already.");
        if (!isReachable(nodeId))
            return No($"Node {nodeId} cannot be reached, so it cannot lead shard {shard.Value}.");
        if (!mayLead(nodeId))
            return No($"The disk of node {nodeId} is full or failing, so it cannot lead.");
        LeaderRanks ranks = LeaderRanks.Of(state);
        if (info.Group.Replicas.Any(other => isReachable(other.NodeId) && mayLead(other.NodeId)
            && state.FindNode(other.NodeId) is { IsActive: true } node && ranks.RankOf(node) < ranks.RankOf(state.FindNode(nodeId)!)))
        {
            return No($"Node {nodeId} would not keep the lead of shard {shard.Value}, because "
                + $"{(ranks.IsDrained(nodeId) ? "it is drained" : "leader.preference prefers another node")}.");
        }

        string moved = $"Shard {shard.Value} would be led by node {nodeId} instead of {leader ?? "none"}.";
        return LeaderExchange.Find(state, shard, target.Replica, isReachable) is { } exchange
            ? Yes($"{moved} In exchange, shard {exchange.Shard.Value} would be led by node "
                + $"{state.FindShard(exchange.Shard)!.Group.NodeOf(exchange.Replica)}, so that each node leads about as many.")
            : Yes(moved);
    }

    public static AdminAction SplitShard(ClusterState state, ShardId shard)
    {
        if (state.FindShard(shard) is not { } info)
            return NoSuchShard(state, shard);
        if (info.Split is { } split)
            return No($"Shard {shard.Value} is being split already, into shard {split.Child.Value}.");
        if (info.Slots.First == info.Slots.Last)
            return No($"Shard {shard.Value} has one slot, {info.Slots.First}: all its keys share it, so it cannot be split.");
        if (state.Shards.Count >= MetadataImage.ShardsMax)
            return No($"The cluster has {state.Shards.Count:N0} shards, and may have no more.");
        int at = ((info.Slots.First + info.Slots.Last) / 2) + 1;
        string nodes = string.Join(", ", info.Group.Replicas.Select(static replica => replica.NodeId));
        return Yes($"Shard {shard.Value} would keep the slots {info.Slots.First} to {at - 1}, and a new shard on {nodes} would get {at} "
            + $"to {info.Slots.Last}.");
    }

    public static AdminAction RemoveNode(ClusterState state, string nodeId, Func<string, bool> isReachable)
    {
        if (state.FindNode(nodeId) is not { } node)
            return No($"There is no node '{nodeId}' in cluster '{state.ClusterName}'; it has "
                + $"{string.Join(", ", Members(state).Select(static member => member.NodeId))}.");
        if (node.IsRemoved)
            return Yes($"Node {nodeId} was removed before.");
        if (Members(state).All(other => other == node || other.IsLeaving))
            return No($"Node {nodeId} is the only one of cluster '{state.ClusterName}': there is none to take its data.");

        // Removing a node that is already down cannot cost any shard its quorum.
        if (isReachable(nodeId) && RemovalCheck.Find(state, nodeId, isReachable) is { Count: > 0 } stuck)
            return No(PlacementWaits.DescribeRefusal(state, nodeId, stuck, isReachable)
                .Replace(" Nothing was changed.", "", StringComparison.Ordinal));
        PlacementRules rules = PlacementRules.Of(state);
        int replicas = state.Shards.Count(shard => shard.Group.IsOn(nodeId)),
            others = Members(state).Count(member => member.IsActive && member != node && rules.Allows(member.Labels));
        if (replicas == 0)
            return Yes($"Node {nodeId} would be removed. It has no replicas of shards.");
        string shards = replicas == 1 ? "1 shard" : $"{replicas:N0} shards";
        return Yes(others >= state.ReplicationFactor
            ? $"Node {nodeId} would be removed once others have its replicas of {shards}."
            : $"Node {nodeId} would be removed, and {shards} would have {others:N0} {(others == 1 ? "replica" : "replicas")} each: "
                + "there are no more nodes to take one.");
    }

    public static AdminAction DrainNode(
        ClusterState state, string nodeId, bool ends, Func<int, string?> leaderOf, Func<string, bool> isReachable)
    {
        if (state.FindNode(nodeId) is not { IsRemoved: false })
            return No($"There is no node '{nodeId}' in cluster '{state.ClusterName}'; it has "
                + $"{string.Join(", ", Members(state).Select(static member => member.NodeId))}.");
        if (nodeId.Contains(',', StringComparison.Ordinal))
            return No($"The id of node {nodeId} has a comma, which the list of drained nodes cannot hold.");
        if (ends)
            return Yes($"Node {nodeId} would lead again.");
        (int moved, int kept) = (0, 0);
        foreach (ShardInfo shard in state.Shards.Where(shard => leaderOf(shard.Shard.Value) == nodeId))
            _ = CanBeLedBesides(shard, nodeId, isReachable) ? moved++ : kept++;
        string text = $"Others would lead {Count(moved)} of node {nodeId}.";
        return Yes(kept == 0 ? text : $"{text} Nobody else can lead {Count(kept)}: without the node they cannot be used.");

        static string Count(int count) => count == 1 ? "1 shard" : $"{count:N0} shards";
    }

    /// <summary>Whether another node that is up has a replica of a shard.</summary>
    public static bool CanBeLedBesides(ShardInfo shard, string nodeId, Func<string, bool> isReachable) =>
        shard.Group.Replicas.Any(replica => replica.NodeId != nodeId && isReachable(replica.NodeId));

    private static IEnumerable<NodeInfo> Members(ClusterState state) => state.Nodes.Where(static node => !node.IsRemoved);

    private static AdminAction NoSuchShard(ClusterState state, ShardId shard)
    {
        int[] known = [.. state.Shards.Select(static info => info.Shard.Value).Order().Take(16)];
        return No($"There is no shard {shard.Value} in cluster '{state.ClusterName}'; it has "
            + $"{string.Join(", ", known)}{(state.Shards.Count > known.Length ? " and more" : "")}.");
    }

    private static AdminAction Yes(string text) => new() { Text = text };

    private static AdminAction No(string text) => new() { Text = text, IsPossible = false };
}
