using ShardForge.Mvcc;
using ShardForge.Replication.Writes;

namespace ShardForge.Replication;

/// <summary>
/// Lets requests that met a lock wait here for a moment and tries them again, before their senders are told. They hold nothing meanwhile
/// (R20).
/// </summary>
/// <param name="core">The replica.</param>
/// <param name="locks">The locks.</param>
/// <param name="hints">Transactions that are committed.</param>
/// <param name="lockEnds">Ends of locks that are in no hurry, until somebody waits.</param>
/// <param name="pessimistic">The pessimistic locks.</param>
/// <param name="execute">Executes a request once.</param>
internal sealed class LockWaits(
    ReplicaCore core, ReplicaLocks locks, CommitHints hints, LockEnds lockEnds, PessimisticLocks pessimistic,
    Func<ShardCall, CancellationToken, ValueTask<ShardResponse>> execute) : ReplicaPart(core)
{
    /// <summary>Reads do not wait here: the primary knows of a commit before the other leaders do, so they are sooner through by asking
    /// there. Hints and heartbeats meet no lock.</summary>
    public static bool Concerns(ShardRequest request) => request is not (GetRequest or GetManyRequest or ScanRequest
        or TransactionRequest { Question: TransactionQuestion.Hint or TransactionQuestion.Heartbeat });

    /// <summary>Answers a request, after it was tried again where that helps.</summary>
    /// <param name="first">The first try.</param>
    /// <param name="call">The request.</param>
    /// <param name="cancellationToken">Ends the waits.</param>
    public async ValueTask<ShardResponse> WaitAsync(
        ValueTask<ShardResponse> first, ShardCall call, CancellationToken cancellationToken)
    {
        ShardRequest request = call.Request;
        ShardResponse response = await first.ConfigureAwait(false);
        if (response.Status == ShardStatus.PessimisticallyLocked && request is WriteRequest write)
            return await WriteUnderLockAsync(call, write, response, cancellationToken).ConfigureAwait(false);

        if (request is WriteRequest ended && EndsPessimisticLocks(ended, response))
            Core.Leader?.PessimisticLocks.Release(ended.Id);
        if (response.Status != ShardStatus.Locked || Options.LockWait <= TimeSpan.Zero)
            return response;

        long begun = Options.TimeProvider.GetTimestamp();
        while (response is { Status: ShardStatus.Locked, LockedKey: { } key, Lock: { } met } && MayWait(request, met))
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

    // A put that meets a pessimistic lock takes one itself, and holds it until it has written. It locks one key at a time, so it is in no
    // deadlock.
    private async ValueTask<ShardResponse> WriteUnderLockAsync(
        ShardCall call, WriteRequest request, ShardResponse first, CancellationToken cancellationToken)
    {
        ShardResponse response = first;
        long begun = Options.TimeProvider.GetTimestamp();
        while (response is { Status: ShardStatus.PessimisticallyLocked, LockedKey: { } key } && Core.Leader is { } leader
            && Options.TimeProvider.GetElapsedTime(begun) < Options.PessimisticLockWait)
        {
            if (leader.PessimisticLocks.Enter(key, request.Id, request.Age, Timestamps.LastKnown) is not { } position)
                return leader.IsLost ? NotLeader() : Responses.TooManyLocks(Options.Limits.ShardLocksMax, leader.PessimisticLocks.Count);
            if (!await pessimistic.WaitAsync(leader, position, cancellationToken).ConfigureAwait(false))
            {
                // Its place is kept for when it is sent again.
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
                leader.PessimisticLocks.Release(request.Id);
            }
        }

        return response;
    }

    // A put that was sent again may have got the lock in between, and needs it no more. A transaction over shards ends with its decision at
    // the primary, and with the resolution elsewhere.
    private static bool EndsPessimisticLocks(WriteRequest request, ShardResponse response) => request.Step switch
    {
        WriteStep.Commit => request.Start is null,
        WriteStep.Decide => response.Status == ShardStatus.Decided,
        WriteStep.Resolve => true,
        _ => false,
    };

    // R20: who holds locks elsewhere waits only for a younger transaction, or for one that is decided.
    private bool MayWait(ShardRequest request, LockRecord met) => request switch
    {
        WriteRequest { Step: WriteStep.Prewrite } prewrite =>
            hints.Contains(met.Transaction) || LockRecord.IsOlder(prewrite.Age, prewrite.Id, met),
        ValidateRequest validate => LockRecord.IsOlder(validate.Age, validate.Transaction, met),
        _ => true,
    };
}
