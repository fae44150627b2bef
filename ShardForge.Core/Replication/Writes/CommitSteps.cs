using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Replication.Writes;

/// <summary>
/// Evaluates the steps of a cross-shard commit at a leader: prewrites (R14), the decision at the primary (R15), lock resolutions, and the
/// rollback marks that keep out a late prewrite (R17).
/// </summary>
/// <remarks>The caller holds the latches of the step's keys, so their state in the lock table and the engine cannot change.</remarks>
internal sealed class CommitSteps(ReplicaCore core, ReplicaLocks locks, EndedOperations ended, WriteConflicts conflicts) : ReplicaPart(core)
{
    /// <summary>Checks a prewrite (R14). Returns null if it may write its locks, and otherwise its response.</summary>
    /// <remarks>
    /// A key that an earlier attempt has already locked or written is skipped. If that is true of all keys, the earlier result is returned.
    /// </remarks>
    public ShardResponse? LookAtPrewrite(IStorageEngine engine, RegisteredWrite write, ShardShape shape)
    {
        WriteRequest request = write.Request;
        int doneCount = 0;
        for (int i = 0; i < request.Writes.Length; i++)
        {
            if (FindOwnTrace(engine, write, i, out Timestamp trace) is { } refusal)
                return refusal;
            if (!trace.IsZero)
            {
                write.EarlierTimestamp = Timestamp.Later(write.EarlierTimestamp, trace);
                (write.Skipped ??= new bool[request.Writes.Length])[i] = true;
                doneCount++;
            }
            else if (conflicts.MeetForeignLock(engine, write, i, request.Id) is { } refused)
            {
                return refused;
            }
            else if (conflicts.FindPessimisticLock(write, i) is { } locked)
            {
                return locked;
            }
            else if (conflicts.FindConflict(engine, write, i) is { } conflict)
            {
                return conflict;
            }
        }

        return doneCount == request.Writes.Length ? Responses.Written(write.EarlierTimestamp, shape.Epoch)
            : conflicts.MeetStagedWrites(engine, write);
    }

    /// <summary>
    /// Evaluates a decision, resolution or rollback mark. Returns null if it was queued for proposal, and otherwise its response.
    /// </summary>
    public ShardResponse? Evaluate(IStorageEngine engine, RegisteredWrite write, ShardShape shape, Timestamp answer)
    {
        write.Written = answer;
        ShardResponse? known = write.Request.Step switch
        {
            WriteStep.Decide => LookAtDecision(engine, write),
            WriteStep.Resolve => LookAtResolution(engine, write, shape),
            _ => LookAtMark(engine, write, shape),
        };
        if (known is not null)
            return known;
        lock (Core.Gate)
        {
            if (conflicts.CheckBeforeQueueLocked(write, shape) is { } refusal)
                return refusal;
            if (write.Locks is not null && !write.Request.CommitAt.IsZero)
                write.Leader.NoteResolvedLocked(write, write.Request.CommitAt);
            write.Leader.ToPropose.Enqueue(write);
            return null;
        }
    }

    // The first decision wins (R15). A rollback that finds no lock still writes the abort, which refuses a late prewrite (R21).
    private ShardResponse? LookAtDecision(IStorageEngine engine, RegisteredWrite write)
    {
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> key = request.Writes.KeyAt(0);
        CollectLocks(engine, write);
        if (write.Locks is null || write.Locks[0].IsEmpty)
        {
            // Only without the primary's lock can a decision exist, because one entry writes the decision and removes that lock.
            if (FindOutcome(engine, key, request.Id, request.Age, snapshot: null) is { } decided)
                return decided;
            if (!request.CommitAt.IsZero)
                return ShardResponses.Missing();
            if (MayBeCollected(request))
                return conflicts.TracesGone(request.Age, Core.Applied.HistoryLimit);
        }

        write.Answer = ShardResponses.Decided(request.CommitAt);
        return null;
    }

    private ShardResponse? LookAtResolution(IStorageEngine engine, RegisteredWrite write, ShardShape shape)
    {
        CollectLocks(engine, write);
        write.Answer = Responses.Written(write.Request.CommitAt, shape.Epoch);
        return write.Locks is null ? write.Answer : null;
    }

    // The mark holds the key's latch, so any prewrite that was in flight has been applied (R17).
    private ShardResponse? LookAtMark(IStorageEngine engine, RegisteredWrite write, ShardShape shape)
    {
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> key = request.Writes.KeyAt(0);
        if (locks.TryGet(key, out HeldLock? held) && held.Lock.Transaction == request.Id)
            return Responses.Written(held.Lock.MinimumCommit, shape.Epoch);
        if (FindOutcome(engine, key, request.Id, request.Age, snapshot: null) is { } decided)
            return decided.Timestamp.IsZero ? ShardResponses.Missing() : decided;
        if (MayBeCollected(request))
            return conflicts.TracesGone(request.Age, Core.Applied.HistoryLimit);
        write.Answer = ShardResponses.Missing();
        return Rules.R17MarksMissing ? null : write.Answer;
    }

    // Finds an earlier attempt's lock or commit timestamp on a key. Returns a refusal if the transaction has a rollback mark or an abort.
    private ShardResponse? FindOwnTrace(IStorageEngine engine, RegisteredWrite write, int at, out Timestamp trace)
    {
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> key = request.Writes.KeyAt(at);
        trace = default;
        if (locks.TryGet(key, out HeldLock? held) && held.Lock.Transaction == request.Id && Rules.R14KeepsM)
        {
            trace = held.Lock.MinimumCommit;
            return null;
        }

        return Rules.R14FindsOwnTraces ? FindEndedTrace(engine, write, at, out trace) : null;
    }

    // Looks for what remains of the transaction once its lock is gone: a version, a rollback mark or the decision.
    private ShardResponse? FindEndedTrace(IStorageEngine engine, RegisteredWrite write, int at, out Timestamp trace)
    {
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> key = request.Writes.KeyAt(at);
        trace = conflicts.FindOwnVersion(engine, write, at);
        if (!trace.IsZero)
            return null;
        if (ended.Contains(request.Id))
            return Responses.Conflict(key, $"a mark or an abort of transaction {request.Id}");
        if (request.IsRetry && key.SequenceEqual(request.Prewrite!.Primary)
            && MvccReader.ReadOperation(engine, key, OperationRecordKind.Decision, request.Id) is { } decision)
        {
            trace = decision.Timestamp;
        }

        return null;
    }

    // Whether the outcome may be lost (R21). A single-entry write leaves only its version, which is collected with the history, whereas
    // locks leave a decision that is kept for the horizon.
    private bool MayBeCollected(WriteRequest request) =>
        request.IsRetry && request.Age < Core.Applied.HistoryLimit && Rules.R22BeginsAboveLimit;

    private void CollectLocks(IStorageEngine engine, RegisteredWrite write)
    {
        WriteRequest request = write.Request;
        ByteSlab copies = default;
        using VersionBuffer stored = VersionBuffer.Rent();
        for (int i = 0; i < request.Writes.Length; i++)
        {
            ReadOnlySpan<byte> key = request.Writes.KeyAt(i);
            if (!locks.TryGet(key, out HeldLock? held) || held.Lock.Transaction != request.Id)
                continue;
            if (!MvccReader.TryReadLock(engine, key, stored, snapshot: null))
                throw new InvalidDataException($"The engine has lost the lock of key {ByteOrder.Show(key)}.");
            LockView own = LockView.Read(stored.Written);
            Invariant.Require(own.Transaction == request.Id);
            Invariant.Require(request.CommitAt.IsZero || request.CommitAt >= own.MinimumCommit || !Rules.R14KeepsM);
            (write.Locks ??= new ReadOnlyMemory<byte>[request.Writes.Length])[i] = copies.Copy(stored.Written);
        }
    }

    /// <summary>
    /// Finds a transaction's durable outcome at a key: its decision, a rollback mark (which means an abort) or its version (R15). Returns
    /// null if there is none.
    /// </summary>
    /// <param name="engine">The engine to read.</param>
    /// <param name="key">The key, normally the transaction's primary.</param>
    /// <param name="id">The transaction.</param>
    /// <param name="above">A timestamp below any commit of the transaction.</param>
    /// <param name="snapshot">The engine snapshot to read, or null for the current state.</param>
    public static ShardResponse? FindOutcome(
        IStorageEngine engine, ReadOnlySpan<byte> key, OperationId id, Timestamp above, IStorageSnapshot? snapshot)
    {
        if (MvccReader.ReadOperation(engine, key, OperationRecordKind.Decision, id, snapshot) is { } decision)
            return ShardResponses.Decided(decision.Timestamp);
        if (MvccReader.ReadOperation(engine, key, OperationRecordKind.Mark, id, snapshot) is not null)
            return ShardResponses.Decided(default);
        Timestamp commit = MvccReader.FindOperation(engine, key, id, above, snapshot);
        return commit.IsZero ? null : ShardResponses.Decided(commit);
    }
}
