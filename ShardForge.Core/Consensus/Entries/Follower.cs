using ShardForge.Common;

namespace ShardForge.Consensus.Entries;

/// <summary>
/// The leader's view of one follower during a term: its replication progress, its last response, and whether its disk is full.
/// </summary>
/// <remarks>
/// This is a thread-safe wrapper around <see cref="FollowerProgress"/>. The values that every proposal and lease check needs are read
/// without the lock.
/// </remarks>
internal sealed class Follower
{
    private readonly Lock _gate = new();
    private readonly FollowerProgress _progress = new();
    private int _state;             // _state and _matched mirror _progress for lock-free reads
    private long _matched;
    private long _answeredSend, _sentBytes;
    private bool _hasNoRoom, _needsSnapshot;

    public FollowerState State => (FollowerState)Volatile.Read(ref _state);

    /// <summary>Whether entries are pipelined to the follower.</summary>
    public bool IsReplicating => State == FollowerState.Replicating;

    /// <summary>The follower's durable match index, or 0 until it has accepted an append in this term.</summary>
    public LogIndex Matched => new(Volatile.Read(ref _matched));

    /// <summary>The lease clock's time at which the newest answered request was sent, or 0 if none was answered in this term.</summary>
    public long AnsweredSend => Volatile.Read(ref _answeredSend);

    /// <summary>Whether the follower reported a full disk (R34).</summary>
    public bool HasNoRoom => Volatile.Read(ref _hasNoRoom);

    /// <summary>Whether the follower's log has matched the leader's nowhere. This means nothing once it has a match index.</summary>
    public bool NeedsSnapshot
    {
        get => Volatile.Read(ref _needsSnapshot);
        set => Volatile.Write(ref _needsSnapshot, value);
    }

    /// <summary>Used only by <see cref="WriteBrake"/>.</summary>
    public CatchUpPace Pace { get; } = new();

    public void AddSentBytes(int bytes) => Interlocked.Add(ref _sentBytes, bytes);

    /// <summary>Returns the bytes of entries that the follower has got since the previous call.</summary>
    public long TakeSentBytes() => Interlocked.Exchange(ref _sentBytes, 0);

    /// <summary>Records that the follower answered, in this term, a request sent at <paramref name="sentAt"/>.</summary>
    public void OnAnswered(long sentAt) => Atomic.Raise(ref _answeredSend, sentAt);

    public void SetRoom(bool hasRoom) => Volatile.Write(ref _hasNoRoom, !hasRoom);

    /// <inheritdoc cref="FollowerProgress.TryReplicate"/>
    public bool TryReplicate(long now)
    {
        lock (_gate)
        {
            bool replicates = _progress.TryReplicate(now);
            PublishLocked();
            return replicates;
        }
    }

    /// <inheritdoc cref="FollowerProgress.Probe"/>
    public void Probe(long until = 0)
    {
        lock (_gate)
        {
            _progress.Probe(until);
            PublishLocked();
        }
    }

    /// <summary>
    /// Falls back to probing until <paramref name="until"/> if entries in flight have made no progress since <paramref name="since"/>.
    /// </summary>
    public void ProbeIfStalled(long since, long until)
    {
        lock (_gate)
        {
            if (!_progress.IsStalled(since))
                return;
            _progress.Probe(until);
            PublishLocked();
        }
    }

    /// <inheritdoc cref="FollowerProgress.BeginCatchUp"/>
    public void BeginCatchUp()
    {
        lock (_gate)
        {
            _progress.BeginCatchUp();
            PublishLocked();
        }
    }

    /// <inheritdoc cref="FollowerProgress.EndCatchUp"/>
    public void EndCatchUp()
    {
        lock (_gate)
        {
            _progress.EndCatchUp();
            PublishLocked();
        }
    }

    /// <inheritdoc cref="FollowerProgress.RepeatCommit"/>
    public void RepeatCommit()
    {
        lock (_gate)
            _progress.RepeatCommit();
    }

    /// <inheritdoc cref="FollowerProgress.TryNext"/>
    public bool TryNext(LogIndex last, LogIndex commit, out LogIndex next)
    {
        lock (_gate)
            return _progress.TryNext(last, commit, out next);
    }

    /// <inheritdoc cref="FollowerProgress.TrySend"/>
    public bool TrySend(LogIndex next, LogIndex last, int bytes, bool isLarge, LogIndex commit, long now)
    {
        lock (_gate)
            return _progress.TrySend(next, last, bytes, isLarge, commit, now);
    }

    /// <inheritdoc cref="FollowerProgress.OnAcknowledged"/>
    public void OnAcknowledged(LogIndex matched, long now)
    {
        lock (_gate)
        {
            _progress.OnAcknowledged(matched, now);
            PublishLocked();
        }
    }

    /// <inheritdoc cref="FollowerProgress.OnReceived"/>
    public void OnReceived(LogIndex taken, long now)
    {
        lock (_gate)
            _progress.OnReceived(taken, now);
    }

    private void PublishLocked()
    {
        Volatile.Write(ref _matched, _progress.Matched.Value);
        Volatile.Write(ref _state, (int)_progress.State);
    }
}
