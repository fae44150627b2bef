namespace ShardForge;

/// <summary>Options for a read.</summary>
public sealed record ReadOptions
{
    /// <summary>
    /// A past time to read at (a time-travel read) within the history window (<see cref="P:ShardForge.ShardForgeConfig.HistoryWindow"/>),
    /// or null, the default, for the latest state. The read sees everything acknowledged before that time by the cluster's clock, and is
    /// repeatable. Inside a transaction it causes an <see cref="ArgumentException"/>.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">Thrown by the read if the time is in the future by the cluster's clock.</exception>
    /// <exception cref="HistoryGoneException">Thrown by the read if the time is older than the retained history.</exception>
    public DateTimeOffset? At { get; init; }

    /// <summary>
    /// Like <see cref="At"/>, but by cluster timestamp: the read sees everything committed at or before it. Null, the default, reads the
    /// latest state. If both are set, the read throws <see cref="ArgumentException"/>.
    /// </summary>
    public Timestamp? AtTimestamp { get; init; }

    /// <summary>
    /// Allows a follower read with bounded staleness; null, the default, requires the latest state. A replica on this node answers locally
    /// if it is fresh enough; otherwise the leader answers. The read sees one consistent snapshot with everything acknowledged in the
    /// cluster at least this long before the call. Within the bound, a later read may see an older snapshot than an earlier one. Using it
    /// with <see cref="At"/> or <see cref="AtTimestamp"/>, or inside a transaction, causes an <see cref="ArgumentException"/>.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">Thrown by the read unless the value is above zero and at most 5 minutes.</exception>
    /// <exception cref="ArgumentException">Thrown by the read if a time or timestamp is also set.</exception>
    public TimeSpan? MaxStaleness { get; init; }
}

/// <summary>Options for a write.</summary>
public sealed record WriteOptions
{
    internal static readonly TimeSpan TimeToLiveMax = TimeSpan.FromDays(36_500);

    /// <summary>
    /// The time to live (TTL) of the value, counted from its commit by the cluster's clock and rounded up to milliseconds, or null, the
    /// default, for no expiry. Once it expires, reads see the key as absent; a historical read still sees the value. A later put without a
    /// TTL never expires, while <c>AddAsync</c> and similar updates keep the expiry time. A delete with a TTL is rejected with
    /// <see cref="ArgumentException"/>.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">Thrown by the write unless the value is above zero and at most 36,500 days. Nothing
    /// was written.</exception>
    public TimeSpan? TimeToLive { get; init; }

    /// <summary>Validates a TTL and converts it to milliseconds, or returns 0 if there is none.</summary>
    internal static long ToTtlMilliseconds(TimeSpan? timeToLive)
    {
        if (timeToLive is not { } life)
            return 0;
        if (life <= TimeSpan.Zero || life > TimeToLiveMax)
            throw new ArgumentOutOfRangeException(nameof(timeToLive), life,
                $"A time to live must be above zero and at most {TimeToLiveMax.TotalDays:N0} days. Nothing was written.");
        return (life.Ticks + TimeSpan.TicksPerMillisecond - 1) / TimeSpan.TicksPerMillisecond;
    }
}

/// <summary>Options for a scan.</summary>
public sealed record ScanOptions
{
    /// <summary>Whether to scan in descending key order. Default false.</summary>
    public bool Reverse { get; init; }

    /// <summary>The most entries to return, which may be 0, or null, the default, for all.</summary>
    /// <exception cref="ArgumentOutOfRangeException">Thrown by the scan if the value is negative.</exception>
    public int? Limit { get; init; }

    /// <summary>A past time to scan at. See <see cref="ReadOptions.At"/>.</summary>
    public DateTimeOffset? At { get; init; }

    /// <summary>A cluster timestamp to scan at. See <see cref="ReadOptions.AtTimestamp"/>.</summary>
    public Timestamp? AtTimestamp { get; init; }

    /// <summary>How stale the snapshot may be when enumeration starts. See <see cref="ReadOptions.MaxStaleness"/>.</summary>
    public TimeSpan? MaxStaleness { get; init; }

    /// <summary>Whether a SQL statement changes or locks the rows. If they are many, they are not added to the block cache.</summary>
    internal bool IsForChange { get; init; }

    /// <summary>Whether the rows are read once, for statistics, so that none of them is added to the block cache.</summary>
    internal bool BypassesCache { get; init; }
}

/// <summary>Options for watching the change feed.</summary>
public sealed record WatchOptions
{
    internal static WatchOptions Default { get; } = new();

    /// <summary>
    /// The heartbeat interval: after this long without a change, the feed delivers an element that only reports progress. From 1 ms to 1
    /// hour; default 1 s.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">Thrown by the watch if the value is out of range.</exception>
    public TimeSpan ProgressInterval { get; init; } = TimeSpan.FromSeconds(1);

    internal FeedDemand? Demand { get; init; }

    /// <summary>Whether the consumer has a use for <see cref="KeyChange.Replaces"/>, which costs the shards some reads.</summary>
    internal bool WantsReplaced { get; init; }

    internal void Validate()
    {
        if (ProgressInterval < TimeSpan.FromMilliseconds(1) || ProgressInterval > TimeSpan.FromHours(1))
            throw new ArgumentOutOfRangeException(nameof(ProgressInterval), ProgressInterval,
                "WatchOptions.ProgressInterval must be from 1 ms to 1 hour.");
    }
}

/// <summary>
/// The isolation level of a key-value transaction. Both levels are strict: a transaction sees every transaction that committed before it
/// began.
/// </summary>
public enum IsolationLevel
{
    /// <summary>Snapshot isolation: all reads see one snapshot, and of two transactions that write one key the first to commit
    /// wins.</summary>
    Snapshot,

    /// <summary>
    /// Serializable: the outcome is as if transactions ran one after the other. Reads are validated at commit as well as writes.
    /// </summary>
    Serializable,
}

/// <summary>Options for a transaction.</summary>
public sealed record TransactionOptions
{
    internal static TransactionOptions Default { get; } = new();

    /// <summary>The isolation level. Default <see cref="IsolationLevel.Snapshot"/>.</summary>
    public IsolationLevel Isolation { get; init; } = IsolationLevel.Snapshot;

    /// <summary>
    /// The most attempts that <c>RunInTransactionAsync</c> makes, including the first. Default 10. A value below 1 causes an
    /// <see cref="ArgumentOutOfRangeException"/>.
    /// </summary>
    public int MaxAttempts { get; init; } = 10;

    /// <summary>
    /// The time allowed from the start of the first attempt to the commit. Default 10 s. It must be above zero and at most 5 minutes, or
    /// the call throws <see cref="ArgumentOutOfRangeException"/>.
    /// </summary>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>
    /// A past time to read at (see <see cref="ReadOptions.At"/>), or null, the default, for the latest state. Such a transaction is
    /// read-only: a write throws <see cref="InvalidOperationException"/>.
    /// </summary>
    public DateTimeOffset? At { get; init; }

    /// <summary>
    /// Like <see cref="At"/>, but by timestamp (see <see cref="ReadOptions.AtTimestamp"/>). If both are set, beginning the transaction
    /// throws <see cref="ArgumentException"/>.
    /// </summary>
    public Timestamp? AtTimestamp { get; init; }

    /// <summary>
    /// Whether the transaction's calls get several times the usual operation timeout. SQL needs this, because it waits for row locks and
    /// writes thousands of rows at once.
    /// </summary>
    internal bool IsPatient { get; init; }

    /// <summary>How long a request may wait if earlier attempts of its call have waited already (R118), and otherwise null.</summary>
    internal TimeSpan? WaitLeft { get; init; }

    /// <summary>
    /// Whether a full disk fails the call immediately. The condition does not clear by itself, and SQL would otherwise retry for minutes.
    /// </summary>
    internal bool FailsOnFullDisk { get => field || IsPatient; init; }

    /// <summary>Whether the transaction is a small step of dropping data, which a full disk admits like a delete (R34).</summary>
    internal bool MayUseReserve { get; init; }

    internal bool IsReadOnly => At is not null || AtTimestamp is not null;

    /// <summary>The longest <see cref="Timeout"/>, which is well below the time for which a commit's outcome is remembered (R18).</summary>
    internal static readonly TimeSpan TimeoutMax = TimeSpan.FromMinutes(5);

    /// <summary>
    /// The longest timeout of a SQL transaction. If it is older than <see cref="TimeoutMax"/>, it moves to a new snapshot before it commits
    /// (R18).
    /// </summary>
    internal static readonly TimeSpan PatientTimeoutMax = TimeSpan.FromHours(24);

    internal void Validate()
    {
        if (Isolation is not (IsolationLevel.Snapshot or IsolationLevel.Serializable))
            throw new ArgumentOutOfRangeException(nameof(Isolation), Isolation,
                "TransactionOptions.Isolation must be Snapshot or Serializable.");
        if (At is not null && AtTimestamp is not null)
            throw new ArgumentException("TransactionOptions.At and TransactionOptions.AtTimestamp are both given.", nameof(AtTimestamp));
        if (MaxAttempts < 1)
            throw new ArgumentOutOfRangeException(nameof(MaxAttempts), MaxAttempts, "TransactionOptions.MaxAttempts must be at least 1.");
        if (Timeout <= TimeSpan.Zero || Timeout > (IsPatient ? PatientTimeoutMax : TimeoutMax))
            throw new ArgumentOutOfRangeException(nameof(Timeout), Timeout,
                $"TransactionOptions.Timeout must be above zero and at most {TimeoutMax}.");
    }
}
