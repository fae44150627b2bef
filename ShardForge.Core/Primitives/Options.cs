namespace ShardForge;

/// <summary>How a key is read.</summary>
public sealed record ReadOptions
{
    /// <summary>
    /// Reads the state at an earlier moment, within the history window (<see cref="P:ShardForge.ShardForgeConfig.HistoryWindow"/>); null,
    /// the default: reads now. The read sees everything that was acknowledged before that moment by the cluster's clock, and reads of the
    /// same moment always see the same. Not inside a transaction, which reads its snapshot: <see cref="ArgumentException"/>.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">Later than now by the cluster's clock; thrown by the read.</exception>
    /// <exception cref="HistoryGoneException">Before the history that is kept; thrown by the read.</exception>
    public DateTimeOffset? At { get; init; }

    /// <summary>As <see cref="At"/>, by a timestamp of the cluster: everything committed at or below it is seen. Null: now. One of the two
    /// at most, else <see cref="ArgumentException"/> from the read.</summary>
    public Timestamp? AtTimestamp { get; init; }

    /// <summary>
    /// How stale the answer may be; null, the default: not at all. Within this bound a replica on this node answers without asking another
    /// node, where it can; else the leader answers with the present state. The read sees one consistent snapshot with everything that was
    /// acknowledged anywhere in the cluster at least this long before the call. A later read may see an older snapshot than an earlier one,
    /// within the bound. Not together with <see cref="At"/> or <see cref="AtTimestamp"/>, and not inside a transaction, which reads its
    /// snapshot: <see cref="ArgumentException"/>.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">Not above zero, or above 5 minutes; thrown by the read.</exception>
    /// <exception cref="ArgumentException">A moment is given as well; thrown by the read.</exception>
    public TimeSpan? MaxStaleness { get; init; }
}

/// <summary>How a key is written.</summary>
public sealed record WriteOptions
{
    internal static readonly TimeSpan TimeToLiveMax = TimeSpan.FromDays(36_500);

    /// <summary>
    /// How long the value lives, counted from its commit by the cluster's clock and rounded up to milliseconds; null, the default: until it
    /// is deleted or written again. After that time every read sees the key as absent; a read of an earlier moment still sees the value. A
    /// later put without a time to live never expires; a change of the value (<c>AddAsync</c> and the like) keeps the time at which it
    /// expires. For puts only: a delete with it is refused with <see cref="ArgumentException"/>.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">Not above zero, or above 36,500 days; thrown by the write. Nothing was
    /// written.</exception>
    public TimeSpan? TimeToLive { get; init; }

    /// <summary>The time in milliseconds; 0: none is given.</summary>
    internal static long LifeOf(TimeSpan? timeToLive)
    {
        if (timeToLive is not { } life)
            return 0;
        if (life <= TimeSpan.Zero || life > TimeToLiveMax)
            throw new ArgumentOutOfRangeException(nameof(timeToLive), life,
                $"A time to live must be above zero and at most {TimeToLiveMax.TotalDays:N0} days. Nothing was written.");
        return (life.Ticks + TimeSpan.TicksPerMillisecond - 1) / TimeSpan.TicksPerMillisecond;
    }
}

/// <summary>How a range is scanned.</summary>
public sealed record ScanOptions
{
    /// <summary>From the last key to the first. Default false.</summary>
    public bool Reverse { get; init; }

    /// <summary>At most so many entries; 0 gives none; null: all.</summary>
    /// <exception cref="ArgumentOutOfRangeException">Negative; thrown by the scan.</exception>
    public int? Limit { get; init; }

    /// <summary>As of an earlier moment: see <see cref="ReadOptions.At"/>.</summary>
    public DateTimeOffset? At { get; init; }

    /// <summary>As of a timestamp: see <see cref="ReadOptions.AtTimestamp"/>.</summary>
    public Timestamp? AtTimestamp { get; init; }

    /// <summary>How old the snapshot may be at the first move: see <see cref="ReadOptions.MaxStaleness"/>.</summary>
    public TimeSpan? MaxStaleness { get; init; }
}

/// <summary>How a range is watched.</summary>
public sealed record WatchOptions
{
    internal static WatchOptions Default { get; } = new();

    /// <summary>Longest time between two elements of the feed: after so long without a change comes an element that only reports progress.
    /// Default 1 s; 1 ms to 1 hour.</summary>
    /// <exception cref="ArgumentOutOfRangeException">Outside of that; thrown by the call.</exception>
    public TimeSpan ProgressInterval { get; init; } = TimeSpan.FromSeconds(1);

    internal void Validate()
    {
        if (ProgressInterval < TimeSpan.FromMilliseconds(1) || ProgressInterval > TimeSpan.FromHours(1))
            throw new ArgumentOutOfRangeException(nameof(ProgressInterval), ProgressInterval,
                "WatchOptions.ProgressInterval must be from 1 ms to 1 hour.");
    }
}

/// <summary>How far a transaction is isolated from others. Both levels are strict: a transaction sees every one that was committed before
/// it began.</summary>
public enum IsolationLevel
{
    /// <summary>Snapshot isolation: all reads see one snapshot, and of two transactions that write one key the first to commit
    /// wins.</summary>
    Snapshot,

    /// <summary>Serializable: the outcome is as if transactions ran one after the other. What was read is checked at the commit,
    /// too.</summary>
    Serializable,
}

/// <summary>How a transaction runs.</summary>
public sealed record TransactionOptions
{
    internal static TransactionOptions Default { get; } = new();

    /// <summary>Default <see cref="IsolationLevel.Snapshot"/>.</summary>
    public IsolationLevel Isolation { get; init; } = IsolationLevel.Snapshot;

    /// <summary>How often <c>RunInTransactionAsync</c> runs the work at most. Default 10; below 1:
    /// <see cref="ArgumentOutOfRangeException"/> at the call.</summary>
    public int MaxAttempts { get; init; } = 10;

    /// <summary>Time from the begin (of the first attempt) to the commit. Default 10 s; not above zero:
    /// <see cref="ArgumentOutOfRangeException"/> at the call; at most 5 minutes.</summary>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>Reads an earlier moment (see <see cref="ReadOptions.At"/>) instead of now, and may not write:
    /// <see cref="InvalidOperationException"/> from what would. Null: now.</summary>
    public DateTimeOffset? At { get; init; }

    /// <summary>As <see cref="At"/>, by a timestamp: see <see cref="ReadOptions.AtTimestamp"/>. One of the two at most, else
    /// <see cref="ArgumentException"/> at the begin.</summary>
    public Timestamp? AtTimestamp { get; init; }

    /// <summary>
    /// Its calls may take several times as long as others of the node: it waits for rows that somebody keeps locked, and writes thousands at
    /// once.
    /// </summary>
    internal bool IsPatient { get; init; }

    /// <summary>A full disk ends the call at once. It does not pass by itself, and SQL would go on trying for minutes.</summary>
    internal bool FailsOnFullDisk { get => field || IsPatient; init; }

    internal bool IsReadOnly => At is not null || AtTimestamp is not null;

    /// <summary>Longest <see cref="Timeout"/>: well below the horizon for which a commit's result is kept (R18).</summary>
    internal static readonly TimeSpan TimeoutMax = TimeSpan.FromMinutes(5);

    /// <summary>Of those of SQL. One that is older than <see cref="TimeoutMax"/> moves to a new snapshot before it commits (R18).</summary>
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
