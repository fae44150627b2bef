namespace ShardForge.Replication.Feed;

/// <summary>Manages a replica's catch-up scans: shares them between watchers, limits how many run, and caches the finished ones.</summary>
/// <remarks>
/// <code>
/// watcher → a finished scan covers its request?  → read a page; any number of readers
///         → a running scan covers it?            → advance that scan, one request at a time
///         → room for another scan?               → start one
///         → otherwise wait briefly, and ask again
/// </code>
/// Any number of watchers make progress, because each scan ends and gives at least one page to the request that finished it before it can
/// be evicted. A slow consumer occupies no scan slot, only evictable memory or a temporary file. <see cref="WalksMax"/> and
/// <see cref="KeptBytesMax"/> bound a replica's memory. Thread-safe.
/// </remarks>
/// <param name="timeProvider">The clock.</param>
/// <param name="newSpill">Creates the file for the scan with a given number, or null if there is no place for such files.</param>
internal sealed class ChangeCatchUps(TimeProvider timeProvider, Func<long, ChangeSpill>? newSpill = null)
{
    /// <summary>The limit on running scans, each of which reads the disk.</summary>
    internal const int WalksMax = 4;

    /// <summary>The memory limit of one scan.</summary>
    private const int RunBytesMax = 4 * 1024 * 1024;

    /// <summary>The memory limit of all finished scans together.</summary>
    private const long KeptBytesMax = 16 * 1024 * 1024;

    /// <summary>How long an unused finished scan is kept, which is longer than a consumer needs for a page.</summary>
    private static readonly TimeSpan s_life = TimeSpan.FromMinutes(1);

    /// <summary>The longest wait within one request, well below the router's attempt timeout.</summary>
    private static readonly TimeSpan s_waitMax = TimeSpan.FromMilliseconds(200);

    private readonly Lock _gate = new();
    private readonly List<Entry> _runs = [];
    private readonly Queue<ChangeCatchUp> _dropped = new();     // whose files are still to be deleted, outside the lock
    private TaskCompletionSource _moved = NewSignal();
    private long _begun;

    private sealed class Entry(ChangeCatchUp run)
    {
        public ChangeCatchUp Run => run;

        /// <summary>The requests that have borrowed the scan: at most one until it is complete. It is not dropped under them.</summary>
        public int Users { get; set; }

        /// <summary>Whether the scan has failed, so that nobody may take it any more.</summary>
        public bool HasFailed { get; set; }

        /// <summary>Whether the scan has finished and is immutable. Set under the lock when its last step returns.</summary>
        public bool IsComplete { get; set; }

        /// <summary>
        /// The end of the scan's window after its latest step. The window may have shrunk to before a watcher's position.
        /// </summary>
        public Timestamp Cut { get; set; } = run.Cut;

        public long Seen { get; set; }

        public HashSet<OperationId> Watchers { get; } = [];
    }

    public int Count
    {
        get
        {
            lock (_gate)
                return _runs.Count;
        }
    }

    /// <summary>The number of scans started so far.</summary>
    public long Begun => Interlocked.Read(ref _begun);

    /// <summary>
    /// Borrows a scan that covers a watcher's request, starting one if needed. Pass it to <see cref="Return"/> afterwards.
    /// </summary>
    /// <returns>The scan, or null if none is available; then call <see cref="WaitAsync"/> and ask again.</returns>
    public ChangeCatchUp? TryTake(
        OperationId watcher, ChangeFilter filter, Timestamp after, Timestamp upTo, bool mayOmit = false, bool tellsReplaced = false)
    {
        lock (_gate)
        {
            long now = timeProvider.GetTimestamp();
            Entry? entry = _runs.Find(entry => IsAlike(entry) && entry.IsComplete && entry.Run.Serves(filter, after))
                ?? _runs.Find(entry => IsAlike(entry) && !entry.IsComplete && after < entry.Cut && entry.Run.Covers(filter, after));
            if (entry is null)
            {
                LeaveLocked(watcher);
                EndSilentLocked(now);
                if (_runs.Count(static entry => !entry.IsComplete) >= WalksMax)
                    return null;
                long number = ++_begun;
                _runs.Add(entry = new Entry(new(filter, after, upTo, RunBytesMax, newSpill is null ? null : () => newSpill(number))
                {
                    MayOmit = mayOmit,
                    TellsReplaced = tellsReplaced,
                }));
            }

            entry.Watchers.Add(watcher);
            entry.Seen = now;
            if (!entry.IsComplete && entry.Users > 0)
                return null;
            entry.Users++;
            return entry.Run;
        }

        bool IsAlike(Entry entry) => !entry.HasFailed && entry.Run.MayOmit == mayOmit && entry.Run.TellsReplaced == tellsReplaced;
    }

    /// <summary>Returns a borrowed scan.</summary>
    /// <param name="run">The scan.</param>
    /// <param name="isWhole">False if a read has failed. The scan is then dropped, since resuming would record versions twice.</param>
    public void Return(ChangeCatchUp run, bool isWhole)
    {
        TaskCompletionSource? moved = null;
        lock (_gate)
        {
            Entry entry = _runs.Find(entry => ReferenceEquals(entry.Run, run))!;
            if (!entry.IsComplete)
                (moved, _moved) = (_moved, NewSignal());
            entry.Users--;
            entry.HasFailed |= !isWhole;
            entry.IsComplete = run.IsComplete;
            entry.Cut = run.Cut;
            entry.Seen = timeProvider.GetTimestamp();
            DropLocked(each => each == entry && (entry.HasFailed || IsUnwanted(entry)));
            if (entry.IsComplete)
                MakeRoomLocked(entry);
        }

        moved?.SetResult();
        DeleteDropped();
    }

    /// <summary>Waits briefly for some scan to advance.</summary>
    public async ValueTask WaitAsync(CancellationToken cancellationToken)
    {
        Task moved;
        lock (_gate)
            moved = _moved.Task;
        try
        {
            await moved.WaitAsync(s_waitMax, timeProvider, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            // The caller asks again anyway, because a slot can become free without a signal.
        }
    }

    /// <summary>Detaches a watcher from its scans, and drops those that nobody else may want.</summary>
    public void End(OperationId watcher)
    {
        lock (_gate)
            LeaveLocked(watcher);
        DeleteDropped();
    }

    public void EndSilent()
    {
        lock (_gate)
            EndSilentLocked(timeProvider.GetTimestamp());
        DeleteDropped();
    }

    /// <summary>Drops all scans, when the replica closes and none is borrowed any more.</summary>
    public void EndAll()
    {
        lock (_gate)
            DropLocked(static _ => true);
        DeleteDropped();
    }

    // A consumer that reconnects in the middle of a large backlog goes on with the same scan.
    private static bool IsUnwanted(Entry entry) =>
        entry.Watchers.Count == 0 && entry is not { IsComplete: true, Run: { IsSpilled: true, IsExhausted: false } };

    private void LeaveLocked(OperationId watcher)
    {
        if (_runs.Count == 0)
            return;
        _runs.ForEach(entry => entry.Watchers.Remove(watcher));
        DropLocked(IsUnwanted);
    }

    // Drops idle scans. An unfinished one that nobody advances would block a slot.
    private void EndSilentLocked(long now) =>
        DropLocked(entry => timeProvider.GetElapsedTime(entry.Seen, now) > (entry.IsComplete ? s_life : ChangeBuffer.WatcherLife));

    private void MakeRoomLocked(Entry newest)
    {
        long bytes = _runs.Sum(static entry => entry.IsComplete ? entry.Run.HeldBytes : 0);
        if (bytes <= KeptBytesMax)
            return;
        foreach (Entry oldest in _runs.Where(entry => entry.IsComplete && entry != newest).OrderBy(static entry => entry.Seen).ToArray())
        {
            bytes -= oldest.Run.HeldBytes;
            if (oldest.Run.IsSpilled)
                oldest.Run.DropReader();
            else
                DropLocked(entry => entry == oldest);
            if (bytes <= KeptBytesMax)
                return;
        }
    }

    private void DropLocked(Predicate<Entry> isDropped)
    {
        foreach (Entry entry in _runs.FindAll(entry => entry.Users == 0 && isDropped(entry)))
        {
            _runs.Remove(entry);
            _dropped.Enqueue(entry.Run);
        }
    }

    private void DeleteDropped()
    {
        while (true)
        {
            ChangeCatchUp? run;
            lock (_gate)
            {
                if (!_dropped.TryDequeue(out run))
                    return;
            }

            run.Dispose();
        }
    }

    private static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);
}
