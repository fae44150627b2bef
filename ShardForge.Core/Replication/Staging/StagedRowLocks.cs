using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;

namespace ShardForge.Replication.Staging;

/// <summary>Lets staged writes act as row locks (R85).</summary>
/// <remarks>
/// A staged key has no entry in the <see cref="RowLockTable"/> until somebody waits for it. Then its owner is given one, as InnoDB turns an
/// implicit lock into an explicit one, so that queues and the wait-for graph work as for any other lock.
/// </remarks>
internal sealed class StagedRowLocks(ReplicaCore core, StagedTransactions staged) : ReplicaPart(core)
{
    /// <summary>Takes back a lock that has just been granted, if it conflicts with a staged write of another transaction.</summary>
    /// <remarks>Call this after the registered writes of the key have ended, and before reading the key.</remarks>
    /// <returns>A refusal, or null. <paramref name="blocked"/> is null if the lock stays granted.</returns>
    public ShardResponse? Check(RowLockTable table, RowLockRequest request, RowLockItem item, out RowLockOutcome? blocked)
    {
        blocked = null;
        if (staged.IsEmpty)
            return null;
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            foreach (StagedTransaction each in staged.All)
            {
                if (each.Id == request.Transaction || each.Phase == StagedPhase.Committed
                    || StagedKey.Find(engine.Engine, each, item.Key) is not { } write
                    || (RowLockLevel.Decode(write.Level) is var level && !level.ConflictsWith(item.Level)))
                {
                    continue;
                }

                if (request.Step == RowLockStep.Wait)
                    Impose(table, each, item.Key, write);
                if (request.Step != RowLockStep.Peek)
                    table.Lower(request, [item]);
                blocked = item.Level.Mode == RowLockMode.KeyShare && level.FollowsUpdate
                    ? RowLockOutcome.BlockedOnLaterVersion : RowLockOutcome.Blocked;
                break;
            }
            return null;
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return Responses.Faulted(error);
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>Releases the locks that a transaction no longer holds, now that its record has changed.</summary>
    public static void Follow(RowLockTable? table, StagedTransaction record)
    {
        if (record.Phase >= StagedPhase.Committed)
            table?.End(record.Id);
        else if (record.RolledBack.Count > 0)
            table?.ReleaseImposed(record.Id, sequence => record.LiveAtOrBelow(sequence) != sequence);
    }

    /// <summary>Frees the memory of the row locks for which the writes of an applied request now stand.</summary>
    public static void Replace(RowLockTable? table, WriteRequest request)
    {
        if (request.Writes.Length > 1 && table?.HasLocks(request.Id) == true)
            table.Yield(request.Id, request.Writes[1..], StagingRequests.KeepsLock, SequenceOf);

        static ulong SequenceOf(PackedWrite staged)
        {
            StagingRequests.LastOf(staged, out ulong sequence);
            return sequence;
        }
    }

    private void Impose(RowLockTable table, StagedTransaction owner, byte[] key, StagedWrite write)
    {
        table.Impose(owner.Id, key, RowLockLevel.Decode(write.Level), write.Sequence);

        // If the record has changed since it was read, the release may already have happened without this lock.
        Follow(table, staged.Find(owner.Id) ?? owner with { Phase = StagedPhase.Ended });
    }
}
