namespace ShardForge.Replication.Locks;

/// <summary>
/// Gives transactions time to release their pessimistic locks (R20) before a leadership transfer. The locks exist only in the leader's
/// memory, and a transaction that loses one may get a conflict at its commit.
/// </summary>
/// <remarks>
/// Meanwhile, transactions that hold no lock here wait for the next leader. If a lock is held for long, a transfer that is not urgent is
/// postponed, for up to 30 seconds. From feature level 5 the next leader recovers the locks (R60), but only for the first
/// lock request, because plain writes must not wait for a roll call.
/// </remarks>
internal sealed class LockDrain(ReplicaCore core) : ReplicaPart(core)
{
    private static readonly TimeSpan s_drainMax = TimeSpan.FromMilliseconds(250), s_patience = TimeSpan.FromSeconds(30);

    /// <summary>A lock held for this long is unlikely to be released within the drain.</summary>
    private static readonly TimeSpan s_longHeld = TimeSpan.FromMilliseconds(100);

    /// <returns>False if the transfer should be postponed, which happens only if it can wait.</returns>
    public async ValueTask<bool> RunAsync(bool canWait, CancellationToken cancellationToken)
    {
        if (Core.Leader is not { } leader)
            return true;
        PessimisticLockTable locks = leader.PessimisticLocks;
        if (locks.IsEmpty)
            return true;
        canWait &= leader.TransferPendingFor(Options.TimeProvider) < s_patience;
        if (canWait && locks.IsHeldLongerThan(s_longHeld))
            return false;
        await locks.DrainAsync(s_drainMax, cancellationToken).ConfigureAwait(false);
        return !canWait || locks.IsEmpty;
    }
}
