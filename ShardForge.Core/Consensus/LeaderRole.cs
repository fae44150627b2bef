using System.Diagnostics;

namespace ShardForge.Consensus;

/// <summary>This replica as the leader: when its leadership begins and ends, what is committed by it, its lease, and read
/// barriers.</summary>
/// <remarks>A leadership begins when the library says that the replica is elected, in a term in which it has appended a first, empty entry:
/// the barrier. What earlier leaders have appended is committed together with the barrier, and never before.</remarks>
internal sealed class LeaderRole(RaftGroup group)
{
    private readonly long _leaseTicks = Ticks.Of(group.Options.LeaseDuration);
    private readonly Lock _gate = new();
    private RaftLeadership? _latest;
    private (Term Term, LogIndex Index) _barrier;           // under _gate
    private int _confirmations;                             // under way: rounds must travel for them

    /// <summary>The last leadership of this replica, which may be over. Set by <see cref="GroupMembers"/>, in one step with the look who
    /// the members are.</summary>
    public RaftLeadership? Latest
    {
        get => Volatile.Read(ref _latest);
        set => Volatile.Write(ref _latest, value);
    }

    /// <summary>The leadership that lasts; null: this replica does not lead.</summary>
    public RaftLeadership? Current => Latest is { IsOver: false } leadership ? leadership : null;

    /// <summary>Whether enough members have room on their disks for a majority (R34). True where this replica does not lead: it is not
    /// asked then.</summary>
    public bool MajorityHasRoom => Current is not { } leadership || leadership.MajorityHasRoom;

    /// <summary>Whether somebody waits for a round that begins after it asked.</summary>
    public bool IsConfirming => Volatile.Read(ref _confirmations) != 0;

    /// <summary>The leadership of a term, over or not; null: this replica did not lead in it, or has led again since.</summary>
    public RaftLeadership? In(Term term) => Latest is { } leadership && leadership.Term == term ? leadership : null;

    /// <summary>All members have the entries up to here, as far as this replica knows as the leader; 0 where it is none.</summary>
    public LogIndex HeldByAll() => Current is { } leadership ? leadership.MatchedByAll(group.Log.Stored.LastIndex) : default;

    /// <summary>The first entry of a term that is about to be led is in the log.</summary>
    public void SetBarrier(Term term, LogIndex index)
    {
        lock (_gate)
            _barrier = (term, index);
    }

    /// <summary>The replica is elected, in the present term of its log.</summary>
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

        // Runs inside the step-down, before the library takes anything of another leader.
        token.UnsafeRegister(static feed => ((StatusFeed)feed!).Publish(), group.Feed);
        group.Feed.Publish();
        Commit(leadership);     // alone, the barrier may have been durable before
    }

    /// <summary>Commits what a majority has durably, this replica always one of them, if that reaches the barrier. Only here is anything
    /// committed by the leader.</summary>
    public void Commit(RaftLeadership leadership)
    {
        // Read before the look whether it still leads: what is durable then is this leader's.
        LogIndex durable = group.Log.Stored.DurableIndex;
        if (leadership.IsOver || group.IsStopped)
            return;
        LogIndex held = leadership.HeldByMajority(durable);
        if (held >= leadership.Barrier && held > group.Log.Committed)
            group.Log.Commit(held);
    }

    /// <inheritdoc cref="IRaftGroup.HasLease"/>
    public bool HasLease(Term term) =>
        In(term) is { } leadership && !group.IsStopped
        && (leadership.LeadsAlone || leadership.HasLease(Stopwatch.GetTimestamp(), _leaseTicks));

    /// <inheritdoc cref="IRaftGroup.ConfirmLeadershipAsync"/>
    public async ValueTask<LogIndex?> ConfirmAsync(Term term, CancellationToken cancellationToken)
    {
        if (Current is not { } leadership || leadership.Term != term || group.IsStopped)
            return null;
        if (!group.Members.View.IsAlone)
        {
            Interlocked.Increment(ref _confirmations);
            try
            {
                if (!await group.Election.RunRoundAsync(cancellationToken).ConfigureAwait(false))
                    return null;
            }
            finally
            {
                Interlocked.Decrement(ref _confirmations);
            }
        }

        // The round may have been another leadership's: only if this one still stands was it this one's.
        if (leadership.IsOver || group.IsStopped)
            return null;
        // Up to the barrier in any case: a new leader learns what its predecessors committed by committing its own first entry.
        LogIndex commit = group.Log.Committed;
        return commit > leadership.Barrier ? commit : leadership.Barrier;
    }
}
