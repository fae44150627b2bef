using System.Net;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Network;

namespace ShardForge.Metadata.Formation;

/// <summary>The parts of a node's configuration that cluster formation needs.</summary>
internal sealed record FormationSettings
{
    public required string ClusterName { get; init; }

    public required string NodeId { get; init; }

    public required Guid InstanceId { get; init; }

    public required ulong OpenCounter { get; init; }

    public int SupportedFeatureLevel { get; init; } = FeatureLevels.Supported;

    /// <inheritdoc cref="MetadataOptions.InitialFeatureLevel"/>
    public int InitialFeatureLevel { get; init; } = FeatureLevels.Supported;

    /// <summary>The initial members, including this node, with their addresses as text.</summary>
    public required IReadOnlyDictionary<string, string> Members { get; init; }

    /// <summary>
    /// The name of this node's entry if <see cref="Members"/> is a list of storage nodes, or else null. The keys are then names of entries,
    /// and a node may answer with another id.
    /// </summary>
    public string? ListedAs { get; init; }

    /// <summary>This node's key in <see cref="Members"/>.</summary>
    public string OwnName => ListedAs ?? NodeId;

    public required ClusterSettings Cluster { get; init; }

    /// <summary>The random id that the cluster gets if this node forms it.</summary>
    public required Guid NewClusterId { get; init; }

    /// <summary>The id of the cluster to which the node belonged if its formation record is missing, or empty otherwise.</summary>
    public Guid LostCluster { get; init; }

    /// <param name="options">The node's options.</param>
    /// <param name="ownAddress">The node's advertised address.</param>
    /// <param name="hasRecord">Whether the node's disk holds a formation record.</param>
    public static FormationSettings Of(MetadataOptions options, string ownAddress, bool hasRecord)
    {
        Dictionary<string, string> members = new(StringComparer.Ordinal);
        foreach ((string nodeId, EndPoint address) in options.Members)
            members.Add(nodeId, EndPointText.Format(address));
        foreach (ListedNode node in options.Role.Own is null ? [] : options.Role.List)
            members.Add(node.Name, EndPointText.Format(node.Address));
        if (members.Count == 0)
            members.Add(options.NodeId, ownAddress);
        return new()
        {
            ClusterName = options.ClusterName,
            NodeId = options.NodeId,
            InstanceId = options.InstanceId,
            OpenCounter = options.OpenCounter,
            SupportedFeatureLevel = options.SupportedFeatureLevel,
            InitialFeatureLevel = options.InitialFeatureLevel,
            Members = members,
            ListedAs = options.Role.Own?.Name,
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
