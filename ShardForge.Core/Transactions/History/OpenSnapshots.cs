namespace ShardForge.Transactions.History;

/// <summary>Tracks the snapshots that are open on this node, which hold back the history limit (R28). Thread-safe.</summary>
/// <remarks>
/// <para>A snapshot is registered at the last known timestamp before its own timestamp is requested. Registrations therefore arrive roughly
/// in ascending order, and the list is kept with the oldest first.</para>
/// <para>Every snapshot expires, because it keeps all later versions from being collected on every node. A forgotten transaction or
/// multi-key read counts only as long as the longest allowed transaction. A scan may last indefinitely while it makes progress; see
/// <see cref="OpenScan"/>. All times are measured on the monotonic clock.</para>
/// </remarks>
internal sealed class OpenSnapshots(TimeProvider timeProvider)
{
    // Longer than any transaction may take.
    private static readonly TimeSpan s_boundedMax = TransactionOptions.TimeoutMax + TimeSpan.FromMinutes(1);

    private readonly Lock _gate = new();
    private readonly LinkedList<Registration> _open = new();

    /// <summary>Returns the timestamp of the oldest open snapshot, or null if none is open.</summary>
    public Timestamp? Oldest()
    {
        lock (_gate)
            return _open.First?.Value.At;
    }

    /// <summary>Registers the snapshot of a transaction or a bounded read, until the registration is disposed.</summary>
    /// <param name="lastKnown">The last oracle timestamp known here.</param>
    /// <param name="at">The timestamp of a historical read, or null for a read of the present.</param>
    public Registration Open(Timestamp lastKnown, Timestamp? at = null) =>
        Add(new Registration(this, at ?? lastKnown, timeProvider.GetTimestamp(), isScan: false));

    /// <summary>
    /// Registers the snapshot of a scan, until the handle is disposed or finalized, or the scan has been idle for
    /// <see cref="OpenScan.IdleMax"/>.
    /// </summary>
    /// <param name="lastKnown">The last oracle timestamp known here.</param>
    /// <param name="at">The timestamp of a historical read, or null for a read of the present.</param>
    public OpenScan OpenScan(Timestamp lastKnown, Timestamp? at) =>
        new(Add(new Registration(this, at ?? lastKnown, timeProvider.GetTimestamp(), isScan: true)));

    /// <summary>Lists the sessions that have a snapshot before a timestamp, each with its oldest one.</summary>
    public List<(ISnapshotOwner Owner, Timestamp At)> FindOwners(Timestamp before)
    {
        lock (_gate)
        {
            return [.. _open.TakeWhile(open => open.At < before).Where(static open => open.Owner is not null)
                .DistinctBy(static open => open.Owner).Select(static open => (open.Owner!, open.At))];
        }
    }

    /// <summary>Releases expired snapshots and reports idle scans. Call this every few seconds.</summary>
    public SnapshotReview Review()
    {
        long now = timeProvider.GetTimestamp();
        int stillCount = 0;
        TimeSpan stillLongest = default;
        Timestamp stillOldest = default;
        lock (_gate)
        {
            for (LinkedListNode<Registration>? node = _open.First, next; node is not null; node = next)
            {
                next = node.Next;
                Registration open = node.Value;
                if (open.HasMoved)
                    (open.HasMoved, open.MovedAt) = (false, now);
                TimeSpan still = timeProvider.GetElapsedTime(open.MovedAt, now);
                if (still > (open.IsScan ? History.OpenScan.IdleMax : s_boundedMax + open.Extension))
                {
                    open.IsGivenUp = true;
                    _open.Remove(node);
                }
                else if (open.IsScan && still > History.OpenScan.IdleWarning)
                {
                    if (stillCount++ == 0)
                        stillOldest = open.At;
                    stillLongest = still > stillLongest ? still : stillLongest;
                }
            }

            TimeSpan? oldestAge = _open.First is { Value: var oldest } ? timeProvider.GetElapsedTime(oldest.OpenedAt, now) : null;
            return new SnapshotReview(oldestAge, stillCount, stillLongest, stillOldest) { OldestOwner = _open.First?.Value.Owner };
        }
    }

    private Registration Add(Registration opened)
    {
        lock (_gate)
        {
            // Insert in order: concurrent callers may arrive out of order, and a historical read belongs nearer the front.
            LinkedListNode<Registration>? after = _open.Last;
            while (after is not null && after.Value.At > opened.At)
                after = after.Previous;
            opened.Node = after is null ? _open.AddFirst(opened) : _open.AddAfter(after, opened);
        }

        return opened;
    }

    internal sealed class Registration : IDisposable
    {
        private readonly OpenSnapshots _owner;
        private volatile bool _hasMoved, _isGivenUp;

        public Registration(OpenSnapshots owner, Timestamp at, long openedAt, bool isScan) =>
            (_owner, At, OpenedAt, MovedAt, IsScan) = (owner, at, openedAt, openedAt, isScan);

        public Timestamp At { get; private set; }

        public long OpenedAt { get; private set; }

        public ISnapshotOwner? Owner { get; set; }

        public bool IsScan { get; }

        /// <summary>How far the transaction's timeout exceeds the usual maximum.</summary>
        public TimeSpan Extension { get; set; }

        /// <summary>
        /// Whether the scan has advanced since the last review. Written without the lock; a missed move costs only a few seconds of the
        /// one-hour limit.
        /// </summary>
        public bool HasMoved { get => _hasMoved; set => _hasMoved = value; }

        /// <summary>Whether the snapshot has expired, so that it holds no history although its owner has not disposed it.</summary>
        public bool IsGivenUp { get => _isGivenUp; set => _isGivenUp = value; }

        /// <summary>When a review last saw progress. Guarded by the owner's lock, as is <see cref="Node"/>.</summary>
        public long MovedAt { get; set; }

        public LinkedListNode<Registration>? Node { get; set; }

        /// <summary>Gives up the versions before a later timestamp. The time at which the snapshot expires stays the same.</summary>
        public void MoveTo(Timestamp later, long openedAt)
        {
            lock (_owner._gate)
            {
                if (Node?.List is null)
                    return;
                _owner._open.Remove(Node);
                (At, OpenedAt) = (later, openedAt);
                _owner.Add(this);
            }
        }

        public void Dispose()
        {
            lock (_owner._gate)
            {
                if (Node?.List is not null)
                    _owner._open.Remove(Node);
            }
        }
    }
}

/// <summary>The result of a review of a node's open snapshots.</summary>
/// <param name="OldestAge">How long the oldest snapshot has been open, or null if none is open.</param>
/// <param name="StillCount">The number of idle scans.</param>
/// <param name="StillLongest">The longest idle time among them.</param>
/// <param name="StillOldest">The oldest snapshot timestamp among them.</param>
internal sealed record SnapshotReview(TimeSpan? OldestAge, int StillCount, TimeSpan StillLongest, Timestamp StillOldest)
{
    /// <summary>The SQL session that has the oldest snapshot, or null if that belongs to none.</summary>
    public ISnapshotOwner? OldestOwner { get; init; }
}
