using ShardForge.Common;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;

namespace ShardForge.Replication.Reads;

/// <summary>One shard's part of a read barrier (R80): the leader makes a promise, and a follower catches up with it.</summary>
/// <remarks>A promise closes a timestamp (R13), so <see cref="FollowerReads"/> serves the reads that follow. Thread-safe.</remarks>
internal sealed class ReplicaBarrier(ReplicaCore core, CommitHints hints) : ReplicaPart(core)
{
    // The index that a read has last waited for in vain. Until it is applied, the replica lags and no read waits for it.
    private long _overdue;

    /// <summary>On the leader, does what a read of the whole shard at a timestamp does (R07), without reading.</summary>
    /// <returns>Null if this replica does not lead, is being split, or has a write in flight that outlasts the deadline.</returns>
    public async Task<ReadPromise?> PromiseAsync(Timestamp readAt, Deadline deadline, bool waitsForWrites = true)
    {
        if (Core.Leader is not { IsServing: true } leader || readAt > Timestamps.LastKnown)
            return null;
        try
        {
            if (!Core.Group!.HasLease(leader.Term) && !await MayReadAsync(leader, deadline.Token).ConfigureAwait(false))
                return null;
            ShardShape shape;
            ReadWaiter? waiter;
            lock (Core.Gate)
            {
                if (leader.IsLost)
                    return null;
                shape = Core.Shape;
                RaiseHighestReadLocked(leader, readAt);
                waiter = leader.WaitForAllLocked(readAt);
            }

            if (waiter is not null)
            {
                if (waitsForWrites)
                    await ((Task)waiter.Task).WaitAsync(deadline.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (!waiter.Task.IsCompleted)
                    return null;
            }

            DecidedTransaction[] decided = hints.List();
            lock (Core.Gate)
            {
                return leader.IsLost || Core.Shape != shape || Core.SplitLocked is not null ? null
                    : new ReadPromise(Shard, shape.Epoch, Core.Applied.Term, Core.Applied.Index, readAt, decided);
            }
        }
        catch (OperationCanceledException)
        {
            return null;
        }
    }

    /// <summary>On a follower, records a promise, which takes effect when its index is applied.</summary>
    public void Note(ReadPromise promise)
    {
        hints.Reported = promise.Decided;
        Adopt(promise);
        Core.Group?.NoteCommitted(promise.Index, promise.Term);
    }

    /// <summary>On a follower, waits until a promise is in effect or the deadline has passed.</summary>
    public async ValueTask CatchUpAsync(ReadPromise promise, Deadline deadline)
    {
        if (Core.Applied.Index < promise.Index && Core.Applied.Index.Value >= Volatile.Read(ref _overdue) && Core.Group is { } group)
        {
            try
            {
                await group.WaitUntilAppliedAsync(promise.Index, deadline.Token).ConfigureAwait(false);
            }
            catch (OperationCanceledException)
            {
                Volatile.Write(ref _overdue, promise.Index.Value);
            }
        }

        Adopt(promise);
    }

    // A promise of another epoch is about other slots. The half that a split has moved away may already have a leader of its own.
    private void Adopt(ReadPromise promise)
    {
        // A replica that is corrupt, or differs from the others, leaves the reads to its leader.
        if (!Core.Engine.Handle.IsSound)
            return;
        lock (Core.Gate)
        {
            if (promise.Epoch == Core.AppliedShapeLocked.Epoch)
                Core.Applied.NotePromiseLocked(promise.Index, promise.Closed);
        }
    }
}
