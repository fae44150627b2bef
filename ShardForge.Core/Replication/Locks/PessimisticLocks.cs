using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;

namespace ShardForge.Replication.Locks;

/// <summary>Serves requests for pessimistic locks (R20), deadlock detection and retry admission at a shard's leader.</summary>
/// <remarks>
/// The locks are kept in memory (<see cref="PessimisticLockTable"/>). Taking a lock also reads the key's newest value, and every write
/// respects the locks.
/// </remarks>
internal sealed class PessimisticLocks(ReplicaCore core, PointReads reads) : ReplicaPart(core)
{
    // While the lock keeps changing hands, a waiter stays for up to this many waits. The total is well below the timeout of a silent
    // waiter.
    private const int WaitsInMovingQueueMax = 4;

    /// <summary>The synchronous fast path of <see cref="LockAsync"/>, for a local caller that need not wait.</summary>
    /// <returns>The response, or null if the caller must send the request. That request finds any queue position taken here.</returns>
    public ShardResponse? TryLockNow(PessimisticLockRequest request, Epoch epoch)
    {
        ShardShape shape = Core.Shape;
        if (Core.Leader is not { IsServing: true, PessimisticLocks: { IsDraining: false, IsRecovered: true } } leader
            || Core.Fault is not null
            || CheckKey(shape, epoch, request.Key.Span) is not null
            || Enter(leader, request, out _) is not { Granted: { IsCompleted: true, Result: true } } position)
        {
            return null;
        }

        return TryBeginRead(leader, request, out Timestamp at, out ReadWaiter? waiter) && waiter is null
            && reads.TryReadNewest(shape, request.Key.Span, request.Decided, out ShardResponse newest, out Timestamp expiry)
            && Judge(request, at, newest, expiry) is { Status: ShardStatus.Ok } read && leader.PessimisticLocks.TryTake(position)
            && Core.Group!.HasLease(leader.Term) && !leader.IsLost
            ? read : null;
    }

    /// <summary>Takes a lock and reads the key, or queues for the lock and reports its holder.</summary>
    public async ValueTask<ShardResponse> LockAsync(PessimisticLockRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            await leader.PessimisticLocks.WaitForDrainAsync(request.Transaction, cancellationToken).ConfigureAwait(false);
            while (!leader.PessimisticLocks.IsRecovered && !leader.IsLost)
                await leader.PessimisticLocks.RecoverAsync(() => Core.Shape.Slots).WaitAsync(cancellationToken).ConfigureAwait(false);
            ShardShape shape = Core.Shape;
            if (CheckKey(shape, epoch, request.Key.Span) is { } wrong)
                return wrong;

            QueuePosition? position = Enter(leader, request, out bool wasReleased);
            if (position is null)
            {
                if (wasReleased)
                    return Responses.PessimisticallyLocked(request.Key.ToArray(), request.Transaction, request.Age);
                return leader.IsLost ? NotLeader() : Responses.TooManyLocks(Options.Limits.ShardLocksMax, leader.PessimisticLocks.Count);
            }

            if (!await WaitAsync(leader, position, cancellationToken).ConfigureAwait(false))
            {
                if (leader.IsLost)
                    return NotLeader();
                if (Core.Shape != shape)
                    return Responses.WrongShard(Core.Shape.Epoch);
                if (leader.PessimisticLocks.FindHolder(position) is { } holder)
                    return Responses.PessimisticallyLocked(position.Key, holder.Id, holder.Age);
            }

            if (!leader.PessimisticLocks.TryTake(position))
                return Responses.PessimisticallyLocked(position.Key, request.Transaction, request.Age);
            if (!TryBeginRead(leader, request, out Timestamp at, out ReadWaiter? waiter)
                || (waiter is not null && !await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false)))
            {
                return NotLeader();
            }

            (ShardResponse newest, Timestamp expiry) =
                await reads.ReadCheckedAsync(shape, request.Key, Timestamp.Max, request.Decided, cancellationToken).ConfigureAwait(false);
            ShardResponse read = Judge(request, at, newest, expiry);
            if (read.Status == ShardStatus.Conflict)
                leader.PessimisticLocks.Release(request.Transaction, request.Key.Span);
            return read.Status != ShardStatus.Ok || await MayReadAsync(leader, cancellationToken).ConfigureAwait(false)
                ? read : NotLeader();
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes of the key", error);
        }
    }

    /// <summary>
    /// Waits for a queued lock. Returns false if the wait timed out, in which case the position is kept, or if the lock table was dropped.
    /// </summary>
    public async ValueTask<bool> WaitAsync(LeaderState leader, QueuePosition position, CancellationToken cancellationToken)
    {
        if (position.Granted.IsCompleted)
            return await position.Granted.ConfigureAwait(false);
        if (Options.PessimisticLockWait <= TimeSpan.Zero)
            return false;

        // Wait about as long as already waited, within bounds. A deadlock is then reported soon, while a wait for a few commits needs no
        // report.
        TimeSpan waited = Options.TimeProvider.GetElapsedTime(position.EnteredAt), longest = Options.PessimisticLockWait;
        TimeSpan wait = waited < longest / 2 ? longest / 2 : waited > longest ? longest : waited;
        leader.PessimisticLocks.NoteWaiter(position, 1);
        long begun = Options.TimeProvider.GetTimestamp();
        try
        {
            // If the holder has changed, the queue is moving and there is no deadlock to report yet.
            LockOwner? holder = leader.PessimisticLocks.FindHolder(position);
            for (int waits = 1; !await TryWaitAsync(position.Granted, wait, cancellationToken).ConfigureAwait(false); waits++)
            {
                LockOwner? before = holder;
                holder = leader.PessimisticLocks.FindHolder(position);
                if (holder == before || waits == WaitsInMovingQueueMax || cancellationToken.IsCancellationRequested)
                    return false;
            }

            return await position.Granted.ConfigureAwait(false);
        }
        finally
        {
            leader.PessimisticLocks.NoteWaiter(position, -1);
            Options.Instruments.WaitedForLocks(Options.TimeProvider.GetElapsedTime(begun));
        }
    }

    /// <summary>
    /// Admits a retry after a conflict in its queue order (<see cref="RetryQueue"/>), or records that the retry has ended.
    /// </summary>
    public async ValueTask<ShardResponse> AdmitAsync(AdmissionRequest request, CancellationToken cancellationToken)
    {
        if (Core.Leader is not { IsServing: true } leader)
            return NotLeader();
        if (request.IsOver)
        {
            leader.RetryQueue.End(request.Call);
            return new ShardResponse { Status = ShardStatus.Ok, Epoch = Core.Shape.Epoch };
        }

        if (leader.RetryQueue.Enter(request.Call, request.Keys) is not { } admission)
            return Responses.TooManyLocks(Options.Limits.ShardLocksMax, leader.RetryQueue.Count);

        // Under contention most of these waits time out, so avoid the cost of an exception.
        await admission.Granted.WaitAsync(Options.AdmissionWait, Options.TimeProvider, cancellationToken)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (admission.Granted.IsCompleted)
            return new ShardResponse { Status = ShardStatus.Ok, Epoch = Core.Shape.Epoch };
        leader.RetryQueue.Leave(admission);
        return Responses.TimedOut("other runs that want the same keys") with { Status = ShardStatus.Waiting };
    }

    /// <summary>Records the start or end of a lock wait in the cluster-wide wait-for graph, and reports a deadlock.</summary>
    public ShardResponse AnswerWait(WaitRequest request)
    {
        if (Core.Leader is not { IsServing: true } leader)
            return NotLeader();
        if (request.IsOver)
            leader.Waits.End(request.Waiter);
        else if (leader.Waits.Wait(request.Waiter, request.Age, request.Holder, request.Key) is { } cycle)
            return new ShardResponse { Status = ShardStatus.Deadlock, Epoch = Core.Shape.Epoch, Message = cycle };
        return new ShardResponse { Status = ShardStatus.Ok, Epoch = Core.Shape.Epoch };
    }

    // A locking read returns the newest value, as a plain get does (R08), and a timestamp at which that value is current. The timestamp is
    // chosen and recorded as a read before the engine is read. Writes registered by then are waited for; later ones land above it (R06) and
    // are a conflict at the commit, even if the lock is lost. The timestamp is at most the oracle's latest, so a lease check afterwards
    // proves that no other leader has started below it.
    private bool TryBeginRead(LeaderState leader, PessimisticLockRequest request, out Timestamp at, out ReadWaiter? waiter)
    {
        at = Timestamp.Later(request.Start, Timestamps.LastKnown);
        waiter = null;
        lock (Core.Gate)
        {
            if (leader.IsLost)
                return false;
            if (Rules.R07RaisesHighestRead)
                leader.KeyReadTimestampCache.Raise(request.Key.Span, at);
            waiter = leader.WaitForKeyLocked(request.Key.Span);
            return true;
        }
    }

    private ShardResponse Judge(PessimisticLockRequest request, Timestamp at, ShardResponse read, Timestamp expiry)
    {
        if (read.Status != ShardStatus.Ok)
            return read;
        if (!request.MayMove && read.Timestamp > request.Start)
        {
            return Responses.Conflict(
                request.Key.Span,
                $"a version at {read.Timestamp}, above the snapshot at {request.Start} at which its transaction has read");
        }

        at = Timestamp.Later(at, read.Timestamp);
        return read with { Timestamp = at, Value = !expiry.IsZero && expiry <= at ? null : read.Value };
    }

    private QueuePosition? Enter(LeaderState leader, PessimisticLockRequest request, out bool wasReleased)
    {
        // A retry, or a transaction whose snapshot was advanced by an earlier lock, has a start later than its age. Such a request queues
        // by its age, so that it keeps its seniority. Any other request queues by its time of arrival.
        Timestamp order = request.Start > request.Age ? request.Age : Timestamps.LastKnown;
        return leader.PessimisticLocks.EnterUnlessReleased(request.Key.Span, request.Transaction, request.Age, order, out wasReleased);
    }
}
