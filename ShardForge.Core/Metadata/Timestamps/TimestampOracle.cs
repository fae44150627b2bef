using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata.History;
using ShardForge.Replication.Locks;

namespace ShardForge.Metadata.Timestamps;

/// <summary>
/// The timestamp oracle (TSO), which issues strictly increasing timestamps for the whole cluster on the metadata group's leader (R01, R02).
/// </summary>
/// <remarks>
/// <code>
/// already issued ... _last | available ... | _windowEnd | available only after the metadata group has applied a higher window
/// </code>
/// A window's end is replicated before any timestamp in it is issued, and a new leader starts at the persisted end, above everything that
/// earlier leaders issued. The window is extended when half of it is used. Without requests, nothing is proposed.
/// <para>A timestamp is taken first and the lease is checked afterwards, both after the request arrived. If the lease is valid, no later
/// leader existed then, so every timestamp issued before the request came from this leader or an earlier one.</para>
/// <para>Invariants: <c>_last</c> &lt; <c>_windowEnd</c> once a timestamp was issued, and neither decreases within a term.</para>
/// <para>The class is thread-safe. The lock covers only work in memory.</para>
/// </remarks>
internal sealed class TimestampOracle(IOracleGroup group, TimeProvider timeProvider)
{
    /// <summary>How far ahead a window reaches, which is also the most that timestamps jump at a failover.</summary>
    internal const int WindowMilliseconds = 2_000;

    /// <summary>The time without an oracle after which the lock leases of a restarted cluster count as left over.</summary>
    private const int DowntimeMilliseconds = 60_000;

    private readonly IOracleGroup _group = group;
    private readonly Lock _gate = new();
    private readonly OracleClock _clock = new(timeProvider);
    private readonly SnapshotReports _reports = new(timeProvider, SnapshotReports.SilenceMax);
    private readonly HistoryAge _history = new();
    private Term _term;
    private ulong _last;
    private ulong _windowEnd;
    private ulong _skippedForLeaseEnd;
    private bool _isAfterDowntime;
    private Task<bool>? _extension;

    /// <summary>
    /// Issues consecutive timestamps without waiting. Fails unless this replica is the serving leader, holds its lease, and has enough of
    /// its window left.
    /// </summary>
    /// <param name="count">The number of timestamps, at least 1.</param>
    /// <param name="first">The first timestamp.</param>
    public bool TryNext(int count, out Timestamp first) =>
        TryTake(count, out first, out Term term) == TakeResult.Taken && _group.HasLease(term);

    /// <summary>
    /// Issues <paramref name="count"/> consecutive timestamps. If necessary, waits for a new window, and confirms leadership with a
    /// majority when the lease has expired.
    /// </summary>
    /// <returns>The first timestamp, or null if this replica is not or no longer the leader.</returns>
    public async ValueTask<Timestamp?> NextAsync(int count, CancellationToken cancellationToken)
    {
        while (true)
        {
            switch (TryTake(count, out Timestamp first, out Term term))
            {
                case TakeResult.NotServing:
                    return null;
                case TakeResult.Taken:
                    if (_group.HasLease(term))
                        return first;
                    return await _group.ConfirmLeadershipAsync(term, cancellationToken).ConfigureAwait(false) ? first : null;
                default:
                    Task<bool> extension = Extend(term, count);
                    ThreadPoolYield back = ThreadPoolYield.After(extension);
                    bool hasGrown = await extension.WaitAsync(cancellationToken).ConfigureAwait(false);
                    await back;
                    if (!hasGrown)
                        return null;
                    break;
            }
        }
    }

    /// <summary>Starts persisting a window when this replica begins to serve, so that the first request need not wait for it.</summary>
    public void Prepare()
    {
        if (TryTake(0, out _, out Term term) == TakeResult.WindowUsedUp)
            _ = Extend(term, 1);
    }

    /// <summary>Records that the cluster is running although nobody asks for timestamps, so that this time ages history (R181).</summary>
    /// <returns>The cluster's time, which is not issued and orders nothing, or null if this replica does not serve.</returns>
    public Timestamp? NoteRunning()
    {
        lock (_gate)
        {
            if (!_group.TryGetServingTerm(out Term term) || term != _term || _windowEnd == 0)
                return null;
            Timestamp now = new(Math.Max(_last, (ulong)_clock.Milliseconds() << Timestamp.CounterBits));
            _history.NoteRunning(_group.PersistedWindow, now);
            return now;
        }
    }

    /// <summary>Records that another node leads the metadata group.</summary>
    public void NoteOtherLeader()
    {
        lock (_gate)
            _clock.NoteOtherLeader();
    }

    /// <summary>Records that a window was applied, whichever leader proposed it.</summary>
    /// <param name="before">The previous window's end, or zero for the first window.</param>
    /// <param name="after">The new window's end.</param>
    public void NoteWindow(Timestamp before, Timestamp after)
    {
        lock (_gate)
        {
            _clock.NoteTime();
            _history.NoteWindow(before, after);
        }
    }

    /// <summary>Records a node's oldest open snapshot (R28); see <see cref="SnapshotReports"/>.</summary>
    public void Report(string nodeId, Timestamp oldestOpenSnapshot, bool isForwarded = false)
    {
        lock (_gate)
            _reports.Report(nodeId, oldestOpenSnapshot, isForwarded);
    }

    /// <summary>
    /// The oldest timestamp whose history is still needed, for an open snapshot on any node or for the history window. The result is zero
    /// while that is unknown, or if this replica is not the serving leader.
    /// </summary>
    public Timestamp HistoryNeededFrom(IReadOnlyList<NodeInfo> nodes, TimeSpan historyWindow)
    {
        lock (_gate)
        {
            return _group.TryGetServingTerm(out Term term) && term == _term
                ? Timestamp.Earlier(_reports.Oldest(nodes), _history.Before(new(_last), historyWindow))
                : Timestamp.Zero;
        }
    }

    /// <summary>Like <see cref="HistoryNeededFrom"/>, but for the open snapshots alone.</summary>
    public Timestamp OldestSnapshot(IReadOnlyList<NodeInfo> nodes)
    {
        lock (_gate)
            return _group.TryGetServingTerm(out Term term) && term == _term ? _reports.Oldest(nodes) : Timestamp.Zero;
    }

    private enum TakeResult
    {
        NotServing,
        WindowUsedUp,
        Taken,
    }

    private TakeResult TryTake(int count, out Timestamp first, out Term term)
    {
        bool extend;
        first = default;
        lock (_gate)
        {
            if (!_group.TryGetServingTerm(out term))
                return TakeResult.NotServing;
            if (term != _term)
                StartTermLocked(term);
            if (_group.Leases.LastEnd is var leaseEnd && leaseEnd != _skippedForLeaseEnd)
                (_last, _skippedForLeaseEnd) = (_last + LockLeases.Reach, leaseEnd);     // R101
            ulong physical = (ulong)_clock.Milliseconds() << Timestamp.CounterBits;
            ulong next = Math.Max(new Timestamp(_last).Next.Spaced.Value, physical);
            ulong last = next + (ulong)count - 1;
            if (last >= _windowEnd)
                return TakeResult.WindowUsedUp;
            if (count > 0)
                _last = last;
            first = new(next);
            extend = _extension is null && _windowEnd - last < (ulong)(WindowMilliseconds / 2) << Timestamp.CounterBits;
            Invariant.Check(_last < _windowEnd);
        }

        if (extend)
            _ = Extend(term, 1);
        return TakeResult.Taken;
    }

    private void StartTermLocked(Term term)
    {
        Timestamp persisted = _group.PersistedWindow;
        bool isFirstTerm = _term == default;
        _term = term;
        // The persisted end itself was never issued. Nothing above it is available until the next window is persisted.
        _last = Math.Max(_last, persisted.Value);
        _windowEnd = persisted.Value;
        _skippedForLeaseEnd = 0;
        _extension = null;
        _reports.Clear();
        _clock.Restart(persisted.IsZero ? null : persisted.Milliseconds);
        _isAfterDowntime = isFirstTerm && !_clock.HasFollowed && _clock.Milliseconds() - persisted.Milliseconds > DowntimeMilliseconds;
    }

    /// <summary>Starts an extension of the window, or joins the running one. The task tells whether the window grew.</summary>
    private Task<bool> Extend(Term term, int count)
    {
        LoopCompletion<bool> extended;
        Timestamp end;
        lock (_gate)
        {
            if (term != _term)
                return Task.FromResult(true);           // the caller retries
            if (_extension is not null)
                return _extension;
            ulong from = Math.Max(_last + 1, (ulong)_clock.Milliseconds() << Timestamp.CounterBits);
            end = new(from + (ulong)count + ((ulong)WindowMilliseconds << Timestamp.CounterBits));
            extended = new();
            _extension = extended.Task;
        }

        _ = ExtendAsync(term, end, extended);
        return extended.Task;
    }

    /// <summary>
    /// Persists a window. The task never faults: a failure means the end of the leadership or of the group, which the next attempt detects.
    /// </summary>
    private async Task ExtendAsync(Term term, Timestamp end, LoopCompletion<bool> extended)
    {
        bool grown = false;
        try
        {
            // Each node would end its old lease when it begins a new one. Before the first timestamp, the skips for that (R101) vanish in
            // the downtime, and do not put the cluster's time ahead of the wall clock. The window does not wait for that, because a next
            // leader would continue from the time before the downtime as long as no window has been written.
            Task ending = Interlocked.Exchange(ref _isAfterDowntime, value: false) ? _group.EndLeasesAsync(term) : Task.CompletedTask;
            grown = await _group.PersistWindowAsync(term, end).ConfigureAwait(false);
            await ending.ConfigureAwait(false);
        }
        finally
        {
            lock (_gate)
            {
                if (term == _term)
                {
                    _extension = null;
                    if (grown)
                        _windowEnd = Math.Max(_windowEnd, end.Value);
                }
            }

            extended.Complete(grown);
        }
    }
}

/// <summary>The operations that the oracle needs from this node's metadata replica.</summary>
internal interface IOracleGroup
{
    /// <summary>The end of the last window that this replica has applied, or zero.</summary>
    Timestamp PersistedWindow { get; }

    /// <summary>The lock leases that this replica has applied.</summary>
    LockLeases Leases { get; }

    /// <summary>Proposes the end of all lock leases in the term, and waits until that is applied here or has failed.</summary>
    Task EndLeasesAsync(Term term);

    /// <summary>Whether this replica is the leader and has applied an entry of its own term (R10).</summary>
    bool TryGetServingTerm(out Term term);

    /// <inheritdoc cref="Consensus.IRaftGroup.HasLease"/>
    bool HasLease(Term term);

    /// <summary>Confirms with a majority, in a round that starts after the call, that this replica leads in the term.</summary>
    ValueTask<bool> ConfirmLeadershipAsync(Term term, CancellationToken cancellationToken);

    /// <summary>
    /// Proposes a window up to <paramref name="end"/> in the term, and waits until it is applied here. Returns false if that failed or the
    /// leadership ended.
    /// </summary>
    Task<bool> PersistWindowAsync(Term term, Timestamp end);
}
