using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Entries;

/// <summary>
/// The index range of the entries for one follower in a replication round. The entries are read only when they are sent, because a round
/// also computes a range for followers that are down.
/// </summary>
internal readonly struct EntryRange
{
    /// <summary>
    /// The most entries in one append. The limit bounds the cost of sizing a range, which is paid for each follower in every round.
    /// </summary>
    public const int CountMax = 1_024;

    private readonly IReplicaLog? _log;
    private readonly LogIndex _first;

    /// <param name="log">The log that holds the entries.</param>
    /// <param name="first">The index of the first entry.</param>
    /// <param name="count">The number of entries.</param>
    /// <param name="isCapped">Whether a size limit shortened the range, so that another round should follow at once.</param>
    public EntryRange(IReplicaLog log, LogIndex first, int count, bool isCapped)
        : this(log, first, count)
    {
        IsCapped = isCapped;
    }

    private EntryRange(IReplicaLog? log, LogIndex first, int count)
    {
        _log = log;
        _first = first;
        Count = count;
    }

    public static EntryRange Empty => default;

    public int Count { get; }

    public bool IsCapped { get; }

    /// <summary>Whether the entries were compacted and can no longer be read.</summary>
    public bool IsGone => _log is null && Count > 0;

    /// <summary>Creates the range from one entry to another, or the start of it that fits into one append.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The log no longer has the entries.</exception>
    public static EntryRange Of(IReplicaLog log, LogIndex first, LogIndex last, long bytesMax)
    {
        if (first > last)
            return Empty;
        int count = log.CountWithin(first, last, bytesMax, CountMax);
        return new(log, first, count, isCapped: first.Value + count - 1 < last.Value);
    }

    /// <summary>Creates a range of entries that were compacted.</summary>
    public static EntryRange Gone(LogIndex first, LogIndex last) =>
        new(null, first, (int)Math.Min(last.Value - first.Value + 1, int.MaxValue));

    /// <summary>Reads the entries from the log.</summary>
    /// <returns>A lease on the entries, or null if the range is empty or compacted.</returns>
    /// <exception cref="ArgumentOutOfRangeException">The log no longer has the entries.</exception>
    public ReplicaLogLease? Read()
    {
        if (_log is null)
            return null;
        ReplicaLogLease lease = _log.Read(_first, new LogIndex(_first.Value + Count - 1), long.MaxValue);
        Invariant.Require(lease.Entries.Length == Count);
        return lease;
    }
}
