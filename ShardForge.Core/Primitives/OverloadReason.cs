namespace ShardForge;

/// <summary>Which queue or limit refused a call with <see cref="OverloadedException"/>.</summary>
public enum OverloadReason : byte
{
    /// <summary>The reason is unknown, because the error came from an older node or was created by application code.</summary>
    Unspecified = 0,

    /// <summary>This node has more work than it can do in time, and has not admitted the call. Retry after a pause.</summary>
    NodeCalls = 1,

    /// <summary>Too many writes of one shard are waiting to be committed: <see cref="Limits.ProposalBytesMax"/>.</summary>
    ShardWrites = 2,

    /// <summary>One shard has too many pessimistic locks: <see cref="Limits.ShardLocksMax"/>.</summary>
    ShardLocks = 3,

    /// <summary>
    /// Too many requests or bytes are queued for one node: <see cref="Limits.PeerRequestsMax"/>, <see cref="Limits.PeerQueueBytesMax"/>.
    /// </summary>
    PeerQueue = 4,

    /// <summary>A node's disk is full. Deletes are still accepted for a while.</summary>
    DiskFull = 5,

    /// <summary>A storage engine has a full queue or too many readers.</summary>
    StorageEngine = 6,

    /// <summary>This node's open transactions hold their whole share of its memory budget (<c>ShardForgeConfig.MemoryBytes</c>).</summary>
    Memory = 7,
}
