using ShardForge.Mvcc;
using ShardForge.Replication.Reads;
using ShardForge.Storage;

namespace ShardForge.Replication.Writes;

/// <summary>
/// Decides whether a write may be done, computes what it writes, and fixes its commit timestamp M (R06). Followers apply the result without
/// looking at anything.
/// </summary>
internal sealed class WriteEvaluation(
    ReplicaCore core, ReplicaLocks locks, EndedOperations ended, WriteConflicts conflicts, CommitSteps steps, ReadValidator validator)
    : ReplicaPart(core)
{
    // For so many keys a newer timestamp costs less than a look at each one's newest version.
    private const int ManyKeys = 256, NewerTimestampsMax = 3;

    private enum FixOutcome : byte
    {
        None = 0,
        Queued,
        Refused,
        NeedsNewest,
        AskAgain,

        /// <summary>M would not be below the expiry of the value that was looked at (R27).</summary>
        Expired,
        Validate,
    }

    /// <summary>Looks at the engine with the latches held, and fixes M. Null: the write is queued to be proposed.</summary>
    /// <param name="write">Holds the latches of its keys.</param>
    /// <param name="shape">The range and epoch under which it came.</param>
    /// <param name="answer">The oracle's.</param>
    /// <param name="cancellationToken">Ends the waits.</param>
    public async ValueTask<ShardResponse?> EvaluateAsync(
        RegisteredWrite write, ShardShape shape, Timestamp answer, CancellationToken cancellationToken)
    {
        WriteRequest request = write.Request;
        if (IsTooOld(request, answer))
            return Responses.TooOld(request.KnownTimestamp, answer, Options.Horizon);
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            if (request.Step is WriteStep.Decide or WriteStep.Resolve or WriteStep.Mark)
            {
                // What is answered without a proposal is a read.
                return steps.Evaluate(engine.Engine, write, shape, answer) is not { } known ? null
                    : await MayReadAsync(write.Leader, cancellationToken).ConfigureAwait(false) ? known : NotLeader();
            }

            bool needsLease = false;
            ShardResponse? refusal = request.Step == WriteStep.Prewrite
                ? steps.LookAtPrewrite(engine.Engine, write, shape)
                : Look(engine.Engine, write, shape, answer, out needsLease);
            if (refusal is not null)
            {
                // A compare-and-set that does not write is a plain get (R08): nothing is proposed, so only the lease notices a deposed
                // leader.
                return needsLease && !await MayReadAsync(write.Leader, cancellationToken).ConfigureAwait(false) ? NotLeader() : refusal;
            }

            Timestamp newest = default;
            bool knowsNewest = !Rules.R06AboveNewestVersion;
            for (int round = 0; ; round++)
            {
                FixOutcome outcome = TryFix(write, shape, answer, newest, knowsNewest, out ShardResponse? refused);
                switch (outcome)
                {
                    case FixOutcome.Refused:
                        return refused;
                    case FixOutcome.NeedsNewest when request.Writes.Length < ManyKeys || round >= NewerTimestampsMax:
                        newest = NewestVersion(engine.Engine, write);
                        knowsNewest = true;
                        break;
                    case FixOutcome.NeedsNewest or FixOutcome.AskAgain:
                        answer = await Timestamps.NextAsync(cancellationToken).ConfigureAwait(false);
                        break;
                    case FixOutcome.Expired:
                        answer = await Timestamps.NextAsync(cancellationToken).ConfigureAwait(false);
                        if (Look(engine.Engine, write, shape, answer, out needsLease) is { } changed)
                        {
                            return needsLease && !await MayReadAsync(write.Leader, cancellationToken).ConfigureAwait(false)
                                ? NotLeader()
                                : changed;
                        }

                        break;
                    case FixOutcome.Validate:
                        return Validate(engine.Engine, write, shape) ?? QueueValidated(write, shape);
                    default:
                        return null;
                }
            }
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

    // What the engine says, without choosing M. Stable from here on: the latches are held and all earlier writes of the keys are applied,
    // except where the latch is shared, and a blind write looks at nothing that the other holders change.
    private ShardResponse? Look(IStorageEngine engine, RegisteredWrite write, ShardShape shape, Timestamp answer, out bool needsLease)
    {
        needsLease = false;
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> primary = request.Writes[0].Key.Span;
        if (Rules.R22FindsOwnTraces)
        {
            // R22: an earlier attempt left a version that carries the id. All keys of the request are in one entry, so the first one tells
            // for all. Its M is above what its node knew when the call began.
            if (write.Leader.Recent.Bound(write.KeyHashes[0]) > request.KnownTimestamp
                && MvccReader.FindOperation(engine, primary, request.Id, request.KnownTimestamp) is { IsZero: false } committed)
            {
                return request.Change == ValueChange.None
                    ? Responses.Written(committed, shape.Epoch)
                    : Responses.Value(MvccReader.Read(engine, primary, committed).Value, committed, shape.Epoch);
            }

            // R14, R17: a mark or an abort makes every later attempt of the id fail.
            if (ended.Contains(request.Id))
                return Responses.Conflict(primary, $"a mark or an abort of {request.Id}");
        }

        if (FindLock(engine, write) is { } locked)
            return locked;
        if (request.HasCondition)
        {
            VersionRead found = MvccReader.Read(engine, primary, Timestamp.Max);
            byte[]? present = NoteFound(write, found, answer);
            bool holds = request.ExpectedValue is { } expected
                ? present is not null && present.AsSpan().SequenceEqual(expected.Span)
                : present is null;
            if (!holds)
            {
                needsLease = true;
                return Responses.ConditionFailed(found.Timestamp, shape.Epoch);
            }
        }

        return request.Change != ValueChange.None
            ? ComputeChange(engine, write, shape, answer, ref needsLease) : FindConflict(engine, write);
    }

    /// <summary>Null: no lock of another transaction is on a key of the write.</summary>
    public ShardResponse? FindLock(IStorageEngine engine, RegisteredWrite write)
    {
        for (int i = 0; i < write.KeyHashes.Length && !locks.IsEmpty; i++)
        {
            if (conflicts.MeetForeignLock(engine, write, i, own: default) is { } refusal)
                return refusal;
        }

        for (int i = 0; i < write.KeyHashes.Length; i++)
        {
            if (conflicts.FindPessimisticLock(write, i) is { } locked)
                return locked;
        }

        return null;
    }

    /// <summary>Null: no key of the write has a version above its transaction's start (R12).</summary>
    public ShardResponse? FindConflict(IStorageEngine engine, RegisteredWrite write)
    {
        for (int i = 0; i < write.KeyHashes.Length; i++)
        {
            if (conflicts.FindConflict(engine, write, i) is { } conflict)
                return conflict;
        }

        return null;
    }

    // R27: judged at the oracle's answer. M may be later, and is kept below the expiry of a value that was there.
    private static byte[]? NoteFound(RegisteredWrite write, VersionRead found, Timestamp answer)
    {
        byte[]? present = found.ValueAt(answer);
        write.FoundExpiry = present is null ? default : found.Header.Expiry;
        return present;
    }

    // Read, change and write under the latch: nobody else comes between, so it conflicts with nothing. What the value becomes lives as long
    // as it would have.
    private ShardResponse? ComputeChange(
        IStorageEngine engine, RegisteredWrite write, ShardShape shape, Timestamp answer, ref bool needsLease)
    {
        WriteRequest request = write.Request;
        VersionRead found = MvccReader.Read(engine, request.Writes[0].Key.Span, Timestamp.Max);
        byte[]? present = NoteFound(write, found, answer);
        ReadOnlySpan<byte> operand = request.Writes[0].Value!.Value.Span;
        if (!ValueChanges.TryApply(request.Change, present, operand, Options.Limits.ValueBytesMax, out byte[] changed, out string? why))
        {
            needsLease = true;
            byte[]? tooLong = request.Change == ValueChange.Append
                ? BitConverter.GetBytes((present?.Length ?? 0) + (long)operand.Length)
                : null;
            return Responses.ConditionFailed(found.Timestamp, shape.Epoch) with { Message = why, Value = tooLong };
        }

        write.ChangedValue = changed;
        return null;
    }

    // R06's critical section: M, its registration and its place in the proposal.
    private FixOutcome TryFix(
        RegisteredWrite write, ShardShape shape, Timestamp answer, Timestamp newest, bool knowsNewest, out ShardResponse? refusal)
    {
        WriteRequest request = write.Request;
        LeaderState leader = write.Leader;
        bool validates = request.HasReads;
        refusal = null;
        lock (Core.Gate)
        {
            refusal = conflicts.CheckBeforeQueueLocked(write, shape);
            if (refusal is not null)
                return FixOutcome.Refused;
            Timestamp commit = answer;
            if (Rules.R06AboveHighestRead)
                commit = leader.AboveReadsLocked(write, commit);
            if (Rules.R06AboveNewestVersion)
            {
                for (int i = 0; i < write.KeyHashes.Length; i++)
                {
                    if (leader.Recent.Bound(write.KeyHashes[i]) < commit)
                        continue;
                    if (!knowsNewest)
                        return FixOutcome.NeedsNewest;
                    commit = Timestamp.Later(commit, leader.HighestFixedLocked(write.KeyHashes[i]).Next);
                }

                commit = Timestamp.Later(commit, newest.Next);
            }

            if (request.Packed is not null)
                commit = Timestamp.Later(commit, leader.Recent.BoundOfIndexes(write).Next);
            if (write.Met is { } met)
                commit = Timestamp.Later(commit, met.Highest.Next);

            // M passes the oracle's last by at most one, so that whoever asks after this write is acknowledged gets a timestamp at or above
            // it. A validation is a read at M, and no read is above the oracle's last (R07, R16).
            Timestamp last = Timestamps.LastKnown;
            if (Rules.R06AsksAgain && commit > (validates ? last : last.Next))
                return FixOutcome.AskAgain;
            if (!write.FoundExpiry.IsZero && commit >= write.FoundExpiry)
                return FixOutcome.Expired;
            if (validates && Rules.R16Validates)
            {
                if (leader.HasFixedLocked(write, commit))
                {
                    refusal = Responses.Conflict(
                        request.Writes[0].Key.Span,
                        $"among what its transaction read a write in flight at or below {commit}");
                    return FixOutcome.Refused;
                }

                if (Rules.R16RaisesHighestRead)
                    leader.NoteValidationLocked(request, commit);
                leader.FixLocked(write, commit);
                leader.Validating.Add(write);
                return FixOutcome.Validate;
            }

            leader.FixLocked(write, commit);
            leader.ToPropose.Enqueue(write);
            return FixOutcome.Queued;
        }
    }

    /// <summary>R06's critical section for an M that is given: a timestamp that the oracle has answered after the registration.</summary>
    /// <returns>False: it is too low, or the write is refused.</returns>
    public bool TryFixAt(RegisteredWrite write, ShardShape shape, Timestamp commit)
    {
        LeaderState leader = write.Leader;
        bool validates = write.Request.HasReads;
        lock (Core.Gate)
        {
            if (conflicts.CheckBeforeQueueLocked(write, shape) is not null || IsTooOld(write.Request, commit)
                || commit < leader.AboveReadsLocked(write, commit) || commit <= write.Met?.Highest
                || (validates && leader.HasFixedLocked(write, commit)))
            {
                return false;
            }

            foreach (ulong hash in write.KeyHashes)
            {
                if (commit <= leader.Recent.Bound(hash))
                    return false;
            }

            if (validates)
                leader.NoteValidationLocked(write.Request, commit);
            if (write.CommitTimestamp.IsZero)
                leader.Validating.Add(write);
            leader.FixLocked(write, commit);
            return true;
        }
    }

    private bool IsTooOld(WriteRequest request, Timestamp now) =>
        Rules.R18RefusesTooOld && !request.EndsLocks
        && now.Milliseconds - request.KnownTimestamp.Milliseconds > (long)Options.Horizon.TotalMilliseconds;

    private static Timestamp NewestVersion(IStorageEngine engine, RegisteredWrite write)
    {
        Timestamp newest = default;
        foreach (KeyWrite keyWrite in write.Request.Writes)
            newest = Timestamp.Later(newest, MvccReader.ReadHeader(engine, keyWrite.Key.Span, Timestamp.Max).Timestamp);
        return newest;
    }

    /// <summary>R16 within one shard: its reads, as a read at M.</summary>
    /// <remarks>Later writes of what it read land above M, since highestRead is there; earlier ones in flight were looked at when M was
    /// fixed. What is left is what is applied: any version above its start and up to M is a conflict.</remarks>
    public ShardResponse? Validate(IStorageEngine engine, RegisteredWrite write, ShardShape shape)
    {
        WriteRequest request = write.Request;
        ReadSet reads = new(request.Id, request.Start ?? default, write.CommitTimestamp, request.ReadKeys, request.ReadRanges, []);
        return validator.Validate(engine, shape, reads);
    }

    private ShardResponse? QueueValidated(RegisteredWrite write, ShardShape shape)
    {
        lock (Core.Gate)
        {
            if (conflicts.CheckBeforeQueueLocked(write, shape) is { } refusal)
                return refusal;
            write.Leader.Validating.Remove(write);
            write.Leader.ToPropose.Enqueue(write);
            return null;
        }
    }
}
