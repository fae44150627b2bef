using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;

namespace ShardForge.Consensus.Elections;

/// <summary>The leader's duties: starting a leadership, advancing the commit index, the lease, and read barriers.</summary>
/// <remarks>
/// A leadership begins when DotNext reports the election, after the replica has appended the term's first, empty entry, called the
/// <em>barrier</em>. Entries of earlier terms are committed together with the barrier, never before it.
/// </remarks>
internal sealed class LeaderRole(RaftGroup group)
{
    private const int RoundsMax = 4;

    private readonly long _leaseTicks = Ticks.Of(group.Options.LeaseDuration);
    private readonly Lock _gate = new();
    private RaftLeadership? _latest;
    private (Term Term, LogIndex Index) _barrier;           // under _gate
    private int _confirmations;                             // waiting read barriers, for which rounds must contact followers

    /// <summary>
    /// This replica's latest leadership, which may have ended. <see cref="GroupMembers"/> sets it atomically with reading the members.
    /// </summary>
    public RaftLeadership? Latest
    {
        get => Volatile.Read(ref _latest);
        set => Volatile.Write(ref _latest, value);
    }

    /// <summary>The current leadership, or null if this replica is not the leader.</summary>
    public RaftLeadership? Current => Latest is { IsOver: false } leadership ? leadership : null;

    /// <summary>Whether a majority of the members has disk space (R34). Always true on a replica that is not the leader.</summary>
    public bool MajorityHasRoom => Current is not { } leadership || (leadership.MajorityHasRoom && !NeedsFullFollower(leadership));

    /// <summary>Whether a read barrier is waiting for a round that starts after its call.</summary>
    public bool IsConfirming => Volatile.Read(ref _confirmations) != 0;

    /// <summary>
    /// The leadership of <paramref name="term"/>, even if it has ended, or null if that is not the latest term that this replica led.
    /// </summary>
    public RaftLeadership? In(Term term) => Latest is { } leadership && leadership.Term == term ? leadership : null;

    /// <summary>The highest index that all members are known to have, or 0 if this replica is not the leader.</summary>
    public LogIndex HeldByAll() => Current is { } leadership ? leadership.MatchedByAll(group.Log.Stored.LastIndex) : default;

    /// <summary>Whether so many members are absent that every commit needs a follower without room.</summary>
    /// <remarks>Puts would use up its reserve. Nothing could commit then, not even the timestamps that reads and logins need.</remarks>
    private bool NeedsFullFollower(RaftLeadership leadership)
    {
        long fullAnswered = leadership.LastAnswerWithoutRoom;
        if (fullAnswered == 0)
            return false;
        long silentBefore = fullAnswered - Ticks.Of(group.Node.ElectionTimeoutMax);
        int remote = 0, able = 0, full = 0;
        foreach (RaftPeer peer in group.Members.View.Remote)
        {
            Follower follower = leadership.Of(peer.Ordinal);
            bool isPresent = !group.Link.IsDown(peer.Member.NodeId) && follower.State != FollowerState.CatchingUp
                && (follower.AnsweredSend == 0 || follower.AnsweredSend > silentBefore);
            remote++;
            able += isPresent && !follower.HasNoRoom ? 1 : 0;
            full += isPresent && follower.HasNoRoom ? 1 : 0;
        }

        return full > 0 && able < (remote + 1) / 2;
    }

    /// <summary>Records the index of the no-op entry that starts this replica's term as leader.</summary>
    public void SetBarrier(Term term, LogIndex index)
    {
        lock (_gate)
            _barrier = (term, index);
    }

    /// <summary>Starts the leadership after this replica has won the election for its current term.</summary>
    public void Begin()
    {
        Term term = group.Log.Stored.Term;
        CancellationToken token = group.Election.RoleToken;
        LogIndex barrier;
        lock (_gate)
        {
            Invariant.Require(_barrier.Term == term);
            barrier = _barrier.Index;
        }

        RaftLeadership leadership = group.Members.BeginLeadership(term, barrier, token);

        // The callback runs during the step-down, before DotNext accepts anything from another leader.
        token.UnsafeRegister(static feed => ((StatusFeed)feed!).Publish(), group.Feed);
        group.Feed.Publish();
        Commit(leadership);     // in a single-member group the barrier may already be durable
    }

    /// <summary>
    /// Commits the entries that are durable on a majority that includes this replica, once they reach the barrier. A leader commits nowhere
    /// else.
    /// </summary>
    public void Commit(RaftLeadership leadership)
    {
        // Read the durable index before checking the leadership, so that it cannot refer to another leader's entries.
        LogIndex durable = group.Log.Stored.DurableIndex;
        if (leadership.IsOver || group.IsStopped)
            return;
        LogIndex held = leadership.MatchedByMajority(durable);
        if (held >= leadership.Barrier && held > group.Log.Committed)
            group.Log.Commit(held);
    }

    /// <summary>Notes the term of a member's response. If it is newer, the next round makes this replica a follower in that term.</summary>
    /// <remarks>
    /// DotNext ignores the responses that arrive after a majority's. A slow member in a newer term would then never rejoin: it rejects the
    /// leader's entries, and the others refuse its votes.
    /// </remarks>
    public void OnAnsweredIn(Term term)
    {
        if (Current is not { } leadership || term <= leadership.Term)
            return;
        leadership.NoteNewerTerm(term);
        group.Election.RequestRound();
    }

    /// <inheritdoc cref="IRaftGroup.HasLease"/>
    public bool HasLease(Term term) =>
        In(term) is { } leadership && !group.IsStopped
        && (leadership.LeadsAlone || leadership.HasLease(group.Node.LeaseClock.GetTimestamp(), _leaseTicks));

    /// <inheritdoc cref="IRaftGroup.ConfirmLeadershipAsync"/>
    public async ValueTask<LogIndex?> ConfirmAsync(Term term, CancellationToken cancellationToken)
    {
        if (Current is not { } leadership || leadership.Term != term || group.IsStopped)
            return null;
        if (!group.Members.View.IsAlone)
        {
            long askedAt = group.Node.LeaseClock.GetTimestamp();
            Interlocked.Increment(ref _confirmations);
            try
            {
                // DotNext may resume a waiter as soon as its round has begun, as when another waiter is cancelled. So only the
                // followers' own answers count.
                for (int rounds = 0; rounds == 0 || !leadership.WasAnsweredSince(askedAt); rounds++)
                {
                    if (rounds == RoundsMax || !await group.Election.RunRoundAsync(cancellationToken).ConfigureAwait(false))
                        return null;
                }
            }
            finally
            {
                Interlocked.Decrement(ref _confirmations);
            }
        }

        // The round proves something only if this same leadership is still in place.
        if (leadership.IsOver || group.IsStopped)
            return null;
        // Wait for the barrier at least: a new leader knows what its predecessors committed only once its own first entry is committed.
        LogIndex commit = group.Log.Committed;
        return commit > leadership.Barrier ? commit : leadership.Barrier;
    }
}
