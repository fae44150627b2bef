using System.Diagnostics;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus;

/// <summary>What a leader does by the clock: heartbeats, and telling followers of a commit that no entries have carried to them.</summary>
/// <remarks>The clock is the node's, one for all groups (see <see cref="RaftNode"/>). A group at rest costs a note in a message that all
/// groups share, and no round.</remarks>
internal sealed class LeaderPulse(RaftGroup group)
{
    /// <summary>After which a commit that no entries have carried to the followers gets a message of its own: without, they would learn it
    /// by the next heartbeat.</summary>
    private static readonly TimeSpan s_loneNoticeDelay = TimeSpan.FromMilliseconds(4);

    /// <summary>The same where commits come closer together than this: more entries are likely, and carry it. A message of its own costs
    /// about as much as an entry.</summary>
    private static readonly TimeSpan s_streamNoticeDelay = TimeSpan.FromMilliseconds(25);

    private readonly IReplicaLog _log = group.Log.Stored;
    private int _owesNotice;                            // 1: the node asks soon whether to tell a commit
    private long _committedAt, _noticeDueAt;            // on the stopwatch
    private LogIndex _durableAtBeat;                    // this and the next one: of the node's heartbeat timer
    private long _logMovedAt;
    private (Term Term, LogIndex HeldByAll) _toldHeldByAll;        // of the node's slower timer

    /// <summary>
    /// A heartbeat is due where this replica leads. For followers that are level it shares a message with those of all other groups. A
    /// round begins where there is something to find out: whether a majority is still there or has room again, or what keeps an entry.
    /// </summary>
    /// <param name="isLogGrowing">Whether the node's log is longer than at the last beat.</param>
    public void Beat(bool isLogGrowing)
    {
        if (group.Leader.Current is not { } leadership || group.IsStopped)
            return;
        long now = Stopwatch.GetTimestamp();
        LogIndex last = _log.LastIndex, commit = group.Log.Committed;
        bool isSilent = !IsLogMoving(now, isLogGrowing), needsRound = commit < last
            || !leadership.HasLease(now, Ticks.Of(group.Node.Patience / 2)) || !leadership.MajorityHasRoom;
        foreach (RaftPeer peer in group.Members.View.Remote)
        {
            Follower follower = leadership.Of(peer.Ordinal);
            LogIndex matched = follower.Matched;
            bool isReplicating = follower.IsReplicating;
            needsRound |= (!isReplicating || matched < last) && !group.Link.IsDown(peer.Member.NodeId);
            if (isReplicating && !isSilent)
            {
                RaftHeader header = peer.Header(RaftMessageKind.Shipment, leadership.Term);
                group.Node.Shipping.AddBeat(
                    new BeatNote(peer.Member.NodeId, ShipmentTag.Beat, header, now, commit < matched ? commit : matched));
            }
        }

        if (needsRound)
            group.Election.Kick();
    }

    /// <summary>A follower heard a heartbeat.</summary>
    /// <param name="header">From the follower.</param>
    /// <param name="sentAt">When the heartbeat left, on this node's stopwatch.</param>
    /// <param name="taken">What the follower has taken and not acknowledged; 0: nothing.</param>
    public void OnHeard(in RaftHeader header, long sentAt, LogIndex taken)
    {
        long now = Stopwatch.GetTimestamp();
        if (group.Leader.In(header.Term) is not { } leadership || group.Members.View.FindRemote(header.Sender) is not { } peer
            || sentAt > now)
            return;
        Follower follower = leadership.Of(peer.Ordinal);
        follower.OnAnswered(sentAt);
        follower.OnTaken(taken, now);
    }

    /// <summary>
    /// Whether a round may count a follower without asking it: it answered what was sent a moment ago, and nobody waits for a round that
    /// must begin later than that. So a round for the sake of one follower costs no messages to the others.
    /// </summary>
    /// <remarks>A follower whose disk was full is always asked: the answer to a heartbeat does not say that it has room again, and a leader
    /// that refuses writes for want of room sends no entries (R34).</remarks>
    public bool HasJustAnswered(Follower follower) => !group.Leader.IsConfirming && !follower.HasNoRoom
        && follower.AnsweredSend > Stopwatch.GetTimestamp() - Ticks.Of(
            group.Node.Patience * Math.Min(1.25 * group.Options.HeartbeatFraction, 0.5));

    /// <summary>
    /// Now and then a leader begins a round, for what no heartbeat looks at. Where followers may drop more of their log than they were
    /// told, it travels: a group at rest would else keep it.
    /// </summary>
    public void LookAround()
    {
        if (group.Leader.Current is not { } leadership)
            return;
        (Term, LogIndex) held = (leadership.Term, group.Leader.HeldByAll());
        if (held == _toldHeldByAll)
        {
            group.Election.Kick();
            return;
        }

        _toldHeldByAll = held;
        _ = group.Leader.ConfirmAsync(leadership.Term, CancellationToken.None).AsTask();       // ends with the leadership, and never fails
    }

    /// <summary>Something was committed: followers are told soon, by entries that go to them anyway or by a notice.</summary>
    public void OnCommitted()
    {
        if (group.Members.View.IsAlone || group.Leader.Current is null)
            return;
        long now = Stopwatch.GetTimestamp(), before = Interlocked.Exchange(ref _committedAt, now);
        if (Interlocked.Exchange(ref _owesNotice, 1) != 0)
            return;
        TimeSpan delay = Stopwatch.GetElapsedTime(before, now) < s_streamNoticeDelay ? s_streamNoticeDelay : s_loneNoticeDelay;
        Volatile.Write(ref _noticeDueAt, now + Ticks.Of(delay));
        group.Node.OweNotice(this);
    }

    /// <summary>Tells the followers what is committed, if that is due and no entries have done it.</summary>
    /// <returns>False: not yet; ask again.</returns>
    public bool TryEndNotice(long now)
    {
        // Before the look, so that a commit that comes after it is noticed anew.
        Volatile.Write(ref _owesNotice, 0);
        Interlocked.MemoryBarrier();
        if (group.IsStopped || group.Sender.ToldCommit >= group.Log.Committed || group.Leader.Current is null)
            return true;
        // Writes that are on their way carry it.
        if (now < Volatile.Read(ref _noticeDueAt) || _log.LastIndex > group.Log.Committed)
            return Interlocked.Exchange(ref _owesNotice, 1) != 0;
        group.Node.Shipping.Add(group.Sender);
        return true;
    }

    /// <summary>
    /// Whether what was appended becomes durable, or nothing waits for it. A leader whose disk hangs commits nothing, and a leader that
    /// says it is there keeps others from taking over: so it falls silent. Where the node's log grows, the group's entries only wait behind
    /// others, and would elsewhere too.
    /// </summary>
    private bool IsLogMoving(long now, bool isLogGrowing)
    {
        LogIndex durable = _log.DurableIndex;
        if (isLogGrowing || durable >= _log.LastIndex || durable != _durableAtBeat)
        {
            _durableAtBeat = durable;
            _logMovedAt = now;
        }

        return now - _logMovedAt <= Ticks.Of(group.Node.Patience);
    }
}
