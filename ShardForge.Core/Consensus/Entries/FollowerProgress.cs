namespace ShardForge.Consensus.Entries;

/// <summary>
/// The state machine that tracks one follower's log during a term and decides what the leader sends next. The class has no lock, clock or
/// I/O.
/// </summary>
/// <remarks><code>
///                 an append was answered, and little is missing
///   Probing ─────────────────────────────────────────────────────► Replicating
///    ▲    ▲                                                         │      │
///    │    └──── rejected, lost, or silent for too long ─────────────┘      │ the entries that it needs
///    │                                                                     │ were compacted
///    └──────── nearly level, or gone ──────────── CatchingUp ◄─────────────┘ (also from Probing)
///
///   the leader's log     ── durable there ──────┬── in flight ──┬── not sent yet ──►       while Replicating
///                                            Matched          Next
/// </code>
/// <para>Replicating is the fast path (pipelining): a message does not wait for the previous response. The fast path repairs nothing.
/// Anything unexpected falls back to probing, where one append at a time finds the follower's position, so messages may be lost, late or
/// duplicated.</para>
/// <para>A large entry spans several frames and could be overtaken by a later message, so nothing is sent until it is acknowledged.</para>
/// <para>Times come from the caller's clock and are only compared. Calls must not overlap; see <see cref="Follower"/>.</para>
/// </remarks>
internal sealed class FollowerProgress
{
    /// <summary>The flow-control window: with this many unacknowledged bytes in flight to a follower, further entries wait.</summary>
    public const int WindowBytes = 1024 * 1024;

    private readonly Queue<(LogIndex Last, int Bytes)> _inFlight = [];
    private long _inFlightBytes;
    private LogIndex _sentCommit;           // the highest commit index sent to the follower
    private LogIndex _largeInFlight;        // the index of an unacknowledged large entry, or 0
    private LogIndex _taken;                // the last index reported as received, durable or not
    private long _movedAt;                  // when the entries in flight last made progress
    private long _probesUntil;

    public FollowerState State { get; private set; }

    /// <summary>
    /// Raft's matchIndex: the follower's log is durable and equal to the leader's up to here. The index starts at 0 and never decreases
    /// within a term.
    /// </summary>
    public LogIndex Matched { get; private set; }

    /// <summary>Raft's nextIndex: the next entry to send, or 0 unless the state is <see cref="FollowerState.Replicating"/>.</summary>
    public LogIndex Next { get; private set; }

    /// <summary>Starts pipelining after a probe has found the follower's position.</summary>
    /// <returns>False if the follower is not being probed, or must stay in that state for longer.</returns>
    public bool TryReplicate(long now)
    {
        if (State != FollowerState.Probing || now < _probesUntil)
            return false;
        State = FollowerState.Replicating;
        Next = Matched.Next;
        _sentCommit = _largeInFlight = _taken = default;
        _inFlight.Clear();
        _inFlightBytes = 0;
        return true;
    }

    /// <summary>Falls back to probing, at least until the time <paramref name="until"/> (0 for no minimum).</summary>
    public void Probe(long until)
    {
        _probesUntil = until;
        if (State == FollowerState.Replicating)
            Leave(FollowerState.Probing);
    }

    /// <summary>Leaves the follower to a catch-up, because the entries that it needs were compacted.</summary>
    public void BeginCatchUp() => Leave(FollowerState.CatchingUp);

    /// <summary>Returns to probing after the catch-up has ended or was abandoned.</summary>
    public void EndCatchUp()
    {
        if (State == FollowerState.CatchingUp)
            Leave(FollowerState.Probing);
    }

    /// <summary>Has the commit index sent again, for the sake of the index held by all, which travels with it.</summary>
    public void RepeatCommit() => _sentCommit = default;

    /// <summary>Decides whether to send now, and from which index.</summary>
    /// <param name="last">The last index of the leader's log.</param>
    /// <param name="commit">The leader's commit index.</param>
    /// <param name="next">The first entry to send, which is after <paramref name="last"/> if only the commit index is new.</param>
    /// <returns>False if there is nothing to send, or the window is full.</returns>
    public bool TryNext(LogIndex last, LogIndex commit, out LogIndex next)
    {
        next = Next;
        if (State != FollowerState.Replicating || _largeInFlight != default)
            return false;
        return Next <= last ? _inFlightBytes < WindowBytes : commit > _sentCommit;
    }

    /// <summary>
    /// Records that the entries from <paramref name="next"/> to <paramref name="last"/> are about to be sent. The range may be empty.
    /// </summary>
    /// <returns>False if the follower's state has changed meanwhile, in which case the entries must not be sent.</returns>
    public bool TrySend(LogIndex next, LogIndex last, int bytes, bool isLarge, LogIndex commit, long now)
    {
        if (State != FollowerState.Replicating || Next != next)
            return false;
        LogIndex told = commit < last ? commit : last;
        if (told > _sentCommit)
            _sentCommit = told;
        if (last < next)
            return true;
        if (_inFlight.Count == 0)
            _movedAt = now;
        _inFlight.Enqueue((last, bytes));
        _inFlightBytes += bytes;
        _largeInFlight = isLarge ? last : default;
        Next = last.Next;
        return true;
    }

    /// <summary>
    /// Records that the follower's log is durable up to <paramref name="matched"/>, whether through pipelining or a round.
    /// </summary>
    public void OnAcknowledged(LogIndex matched, long now)
    {
        if (matched > Matched)
            Matched = matched;
        if (State != FollowerState.Replicating)
            return;
        while (_inFlight.TryPeek(out (LogIndex Last, int Bytes) sent) && sent.Last <= matched)
        {
            _inFlight.Dequeue();
            _inFlightBytes -= sent.Bytes;
            _movedAt = now;
        }

        if (_largeInFlight <= matched)
            _largeInFlight = default;
        if (matched >= Next)
            Next = matched.Next;
        Invariant.Check(Next > Matched && _inFlightBytes >= 0);
    }

    /// <summary>
    /// Records the last entry that the follower has received but not yet made durable. If that index has advanced, or covers everything
    /// sent, the follower's disk is merely slow and the pipeline does not count as stalled.
    /// </summary>
    public void OnReceived(LogIndex taken, long now)
    {
        if (State != FollowerState.Replicating || (taken <= _taken && taken.Next < Next))
            return;
        _taken = taken;
        _movedAt = now;
    }

    /// <summary>Whether entries are in flight and have made no progress since <paramref name="since"/>.</summary>
    public bool IsStalled(long since) => State == FollowerState.Replicating && _inFlight.Count > 0 && _movedAt < since;

    private void Leave(FollowerState state)
    {
        State = state;
        Next = default;
    }
}

/// <summary>How the leader currently replicates to a follower.</summary>
internal enum FollowerState
{
    /// <summary>The follower's position is unknown, so each append waits for its response.</summary>
    Probing,

    /// <summary>The follower's position is known, so entries are pipelined.</summary>
    Replicating,

    /// <summary>The follower gets retained entries or a snapshot, outside the rounds.</summary>
    CatchingUp,
}
