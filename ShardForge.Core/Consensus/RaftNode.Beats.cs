using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.Elections;

namespace ShardForge.Consensus;

/// <summary>
/// The timers that all groups share, for heartbeats, election timeouts and commit notifications. One wake-up serves every group, and their
/// messages to a peer share writes.
/// </summary>
/// <remarks>
/// A node that gets heartbeats when its own are nearly due sends them with its answers, and so do the link's pings. The ticks of a
/// cluster therefore fall together. Heartbeats are only ever sent early by that, and are answered at once, so leases are not affected.
/// </remarks>
internal sealed partial class RaftNode
{
    /// <summary>The most election timers that one tick parks, each of which costs a restart in DotNext.</summary>
    private const int ParkingsMax = 8;

    private static readonly TimeSpan s_noticeInterval = TimeSpan.FromMilliseconds(4);

    private readonly Ticker _beat;
    private readonly ITimer _notices, _silences;
    private readonly Lock _noticeGate = new();
    private List<LeaderHeartbeats> _owingNotice = [], _askedForNotice = [];     // the second is empty except during a poll
    private bool _areNoticesDue;
    private long _logEndAtBeat;

    // The slack for a busy node is left out, because the other nodes' timeouts have not grown.
    private TimeSpan BeatInterval => (Options.ElectionTimeoutLower + LinkSlack) * Options.HeartbeatFraction;

    // A request and its response wait in the thread pool's queue about six times, and the timer only once. So requests time out well
    // before the timer is late by a timeout. With few groups that costs an election, and with hundreds it starts an election storm.
    private int LatenessWeight => Math.Clamp(_groups.Count / 32, 1, 6);

    /// <summary>
    /// Registers a group whose followers do not know its commit index yet. The group is polled until it has notified them.
    /// </summary>
    internal void ScheduleCommitNotice(LeaderHeartbeats group)
    {
        lock (_noticeGate)
        {
            _owingNotice.Add(group);
            if (_areNoticesDue)
                return;
            _areNoticesDue = true;
        }

        StartNoticeTimer();
    }

    /// <summary>Starts or stops the heartbeat timer, which a node needs only if one of its groups has another member.</summary>
    internal void ReviewBeat() => _beat.Review(() => Volatile.Read(ref _disposed) == 0
        && _groups.Any(static each => !each.Value.Members.View.IsAlone || each.Value.Watch.IsWatching) ? BeatInterval : TimeSpan.Zero);

    /// <summary>Records how late one of the node's fast timers has fired, from which <see cref="BusySlack"/> follows.</summary>
    internal void NoteLateness(TimeSpan late)
    {
        TimeSpan gap = (Options.ElectionTimeoutLower * Options.HeartbeatFraction) + (late * LatenessWeight);
        lock (_busy)
        {
            if (_busy.Note(gap, Stopwatch.GetElapsedTime(0)))
                Volatile.Write(ref _busyTicks, _busy.Value.Ticks);
        }
    }

    private void StartNoticeTimer() => _notices.Change(s_noticeInterval, Timeout.InfiniteTimeSpan);

    private void Beat(TimeSpan late)
    {
        NoteLateness(late);
        long logEnd = Options.LogEnd();
        bool isLogGrowing = logEnd != _logEndAtBeat;
        _logEndAtBeat = logEnd;
        foreach ((_, RaftGroup group) in _groups)
        {
            group.Heartbeats.Beat(isLogGrowing);
            group.Applying.Tick();
        }

        Link.OnBeat();
        WatchLeaders(ParkingsMax);
    }

    // An election timeout that ends before the next tick gets a timer, so that the random timeouts of two replicas stay apart.
    private void WatchLeaders(int parkingsLeft)
    {
        TimeSpan next = TimeSpan.MaxValue;
        foreach ((_, RaftGroup group) in _groups)
        {
            if (group.Watch.Look(ref parkingsLeft) is var left && left < next)
                next = left;
        }

        if (next < BeatInterval * 1.25)
            _silences.Change(TimeSpan.FromMilliseconds(Math.Ceiling(next.TotalMilliseconds)), Timeout.InfiniteTimeSpan);
    }

    // Calls never overlap, because the timer is rearmed only at the end.
    private void EndNotices()
    {
        lock (_noticeGate)
            (_owingNotice, _askedForNotice) = (_askedForNotice, _owingNotice);
        long now = Stopwatch.GetTimestamp();
        try
        {
            _askedForNotice.RemoveAll(group => group.TryEndNotice(now));
        }
        finally
        {
            bool areDue;
            lock (_noticeGate)
            {
                _owingNotice.AddRange(_askedForNotice);
                _askedForNotice.Clear();
                areDue = _areNoticesDue = _owingNotice.Count > 0;
            }

            if (areDue)
                StartNoticeTimer();
        }
    }
}
