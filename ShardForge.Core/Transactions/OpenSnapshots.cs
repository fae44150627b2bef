namespace ShardForge.Transactions;

/// <summary>The snapshots that are open on this node, for the limit of history (R28). Threads: safe for concurrent use.</summary>
/// <remarks>
/// A snapshot is registered with the last known timestamp before its own is asked for, so they come in ascending order and the first of the
/// list is the oldest.
/// <para>Each has an end, since what it holds is every version that is written after it, on every node. A transaction or a read of many
/// keys ends by itself; should one be forgotten, it counts no longer than any may take. A scan lasts as long as its reader likes, but not
/// as long as nobody reads: see <see cref="OpenScan"/>. All of it is counted on the monotonic clock.</para></remarks>
internal sealed class OpenSnapshots(TimeProvider timeProvider)
{
    // Longer than any transaction may take.
    private static readonly TimeSpan s_boundedMax = TransactionOptions.TimeoutMax + TimeSpan.FromMinutes(1);

    private readonly Lock _gate = new();
    private readonly LinkedList<Registration> _open = new();

    /// <summary>The oldest one; null: none is open.</summary>
    public Timestamp? Oldest()
    {
        lock (_gate)
            return _open.First?.Value.At;
    }

    /// <summary>Registers one that ends by itself, soon; disposed, it is closed.</summary>
    /// <param name="lastKnown">The last timestamp known here.</param>
    /// <param name="at">What it reads, where that is earlier; null: now.</param>
    public Registration Open(Timestamp lastKnown, Timestamp? at = null) =>
        Add(new Registration(this, at ?? lastKnown, timeProvider.GetTimestamp(), isScan: false));

    /// <summary>
    /// Registers that of a scan. It is closed when it is disposed, when its reader has stood still for <see cref="OpenScan.StillMax"/>, and
    /// when nobody has it any more.
    /// </summary>
    /// <param name="lastKnown">The last timestamp known here.</param>
    /// <param name="at">What it reads, where that is earlier; null: now.</param>
    public OpenScan OpenScan(Timestamp lastKnown, Timestamp? at) =>
        new(Add(new Registration(this, at ?? lastKnown, timeProvider.GetTimestamp(), isScan: true)));

    /// <summary>Closes what has had its time, and looks who stands still. To be called every few seconds.</summary>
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
                if (still > (open.IsScan ? Transactions.OpenScan.StillMax : s_boundedMax + open.Extension))
                {
                    open.IsGivenUp = true;
                    _open.Remove(node);
                }
                else if (open.IsScan && still > Transactions.OpenScan.StillNoted)
                {
                    if (stillCount++ == 0)
                        stillOldest = open.At;
                    stillLongest = still > stillLongest ? still : stillLongest;
                }
            }

            TimeSpan? oldestAge = _open.First is { Value: var oldest } ? timeProvider.GetElapsedTime(oldest.OpenedAt, now) : null;
            return new SnapshotReview(oldestAge, stillCount, stillLongest, stillOldest);
        }
    }

    private Registration Add(Registration opened)
    {
        lock (_gate)
        {
            // Two that read the last known timestamp side by side may come the other way round; one of an earlier moment goes further to
            // the front.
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

        public Timestamp At { get; }

        public long OpenedAt { get; }

        public bool IsScan { get; }

        /// <summary>How much longer than others its transaction may take.</summary>
        public TimeSpan Extension { get; set; }

        /// <summary>
        /// Since the last review. Written by the reader without the lock: a move that a review misses costs a few seconds of an hour.
        /// </summary>
        public bool HasMoved { get => _hasMoved; set => _hasMoved = value; }

        /// <summary>It holds nothing any more, although it is open.</summary>
        public bool IsGivenUp { get => _isGivenUp; set => _isGivenUp = value; }

        /// <summary>Under the lock, as <see cref="Node"/>.</summary>
        public long MovedAt { get; set; }

        public LinkedListNode<Registration>? Node { get; set; }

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

/// <summary>What a look at the open snapshots of a node has found.</summary>
/// <param name="OldestAge">How long the oldest one has been open; null: none is.</param>
/// <param name="StillCount">Scans whose readers stand still.</param>
/// <param name="StillLongest">For how long at most.</param>
/// <param name="StillOldest">From when on versions are kept for them.</param>
internal sealed record SnapshotReview(TimeSpan? OldestAge, int StillCount, TimeSpan StillLongest, Timestamp StillOldest);
