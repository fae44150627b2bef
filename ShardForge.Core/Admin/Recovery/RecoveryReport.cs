namespace ShardForge.Admin;

/// <summary>What a <see cref="ClusterRecovery"/> brings back, and what it cannot.</summary>
public sealed record RecoveryReport
{
    /// <summary>Whether nothing is known to be missing. The lost nodes may still have had writes that left no trace.</summary>
    public bool IsComplete => Missing.Count == 0;

    /// <summary>Whether every shard is known to have reached <see cref="At"/>, so that nothing comes back without what it read.</summary>
    public bool IsConsistent { get; init; }

    /// <summary>Whether no transaction comes back in part. This also holds if a shard was merely taken for idle.</summary>
    public bool AreTransactionsWhole { get; init; }

    /// <summary>The moment at which all shards are cut. Whatever was committed later is lost.</summary>
    public DateTimeOffset At { get; init; }

    /// <summary>The number of writes after <see cref="At"/> that survive on some shards, and are left out.</summary>
    public long DiscardedWrites { get; init; }

    /// <summary>The shards, in the order of their slots.</summary>
    public IReadOnlyList<RecoveredShard> Shards { get; init; } = [];

    /// <summary>What is missing, such as shards or later writes, one sentence each.</summary>
    public IReadOnlyList<string> Missing { get; init; } = [];

    /// <summary>What could not be confirmed, one sentence each.</summary>
    public IReadOnlyList<string> Warnings { get; init; } = [];
}

/// <summary>The source of one shard in a recovery.</summary>
public sealed record RecoveredShard
{
    /// <summary>The shard's id in the lost cluster.</summary>
    public int Shard { get; init; }

    /// <summary>The shard's hash slots.</summary>
    public SlotSpan Slots { get; init; }

    /// <summary>The node with the most advanced surviving replica, or null if the shard is missing.</summary>
    public string? Node { get; init; }

    /// <summary>How much of the shard's log that replica is known to have.</summary>
    public RecoveredShardState State { get; init; }

    /// <summary>The latest time that the replica is known to have reached, or null if there is none.</summary>
    public DateTimeOffset? Reached { get; init; }
}

/// <summary>How much of a shard's log has survived.</summary>
public enum RecoveredShardState
{
    /// <summary>No replica has survived.</summary>
    Missing,

    /// <summary>The replica lacks writes that other shards have traces of, or it was silent while they were written.</summary>
    Behind,

    /// <summary>Nothing suggests that the replica lacks a write, but the lost nodes could have committed some without it.</summary>
    Unconfirmed,

    /// <summary>Every majority of the shard's replicas includes a survivor, so every committed write is there.</summary>
    Complete,
}
