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
/// be evicted. A slow consumer occupies no scan slot, only evictable memory. <see cref="WalksMax"/> and <see cref="KeptBytesMax"/> bound a
/// replica's memory. Thread-safe.
/// </remarks>
internal sealed class ChangeCatchUps(TimeProvider timeProvider)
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
    private TaskCompletionSource _moved = NewSignal();
    private long _begun;

    private sealed class Entry(ChangeCatchUp run)
    {
        public ChangeCatchUp Run => run;

        /// <summary>Whether a request is advancing the scan. Until it returns, nobody else may touch the scan.</summary>
        public bool IsWalking { get; set; }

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
    public ChangeCatchUp? TryTake(OperationId watcher, ChangeFilter filter, Timestamp after, Timestamp upTo, bool mayOmit = false)
    {
        lock (_gate)
        {
            long now = timeProvider.GetTimestamp();
            Entry? entry = _runs.Find(entry => entry.IsComplete && entry.Run.MayOmit == mayOmit && entry.Run.Serves(filter, after))
                ?? _runs.Find(entry => !entry.IsComplete && entry.Run.MayOmit == mayOmit && after < entry.Cut
                    && entry.Run.Covers(filter, after));
            if (entry is null)
            {
                LeaveLocked(watcher);
                EndSilentLocked(now);
                if (_runs.Count(static entry => !entry.IsComplete) >= WalksMax)
                    return null;
                _runs.Add(entry = new Entry(new ChangeCatchUp(filter, after, upTo, RunBytesMax, mayOmit)));
                _begun++;
            }

            entry.Watchers.Add(watcher);
            entry.Seen = now;
            if (entry.IsWalking)
                return null;
            entry.IsWalking = !entry.IsComplete;
            return entry.Run;
        }
    }

    /// <summary>Returns a borrowed scan.</summary>
    /// <param name="run">The scan.</param>
    /// <param name="isWhole">False if the engine failed during the step. The scan is then dropped, since resuming would record versions
    /// twice.</param>
    public void Return(ChangeCatchUp run, bool isWhole)
    {
        TaskCompletionSource moved;
        lock (_gate)
        {
            // The scan is already complete, or was removed because its watchers have ended.
            if (_runs.Find(entry => ReferenceEquals(entry.Run, run)) is not { IsComplete: false } entry)
                return;
            entry.IsWalking = false;
            entry.IsComplete = isWhole && run.IsComplete;
            entry.Cut = run.Cut;
            if (!isWhole)
                _runs.Remove(entry);
            entry.Seen = timeProvider.GetTimestamp();
            if (entry.IsComplete)
                MakeRoomLocked(entry);
            moved = _moved;
            _moved = NewSignal();
        }

        moved.SetResult();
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

    /// <summary>Detaches a watcher from its scans, and drops those that have no other watcher.</summary>
    public void End(OperationId watcher)
    {
        lock (_gate)
            LeaveLocked(watcher);
    }

    public void EndSilent()
    {
        lock (_gate)
            EndSilentLocked(timeProvider.GetTimestamp());
    }

    private void LeaveLocked(OperationId watcher) => _runs.RemoveAll(entry => entry.Watchers.Remove(watcher) && entry.Watchers.Count == 0);

    // Drops idle scans. An unfinished one that nobody advances would block a slot.
    private void EndSilentLocked(long now) => _runs.RemoveAll(entry =>
        !entry.IsWalking && timeProvider.GetElapsedTime(entry.Seen, now) > (entry.IsComplete ? s_life : ChangeBuffer.WatcherLife));

    private void MakeRoomLocked(Entry newest)
    {
        while (_runs.Sum(static entry => entry.IsComplete ? entry.Run.HeldBytes : 0) > KeptBytesMax
            && _runs.Where(entry => entry.IsComplete && entry != newest).MinBy(static entry => entry.Seen) is { } oldest)
        {
            _runs.Remove(oldest);
        }
    }

    private static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);
}
