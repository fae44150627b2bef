using System.Diagnostics;

namespace ShardForge.Consensus.Elections;

/// <summary>Takes the place of DotNext's election timer while a follower hears its leader regularly (R180).</summary>
/// <remarks>
/// Each heartbeat that DotNext sees wakes a pool thread to reset a timer. So its timer is <em>parked</em>, by a restart with a timeout of
/// a day, and a heartbeat only notes the time. The node's tick compares that time with the election timeout.
/// <code>
///                    heartbeats have arrived for a while
/// DotNext's timer ───────────────────────────────────────► parked
///        ▲                                                   │
///        └── restarted to expire at once ◄── silence for the election timeout
/// </code>
/// This decides only when an election begins. The lease promise is kept by <see cref="Candidacy"/>, as for any heartbeat. Thread-safe.
/// </remarks>
internal sealed class LeaderWatch(RaftGroup group)
{
    /// <summary>For how many of the longest election timeouts a restarted timer is not parked, because restarts are costly.</summary>
    private const int CalmTimeouts = 3;

    private static readonly TimeSpan s_parkedTimeout = TimeSpan.FromDays(1), s_refreshAfter = TimeSpan.FromHours(1);

    private long _heardAt, _refreshedAt, _restartedAt = Stopwatch.GetTimestamp();
    private int _messagesInside, _isChanging;

    // After a pause of a day DotNext's timer may have expired by itself. The watch then goes on, but no heartbeat relies on it.
    private volatile bool _isWatching, _isParked;

    public bool IsWatching => _isWatching;

    // DotNext's timer also stands still while it appends entries or installs a snapshot.
    private TimeSpan Silence =>
        Volatile.Read(ref _messagesInside) > 0 ? TimeSpan.Zero : Stopwatch.GetElapsedTime(Volatile.Read(ref _heardAt));

    private TimeSpan TimeLeft => TimeSpan.FromMilliseconds(group.Election.ElectionTimeoutMilliseconds) - Silence;

    private bool MayPark => !_isParked && group.Election.IsFollowing && Silence < group.Options.ElectionTimeoutLower / 2
        && group.Candidacy.HasTimer
        && group.Node.BusySlack == TimeSpan.Zero && !group.Candidacy.WasTransferred(group.Log.Stored.Term)
        && Stopwatch.GetElapsedTime(Volatile.Read(ref _restartedAt)) > CalmTimeouts * group.Options.ElectionTimeoutUpper;

    /// <summary>Notes a heartbeat of the current leader. Returns false if DotNext has to see it.</summary>
    public bool TryHear()
    {
        if (!_isParked || Stopwatch.GetElapsedTime(Volatile.Read(ref _refreshedAt)) > s_refreshAfter)
            return false;
        Volatile.Write(ref _heardAt, Stopwatch.GetTimestamp());
        return true;
    }

    /// <summary>Called before DotNext gets a message of a leader.</summary>
    public void Enter() => Interlocked.Increment(ref _messagesInside);

    /// <summary>Called after DotNext has handled that message.</summary>
    /// <param name="isAccepted">Whether the sender's term was current.</param>
    public void Exit(bool isAccepted)
    {
        if (isAccepted)
            NoteRefresh();
        Interlocked.Decrement(ref _messagesInside);
    }

    /// <summary>Records that DotNext has reset its timer.</summary>
    public void NoteRefresh()
    {
        long now = Stopwatch.GetTimestamp();
        Volatile.Write(ref _heardAt, now);
        Volatile.Write(ref _refreshedAt, now);
    }

    /// <summary>Records that DotNext's timer has expired.</summary>
    public void OnTimerExpired() => _isParked = false;

    /// <summary>Ends the watch, because DotNext's timer is restarted with a real timeout, or the replica becomes a candidate.</summary>
    public void End()
    {
        (_isParked, _isWatching) = (false, false);
        Volatile.Write(ref _restartedAt, Stopwatch.GetTimestamp());
    }

    /// <summary>Starts an election if the leader has been silent for too long, or parks the timer if it is heard regularly.</summary>
    /// <param name="parkingsLeft">How many more timers the node may park in this tick.</param>
    /// <returns>The time after which the election timeout is over unless the leader is heard.</returns>
    public TimeSpan Look(ref int parkingsLeft)
    {
        if (group.IsStopped || Volatile.Read(ref _isChanging) != 0)
            return TimeSpan.MaxValue;
        TimeSpan left = _isWatching ? TimeLeft : TimeSpan.MaxValue;
        bool parks = left > TimeSpan.Zero && parkingsLeft > 0 && MayPark;
        if (left > TimeSpan.Zero && !parks)
            return left;
        parkingsLeft -= parks ? 1 : 0;
        if (Interlocked.Exchange(ref _isChanging, 1) == 0)
            group.Candidacy.ChangeTimer(ChangeAsync);
        return TimeSpan.MaxValue;
    }

    // The pool may be slow, so everything is decided again: here, and once more after DotNext has dropped its old timer.
    private async Task ChangeAsync()
    {
        try
        {
            if (!(_isWatching && TimeLeft <= TimeSpan.Zero) && !MayPark)
                return;
            End();
            bool parks = false;
            await group.Election.RestartTimerAsync(
                () => (parks = TimeLeft > TimeSpan.Zero) ? s_parkedTimeout : TimeSpan.FromMilliseconds(1), group.Stopping)
                .ConfigureAwait(false);
            (_isWatching, _isParked) = (parks, parks);
        }
        finally
        {
            Volatile.Write(ref _isChanging, 0);
        }
    }
}
