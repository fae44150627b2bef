namespace ShardForge.Consensus;

/// <summary>One replica leading in one term: from the change of state to the step-down. Its lease is in here.</summary>
/// <remarks>
/// <para>The lease (R04): a follower that answers an append positively promises not to help anybody else to be elected for at least the
/// lower election timeout from then on. So nobody can be elected before (the send time that a majority has answered) + lower timeout, and
/// the lease ends at 4/5 of that. Counted from the moment of sending, on <see cref="System.Diagnostics.Stopwatch"/>: the answer's way back
/// costs lease, never safety. The leader itself is one of the majority.</para>
/// <para>Not the library's lease: that one is ended by a timer, which a busy thread pool delays by seconds.</para>
/// <para>Threads: any. <see cref="Token"/> is cancelled synchronously at the step-down, before anything of another leader is
/// appended.</para>
/// </remarks>
internal sealed class RaftLeadership(Term term, LogIndex barrier, int remoteCount, CancellationToken token)
{
    private readonly Lock _gate = new();
    private volatile Follower[] _followers = Create(remoteCount);      // by ordinal; learners too
    private volatile Follower[]? _voters;                                       // null: all of them
    private volatile bool _proposalsClosed;

    public Term Term { get; } = term;

    /// <summary>Index of the term's no-op: once it is committed, all of earlier terms is.</summary>
    public LogIndex Barrier { get; } = barrier;

    public CancellationToken Token { get; } = token;

    public bool IsOver => Token.IsCancellationRequested;

    /// <summary>There is nobody else who could be elected, so its lease needs no clock.</summary>
    public bool LeadsAlone => Voters.Length == 0 && !IsOver;

    public bool TakesProposals => !_proposalsClosed && !IsOver;

    /// <summary>Whose answers count from now on, by ordinal: the members but for the leader. Those of others are kept, for when they become
    /// members.</summary>
    public void SetVoters(ReadOnlySpan<int> ordinals)
    {
        Follower[] voters = new Follower[ordinals.Length];
        for (int i = 0; i < voters.Length; i++)
            voters[i] = Of(ordinals[i]);
        _voters = voters;
    }

    /// <summary>What is known of one of the others, learners too.</summary>
    public Follower Of(int ordinal)
    {
        Follower[] followers = _followers;
        return ordinal < followers.Length ? followers[ordinal] : Extend(ordinal);
    }

    /// <summary>What a majority has, this replica always one of them: of its own log, what is durable.</summary>
    public LogIndex HeldByMajority(LogIndex own)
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

    /// <summary>Whether enough members have room, with this one, for a majority; who did not say has some.</summary>
    public bool MajorityHasRoom
    {
        get
        {
            Follower[] voters = Voters;
            int without = 0;
            foreach (Follower voter in voters)
                without += voter.HasNoRoom ? 1 : 0;
            return without <= voters.Length / 2;       // of 3 members one may be without, of 5 two, of 2 none
        }
    }

    /// <summary>What all members are known to have.</summary>
    public LogIndex MatchedByAll(LogIndex own)
    {
        long lowest = own.Value;
        foreach (Follower voter in Voters)
            lowest = Math.Min(lowest, voter.Matched.Value);
        return new(lowest);
    }

    /// <summary>Whether nobody else can have been elected at <paramref name="now"/>, a moment after the request for which this is
    /// asked.</summary>
    public bool HasLease(long now, long leaseTicks)
    {
        // After the look at the sends: a hand-over is the end of the leadership before its frame leaves.
        return LeaseEnd(leaseTicks) > now && !IsOver;
    }

    /// <summary>Refuses proposals from now on, so that a follower can get level.</summary>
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

    // Besides the leader: 1 of 3 members, 2 of 5, 1 of 2.
    private static int NeededOf(Follower[] voters) => (voters.Length + 1) / 2;

    private Follower[] Voters => _voters ?? _followers;

    /// <summary>The objects stay the same ones, so that nobody writes into an array that was left behind.</summary>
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
