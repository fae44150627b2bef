using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.Elections;

namespace ShardForge.Consensus;

/// <summary>
/// The timers that all groups share, for heartbeats and commit notifications. One wake-up serves every group, and their messages to a peer
/// share writes.
/// </summary>
internal sealed partial class RaftNode
{
    private static readonly TimeSpan s_noticeInterval = TimeSpan.FromMilliseconds(4);

    private readonly ITimer _beat, _notices;
    private readonly Lock _noticeGate = new();
    private List<LeaderHeartbeats> _owingNotice = [], _askedForNotice = [];     // the second is empty except during a poll
    private LoopTimer? _noticesOnLoop;
    private bool _areNoticesDue;
    private long _logEndAtBeat;

    private long _beatAt;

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

    private void StartNoticeTimer()
    {
        _noticesOnLoop ??= new LoopTimer(() => RunTimer(static node => node.EndNotices()));
        if (!_noticesOnLoop.TryStart(s_noticeInterval, Shipping.Loop))
            _notices.Change(s_noticeInterval, Timeout.InfiniteTimeSpan);
    }

    private void Beat()
    {
        NoteLateness();
        long logEnd = Options.LogEnd();
        bool isLogGrowing = logEnd != _logEndAtBeat;
        _logEndAtBeat = logEnd;
        foreach ((_, RaftGroup group) in _groups)
            group.Heartbeats.Beat(isLogGrowing);
    }

    // A busy thread pool may run several timer callbacks at once. Only one of them measures.
    private void NoteLateness()
    {
        if (!Monitor.TryEnter(_busy))
            return;
        try
        {
            long now = Stopwatch.GetTimestamp(), before = _beatAt;
            _beatAt = now;
            TimeSpan gap = (Options.ElectionTimeoutLower * Options.HeartbeatFraction)
                + ((Stopwatch.GetElapsedTime(before, now) - BeatInterval) * LatenessWeight);
            if (before != 0 && _busy.Note(gap, Stopwatch.GetElapsedTime(0, now)))
                Volatile.Write(ref _busyTicks, _busy.Value.Ticks);
        }
        finally
        {
            Monitor.Exit(_busy);
        }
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
