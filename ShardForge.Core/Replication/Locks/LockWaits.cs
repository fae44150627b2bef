using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Writes;

namespace ShardForge.Replication.Locks;

/// <summary>
/// Lets a request that met a lock wait briefly at the leader and retries it, before its sender is told. The request holds no latch while it
/// waits (R20).
/// </summary>
/// <param name="core">The replica.</param>
/// <param name="locks">The shard's prewrite locks.</param>
/// <param name="hints">The transactions known to have committed.</param>
/// <param name="lockEnds">The deferred lock resolutions, which are hurried when a request waits for one.</param>
/// <param name="pessimistic">The pessimistic locks.</param>
/// <param name="execute">Executes a request once.</param>
internal sealed class LockWaits(
    ReplicaCore core, ReplicaLocks locks, CommitHints hints, DeferredResolutions lockEnds, PessimisticLocks pessimistic,
    Func<ShardCall, CancellationToken, ValueTask<ShardResponse>> execute) : ReplicaPart(core)
{
    /// <summary>
    /// Whether a request may wait here. Reads do not: the primary learns of a commit first, so asking there is faster. Hints and heartbeats
    /// never meet a lock.
    /// </summary>
    public static bool Concerns(ShardRequest request) => request is not (GetRequest or GetManyRequest or ScanRequest
        or TransactionRequest { Question: TransactionRequestKind.Hint or TransactionRequestKind.Heartbeat });

    /// <summary>Returns a request's response, after waiting and retrying if it met a lock.</summary>
    /// <param name="first">The first attempt.</param>
    /// <param name="call">The request.</param>
    /// <param name="cancellationToken">Ends the waits.</param>
    public async ValueTask<ShardResponse> WaitAsync(
        ValueTask<ShardResponse> first, ShardCall call, CancellationToken cancellationToken)
    {
        ShardRequest request = call.Request;
        Timestamp arrivedAt = Timestamps.LastKnown;
        ShardResponse response = await first.ConfigureAwait(false);
        if (response is { Status: ShardStatus.Locked or ShardStatus.PessimisticallyLocked, Lock: { } awaited }
            && request is WriteRequest blind && ResumedWrite.IsBlind(blind))
        {
            bool isEarlier = response.Status == ShardStatus.Locked && blind.Writes.Length == 1;
            call = call with { Request = new ResumedWrite(blind, arrivedAt, isEarlier ? awaited.Transaction : default) };
        }

        if (response.Status == ShardStatus.PessimisticallyLocked && request is WriteRequest write)
            return await WriteUnderLockAsync(call, write, response, cancellationToken).ConfigureAwait(false);

        if (request is WriteRequest ended && EndsPessimisticLocks(ended, response))
            Core.Leader?.PessimisticLocks.Release(ended.Id);
        if (response.Status != ShardStatus.Locked || Options.LockWait <= TimeSpan.Zero)
            return response;

        long begun = Options.TimeProvider.GetTimestamp();
        while (response is { Status: ShardStatus.Locked, LockedKey: { } key, Lock: { } met } && MayWait(request, met)
            && !StagedTransaction.IsStaged(met))
        {
            TimeSpan left = Options.LockWait - Options.TimeProvider.GetElapsedTime(begun);
            if (left <= TimeSpan.Zero)
                break;
            if (locks.TryGet(key, out HeldLock? held) && held.Lock.Transaction == met.Transaction)
            {
                Task changed = held.Changed;
                if (hints.Contains(met.Transaction))
                {
                    lockEnds.Hurry();
                    if (held.ResolvedAt.IsZero)
                        Options.HurryDecision?.Invoke(met.Primary);
                }

                if (!await TryWaitAsync(changed, left, cancellationToken).ConfigureAwait(false))
                    break;
            }

            response = await execute(call, cancellationToken).ConfigureAwait(false);
        }

        Options.Instruments.WaitedForLocks(Options.TimeProvider.GetElapsedTime(begun));
        return response;
    }

    // A put that meets a pessimistic lock queues for that lock, and holds it until it has written. It holds only one key at a time, so it
    // cannot deadlock.
    private async ValueTask<ShardResponse> WriteUnderLockAsync(
        ShardCall call, WriteRequest request, ShardResponse first, CancellationToken cancellationToken)
    {
        ShardResponse response = first;
        long begun = Options.TimeProvider.GetTimestamp();
        while (response is { Status: ShardStatus.PessimisticallyLocked, LockedKey: { } key } && Core.Leader is { } leader
            && !ResumedWrite.IsReturned(request, response) && Options.TimeProvider.GetElapsedTime(begun) < Options.PessimisticLockWait)
        {
            // A batch may still hold the lock of another key from its previous attempt.
            if (request.Writes.Length > 1)
                leader.PessimisticLocks.ReleaseOthers(request.Id, key);
            if (leader.PessimisticLocks.Enter(key, request.Id, request.Age, Timestamps.LastKnown) is not { } position)
                return leader.IsLost ? NotLeader() : Responses.TooManyLocks(Options.Limits.ShardLocksMax, leader.PessimisticLocks.Count);
            if (!await pessimistic.WaitAsync(leader, position, cancellationToken).ConfigureAwait(false))
            {
                // Unless the request was cancelled, it keeps its queue position for the sender's retry.
                if (cancellationToken.IsCancellationRequested)
                    leader.PessimisticLocks.Release(request.Id);
                return leader.IsLost ? NotLeader() : response;
            }

            try
            {
                response = await execute(call, cancellationToken).ConfigureAwait(false);
            }
            finally
            {
                // A returned write keeps the lock for its sender's retry, or the next holder would overtake it again.
                if (!ResumedWrite.IsReturned(request, response))
                    leader.PessimisticLocks.Release(request.Id);
            }
        }

        return response;
    }

    // Whether this step ends the request's pessimistic locks. A retried put may have been granted its lock between attempts. A cross-shard
    // transaction ends with its decision in the primary's shard, and with its resolution in the others.
    private static bool EndsPessimisticLocks(WriteRequest request, ShardResponse response) => request.Step switch
    {
        WriteStep.Commit => request.Start is null,
        WriteStep.Decide => response.Status == ShardStatus.Decided,
        WriteStep.Mark => response.Status == ShardStatus.Missing,
        WriteStep.Resolve => true,
        _ => false,
    };

    // A transaction that holds locks elsewhere may wait only for a younger or a decided transaction, which rules out deadlocks (R20).
    private bool MayWait(ShardRequest request, LockRecord met) => request switch
    {
        WriteRequest { Step: WriteStep.Prewrite } prewrite =>
            hints.Contains(met.Transaction) || LockRecord.IsOlder(prewrite.Age, prewrite.Id, met),
        ValidateRequest validate => LockRecord.IsOlder(validate.Age, validate.Transaction, met),
        _ => true,
    };
}
