using ShardForge.Consensus.Members;

namespace ShardForge.Consensus.Entries;

/// <summary>Slows a leader's writers for followers that are catching up (R243). <see cref="CatchUpPace"/> decides how much.</summary>
/// <remarks>
/// Proposals are held for the first part of every tenth of a second. That needs no estimate of how fast the writers could be. The periods
/// follow the wall clock, so that the pauses of all shards fall together, and a transaction over several shards does not wait for each.
/// </remarks>
internal sealed class WriteBrake(RaftGroup group)
{
    private const long PeriodTicks = 100 * TimeSpan.TicksPerMillisecond;

    private long _appliedBytes;
    private int _pausePercent, _isReviewing;
    private (long At, LogIndex Commit) _reviewed;

    /// <inheritdoc cref="IRaftGroup.ProposalDelay"/>
    public TimeSpan Delay => Volatile.Read(ref _pausePercent) is > 0 and var percent
        ? new(Math.Max(0, (PeriodTicks * percent / 100) - (group.Options.Timers.GetUtcNow().UtcTicks % PeriodTicks)))
        : TimeSpan.Zero;

    public void OnApplied(long bytes) => Interlocked.Add(ref _appliedBytes, bytes);

    /// <summary>Reviews the followers at each health check. A check that follows a late one too closely is skipped.</summary>
    public void Review()
    {
        if (Interlocked.Exchange(ref _isReviewing, 1) != 0)
            return;
        try
        {
            if (group.Node.LeaseClock.GetElapsedTime(_reviewed.At) >= group.Options.HealthInterval / 2)
                Volatile.Write(ref _pausePercent, ReviewFollowers());
        }
        finally
        {
            Volatile.Write(ref _isReviewing, 0);
        }
    }

    private int ReviewFollowers()
    {
        long written = Interlocked.Exchange(ref _appliedBytes, 0);
        (long since, LogIndex commit) = _reviewed;
        _reviewed = (group.Node.LeaseClock.GetTimestamp(), group.Log.Committed);
        if (group.Leader.Current is not { } leadership)
            return 0;
        int percent = 0;
        foreach (RaftPeer peer in group.Members.View.Remote)
        {
            Follower follower = leadership.Of(peer.Ordinal);
            FollowerCondition condition = follower.AnsweredSend < since ? FollowerCondition.Absent
                : follower.Matched >= commit ? FollowerCondition.Level
                : follower.HasNoRoom || !group.Options.IsSound(peer.Member.NodeId) ? FollowerCondition.Unsound : FollowerCondition.Behind;
            follower.Pace.Review(condition, written, follower.TakeSentBytes());
            if (follower.Pace.PausePercent > 0 && percent == 0 && _pausePercent == 0)
                RaftLogMessages.WritesSlowed(group.Options.Logger, group.Shard, group.LocalReplica, peer.Member.NodeId);
            percent = Math.Max(percent, follower.Pace.PausePercent);
        }

        return percent;
    }
}
