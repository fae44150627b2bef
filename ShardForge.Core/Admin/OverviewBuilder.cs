using ShardForge.Metadata;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Network;

namespace ShardForge.Admin;

/// <summary>Merges one node's cluster status with the reports of all nodes into an overview, in time linear in the replicas.</summary>
internal sealed class OverviewBuilder
{
    private readonly ClusterStatus _status;
    private readonly ClusterState? _state;
    private readonly IReadOnlyDictionary<string, NodeReport> _reports;
    private readonly Dictionary<(string? Node, int Shard), ReplicaReport> _replicas = [];
    private readonly Dictionary<(string? Node, int Shard), string> _faults = [];

    /// <param name="status">The cluster status on this node.</param>
    /// <param name="state">The cluster metadata, or null if this node is not a member yet.</param>
    /// <param name="reports">The reports by node id; nodes that did not answer are missing.</param>
    public OverviewBuilder(ClusterStatus status, ClusterState? state, IReadOnlyDictionary<string, NodeReport> reports)
    {
        (_status, _state, _reports) = (status, state, reports);
        foreach ((string node, NodeReport report) in reports)
        {
            foreach (ReplicaReport replica in report.Replicas)
                _replicas[(node, replica.Shard)] = replica;
        }

        // A replica that was closed after its fault is missing from its node's report.
        foreach (HealthProblem stopped in status.ProblemDetails
            .Where(static problem => problem.Kind is HealthProblemKinds.ReplicaStopped or HealthProblemKinds.LogsDiverged))
        {
            foreach (int shard in stopped.Shards)
                _faults[(stopped.Node, shard)] = stopped.Text;
        }
    }

    public ClusterOverview Build()
    {
        ShardOverview[] shards = [.. _status.Shards.Select(Describe)];
        NodeOverview[] nodes = [.. _status.Nodes.Select(Describe)];
        return new ClusterOverview
        {
            Cluster = _status.ClusterName,
            Node = _status.NodeId,
            Health = _status.Health,
            Summary = $"{_status.Health}: {nodes.Count(static node => node.IsConnected)} of {Count(nodes.Length, "node")}, "
                + (_status.ClientNodes.Count > 0 ? $"{Count(_status.ClientNodes.Count, "client node")}, " : "")
                + $"{Count(shards.Length, "shard")}",
            FeatureLevel = _status.FeatureLevel,
            Nodes = nodes,
            ClientNodes = [.. _status.ClientNodes.Select(Describe)
                .Select(static client => client with { IsConnected = client.Statistics is not null })],
            LeaderServices = _status.LeaderServices,
            Shards = shards,
            Problems = _status.Problems,
            ProblemDetails = _status.ProblemDetails,
            Recommendations = [.. _status.Recommendations.Union(_reports.OrderBy(static each => each.Key, StringComparer.Ordinal)
                .SelectMany(static each => each.Value.Recommendations ?? []), StringComparer.Ordinal)],
            Holds = _status.Holds,
        };
    }

    private NodeOverview Describe(NodeStatus node)
    {
        string id = node.NodeId;
        NodeReport? report = _reports.GetValueOrDefault(id);
        return new NodeOverview
        {
            Id = id,
            Address = node.EndPoint is { } address ? EndPointText.Format(address) : null,
            IsConnected = node.IsConnected,
            IsDrained = _state is not null && LeaderRanks.Of(_state).IsDrained(id),
            IsLeaving = _state?.FindNode(id) is { IsLeaving: true },
            IsStopping = _state?.FindNode(id) is { Stop: not null },
            IsUnlisted = _state is not null
                && NodeListing.FindUnlisted(_state, other => _status.Nodes.Any(up => up.IsConnected && up.NodeId == other)).Contains(id),
            IsInMemory = _state?.FindNode(id) is { IsInMemory: true },
            Labels = node.Labels,
            Gateways = node.Gateways,
            Version = FeatureLevels.VersionOf(report?.Version, _state?.FindNode(id)?.SupportedFeatureLevel ?? 0),
            SettingsRevision = report?.SettingsRevision,
            Leaders = _status.Shards.Count(shard => string.Equals(shard.LeaderNodeId, id, StringComparison.Ordinal)),
            Replicas = _status.Shards.SelectMany(static shard => shard.Replicas)
                .Count(replica => string.Equals(replica.NodeId, id, StringComparison.Ordinal)),
            RoundTripMilliseconds = _reports[_status.NodeId].RoundTrips.TryGetValue(id, out double time) ? time
                : null,
            RoundTrips = report?.RoundTrips ?? new Dictionary<string, double>(),
            Statistics = report?.Statistics,
        };
    }

    private ShardOverview Describe(ShardGroupStatus shard)
    {
        ReplicaReport? leader = _replicas.GetValueOrDefault((shard.LeaderNodeId, shard.ShardId));
        return new ShardOverview
        {
            Id = shard.ShardId,
            Slots = new SlotSpan(shard.FirstSlot, shard.LastSlot),
            Leader = shard.LeaderNodeId,
            Bytes = leader?.Bytes,
            Reads = leader?.Reads,
            Writes = leader?.Writes,
            ReadsPerSecond = leader?.ReadsPerSecond,
            WritesPerSecond = leader?.WritesPerSecond,
            Replicas = [.. shard.Replicas.Select(replica =>
            {
                ReplicaReport? report = _replicas.GetValueOrDefault((replica.NodeId, shard.ShardId));
                return new ReplicaOverview
                {
                    Node = replica.NodeId,
                    IsLeader = replica.IsLeader,
                    Lag = leader is null || report is null ? null : Math.Max(0, leader.CommitIndex - report.AppliedIndex),
                    Fault = replica.Fault ?? report?.Fault ?? _faults.GetValueOrDefault((replica.NodeId, shard.ShardId)),
                };
            })],
        };
    }

    private static string Count(int count, string what) => $"{count:N0} {what}{(count == 1 ? "" : "s")}";
}
