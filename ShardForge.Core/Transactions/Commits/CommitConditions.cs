namespace ShardForge.Transactions.Commits;

/// <summary>What the commit of a SQL transaction depends on, besides its own writes and reads, and how it may run.</summary>
internal readonly record struct CommitConditions
{
    /// <summary>Keys that must not change between the snapshot and the commit, with copies in several shards (R47).</summary>
    public ShardFence? Fence { get; init; }

    /// <summary>Keys that the commit validates from timestamps before the snapshot (R62).</summary>
    public (byte[] Key, Timestamp Moment)[] EarlierReads { get => field ?? []; init; }

    /// <summary>Whether the session holds advisory locks, which must outlast an unknown outcome (R104).</summary>
    public bool HasAdvisoryLocks { get; init; }

    /// <summary>Like <see cref="TransactionOptions.MayUseReserve"/>, for a transaction that knows this only at its commit.</summary>
    public bool MayUseReserve { get; init; }

    /// <summary>Whether row locks may be released before the commit is decided (R95).</summary>
    public bool ReleasesEarly { get; init; }
}
