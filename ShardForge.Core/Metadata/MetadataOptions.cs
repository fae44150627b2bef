using System.Net;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;

namespace ShardForge.Metadata;

/// <summary>What a <see cref="MetadataService"/> is started with.</summary>
internal sealed record MetadataOptions
{
    public required string NodeId { get; init; }

    public required string ClusterName { get; init; }

    /// <summary>Random id of the data directory (R38), durable before the service is started.</summary>
    public required Guid InstanceId { get; init; }

    /// <summary>How often the directory was opened, this run included (R38).</summary>
    public required ulong OpenCounter { get; init; }

    /// <summary>Random id of this run (R38).</summary>
    public ulong Run { get; init; }

    /// <summary>How far the node log is durable, counted over the life of the directory (R38); asked at the start, and whenever the log
    /// tells of a new segment.</summary>
    public Func<ulong> LogEnd { get; init; } = static () => 0;

    /// <summary>The cluster that the node's identity names; empty: none yet.</summary>
    public Guid KnownClusterId { get; init; }

    /// <summary>Initial members with their addresses, this node included; empty: the node is alone, or joins.</summary>
    public IReadOnlyDictionary<string, EndPoint> Members { get; init; } = new Dictionary<string, EndPoint>(StringComparer.Ordinal);

    /// <summary>Addresses of running members: an empty node joins their cluster; then <see cref="Members"/> is empty.</summary>
    public IReadOnlyList<EndPoint> Join { get; init; } = [];

    /// <summary>For a node that is a member already: where others may be besides where they were.</summary>
    public IReadOnlyList<EndPoint> Seeds { get; init; } = [];

    /// <summary>Where others dial this node, the port resolved. For an initial member <see cref="Members"/> counts.</summary>
    public OwnEndPoint Own { get; init; } = new(null);

    /// <summary>Initial.</summary>
    public int ShardCount { get; init; } = 8;

    /// <summary>Initial; null: the smaller of 3 and the number of members.</summary>
    public int? ReplicationFactor { get; init; }

    /// <summary>Initial.</summary>
    public PartitionRule PartitionRule { get; init; } = PartitionRule.WholeKey;

    /// <summary>Initial.</summary>
    public TimeSpan HistoryWindow { get; init; } = TimeSpan.FromMinutes(10);

    /// <summary>Random: the id of the cluster, should this node form it.</summary>
    public required Guid NewClusterId { get; init; }

    /// <summary>The node's data directory on <see cref="FileSystem"/>.</summary>
    public required string Directory { get; init; }

    public required IFileSystem FileSystem { get; init; }

    /// <summary>To the other nodes; null: there are none.</summary>
    public IMetadataLink? Link { get; init; }

    /// <summary>The oldest snapshot that is open on this node, null: none is (R28). Whoever opens one registers it here first, with the
    /// last known timestamp, and only then asks the oracle for its own.</summary>
    public Func<Timestamp?> OldestOpenSnapshot { get; init; } = static () => null;

    /// <summary>The oracle's clock. Pauses between attempts are in real time, so that a frozen test clock stops nothing.</summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    public ILogger Logger { get; init; } = NullLogger.Instance;

    /// <summary>Feature level that this build knows; lower in tests of upgrades only.</summary>
    public int SupportedFeatureLevel { get; init; } = FeatureLevels.Supported;

    /// <summary>Refuses settings that contradict each other or the node's disk.</summary>
    /// <param name="record">The formation record on the disk; null: none.</param>
    /// <exception cref="ConfigurationException">The setting is named.</exception>
    /// <exception cref="CorruptionException">The record is missing, and there is no other member to get it from.</exception>
    public void Check(ClusterState? record)
    {
        if (record is not null)
        {
            if (KnownClusterId != Guid.Empty && KnownClusterId != record.ClusterId)
                throw new ConfigurationException("DataDirectory",
                    $"{Directory} is of cluster {KnownClusterId} by its identity and of {record.ClusterId} by its formation record. "
                    + "Nothing was changed.");
            if (!string.Equals(record.ClusterName, ClusterName, StringComparison.Ordinal))
                throw new ConfigurationException("DataDirectory",
                    $"{Directory} is of cluster '{record.ClusterName}', not of '{ClusterName}'. Nothing was changed.");
            if (record.FindNode(NodeId) is null)
                throw new ConfigurationException("DataDirectory", $"{Directory} is not of node {NodeId}. Nothing was changed.");
            return;
        }

        if (Members.Count > 0 && Join.Count > 0)
            throw new ConfigurationException("Join",
                "Members and Join are both set. An initial member has Members, a node that joins later has Join.");
        if (Members.Count > 0 && !Members.ContainsKey(NodeId))
            throw new ConfigurationException("Members", $"Members ({string.Join(", ", Members.Keys)}) does not name this node, {NodeId}.");
        if (Link is null && (Members.Count > 1 || Join.Count > 0))
            throw new ConfigurationException("ListenEndPoint",
                $"Node {NodeId} has other members to talk to and no listener. Set ListenEndPoint, or leave Members and Join empty.");
        if (ShardCount is < 1 or > Slot.Count)
            throw new ConfigurationException("ShardCount", $"ShardCount is {ShardCount:N0}; 1 to {Slot.Count:N0} are allowed.");
        int members = Math.Max(1, Members.Count);
        if (Join.Count == 0 && ReplicationFactor is { } factor && (factor < 1 || factor > members))
            throw new ConfigurationException("ReplicationFactor",
                $"ReplicationFactor is {factor}; with {members} initial member(s) 1 to {members} are allowed.");
        if (KnownClusterId != Guid.Empty && Members.Count <= 1)
        {
            throw new CorruptionException(Path.Combine(Directory, MetadataFile.FormationName), 0,
                $"the formation record of cluster {KnownClusterId} is missing, and there is no other member to get it from.");
        }
    }
}
