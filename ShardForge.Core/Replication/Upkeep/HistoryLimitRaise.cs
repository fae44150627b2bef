using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;

namespace ShardForge.Replication.Upkeep;

/// <summary>Raises a shard's history limit, below which old versions may be garbage-collected (R28).</summary>
internal sealed class HistoryLimitRaise(ReplicaCore core, ReplicaLocks locks, Proposals proposals) : ReplicaPart(core)
{
    /// <summary>Proposes a new history limit (R28), capped below every write in flight and every unresolved lock.</summary>
    /// <returns>False if this replica does not lead, or if it is unknown whether the limit was raised.</returns>
    /// <param name="wanted">The desired limit, or zero to only confirm the list of holds.</param>
    /// <param name="held">The list of holds that the limit was computed from, and the tombstone limit (R54, R55).</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    public async ValueTask<bool> RunAsync(Timestamp wanted, HeldHistory held, CancellationToken cancellationToken)
    {
        (LeaderState? leader, _) = await EnterAsync(cancellationToken).ConfigureAwait(false);
        if (leader is null)
            return false;
        LimitCommand command;
        while (true)
        {
            // A prewrite may turn from a registered write into a lock between the two checks below, and be missed by both. Retry if the
            // locks changed.
            long lockChanges = locks.Changes;
            (Timestamp limit, HeldHistory told) = Cap(wanted, held);
            lock (Core.Gate)
            {
                if (leader.IsLost)
                    return false;
                if (lockChanges != locks.Changes)
                    continue;
                Timestamp lowest = leader.LowestFixedLocked();
                if (limit >= lowest)
                    limit = lowest.Previous;
                HeldHistory known = Core.Applied.Held;
                if (limit <= Core.Applied.HistoryLimit && told.Number <= known.Number && told.TombstoneLimit <= Core.Applied.TombstoneLimit)
                    return true;
                command = new LimitCommand(Core.Continuations)
                {
                    Limit = limit,
                    Held = told,
                    ChargedBytes = Proposals.CommandOverheadBytes,
                    Leader = leader,
                };
                proposals.EnqueueLocked(command);
                break;
            }
        }

        proposals.Propose(leader);
        return await command.WaitForFateAsync(cancellationToken).ConfigureAwait(false) == CommandOutcome.Applied;
    }

    // Publishing needs room, so a shard without room lets the limit pass committed staged writes, or nothing could ever be freed. Only the
    // tombstones wait for them: if k@80 deleted a staged k@70 and were collected, the staged write would count again (R89).
    private (Timestamp Limit, HeldHistory Held) Cap(Timestamp wanted, HeldHistory held)
    {
        Timestamp now = Timestamps.LastKnown, settled = Timestamp.Earlier(now, locks.LowestMinimumCommit().Previous);
        held = held.Number == 0 ? default : held with { TombstoneLimit = Timestamp.Earlier(held.TombstoneLimit, settled) };
        if (wanted <= settled || Options.Disk is null || Core.Group!.HasRoom)
            return (Timestamp.Earlier(wanted, settled), held);
        Timestamp limit = Timestamp.Earlier(wanted, Timestamp.Earlier(now, locks.LowestMinimumCommit(withCommitted: false).Previous));
        return (limit, held.Number == 0 && limit > settled ? new(0, settled) : held);
    }
}
