using System.Net;

namespace ShardForge;

/// <summary>The state of the cluster, as one node knows it at one moment. It does not change afterwards.</summary>
public sealed record ClusterStatus
{
    /// <summary>The node that was asked.</summary>
    public required string NodeId { get; init; }

    /// <summary>The name of the cluster.</summary>
    public required string ClusterName { get; init; }

    /// <summary>The id of the cluster. Null: the cluster does not exist yet, since its first nodes have not all met.</summary>
    public Guid? ClusterId { get; init; }

    /// <summary>Whether this node knows a leader for every shard, so that all keys can be read and written.</summary>
    public bool IsReady { get; init; }

    /// <summary>How well it goes, in one word.</summary>
    public ClusterHealth Health { get; init; }

    /// <summary>What is wrong, in a sentence each. Empty while <see cref="Health"/> is <see cref="ClusterHealth.Healthy"/>.</summary>
    public IReadOnlyList<string> Problems { get; init; } = [];

    /// <summary>Rises with every change of nodes, shards or replicas. Of two answers, the one with the higher version is newer.</summary>
    public long Version { get; init; }

    /// <summary>
    /// Which features the cluster uses. It rises when a feature is used that older versions of the library do not know; such versions can
    /// then not join any more.
    /// </summary>
    public int FeatureLevel { get; init; }

    /// <summary>The nodes of the cluster. Nodes that were removed are not among them.</summary>
    public IReadOnlyList<NodeStatus> Nodes { get; init; } = [];

    /// <summary>The shards, in the order of their hash slots.</summary>
    public IReadOnlyList<ShardGroupStatus> Shards { get; init; } = [];

    /// <summary>The group of replicas that keeps the cluster's metadata: nodes, shards and settings. Null: not known yet.</summary>
    public ShardGroupStatus? Metadata { get; init; }

    /// <summary>
    /// How far the clock of the cluster, which gives out all timestamps, is ahead of the clock of this node; negative: behind. Measured
    /// every few seconds. More than 10 seconds are reported in <see cref="Problems"/>.
    /// </summary>
    public TimeSpan ClockOffset { get; init; }

    /// <summary>
    /// For how long the oldest scan or transaction on this node has been open. As long as it is, no node can delete old values that it may
    /// still read. Null: none is open.
    /// </summary>
    public TimeSpan? OldestSnapshotAge { get; init; }

    /// <summary>Who keeps old values beyond the history window: backups and archives. Empty: nobody does.</summary>
    public IReadOnlyList<HoldStatus> Holds { get; init; } = [];
}

/// <summary>Old values are kept for somebody who reads them over hours, or comes back for them tomorrow.</summary>
/// <param name="Name">Its name, e.g. <c>backup/nightly</c>.</param>
/// <param name="Reason">For whom it is, in words.</param>
/// <param name="KeepsValues">True: every value since <paramref name="Since"/>, which takes disk space on every node. False: only which keys
/// were deleted, which takes next to none.</param>
/// <param name="Since">From when on.</param>
/// <param name="Expires">It ends then, unless it is renewed.</param>
/// <param name="NodeId">The node that took it.</param>
public sealed record HoldStatus(string Name, string Reason, bool KeepsValues, DateTimeOffset Since, DateTimeOffset Expires, string NodeId)
{
    /// <summary>
    /// An estimate of what it costs the node that tells this: the bytes written there since <see cref="Since"/>, or since the node started,
    /// up to some seconds ago. Zero for a hold that keeps no values.
    /// </summary>
    public long Bytes { get; init; }
}

/// <summary>How well it goes, from best to worst.</summary>
public enum ClusterHealth
{
    /// <summary>Every shard has a leader, and all nodes are connected.</summary>
    Healthy,

    /// <summary>
    /// All keys can be read and written, but nodes are missing, or something else needs a look: see <see cref="ClusterStatus.Problems"/>.
    /// </summary>
    Degraded,

    /// <summary>
    /// Some keys cannot be read or written now, since their shard has no leader that this node knows of; or a replica on this node has
    /// stopped.
    /// </summary>
    Unhealthy,
}

/// <summary>A node of the cluster.</summary>
/// <param name="NodeId">Its id.</param>
/// <param name="EndPoint">The address at which other nodes reach it. Null: it is the only node, and does not listen.</param>
/// <param name="IsLocal">Whether it is the node that was asked.</param>
/// <param name="IsConnected">Whether the node that was asked is connected to it. True for that node itself.</param>
public sealed record NodeStatus(string NodeId, EndPoint? EndPoint, bool IsLocal, bool IsConnected)
{
    /// <summary>What is known of the node, such as its <c>zone</c>.</summary>
    public IReadOnlyDictionary<string, string> Labels { get; init; } = new Dictionary<string, string>();
}

/// <summary>A shard: a part of the data, with replicas on several nodes. It has the keys whose hash is in its range of slots.</summary>
/// <param name="ShardId">Its number. 0 is the group that keeps the cluster's metadata.</param>
/// <param name="FirstSlot">The first of its hash slots, of 0 to 65,535.</param>
/// <param name="LastSlot">The last of its hash slots.</param>
/// <param name="Epoch">Rises with each change of its slots or replicas.</param>
/// <param name="LeaderNodeId">The node that leads it, and so takes its reads and writes. Null: not known.</param>
/// <param name="Term">Rises with each election of a leader. 0: not known, since this node has no replica of the shard.</param>
/// <param name="Replicas">Its replicas.</param>
public sealed record ShardGroupStatus(
    int ShardId, int FirstSlot, int LastSlot, long Epoch, string? LeaderNodeId, long Term, IReadOnlyList<ReplicaStatus> Replicas);

/// <summary>A copy of a shard on one node.</summary>
/// <param name="ReplicaId">Its id, which no other replica ever gets.</param>
/// <param name="NodeId">The node that has it.</param>
/// <param name="IsLeader">Whether it leads, as far as is known.</param>
/// <param name="Fault">Why it has stopped, where that is known here; null while it is well.</param>
public sealed record ReplicaStatus(long ReplicaId, string NodeId, bool IsLeader, string? Fault)
{
    /// <summary>
    /// About how many transactions it remembers the outcome of, so that a message that comes late cannot change it: those of the last ten
    /// minutes, or of the history window where that is longer. Null: the replica is on another node.
    /// </summary>
    public long? TransactionRecords { get; init; }
}
