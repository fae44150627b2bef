using System.Text.Json.Serialization;
using ShardForge.Storage;

namespace ShardForge.Admin;

/// <summary>The data directory of a stopped node.</summary>
public sealed record StoppedNodeOverview
{
    /// <summary>The id of the node that owns the directory.</summary>
    public required string Node { get; init; }

    /// <summary>The name of the node's cluster.</summary>
    public required string Cluster { get; init; }

    /// <summary>The id of the node's cluster, or null if the cluster was never formed.</summary>
    public Guid? ClusterId { get; init; }

    /// <summary>The storage engine that wrote the data.</summary>
    public required string Engine { get; init; }

    /// <summary>Whether the node has a key for encryption at rest. Files from before that key stay plain until a purge.</summary>
    public bool IsEncrypted { get; init; }

    /// <summary>The directory of the node's write-ahead log, or null if the log is in the data directory.</summary>
    public string? LogDirectory { get; init; }

    /// <summary>The directories of the node's replicas, or an empty list if it keeps them all in the data directory.</summary>
    public IReadOnlyList<string> ShardDirectories
    {
        get => field ?? [];
        init;
    }

    /// <summary>How many times the node has been started.</summary>
    public long Starts { get; init; }

    /// <summary>The cluster's feature level, as the node last knew it.</summary>
    public int FeatureLevel { get; init; }

    /// <summary>The cluster's members, as the node last knew them.</summary>
    public IReadOnlyList<string> Nodes { get; init; } = [];

    /// <summary>The partition rule, which determines the shard of each key.</summary>
    [JsonIgnore]
    public PartitionRule PartitionRule { get; init; } = PartitionRule.WholeKey;

    /// <summary>The shard replicas in the directory.</summary>
    public IReadOnlyList<StoppedReplica> Replicas { get; init; } = [];
}

/// <summary>A replica of a stopped node.</summary>
public sealed record StoppedReplica
{
    /// <summary>The shard.</summary>
    public int Shard { get; init; }

    /// <summary>The shard's range of hash slots.</summary>
    public SlotSpan Slots { get; init; }

    /// <summary>The index of the last entry in the replica's Raft log.</summary>
    public long LastEntry { get; init; }

    /// <summary>The number of log entries that are not yet in the engine's files, which startup would replay.</summary>
    public long EntriesToApply { get; init; }

    /// <summary>The size of the replica's files, in bytes.</summary>
    public long Bytes { get; init; }

    /// <summary>Keys that are locked by transactions whose outcome only the running cluster can tell.</summary>
    public int Locks { get; init; }
}

/// <summary>A version of a key.</summary>
public sealed record KeyVersion
{
    /// <summary>The commit timestamp.</summary>
    public Timestamp Timestamp { get; init; }

    /// <summary>The value, or null if this version is a tombstone.</summary>
    public byte[]? Value { get; init; }

    /// <summary>When the value expires, or null if it never does.</summary>
    public DateTimeOffset? ExpiresAt { get; init; }
}

/// <summary>An entry of a shard's log.</summary>
public sealed record LogEntryOverview
{
    /// <summary>The entry's index in the Raft log.</summary>
    public long Index { get; init; }

    /// <summary>The term of the leader that wrote it.</summary>
    public long Term { get; init; }

    /// <summary>A description of the entry's commands.</summary>
    public required string Content { get; init; }

    /// <summary>The closed timestamp: later entries write nothing at or before this time. Null if the entry carries none.</summary>
    public DateTimeOffset? ClosedAt { get; init; }

    /// <summary>The size of the entry's payload, in bytes.</summary>
    public int Bytes { get; init; }
}

/// <summary>The result of repairing a data directory.</summary>
public sealed record DataRepair
{
    /// <summary>The corruption that was found. All other data was copied.</summary>
    public IReadOnlyList<StorageDamage> Damage { get; init; } = [];

    /// <summary>The number of intact replicas, which were copied unchanged.</summary>
    public int ReplicasCopied { get; init; }

    /// <summary>The number of corrupt replicas, from which the intact data was salvaged.</summary>
    public int ReplicasRepaired { get; init; }

    /// <summary>The number of entries salvaged from corrupt replicas, including tombstones.</summary>
    public long EntriesSaved { get; init; }
}
