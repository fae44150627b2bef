using ShardForge.Replication.Reads;

namespace ShardForge.Replication;

/// <summary>Answers requests for pessimistic locks (R20), and about who waits for whom.</summary>
/// <remarks>The leader keeps them in memory (<see cref="PessimisticLockTable"/>). One is taken together with a read of the newest value,
/// and every write respects it.</remarks>
internal sealed class PessimisticLocks(ReplicaCore core, PointReads reads) : ReplicaPart(core)
{
    // So many of its usual waits a waiter stays here while the key goes from hand to hand; well below the life of a silent waiter.
    private const int WaitsInMovingQueueMax = 4;

    /// <summary>As <see cref="LockAsync"/> for a caller on this node, where nothing has to be waited for.</summary>
    /// <returns>Null: the caller goes on with the request, which finds its place in the queue if it has got one here.</returns>
    public ShardResponse? TryLockNow(PessimisticLockRequest request, Epoch epoch)
    {
        ShardShape shape = Core.Shape;
        if (Core.Leader is not { IsServing: true, PessimisticLocks.IsDraining: false } leader || Core.Fault is not null
            || CheckKey(shape, epoch, request.Key.Span) is not null
            || Enter(leader, request, out _) is not { Granted: { IsCompleted: true, Result: true } })
        {
            return null;
        }

        return TryBeginRead(leader, request, out Timestamp at, out ReadWaiter? waiter) && waiter is null
            && Read(shape, request, at) is { Status: ShardStatus.Ok } read && Core.Group!.HasLease(leader.Term) && !leader.IsLost
            ? read : null;
    }

    /// <summary>Takes a lock, or a place in its queue, and reads the key.</summary>
    public async ValueTask<ShardResponse> LockAsync(PessimisticLockRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            await leader.PessimisticLocks.WaitForDrainAsync(request.Transaction, cancellationToken).ConfigureAwait(false);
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

            if (!TryBeginRead(leader, request, out Timestamp at, out ReadWaiter? waiter)
                || (waiter is not null && !await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false)))
            {
                return NotLeader();
            }

            ShardResponse read = Read(shape, request, at);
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

    /// <summary>Waits for a lock that is queued for. False: not yet, or not any more. It keeps its place meanwhile.</summary>
    public async ValueTask<bool> WaitAsync(LeaderState leader, QueuePosition position, CancellationToken cancellationToken)
    {
        if (position.Granted.IsCompleted)
            return await position.Granted.ConfigureAwait(false);
        if (Options.PessimisticLockWait <= TimeSpan.Zero)
            return false;

        // As long again as it has waited: who is in a deadlock finds out soon, and who waits behind a few commits does not ask at all.
        TimeSpan waited = Options.TimeProvider.GetElapsedTime(position.EnteredAt), longest = Options.PessimisticLockWait;
        TimeSpan wait = waited < longest / 2 ? longest / 2 : waited > longest ? longest : waited;
        leader.PessimisticLocks.NoteWaiter(position, 1);
        long begun = Options.TimeProvider.GetTimestamp();
        try
        {
            // Behind a holder that has just come there is no deadlock to tell of yet.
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

    /// <summary>A run after a conflict asks to be admitted (<see cref="RetryOrder"/>), or has ended.</summary>
    public async ValueTask<ShardResponse> AdmitAsync(AdmissionRequest request, CancellationToken cancellationToken)
    {
        if (Core.Leader is not { IsServing: true } leader)
            return NotLeader();
        if (request.IsOver)
        {
            leader.RetryOrder.End(request.Call);
            return new ShardResponse { Status = ShardStatus.Ok, Epoch = Core.Shape.Epoch };
        }

        if (leader.RetryOrder.Enter(request.Call, request.Keys) is not { } admission)
            return Responses.TooManyLocks(Options.Limits.ShardLocksMax, leader.RetryOrder.Count);

        // Under contention most waits are long: what ends them is no exception.
        await admission.Granted.WaitAsync(Options.AdmissionWait, Options.TimeProvider, cancellationToken)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (admission.Granted.IsCompleted)
            return new ShardResponse { Status = ShardStatus.Ok, Epoch = Core.Shape.Epoch };
        leader.RetryOrder.Leave(admission);
        return Responses.TimedOut("other runs that want the same keys") with { Status = ShardStatus.Waiting };
    }

    /// <summary>Who waits for whom, over all shards.</summary>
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

    // The newest value, as a plain get shows it (R08), and a moment at which it is the newest. That moment is fixed before the engine is
    // read, and highestRead is there: who was registered by then is waited for, and who comes later lands above it (R06) and is a conflict
    // at the commit. The lock keeps others out besides, unless it got lost. The moment is no later than the oracle's last, so that a lease
    // after it says that no other leader has begun below it.
    private bool TryBeginRead(LeaderState leader, PessimisticLockRequest request, out Timestamp at, out ReadWaiter? waiter)
    {
        at = Timestamp.Later(request.Start, Timestamps.LastKnown);
        waiter = null;
        lock (Core.Gate)
        {
            if (leader.IsLost)
                return false;
            if (Rules.R07RaisesHighestRead)
                leader.KeyReads.Raise(request.Key.Span, at);
            waiter = leader.WaitForKeyLocked(request.Key.Span);
            return true;
        }
    }

    private ShardResponse Read(ShardShape shape, PessimisticLockRequest request, Timestamp at)
    {
        ShardResponse read = reads.ReadChecked(shape, request.Key.Span, Timestamp.Max, request.Decided, out Timestamp expiry);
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
        // Its snapshot is above its age where it runs again, and where it has moved up to a lock that it holds.
        Timestamp order = request.Start > request.Age ? request.Age : Timestamps.LastKnown;
        return leader.PessimisticLocks.EnterUnlessReleased(
            request.Key.Span, request.Transaction, request.Age, order, out wasReleased, request.IsShared);
    }
}
