using ShardForge.Network;

namespace ShardForge.Admin;

/// <summary>Pure functions that merge one node's cluster status with the reports of all nodes into an overview.</summary>
internal static class OverviewBuilder
{
    /// <param name="status">The cluster status on this node.</param>
    /// <param name="reports">The reports by node id; nodes that did not answer are missing.</param>
    /// <param name="roundTripOf">Returns the round-trip time to a node.</param>
    public static ClusterOverview Build(
        ClusterStatus status, IReadOnlyDictionary<string, NodeReport> reports, Func<string, TimeSpan?> roundTripOf)
    {
        ShardOverview[] shards = [.. status.Shards.Select(shard => Build(shard, reports))];
        NodeOverview[] nodes = [.. status.Nodes.Select(node => Build(node, status, reports.GetValueOrDefault(node.NodeId), roundTripOf))];
        return new ClusterOverview
        {
            Cluster = status.ClusterName,
            Node = status.NodeId,
            Health = status.Health,
            Summary = $"{status.Health}: {nodes.Count(static node => node.IsConnected)} of {Count(nodes.Length, "node")}, "
                + $"{Count(shards.Length, "shard")}",
            FeatureLevel = status.FeatureLevel,
            Nodes = nodes,
            Shards = shards,
            Problems = status.Problems,
            Holds = status.Holds,
        };
    }

    private static NodeOverview Build(NodeStatus node, ClusterStatus status, NodeReport? report, Func<string, TimeSpan?> tripOf) => new()
    {
        Id = node.NodeId,
        Address = node.EndPoint is { } address ? EndPointText.Format(address) : null,
        IsConnected = node.IsConnected,
        Labels = node.Labels,
        Version = report?.Version,
        Leaders = status.Shards.Count(shard => string.Equals(shard.LeaderNodeId, node.NodeId, StringComparison.Ordinal)),
        Replicas = status.Shards.Count(shard =>
            shard.Replicas.Any(replica => string.Equals(replica.NodeId, node.NodeId, StringComparison.Ordinal))),
        RoundTripMilliseconds = node.IsLocal || tripOf(node.NodeId) is not { } time ? null : Math.Round(time.TotalMilliseconds, 3),
        Statistics = report?.Statistics,
    };

    private static ShardOverview Build(ShardGroupStatus shard, IReadOnlyDictionary<string, NodeReport> reports)
    {
        ReplicaReport? leader = shard.LeaderNodeId is { } node ? Find(reports, node, shard.ShardId) : null;
        return new ShardOverview
        {
            Id = shard.ShardId,
            Slots = new SlotSpan(shard.FirstSlot, shard.LastSlot),
            Leader = shard.LeaderNodeId,
            Bytes = leader?.Bytes,
            Reads = leader?.Reads,
            Writes = leader?.Writes,
            Replicas = [.. shard.Replicas.Select(replica =>
            {
                ReplicaReport? report = Find(reports, replica.NodeId, shard.ShardId);
                return new ReplicaOverview
                {
                    Node = replica.NodeId,
                    IsLeader = replica.IsLeader,
                    Lag = leader is null || report is null ? null : Math.Max(0, leader.CommitIndex - report.AppliedIndex),
                    Fault = replica.Fault ?? report?.Fault,
                };
            })],
        };
    }

    private static ReplicaReport? Find(IReadOnlyDictionary<string, NodeReport> reports, string node, int shard) =>
        reports.GetValueOrDefault(node)?.Replicas.FirstOrDefault(replica => replica.Shard == shard);

    private static string Count(int count, string what) => $"{count:N0} {what}{(count == 1 ? "" : "s")}";
}
