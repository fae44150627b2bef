namespace ShardForge.Tests.Transactions;

/// <summary>Searches every interleaving of two small models of the lock lease, with all rules and with each rule left out.</summary>
/// <remarks>
/// A pause or a lost message is a step that is never taken, or taken late. A lease may end at any moment, because any node may seem silent.
/// </remarks>
public sealed class LockLeaseModelTests
{
    private const int Reach = 2;

    public enum CommitRule
    {
        None,
        LeaderChecksLease,
        OracleSkipsAhead,
        LeaderStaysWithinReach,
        SilentNodeLosesLease,
        LocksOutlastUnknownOutcome,
    }

    public enum ClaimRule
    {
        None,
        ListIsReadAfterReserving,
        NewLeaseCollectsLocks,
        CollectedClaimBlocks,
        SilentNodeLosesLease,
        ReservationLastsWithLease,
    }

    [Test]
    public void R101_The_next_holder_of_a_lock_sees_every_commit_under_it([Values] CommitRule leftOut)
    {
        Handoff? found = Search(default(Handoff), state => Steps(state, leftOut), static state =>
            state is { X.Fixed: > 0, Y.Fixed: > 0, Snapshot: > 0 } && Math.Max(state.X.Fixed, state.Y.Fixed) > state.Snapshot);
        Assert.That(found, leftOut == CommitRule.None ? Is.Null : Is.Not.Null);
    }

    [Test]
    public void R103_A_strong_and_a_weak_lock_are_never_both_held_under_live_leases([Values] ClaimRule leftOut)
    {
        Claim? found = Search(default(Claim), state => Steps(state, leftOut), static state =>
            state is { IsHeld: true, HasClaimantEnded: false, WeakUnder: > 0 } && state.WeakUnder == state.Live);
        Assert.That(found, leftOut == ClaimRule.None ? Is.Null : Is.Not.Null);
    }

    private static T? Search<T>(T start, Func<T, IEnumerable<T>> steps, Predicate<T> isWrong)
        where T : struct
    {
        HashSet<T> seen = [start];
        for (Stack<T> open = new([start]); open.TryPop(out T state);)
        {
            if (isWrong(state))
                return state;
            foreach (T next in steps(state).Where(seen.Add))
                open.Push(next);
        }

        return null;
    }

    // A holds a lock and prewrites in the shards X and Y. B gets the lock next, and takes a snapshot.
    private static IEnumerable<Handoff> Steps(Handoff now, CommitRule leftOut)
    {
        yield return now with { HasLeaseEnded = true };

        // A new leader, or one that misses A's heartbeats, drops the lock unless A answers.
        if (now.HasLeaseEnded || leftOut == CommitRule.SilentNodeLosesLease)
            yield return now with { IsFree = true };

        // A releases the lock when it knows the outcome. If it does not, it first keeps out a prewrite that has not arrived (R17).
        if (now is { X.Fixed: > 0, Y.Fixed: > 0 } or { X.IsRefused: true } or { Y.IsRefused: true }
            || leftOut == CommitRule.LocksOutlastUnknownOutcome)
        {
            yield return now with { IsFree = true };
        }

        Handoff issued = now.HasLeaseEnded && !now.HasSkipped && leftOut != CommitRule.OracleSkipsAhead
            ? now with { Clock = now.Clock + Reach + 1, HasSkipped = true } : now with { Clock = now.Clock + 1 };
        if (now is { IsFree: true, Snapshot: 0 })
            yield return issued with { Snapshot = issued.Clock };
        foreach (Handoff next in ShardSteps(now, issued, leftOut).Concat(ShardSteps(now.Swapped(), issued.Swapped(), leftOut)))
            yield return next;
    }

    private static IEnumerable<Handoff> ShardSteps(Handoff now, Handoff issued, CommitRule leftOut)
    {
        Leader x = now.X;
        if (x.Fixed > 0 || x.IsRefused)
            yield break;
        yield return now with { X = new Leader { IsRefused = true } };
        if (now.AskCount < 3)
            yield return issued with { X = x with { Answer = issued.Clock, KnowsEnd = now.HasLeaseEnded }, AskCount = now.AskCount + 1 };

        // A read brings a timestamp that the leader has not got from the oracle itself, and so no news of the lease.
        yield return now with { X = x with { HighestRead = now.Clock } };
        int commit = Math.Max(x.Answer, x.HighestRead + 1);
        if (x.Answer > 0 && (!x.KnowsEnd || leftOut == CommitRule.LeaderChecksLease)
            && (commit <= x.Answer + Reach || leftOut == CommitRule.LeaderStaysWithinReach))
        {
            yield return now with { X = new Leader { Fixed = commit } };
        }
    }

    // A session on another node claims a strong lock. The node N joins, may lose its lease and begin another, and grants a weak lock.
    private static IEnumerable<Claim> Steps(Claim now, ClaimRule leftOut)
    {
        yield return now with { Live = 0 };
        yield return now with { HasClaimantEnded = true };
        if (now.Begun < 2)
            yield return now with { Begun = now.Begun + 1, Live = now.Begun + 1 };
        if (now.Ready < now.Begun)
        {
            bool reserves = leftOut != ClaimRule.NewLeaseCollectsLocks && !now.HasClaimantEnded
                && (now.IsHeld || (now.IsClaimed && leftOut != ClaimRule.CollectedClaimBlocks));
            yield return now with { Ready = now.Begun, IsReserved = now.IsReserved || reserves };
        }

        if (now is { Ready: > 0, IsReserved: false })
            yield return now with { WeakUnder = now.Ready };
        if (now.HasClaimantEnded || leftOut == ClaimRule.ReservationLastsWithLease)
            yield return now with { IsReserved = false };

        // The claimant reads the list of leases at any time, but only a reading after its claim counts.
        yield return now with { Listed = now.Live, IsListFresh = now.IsClaimed || leftOut == ClaimRule.ListIsReadAfterReserving };
        yield return now with { IsClaimed = true };
        if (now is { IsClaimed: true, Listed: > 0 } && (now.WeakUnder == 0 || now.WeakUnder != now.Live))
            yield return now with { IsReserved = true, Answered = now.Listed };
        if (now is { IsClaimed: true, IsListFresh: true }
            && (now.Listed == 0 || now.Answered == now.Listed || leftOut == ClaimRule.SilentNodeLosesLease))
        {
            yield return now with { IsHeld = true };
        }
    }

    private readonly record struct Leader(int Answer, bool KnowsEnd, int HighestRead, int Fixed, bool IsRefused);

    private readonly record struct Handoff(
        int Clock, bool HasLeaseEnded, bool HasSkipped, bool IsFree, int Snapshot, int AskCount, Leader X, Leader Y)
    {
        public Handoff Swapped() => this with { X = Y, Y = X };
    }

    // The numbers are leases of N, and zero stands for none.
    private readonly record struct Claim(int Begun, int Live, int Ready, int WeakUnder, bool IsReserved,
        bool IsClaimed, int Listed, bool IsListFresh, int Answered, bool IsHeld, bool HasClaimantEnded);
}
