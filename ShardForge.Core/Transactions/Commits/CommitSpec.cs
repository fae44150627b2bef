using ShardForge.Replication.Protocol;

namespace ShardForge.Transactions.Commits;

/// <summary>Describes one attempt to commit a transaction or batch: what it writes, and what must not have changed.</summary>
internal sealed record CommitSpec
{
    /// <summary>The id of this attempt. A retry gets a new one (R20).</summary>
    public required OperationId Id { get; init; }

    /// <summary>The oracle timestamp of the call's first attempt, which retries keep (R20).</summary>
    public required Timestamp Age { get; init; }

    /// <summary>The snapshot timestamp, or null for a blind batch, which never conflicts.</summary>
    public Timestamp? Start { get; init; }

    /// <summary>A timestamp from before this attempt began, for the horizon check (R18). Not above <see cref="Start"/>.</summary>
    public required Timestamp Known { get; init; }

    /// <inheritdoc cref="PrewriteSpec.KeepsRowLocks"/>
    public bool KeepsRowLocks { get; init; }

    /// <summary>The writes in key order, with each key once. There is at least one.</summary>
    public required WriteRun Writes { get; init; }

    /// <summary>For each write, the timestamp at which its key was read under a lock, or zero if it was not. Empty if no key was.</summary>
    public IReadOnlyList<Timestamp> LockedAt { get; init; } = [];

    /// <summary>See <see cref="WriteRequest.LockLease"/>.</summary>
    public ulong LockLease { get; init; }

    /// <summary>The keys that a serializable transaction read but does not write.</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> ReadKeys { get; init; } = [];

    /// <summary>See <see cref="WriteRequest.ReadSince"/>.</summary>
    public Timestamp[] ReadSince { get; init; } = [];

    /// <summary>The ranges that a serializable transaction scanned.</summary>
    public IReadOnlyList<PlacedRange> ReadRanges { get; init; } = [];

    /// <summary>An optional fence that each shard validates with its own writes. Set only if there are no other reads.</summary>
    public ShardFence? Fence { get; init; }

    /// <summary>See <see cref="TransactionOptions.IsPatient"/>.</summary>
    public bool IsPatient { get; init; }

    /// <summary>See <see cref="ShardWatch.Lost"/>. It is the default token if no shard is watched.</summary>
    public CancellationToken ShardLost { get; init; }

    /// <summary>See <see cref="TransactionOptions.MayUseReserve"/>.</summary>
    public bool MayUseReserve { get; init; }

    /// <summary>See <see cref="ShardRequest.RollbackWaitsMax"/>.</summary>
    public int RollbackWaitsMax { get; init; }

    /// <summary>Whether an earlier attempt with this id was sent and may have been written.</summary>
    public bool IsInDoubt { get; init; }

    /// <summary>Whether the transaction read more than the keys that it writes, so that its reads need validation (R16).</summary>
    public bool HasReads => ReadKeys.Count > 0 || ReadRanges.Count > 0;
}
