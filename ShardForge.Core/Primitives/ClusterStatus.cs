using System.Net;

namespace ShardForge;

/// <summary>An immutable snapshot of the cluster's state, as one node knows it.</summary>
public sealed record ClusterStatus
{
    /// <summary>The node that was asked.</summary>
    public required string NodeId { get; init; }

    /// <summary>The name of the cluster.</summary>
    public required string ClusterName { get; init; }

    /// <summary>
    /// The id of the cluster, or null if the cluster is not formed yet because its initial members have not all connected.
    /// </summary>
    public Guid? ClusterId { get; init; }

    /// <summary>
    /// Whether this node should get clients: it reaches the timestamp oracle, the catalog and every shard that other nodes reach, and
    /// it is neither drained nor being removed. Any other shard without a leader is only listed in <see cref="Problems"/>.
    /// After its start, a storage node is ready only when the replicas that it is to hold have caught up, so the next node may be stopped.
    /// </summary>
    public bool IsReady { get; init; }

    /// <summary>The overall health of the cluster.</summary>
    public ClusterHealth Health { get; init; }

    /// <summary>
    /// The current problems of the whole cluster, each followed by its remedy. Empty while <see cref="Health"/> is
    /// <see cref="ClusterHealth.Healthy"/>. Those of other nodes arrive within about two seconds.
    /// </summary>
    public IReadOnlyList<string> Problems { get; init; } = [];

    /// <summary>The same problems as <see cref="Problems"/>, with their kinds, severities and remedies apart.</summary>
    public IReadOnlyList<HealthProblem> ProblemDetails { get; init; } = [];

    /// <summary>What an administrator should do although nothing is wrong, such as finishing an upgrade. It never affects health.</summary>
    public IReadOnlyList<string> Recommendations { get; init; } = [];

    /// <summary>
    /// The metadata version, which increases with every change of nodes, shards or replicas. The status with the higher version is newer.
    /// </summary>
    public long Version { get; init; }

    /// <summary>
    /// The cluster's feature level. A new cluster has the highest. In an upgraded one it increases when the upgrade is finished, or when a
    /// feature unknown to older library versions is first used; those versions can then no longer join.
    /// </summary>
    public int FeatureLevel { get; init; }

    /// <summary>The nodes of the cluster. Nodes that were removed are not among them.</summary>
    public IReadOnlyList<NodeStatus> Nodes { get; init; } = [];

    /// <summary>
    /// The client nodes, which hold no data and are not among <see cref="Nodes"/>. One that has stopped or failed leaves the list within
    /// seconds, and never affects <see cref="Health"/>.
    /// </summary>
    public IReadOnlyList<NodeStatus> ClientNodes { get; init; } = [];

    /// <summary>
    /// The application's leader services, ordered by name, with the copy that leads each. What other nodes run is known within about two
    /// seconds.
    /// </summary>
    public IReadOnlyList<LeaderServiceStatus> LeaderServices
    {
        get => field ?? [];
        init;
    }

    /// <summary>The shards, in the order of their hash slots.</summary>
    public IReadOnlyList<ShardGroupStatus> Shards { get; init; } = [];

    /// <summary>The Raft group that stores the cluster's metadata (nodes, shards and settings), or null if it is not known yet.</summary>
    public ShardGroupStatus? Metadata { get; init; }

    /// <summary>
    /// The clock skew: how far the cluster's clock, which issues all timestamps, is ahead of this node's (negative if behind). It is
    /// measured every few seconds, and more than 10 seconds is reported in <see cref="Problems"/>.
    /// </summary>
    public TimeSpan ClockOffset { get; init; }

    /// <summary>
    /// The age of the oldest open scan or transaction on this node, or null if none is open. While it is open, no node can garbage-collect
    /// the old versions that it may read.
    /// </summary>
    public TimeSpan? OldestSnapshotAge { get; init; }

    /// <summary>The retention holds of backups and archives, which keep old versions beyond the history window.</summary>
    public IReadOnlyList<HoldStatus> Holds { get; init; } = [];
}

/// <summary>A retention hold: old versions are kept for a long-running or recurring reader, such as a backup.</summary>
/// <param name="Name">The hold's name, such as <c>backup/nightly</c>.</param>
/// <param name="Reason">A description of who needs the hold.</param>
/// <param name="KeepsValues">True if every version since <paramref name="Since"/> is kept, which takes disk space on every node; false if
/// only tombstones are kept, which takes very little.</param>
/// <param name="Since">The time from which history is retained.</param>
/// <param name="Expires">When the hold expires unless it is renewed.</param>
/// <param name="NodeId">The node that took the hold.</param>
public sealed record HoldStatus(string Name, string Reason, bool KeepsValues, DateTimeOffset Since, DateTimeOffset Expires, string NodeId)
{
    /// <summary>
    /// An estimate of the hold's disk space on the reporting node: the bytes written there since <see cref="Since"/> or since the node
    /// started, updated every few seconds. Zero for a hold that keeps no values.
    /// </summary>
    public long Bytes { get; init; }
}

/// <summary>The health of a cluster, from best to worst.</summary>
public enum ClusterHealth
{
    /// <summary>Every shard has a leader, all nodes are connected, and no node reports a problem.</summary>
    Healthy,

    /// <summary>
    /// This node serves, but nodes are missing, a shard has no leader, or something else needs attention: see
    /// <see cref="ClusterStatus.Problems"/>.
    /// </summary>
    Degraded,

    /// <summary>
    /// This node should get no clients: it lacks the timestamp oracle, the catalog or a shard that other nodes reach, or one of its own
    /// replicas has stopped or is catching up.
    /// </summary>
    Unhealthy,
}

/// <summary>A node of the cluster.</summary>
/// <param name="NodeId">The node's id.</param>
/// <param name="EndPoint">The address at which other nodes reach the node, or null for a single node that does not listen.</param>
/// <param name="IsLocal">Whether it is the node that was asked.</param>
/// <param name="IsConnected">Whether the node that was asked is connected to it. True for that node itself.</param>
public sealed record NodeStatus(string NodeId, EndPoint? EndPoint, bool IsLocal, bool IsConnected)
{
    /// <summary>The node's labels, such as its <c>zone</c>.</summary>
    public IReadOnlyDictionary<string, string> Labels { get; init; } = new Dictionary<string, string>();

    /// <summary>Whether the node is drained or being removed. Such a node is not ready.</summary>
    public bool IsDraining { get; init; }

    /// <summary>
    /// The URLs of the node's gateways by protocol, such as <c>TiKV</c>. Those of another node are the last that it has reported, which it
    /// does every second.
    /// </summary>
    public IReadOnlyDictionary<string, string> Gateways { get; init; } = new Dictionary<string, string>();
}

/// <summary>A shard: the keys whose hash falls in one range of slots, replicated on several nodes by a Raft group.</summary>
/// <param name="ShardId">The shard's number. 0 is the metadata group.</param>
/// <param name="FirstSlot">The shard's first hash slot, 0 to 65,535.</param>
/// <param name="LastSlot">The shard's last hash slot, inclusive.</param>
/// <param name="Epoch">A version that increases with each change of the shard's slots or replicas.</param>
/// <param name="LeaderNodeId">The leader, which serves the shard's reads and writes, or null if it is not known.</param>
/// <param name="Term">The Raft term, which increases with each election, or 0 if this node has no replica of the shard.</param>
/// <param name="Replicas">The shard's replicas.</param>
public sealed record ShardGroupStatus(
    int ShardId, int FirstSlot, int LastSlot, long Epoch, string? LeaderNodeId, long Term, IReadOnlyList<ReplicaStatus> Replicas);

/// <summary>A copy of a shard on one node.</summary>
/// <param name="ReplicaId">The replica's id, which is never reused.</param>
/// <param name="NodeId">The node that hosts the replica.</param>
/// <param name="IsLeader">Whether the replica is the leader, as far as the reporting node knows.</param>
/// <param name="Fault">Why the replica has stopped, or null if no fault is known on the reporting node.</param>
public sealed record ReplicaStatus(long ReplicaId, string NodeId, bool IsLeader, string? Fault)
{
    /// <summary>
    /// The approximate number of transaction outcomes that the replica remembers, so that a late message cannot change them. They are kept
    /// for ten minutes, or for the history window if that is longer. Null if the replica is on another node.
    /// </summary>
    public long? TransactionRecords { get; init; }
}
