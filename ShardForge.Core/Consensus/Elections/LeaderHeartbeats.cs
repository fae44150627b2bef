using System.Diagnostics;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Elections;

/// <summary>A leader's timed work: heartbeats, and notifying followers of a commit index that no append has carried to them.</summary>
/// <remarks>
/// All groups share the node's timers (see <see cref="RaftNode"/>). An idle group costs one item in a shared heartbeat message, and no
/// replication round.
/// </remarks>
internal sealed class LeaderHeartbeats(RaftGroup group)
{
    /// <summary>
    /// The delay before a new commit index gets a message of its own. Without one, followers would learn it with the next heartbeat.
    /// </summary>
    private static readonly TimeSpan s_loneNoticeDelay = TimeSpan.FromMilliseconds(4);

    /// <summary>
    /// The longer delay that is used when commits are less than this far apart. The next append probably carries the commit index, and a
    /// separate message costs about as much as an entry.
    /// </summary>
    private static readonly TimeSpan s_streamNoticeDelay = TimeSpan.FromMilliseconds(25);

    private readonly IReplicaLog _log = group.Log.Stored;
    private int _owesNotice;                            // 1 while a commit notification is scheduled
    private long _committedAt, _noticeDueAt;            // on the stopwatch
    private LogIndex _durableAtBeat, _lastAtBeat;       // these and _logMovedAt are written by the node's heartbeat timer
    private long _logMovedAt;
    private (Term Term, LogIndex HeldByAll) _toldHeldByAll;        // used by the node's slow timer only

    /// <summary>
    /// Queues heartbeats for the pipelined followers, if this replica leads. Also starts a replication round if entries have been
    /// outstanding since the previous heartbeat, the lease is getting old, or a majority has reported full disks.
    /// </summary>
    /// <param name="isLogGrowing">Whether the node log has grown since the previous heartbeat.</param>
    public void Beat(bool isLogGrowing)
    {
        if (group.Leader.Current is not { } leadership || group.IsStopped)
            return;
        long now = group.Node.LeaseClock.GetTimestamp();
        LogIndex last = _log.LastIndex, commit = group.Log.Committed, overdue = _lastAtBeat < last ? _lastAtBeat : last;
        _lastAtBeat = last;
        bool isSilent = !IsLogMoving(Stopwatch.GetTimestamp(), isLogGrowing), needsRound = commit < overdue
            || !leadership.HasLease(now, Ticks.Of(group.Node.ElectionTimeoutMin / 2)) || !group.Leader.MajorityHasRoom;
        foreach (RaftPeer peer in group.Members.View.Remote)
        {
            Follower follower = leadership.Of(peer.Ordinal);
            LogIndex matched = follower.Matched;
            bool isReplicating = follower.IsReplicating;
            needsRound |= (!isReplicating || matched < overdue) && !group.Link.IsDown(peer.Member.NodeId);
            if (isReplicating && !isSilent)
            {
                RaftHeader header = peer.Header(RaftMessageKind.Shipment, leadership.Term);
                group.Node.Shipping.AddHeartbeat(
                    new HeartbeatItem(peer.Member.NodeId, ShipmentTag.Heartbeat, header, now, commit < matched ? commit : matched));
            }
        }

        if (needsRound)
            group.Election.RequestRound();
    }

    /// <summary>Handles a follower's response to a heartbeat.</summary>
    /// <param name="header">The response's header.</param>
    /// <param name="sentAt">When the heartbeat was sent, on this node's lease clock.</param>
    /// <param name="taken">The last entry that the follower has received but not acknowledged, or 0.</param>
    public void OnHeartbeatAck(in RaftHeader header, long sentAt, LogIndex taken)
    {
        if (group.Leader.In(header.Term) is not { } leadership || group.Members.View.FindRemote(header.Sender) is not { } peer
            || sentAt > group.Node.LeaseClock.GetTimestamp())
            return;
        Follower follower = leadership.Of(peer.Ordinal);
        follower.OnAnswered(sentAt);
        follower.OnReceived(taken, Stopwatch.GetTimestamp());
    }

    /// <summary>
    /// Whether a round may count a follower without contacting it, because it answered very recently and no read barrier is waiting. A
    /// round for one lagging follower then sends nothing to the others.
    /// </summary>
    /// <remarks>
    /// A follower whose disk was full is always contacted. Heartbeat responses do not report disk space, and a leader that refuses writes
    /// sends no entries that would reveal it (R34).
    /// </remarks>
    public bool HasJustAnswered(Follower follower) => !group.Leader.IsConfirming && !follower.HasNoRoom
        && follower.AnsweredSend > group.Node.LeaseClock.GetTimestamp() - Ticks.Of(
            group.Node.ElectionTimeoutMin * Math.Min(1.25 * group.Options.HeartbeatFraction, 0.5));

    /// <summary>
    /// Starts a periodic replication round, for the state that heartbeats do not cover. If the index held by all members has changed, every
    /// follower is told, so that the followers of an idle group can compact their logs.
    /// </summary>
    /// <remarks>DotNext runs a round on the thread pool, so there is none while all followers answer and have all entries.</remarks>
    public void RunPeriodicRound()
    {
        if (group.Leader.Current is not { } leadership)
            return;
        (Term, LogIndex) held = (leadership.Term, group.Leader.HeldByAll());
        bool isNews = held != _toldHeldByAll;
        _toldHeldByAll = held;
        if (!group.Members.View.Remote.All(peer => IsLevel(leadership.Of(peer.Ordinal))))
        {
            if (isNews)
                _ = group.Leader.ConfirmAsync(leadership.Term, CancellationToken.None).AsTask();       // never faults
            else
                group.Election.RequestRound();
        }
        else if (isNews && !group.Members.View.IsAlone)
        {
            foreach (RaftPeer peer in group.Members.View.Remote)
                leadership.Of(peer.Ordinal).RepeatCommit();
            group.Node.Shipping.Add(group.Sender);
        }

        // Periodic jobs share their moments, so an entry of another job is often in flight just now.
        bool IsLevel(Follower follower) => follower.IsReplicating && follower.Matched >= _lastAtBeat && HasJustAnswered(follower);
    }

    /// <summary>Schedules a commit notification, which is sent unless an append carries the new commit index first.</summary>
    public void OnCommitted()
    {
        if (group.Members.View.IsAlone || group.Leader.Current is null)
            return;
        long now = Stopwatch.GetTimestamp(), before = Interlocked.Exchange(ref _committedAt, now);
        if (Interlocked.Exchange(ref _owesNotice, 1) != 0)
            return;
        TimeSpan delay = Stopwatch.GetElapsedTime(before, now) < s_streamNoticeDelay ? s_streamNoticeDelay : s_loneNoticeDelay;
        Volatile.Write(ref _noticeDueAt, now + Ticks.Of(delay));
        group.Node.ScheduleCommitNotice(this);
    }

    /// <summary>Sends the commit notification if it is due and no append has made it unnecessary.</summary>
    /// <returns>False if the caller must try again later.</returns>
    public bool TryEndNotice(long now)
    {
        // Clear the flag before reading the commit index, so that a later commit schedules a new notification.
        Volatile.Write(ref _owesNotice, 0);
        Interlocked.MemoryBarrier();
        if (group.IsStopped || group.Sender.SentCommit >= group.Log.Committed || group.Leader.Current is null)
            return true;
        // Wait while uncommitted entries exist, because their messages will carry the commit index.
        if (now < Volatile.Read(ref _noticeDueAt) || _log.LastIndex > group.Log.Committed)
            return Interlocked.Exchange(ref _owesNotice, 1) != 0;
        group.Node.Shipping.Add(group.Sender);
        return true;
    }

    /// <summary>
    /// Whether the local disk is making progress, or has nothing to write. A leader whose disk hangs cannot commit, so it stops sending
    /// heartbeats to let another replica take over. While the node log grows, the group's entries are merely queued behind others, as they
    /// would be on any node.
    /// </summary>
    private bool IsLogMoving(long now, bool isLogGrowing)
    {
        LogIndex durable = _log.DurableIndex;
        if (isLogGrowing || durable >= _log.LastIndex || durable != _durableAtBeat)
        {
            _durableAtBeat = durable;
            _logMovedAt = now;
        }

        return now - _logMovedAt <= Ticks.Of(group.Node.ElectionTimeoutMin);
    }
}
