using System.Net;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Network;

namespace ShardForge.Metadata.Formation;

/// <summary>What a node was configured with. Immutable.</summary>
internal sealed record FormationSettings
{
    public required string ClusterName { get; init; }

    public required string NodeId { get; init; }

    public required Guid InstanceId { get; init; }

    public required ulong OpenCounter { get; init; }

    public int SupportedFeatureLevel { get; init; } = FeatureLevels.Supported;

    /// <summary>Initial members and their addresses (text), this node included.</summary>
    public required IReadOnlyDictionary<string, string> Members { get; init; }

    public required ClusterSettings Cluster { get; init; }

    /// <summary>The id of the cluster, should this node form it: random.</summary>
    public required Guid NewClusterId { get; init; }

    /// <summary>The cluster that the node was a member of, if its record is gone; empty: none.</summary>
    public Guid LostCluster { get; init; }

    /// <param name="options">How the node is started.</param>
    /// <param name="ownAddress">Where others dial it.</param>
    /// <param name="hasRecord">Whether its disk holds a formation record.</param>
    public static FormationSettings Of(MetadataOptions options, string ownAddress, bool hasRecord)
    {
        Dictionary<string, string> members = new(StringComparer.Ordinal);
        foreach ((string nodeId, EndPoint address) in options.Members)
            members.Add(nodeId, EndPointText.Format(address));
        if (members.Count == 0)
            members.Add(options.NodeId, ownAddress);
        return new()
        {
            ClusterName = options.ClusterName,
            NodeId = options.NodeId,
            InstanceId = options.InstanceId,
            OpenCounter = options.OpenCounter,
            SupportedFeatureLevel = members.Count > 1 || options.Join.Count > 0 ? options.SupportedFeatureLevel : FeatureLevels.First,
            Members = members,
            Cluster = new()
            {
                ShardCount = options.ShardCount,
                ReplicationFactor = options.ReplicationFactor ?? Math.Min(Placement.DefaultReplicationFactor, members.Count),
                GrowsReplication = options.ReplicationFactor is null,
                PartitionRule = options.PartitionRule,
                HistoryWindow = options.HistoryWindow,
            },
            NewClusterId = options.NewClusterId,
            LostCluster = hasRecord ? Guid.Empty : options.KnownClusterId,
        };
    }
}
