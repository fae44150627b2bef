using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Replication.Staging;

namespace ShardForge.Replication.Writes;

/// <summary>Takes a write through the leader, from its arrival to its response.</summary>
/// <remarks>
/// <code>
/// check the limits → register on its keys (R06) and queue for their latches (R09) → ask the oracle → wait for the latches
///        → WriteEvaluation fixes the commit timestamp → Proposals → the outcome → the response
/// </code>
/// Once a write is queued for proposal, it stays registered until its outcome is known, even if the caller gives up (R09).
/// </remarks>
internal sealed class ShardWrites(
    ReplicaCore core, ReplicaLocks locks, WriteEvaluation evaluation, DeferredResolutions lockEnds, Proposals proposals,
    WriteRoom room, KeyLeaseGrants leases, TableLeaseGrants tableLeases) : ReplicaPart(core)
{
    // The bytes that a key of a fill adds to its entry besides key and value: lengths, escapes, timestamp and header.
    private const int FillOverheadBytes = 20;

    /// <summary>
    /// Executes a write. The response comes once it is applied here, is certainly not in the log, or has an unknown outcome.
    /// </summary>
    public ValueTask<ShardResponse> WriteAsync(WriteRequest request, Epoch epoch, CancellationToken cancellationToken) =>
        WriteAsync(request, resumed: null, epoch, cancellationToken);

    /// <inheritdoc cref="WriteAsync(WriteRequest, Epoch, CancellationToken)"/>
    public ValueTask<ShardResponse> WriteAsync(ResumedWrite resumed, Epoch epoch, CancellationToken cancellationToken) =>
        WriteAsync(resumed.Write, resumed, epoch, cancellationToken);

    private async ValueTask<ShardResponse> WriteAsync(
        WriteRequest request, ResumedWrite? resumed, Epoch epoch, CancellationToken cancellationToken)
    {
        long bytes = CheckWrites(request, out bool isSorted);
        RegisteredWrite write;
        ShardShape shape;
        try
        {
            if (room.MustPause(request))
                await WriteRoom.PauseAsync(cancellationToken).ConfigureAwait(false);
            if (Core.Leader is { IsServing: false } && ResumedWrite.IsBlind(request))
                resumed ??= new ResumedWrite(request, Timestamps.LastKnown);
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            shape = Core.Shape;
            if (CheckKeys(request, shape, epoch) is { } wrong)
                return wrong;
            if (request.Writes.Length == 0)
                return Responses.Written(default, shape.Epoch);
            if (request.Step == WriteStep.Resolve && !locks.HoldsAny(request))
            {
                return await MayReadAsync(leader, cancellationToken).ConfigureAwait(false)
                    ? Responses.Written(request.CommitAt, shape.Epoch)
                    : NotLeader();
            }

            AwaitedCommandOutcome awaited = new(Core.Continuations);
            write = resumed is null ? new RegisteredWrite(request, awaited) { ChargedBytes = bytes, Leader = leader, IsSorted = isSorted }
                : new RegisteredWrite(request, awaited) { ChargedBytes = bytes, Leader = leader, IsSorted = isSorted, IsShared = false };
            if (request.EndsCommitted)
                await lockEnds.LingerAsync(leader, request).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("the leader's first entry", error);
        }

        bool isRegistered = false, isProposed = false;
        try
        {
            Timestamp? before = Rules.R06RegistersBeforeAsking && !request.EndsLocks
                ? null
                : await AskAsync(request, cancellationToken).ConfigureAwait(false);
            if (TryRegister(write, out bool hasLatches) is { } refusal)
                return refusal;
            isRegistered = true;
            if (leases.MustRevokeFor(write))
                await leases.RevokeAsync(write, cancellationToken).ConfigureAwait(false);
            if (tableLeases.MustRevokeFor(write))
                await tableLeases.RevokeAsync(write, cancellationToken).ConfigureAwait(false);
            Timestamp answer = before ?? await AskAsync(request, cancellationToken).ConfigureAwait(false);
            if (!hasLatches && !await write.WaitForLatchesAsync(cancellationToken).ConfigureAwait(false))
                return NotLeader();
            if (resumed is not null && ReturnIfOvertaken(resumed, write) is { } returned)
                return returned;
            if (await evaluation.EvaluateAsync(write, shape, answer, cancellationToken).ConfigureAwait(false) is { } answered)
                return answered;
            isProposed = true;
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("a timestamp and for writes of the same keys", error);
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            return Responses.TimedOut("the timestamp oracle", error);
        }
        finally
        {
            if (isRegistered && !isProposed)
                Release(write);
        }

        if (write is { IsShared: true, IsQueued: true })
            ShareLatches(write);
        proposals.Propose(write.Leader);
        CommandOutcome fate;
        long begun = Options.Instruments.ProposalBegins();
        try
        {
            fate = await write.WaitForFateAsync(cancellationToken).ConfigureAwait(false);
            Options.Instruments.ProposalEnded(begun);
        }
        catch (OperationCanceledException)
        {
#if RULE_SWITCHES
            if (!Rules.R09StaysRegistered)
                TakeOut(write);
#endif
            return Responses.OutcomeUnknown();
        }

        return AnswerOf(write, shape, fate);
    }

    /// <summary>Registers a write with exclusive latches, for a caller that evaluates and proposes it itself.</summary>
    /// <returns>The write, or null if it is refused or would have to wait.</returns>
    public RegisteredWrite? TryHold(WriteRequest request, AwaitedCommandOutcome awaited, LeaderState leader, ShardShape shape, Epoch epoch)
    {
        long bytes = CheckWrites(request, out bool isSorted);
        RegisteredWrite write = new(request, awaited) { ChargedBytes = bytes, Leader = leader, IsSorted = isSorted, IsShared = false };
        if (CheckKeys(request, shape, epoch) is not null || TryRegister(write, out bool hasLatches) is not null)
            return null;
        if (hasLatches && !leases.MustRevokeFor(write) && !tableLeases.MustRevokeFor(write))
            return write;
        Release(write);
        return null;
    }

    private void ShareLatches(RegisteredWrite write)
    {
        ReleasedWaiters released = new();
        lock (Core.Gate)
            write.Leader.ShareLatchesLocked(write, released);
        released.Wake();
    }

    private ShardResponse? ReturnIfOvertaken(ResumedWrite resumed, RegisteredWrite write)
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            // The senders of all versions repeat a write at once after this status.
            return resumed.FindOvertakenKey(engine.Engine, locks, write) is { } key
                ? Responses.PessimisticallyLocked(key, write.Request.Id, write.Request.Age) with
                {
                    Message = $"Shard {Shard} on {Options.NodeId}: a key was written while this write waited. Nothing was done.",
                }
                : null;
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

    private ShardResponse? CheckKeys(WriteRequest request, ShardShape shape, Epoch epoch)
    {
        for (int i = 0; i < (request.IsPrepared ? 1 : request.Writes.Length); i++)
        {
            if (CheckKey(shape, epoch, request.Writes.KeyAt(i)) is { } wrong)
                return wrong;
        }

        for (int i = 0; i < request.ReadKeys.Count; i++)
        {
            if (CheckKey(shape, epoch, request.ReadKeys[i].Span) is { } wrong)
                return wrong;
        }

        return request.ReadRanges.Count > 0 || request.IsFill || request.IsStaging ? CheckRanges(shape, epoch) : null;
    }

    // A resolution or commit decision needs no oracle timestamp and no horizon check, because it affects only locks that still exist. The
    // decision's horizon starts at the commit timestamp, which is above the known timestamp of any request that may still need it (R18).
    private ValueTask<Timestamp> AskAsync(WriteRequest request, CancellationToken cancellationToken) =>
        Rules.R06AsksTheOracle && !request.EndsLocks
            ? Timestamps.NextAsync(cancellationToken)
            : new(Timestamp.Later(Timestamps.LastKnown, request.CommitAt));

    private ShardResponse? TryRegister(RegisteredWrite write, out bool hasLatches)
    {
        hasLatches = false;
        if (room.FindObstacle(write) is { } obstacle)
            return NoRoom(obstacle);
        lock (Core.Gate)
        {
            if (write.Leader.IsLost)
                return NotLeader();
            if (!proposals.TryChargeLocked(write.ChargedBytes, out long charged))
                return Responses.Overloaded("the queue of proposals", Options.Limits.ProposalBytesMax, charged, OverloadReason.ShardWrites);
            hasLatches = write.Leader.RegisterLocked(write);
        }

        return null;
    }

    private ShardResponse NoRoom(string reason) => Options.IsLeadershipMoving?.Invoke() == true ? NotLeader() : Responses.DiskFull(reason);

    /// <summary>Unregisters a write and releases its latches. Use this only for a write that was not queued for proposal.</summary>
    public void Release(RegisteredWrite write)
    {
        ReleasedWaiters released = new();
        lock (Core.Gate)
        {
            write.Leader.Validating.Remove(write);
            proposals.ReleaseLocked(write.ChargedBytes);
            write.Leader.RemoveLocked(write, released);
        }

        released.Wake();
    }

    private ShardResponse AnswerOf(RegisteredWrite write, ShardShape shape, CommandOutcome fate)
    {
        // A single-shard transaction ends here. A commit that was not appended is sent again, and needs its locks until then.
        if (write.Request is { Step: WriteStep.Commit, Start: not null } && fate == CommandOutcome.Applied)
        {
            write.Leader.PessimisticLocks.Release(write.Request.Id);

            // The locks of staged writes end with their record, or the first waiter would be sent to the back of its queue.
            if (locks.Staged.Find(write.Request.Id) is null)
                write.Leader.RowLocks?.End(write.Request.Id);
        }

        if (write.Request.Step == WriteStep.Stage && fate == CommandOutcome.Applied)
            StagedRowLocks.Replace(write.Leader.RowLocks, write.Request);

        return fate switch
        {
            CommandOutcome.Applied when write.ChangedValue is not null =>
                Responses.Value(write.ChangedValue, write.CommitTimestamp, shape.Epoch),
            CommandOutcome.Applied when write.Request is { Step: WriteStep.Prewrite, Prewrite.KeepsRowLocks: false }
                && write.Leader.RowLocks?.TryEnd(write.Request) == true =>
                Responses.Written(Timestamp.Later(write.CommitTimestamp, write.EarlierTimestamp), shape.Epoch) with
                {
                    HasReleasedRowLocks = true,
                },
            CommandOutcome.Applied =>
                write.Answer ?? Responses.Written(Timestamp.Later(write.CommitTimestamp, write.EarlierTimestamp), shape.Epoch),
            CommandOutcome.NotWritten when Core.Shape != shape => Responses.WrongShard(Core.Shape.Epoch),
            CommandOutcome.NotWritten =>
                write.Leader.IsLost || Core.Group!.HasRoom ? NotLeader() : NoRoom("the log is full"),
            _ => Responses.OutcomeUnknown(),
        };
    }

#if RULE_SWITCHES
    // Reproduces, for a test, the anomaly that R09 prevents.
    private void TakeOut(RegisteredWrite write)
    {
        ReleasedWaiters released = new();
        lock (Core.Gate)
            write.Leader.RemoveLocked(write, released);
        released.Wake();
    }
#endif

    // Checks the size limits and returns the bytes to charge. A duplicate key is refused, because the write would wait for its own latch.
    private long CheckWrites(WriteRequest request, out bool isSorted)
    {
        WriteRun writes = request.Writes;
        isSorted = writes.Length > 1 && (request.IsPrepared || writes[1..].IsAscending());
        if (request.IsPrepared)
            return writes.CountBytes() + ((long)writes.Length * (request.IsFill ? FillOverheadBytes : Proposals.CommandOverheadBytes));

        Limits limits = Options.Limits;
        long bytes = 0;
        for (int i = 0; i < writes.Length; i++)
        {
            PackedWrite write = writes.Read(i);
            limits.CheckKey(write.Key);
            limits.CheckValue(request.IsStaging ? 0 : write.Value.Length);      // it has several values, each checked by its sender
            bytes += write.Bytes;
        }

        if (bytes > limits.TransactionBytesMax && !request.IsStaging)
            throw new LimitExceededException(nameof(Limits.TransactionBytesMax), limits.TransactionBytesMax, bytes);
        if (isSorted ? writes[1..].Has(writes.KeyAt(0)) : writes.Length > 1 && HasDuplicate(writes))
            throw new ArgumentException("A key comes twice in one write request. Nothing was written.", nameof(request));
        return bytes + (writes.Length * Proposals.CommandOverheadBytes);
    }

    private static bool HasDuplicate(WriteRun writes) =>
        writes.Select(static write => write.Key).ToHashSet(MemoryKeyComparer.Instance).Count < writes.Length;
}
