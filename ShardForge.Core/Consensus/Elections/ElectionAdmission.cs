using System.Diagnostics;

namespace ShardForge.Consensus.Elections;

/// <summary>Delays the election of a replica whose timer has expired, until there is a reason for it and the node has capacity.</summary>
/// <remarks>
/// <para>The replica waits for three things, and gives up if it hears a leader meanwhile. It waits for the node's
/// <see cref="BusySlack"/>. A new replica that is not the preferred first leader waits two more election timeouts, so that the preferred
/// one wins. Then it waits for its place in the <see cref="ElectionQueue"/>, which it keeps until the election is lost or the new leader
/// has committed its first entry.</para>
/// <para>The wait comes before the pre-vote, where DotNext holds no lock and still follows its leader. A longer DotNext timer would have to
/// be restarted afterwards, and restarting those of all groups is enough work to overload the node again.</para>
/// </remarks>
internal sealed class ElectionAdmission(RaftGroup group)
{
    /// <summary>For how many of the longest election timeouts a replica counts as just restarted.</summary>
    private const int RestartTimeouts = 8;

    private readonly long _openedAt = Stopwatch.GetTimestamp();
    private ElectionQueue.Ticket? _ticket;
    private long _admittedAt;

    /// <summary>Waits until this replica may ask for pre-votes. Returns false if that is no longer necessary.</summary>
    /// <param name="reason">Why the timer has expired.</param>
    /// <param name="cancellationToken">Cancelled when the replica closes.</param>
    public async Task<bool> WaitAsync(ElectionReason reason, CancellationToken cancellationToken)
    {
        End();
        if (reason == ElectionReason.LeadershipTransfer)
            return true;
        long since = Stopwatch.GetTimestamp();
        Term term = group.Log.Stored.Term;
        while (reason == ElectionReason.Timeout && IsNeeded() && TimeLeft(since) is { Ticks: > 0 } left)
        {
            TimeSpan look = group.Options.ElectionTimeoutLower;
            await Task.Delay((int)Math.Ceiling((left < look ? left : look).TotalMilliseconds), cancellationToken).ConfigureAwait(false);
        }

        // Every write needs the metadata group, so it does not wait behind shards.
        if (!IsNeeded() || group.Shard == ShardId.Metadata)
            return IsNeeded();
        ElectionQueue.Ticket ticket = group.Node.Elections.Enter();
        Volatile.Write(ref _admittedAt, long.MaxValue);
        Interlocked.Exchange(ref _ticket, ticket)?.Dispose();
        await ticket.Admitted.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Volatile.Write(ref _admittedAt, Stopwatch.GetTimestamp());
        if (Volatile.Read(ref _ticket) == ticket && IsNeeded())
            return true;
        ticket.Dispose();
        return false;

        bool IsNeeded() => !cancellationToken.IsCancellationRequested && !group.IsStopped && group.Log.Stored.Term == term
            && !group.Candidacy.HasHeardLeader(since);
    }

    /// <summary>Gives up the replica's place in the queue, if it has one.</summary>
    public void End()
    {
        if (Volatile.Read(ref _ticket) is not null)
            Interlocked.Exchange(ref _ticket, null)?.Dispose();
    }

    /// <summary>Makes room for others if an election is stuck, as when the new leader must send a snapshot before it can commit.</summary>
    public void EndIfOverdue()
    {
        if (Stopwatch.GetTimestamp() - Volatile.Read(ref _admittedAt) > Ticks.Of(group.Node.ElectionTimeoutMax))
            End();
    }

    private TimeSpan TimeLeft(long since)
    {
        TimeSpan busy = group.Node.BusySlack + group.Options.Faults.PatienceWithLeaderOf(group.Shard) - Stopwatch.GetElapsedTime(since);
        if (group.Candidacy.HasHeardLeader(_openedAt))
            return busy;

        // A starting process is always busy. After a restart of the whole cluster there is no leader whose heartbeats it could be late
        // for, so the preferred replica goes ahead, and the others give it the time to win (R128).
        TimeSpan age = Stopwatch.GetElapsedTime(_openedAt), upper = group.Options.ElectionTimeoutUpper;
        if (group.OpenedAs.IsPreferredAfterRestart == true && age < RestartTimeouts * upper)
            return TimeSpan.Zero;
        TimeSpan? headStart = group.OpenedAs switch
        {
            { IsNew: true, IsPreferredFirstLeader: false } => 2 * group.Node.ElectionTimeoutMax,
            { IsPreferredAfterRestart: false } => upper,
            _ => null,
        };
        if (headStart is null)
            return busy;

        // The timer's own random timeout is added, so that the replicas that were held back do not all start together.
        TimeSpan heldBack = headStart.Value + TimeSpan.FromMilliseconds(group.Election.ElectionTimeoutMilliseconds) - age;
        return heldBack > busy ? heldBack : busy;
    }
}

/// <summary>Why a replica starts an election.</summary>
internal enum ElectionReason
{
    /// <summary>No leader was heard for an election timeout.</summary>
    Timeout,

    /// <summary>The replica is the preferred first leader of a new group.</summary>
    FirstLeader,

    /// <summary>The leader has stepped down and named this replica as its successor.</summary>
    LeadershipTransfer,
}
