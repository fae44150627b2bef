using ShardForge.Common;
using ShardForge.Consensus.Entries;

namespace ShardForge.Consensus.Elections;

/// <summary>
/// The state of one replica's leadership in one term, from election to step-down: the followers' progress and the leader lease.
/// </summary>
/// <remarks>
/// <para>The lease (R04): a follower that accepts an append promises not to help elect another leader for the minimum election timeout. If
/// a majority has answered requests sent at time t, and that timeout is 300 ms, nobody can be elected before t + 300 ms. The lease ends
/// after 4/5 of that, at t + 240 ms. The lease is counted from the send time on the <see cref="LeaseClock"/>, so a slow
/// response shortens the lease but never endangers it. The leader counts towards the majority.</para>
/// <para>DotNext's lease is not used, because it is ended by a timer, which a busy thread pool can delay by seconds.</para>
/// <para>The class is thread-safe. <see cref="Token"/> is cancelled synchronously at the step-down, before any entry of another leader is
/// appended.</para>
/// </remarks>
internal sealed class RaftLeadership(Term term, LogIndex barrier, int remoteCount, CancellationToken token)
{
    private readonly Lock _gate = new();
    private volatile Follower[] _followers = Create(remoteCount);      // by ordinal; learners too
    private volatile Follower[]? _voters;                                       // null means all followers
    private volatile bool _proposalsClosed;
    private long _newerTerm;

    public Term Term { get; } = term;

    /// <summary>The index of the term's no-op entry. Committing it commits all entries of earlier terms.</summary>
    public LogIndex Barrier { get; } = barrier;

    public CancellationToken Token { get; } = token;

    public bool IsOver => Token.IsCancellationRequested;

    /// <summary>Whether the leader is the only voter. Nobody else can be elected then, so the lease needs no clock.</summary>
    public bool LeadsAlone => Voters.Length == 0 && !IsOver;

    public bool AcceptsProposals => !_proposalsClosed && !IsOver;

    /// <summary>The highest term after this one in which a member has answered, or null if there is none.</summary>
    public Term? NewerTerm => Volatile.Read(ref _newerTerm) is > 0 and var newer ? new(newer) : null;

    public void NoteNewerTerm(Term newer) => Atomic.Raise(ref _newerTerm, newer.Value);

    /// <summary>
    /// Sets the ordinals of the voting members other than the leader. The progress of non-voters is kept, in case they become members.
    /// </summary>
    public void SetVoters(ReadOnlySpan<int> ordinals)
    {
        Follower[] voters = new Follower[ordinals.Length];
        for (int i = 0; i < voters.Length; i++)
            voters[i] = Of(ordinals[i]);
        _voters = voters;
    }

    /// <summary>Returns the progress of the member or learner with this ordinal.</summary>
    public Follower Of(int ordinal)
    {
        Follower[] followers = _followers;
        return ordinal < followers.Length ? followers[ordinal] : Extend(ordinal);
    }

    /// <summary>
    /// The highest index that is durable on a majority that includes the leader, whose durable index is <paramref name="own"/>.
    /// </summary>
    public LogIndex MatchedByMajority(LogIndex own)
    {
        Follower[] voters = Voters;
        int needed = NeededOf(voters);
        if (needed == 0)
            return own;
        Span<long> matched = voters.Length <= 8 ? stackalloc long[voters.Length] : new long[voters.Length];
        for (int i = 0; i < matched.Length; i++)
            matched[i] = voters[i].Matched.Value;
        matched.Sort();
        return new(Math.Min(matched[^needed], own.Value));
    }

    /// <summary>Whether a majority, counting the leader, has disk space. A follower has space unless it reported otherwise.</summary>
    public bool MajorityHasRoom
    {
        get
        {
            Follower[] voters = Voters;
            int without = 0;
            foreach (Follower voter in voters)
                without += voter.HasNoRoom ? 1 : 0;
            return without <= voters.Length / 2;       // full disks allowed: 0 of 2 members, 1 of 3, 2 of 5
        }
    }

    /// <summary>The highest <see cref="Follower.AnsweredSend"/> of the followers without disk space, or 0 if there is none.</summary>
    public long LastAnswerWithoutRoom
    {
        get
        {
            long last = 0;
            foreach (Follower voter in Voters)
                last = voter.HasNoRoom ? Math.Max(last, voter.AnsweredSend) : last;
            return last;
        }
    }

    /// <summary>The highest index that all members are known to have.</summary>
    public LogIndex MatchedByAll(LogIndex own)
    {
        long lowest = own.Value;
        foreach (Follower voter in Voters)
            lowest = Math.Min(lowest, voter.Matched.Value);
        return new(lowest);
    }

    /// <summary>Whether the lease is valid at <paramref name="now"/>, which must be read after the client's request arrived.</summary>
    public bool HasLease(long now, long leaseTicks)
    {
        // Check for the step-down last: a leadership transfer ends the leadership before its message is sent.
        return LeaseEnd(leaseTicks) > now && !IsOver;
    }

    /// <summary>Whether a majority has answered, in this term, requests that were sent at or after a time of the lease clock.</summary>
    public bool WasAnsweredSince(long moment) => LeaseEnd(leaseTicks: 0) >= moment;

    /// <summary>Refuses further proposals, so that the target of a leadership transfer can catch up.</summary>
    public void CloseProposals() => _proposalsClosed = true;

    public void ReopenProposals() => _proposalsClosed = false;

    private long LeaseEnd(long leaseTicks)
    {
        Follower[] voters = Voters;
        int needed = NeededOf(voters);
        if (needed == 0)
            return long.MaxValue;
        Span<long> sends = voters.Length <= 8 ? stackalloc long[voters.Length] : new long[voters.Length];
        for (int i = 0; i < sends.Length; i++)
            sends[i] = voters[i].AnsweredSend;
        sends.Sort();
        long send = sends[^needed];
        return send == 0 ? 0 : send + leaseTicks;
    }

    // The followers that a majority needs besides the leader: 1 with two or three members, 2 with five.
    private static int NeededOf(Follower[] voters) => (voters.Length + 1) / 2;

    private Follower[] Voters => _voters ?? _followers;

    /// <summary>Grows the array. The existing objects are kept, so updates through the old array are not lost.</summary>
    private Follower Extend(int ordinal)
    {
        lock (_gate)
        {
            if (ordinal >= _followers.Length)
            {
                _voters ??= _followers;
                _followers = [.. _followers, .. Create(ordinal + 1 - _followers.Length)];
            }

            return _followers[ordinal];
        }
    }

    private static Follower[] Create(int count)
    {
        Follower[] made = new Follower[count];
        for (int i = 0; i < count; i++)
            made[i] = new();
        return made;
    }
}
