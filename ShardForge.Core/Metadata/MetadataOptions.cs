using System.Net;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;

namespace ShardForge.Metadata;

/// <summary>The options of a <see cref="MetadataService"/>.</summary>
internal sealed record MetadataOptions
{
    public required string NodeId { get; init; }

    public required string ClusterName { get; init; }

    /// <summary>The random id of the data directory (R38), which must be durable before the service starts.</summary>
    public required Guid InstanceId { get; init; }

    /// <summary>How many times the data directory was opened, including this run (R38).</summary>
    public required ulong OpenCounter { get; init; }

    /// <summary>The random id of this run (R38).</summary>
    public ulong Run { get; init; }

    /// <summary>
    /// Returns the durable end of the node log, counted over the life of the directory (R38). The value is read at startup and at each
    /// segment roll.
    /// </summary>
    public Func<ulong> LogEnd { get; init; } = static () => 0;

    /// <summary>Whether the link to a node is neither open nor known to be down.</summary>
    public Func<NodeInfo, bool> IsBeingDialled { get; init; } = static _ => false;

    /// <summary>The cluster id in the node's identity file, or empty if there is none yet.</summary>
    public Guid KnownClusterId { get; init; }

    /// <summary>The initial members with their addresses, including this node. This is empty for a single or joining node.</summary>
    public IReadOnlyDictionary<string, EndPoint> Members { get; init; } = new Dictionary<string, EndPoint>(StringComparer.Ordinal);

    /// <summary>The addresses of running members, whose cluster an empty node joins. <see cref="Members"/> must then be empty.</summary>
    public IReadOnlyList<EndPoint> Join { get; init; } = [];

    /// <summary>The list of storage nodes, with which an empty node forms or joins a cluster in place of the two options above.</summary>
    public NodeRole Role { get; init; } = NodeRole.WithoutList;

    /// <summary>
    /// For an empty node that would form a cluster alone, the nodes that have dialled it as a member of theirs, which it then joins (R139).
    /// With null, the node forms at once.
    /// </summary>
    public Task<IReadOnlyList<EndPoint>>? FormerPeers { get; init; }

    /// <summary>Whether the node encrypts its files.</summary>
    public bool IsEncrypted { get; init; }

    /// <summary>The members that the node knew before it emptied its obsolete directory. It joins their cluster (R139).</summary>
    public IReadOnlyList<EndPoint> FormerMembers { get; init; } = [];

    /// <summary>
    /// Tells from the stored state and the formation record whether a member must wait for <see cref="MetadataService.Resume"/> (R162).
    /// </summary>
    public Func<ClusterState, ClusterState, bool>? IsInDoubt { get; init; }

    /// <summary>The refusal as an old copy that the directory remembers from an earlier run, if any (R38).</summary>
    public ConfigurationException? EarlierRefusal { get; init; }

    /// <summary>Stores the message for <see cref="EarlierRefusal"/>, and blocks until it is durable or the disk has failed.</summary>
    public Action<string>? RememberRefusal { get; init; }

    /// <summary>Whether the groups' leaders carry out placement steps, without which no replica can be taken out of its group.</summary>
    public bool RunsPlacement { get; init; }

    /// <summary>Waits until the handshakes that are in progress have ended. It is null for a node without a network.</summary>
    public Func<CancellationToken, Task>? WaitForHandshakes { get; init; }

    /// <summary>The number of nodes that form a new cluster with these options.</summary>
    public int FounderCount => Math.Max(1, Role.Own is null ? Members.Count : Role.List.Count);

    /// <summary>Additional addresses at which an existing member looks for peers that have moved.</summary>
    public IReadOnlyList<EndPoint> Seeds { get; init; } = [];

    /// <summary>
    /// This node's advertised address, with the port resolved. An initial member uses its entry in <see cref="Members"/> instead.
    /// </summary>
    public AdvertisedAddress Own { get; init; } = new(null);

    /// <summary>The number of shards, used only when the cluster is formed.</summary>
    public int ShardCount { get; init; } = 8;

    /// <summary>The replication factor at formation. Null means 3, or the number of members if that is less.</summary>
    public int? ReplicationFactor { get; init; }

    /// <summary>The partition rule, used only when the cluster is formed.</summary>
    public PartitionRule PartitionRule { get; init; } = PartitionRule.WholeKey;

    /// <summary>The history window at formation.</summary>
    public TimeSpan HistoryWindow { get; init; } = TimeSpan.FromMinutes(10);

    /// <summary>The random id that the cluster gets if this node forms it.</summary>
    public required Guid NewClusterId { get; init; }

    /// <summary>The node's data directory on <see cref="FileSystem"/>.</summary>
    public required string Directory { get; init; }

    public required IFileSystem FileSystem { get; init; }

    /// <summary>The link to the other nodes, or null if there are none.</summary>
    public IMetadataLink? Link { get; init; }

    /// <summary>The link for inquiries, which a node without a listener has too.</summary>
    public IMetadataLink? InquiryLink { get => field ?? Link; init; }

    /// <summary>
    /// For a client node, fetches the cluster's state in place of forming or joining, and reports why an address has not given it yet.
    /// </summary>
    public Func<Action<EndPoint, string>, CancellationToken, Task<ClusterState>>? EnterAsClient { get; init; }

    /// <summary>
    /// Returns the oldest snapshot that is open on this node, or null (R28). A new snapshot must be registered with the last known
    /// timestamp before it asks the oracle for its own.
    /// </summary>
    public Func<Timestamp?> OldestOpenSnapshot { get; init; } = static () => null;

    /// <summary>The oracle's clock. Retry delays use real time, so that a frozen test clock blocks nothing.</summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    public ILogger Logger { get; init; } = NullLogger.Instance;

    /// <summary>Lists the service's loops, and the moves and splits that this node carries out.</summary>
    public BackgroundTasks Tasks { get; init; } = new(TimeProvider.System);

    /// <summary>Tells whether the node is overloaded, so that work which can wait should slow down.</summary>
    public Func<bool> IsBusy { get; init; } = static () => false;

    /// <summary>The feature level that this build supports. Only upgrade tests lower it.</summary>
    public int SupportedFeatureLevel { get; init; } = FeatureLevels.Supported;

    /// <summary>The feature level of a cluster that this node forms, if all its founders support it.</summary>
    public int InitialFeatureLevel { get; init; } = FeatureLevels.Supported;

    /// <summary>Throws if the options contradict each other or the node's data directory.</summary>
    /// <param name="record">The formation record on disk, or null.</param>
    /// <exception cref="ConfigurationException">An option is invalid. The exception names it.</exception>
    /// <exception cref="CorruptionException">The record is missing, and there is no other member to get it from.</exception>
    public void Check(ClusterState? record)
    {
        if (record is not null)
        {
            if (KnownClusterId != Guid.Empty && KnownClusterId != record.ClusterId)
                throw new ConfigurationException("DataDirectory",
                    $"{Directory} has cluster {KnownClusterId} in its identity file, but {record.ClusterId} in its formation record. "
                    + "Nothing was changed.");
            if (!string.Equals(record.ClusterName, ClusterName, StringComparison.Ordinal))
                throw new ConfigurationException("DataDirectory",
                    $"{Directory} belongs to cluster '{record.ClusterName}', not to '{ClusterName}'. Nothing was changed.");
            if (record.FindNode(NodeId) is null)
                throw new ConfigurationException("DataDirectory", $"{Directory} does not belong to node {NodeId}. Nothing was changed.");
            return;
        }

        CheckMembers(NodeId, Members, Join);
        if (Link is null && (Members.Count > 1 || Join.Count > 0))
            throw new ConfigurationException("ListenEndPoint",
                $"Node {NodeId} has other members to talk to and no listener. Set ListenEndPoint, or leave Members and Join empty.");
        if (ShardCount is < 1 or > Slot.Count)
            throw new ConfigurationException("ShardCount", $"ShardCount is {ShardCount:N0}; 1 to {Slot.Count:N0} are allowed.");
        int members = FounderCount;
        if (Join.Count == 0 && FormerMembers.Count == 0 && ReplicationFactor is { } factor && (factor < 1 || factor > members))
            throw new ConfigurationException("ReplicationFactor",
                $"ReplicationFactor is {factor}; with {members} initial member(s) 1 to {members} are allowed.");
        if (KnownClusterId != Guid.Empty && members == 1)
        {
            throw new CorruptionException(Path.Combine(Directory, MetadataFile.FormationName), 0,
                $"the formation record of cluster {KnownClusterId} is missing, and there is no other member to get it from.");
        }
    }

    /// <exception cref="ConfigurationException">The initial members do not fit the node's id or its addresses to join.</exception>
    public static void CheckMembers(string nodeId, IReadOnlyDictionary<string, EndPoint> members, IReadOnlyList<EndPoint> join)
    {
        if (members.Count > 0 && !members.ContainsKey(nodeId))
            throw new ConfigurationException("Members", $"Members does not have this node, '{nodeId}'; it has "
                + $"{string.Join(", ", members.Keys.Take(8))}. Nothing was opened or changed.");
        if (members.Count > 0 && join.Count > 0)
            throw new ConfigurationException("Join", "Join and Members are both given; an initial member has Members, a node that joins "
                + "has Join. Nothing was opened or changed.");
    }
}
