using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Replication.Staging;
using ShardForge.Storage;

namespace ShardForge.Replication.Writes;

/// <summary>
/// Evaluates a write at the leader: checks whether it may proceed, computes what it writes, and fixes its commit timestamp (R06). Followers
/// apply the result unconditionally.
/// </summary>
internal sealed class WriteEvaluation(
    ReplicaCore core, ReplicaLocks locks, EndedOperations ended, WriteConflicts conflicts, CommitSteps steps, ReadValidator validator)
    : ReplicaPart(core)
{
    private readonly StagingSteps _staging = new(core, locks, conflicts);

    // For this many keys, taking a newer timestamp is cheaper than reading each key's newest version.
    private const int ManyKeys = 256, NewerTimestampsMax = 3;

    private enum FixOutcome : byte
    {
        None = 0,
        Queued,
        Refused,
        NeedsNewest,
        AskAgain,

        /// <summary>The commit timestamp would not be below the expiry of the value that the write read (R27).</summary>
        Expired,
        Validate,
    }

    /// <summary>
    /// Checks a write against the engine and fixes its commit timestamp. Returns null if the write was queued for proposal, and otherwise
    /// its response.
    /// </summary>
    /// <param name="write">The write, which holds the latches of its keys.</param>
    /// <param name="shape">The shard's range and epoch when the write arrived.</param>
    /// <param name="answer">The timestamp that the oracle returned for the write.</param>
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
            if (request.Step is not (WriteStep.Commit or WriteStep.Prewrite))
            {
                // A response without a proposal is in effect a read, so it needs the lease.
                ShardResponse? known = request.IsStaging
                    ? _staging.Evaluate(engine.Engine, write, shape) : steps.Evaluate(engine.Engine, write, shape, answer);
                return known is null ? null
                    : await MayReadAsync(write.Leader, cancellationToken).ConfigureAwait(false) ? known : NotLeader();
            }

            bool needsLease = false;
            ShardResponse? refusal = request.Step == WriteStep.Prewrite
                ? steps.LookAtPrewrite(engine.Engine, write, shape)
                : Look(engine.Engine, write, shape, answer, out needsLease);
            if (refusal is not null)
            {
                // A compare-and-set that does not write is a plain get (R08). Nothing is proposed, so only the lease can reveal a deposed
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
                    case FixOutcome.NeedsNewest when write.KeyHashes.Length < ManyKeys || round >= NewerTimestampsMax:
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

    // Checks the write against the engine, before a timestamp is chosen. The result is stable: the latches are held, so all earlier writes
    // of the keys are applied. Shared latches are the exception, but a blind write depends on nothing that the other holders change.
    private ShardResponse? Look(IStorageEngine engine, RegisteredWrite write, ShardShape shape, Timestamp answer, out bool needsLease)
    {
        needsLease = false;
        WriteRequest request = write.Request;
        ReadOnlySpan<byte> primary = request.Writes.KeyAt(0);
        if (Rules.R22FindsOwnTraces)
        {
            // All keys of the request are in one entry, so checking the first is enough.
            if (conflicts.FindOwnVersion(engine, write, at: 0) is { IsZero: false } committed)
            {
                return request.Change == ValueChange.None
                    ? Responses.Written(committed, shape.Epoch)
                    : Responses.Value(MvccReader.Read(engine, primary, committed).Value, committed, shape.Epoch);
            }

            // A rollback mark or an abort makes every later attempt with this id fail (R14, R17).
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

    /// <summary>Returns null if no other transaction has a lock on any of the write's keys, and otherwise the refusal.</summary>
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

        return conflicts.MeetStagedWrites(engine, write);
    }

    /// <summary>
    /// Returns null if none of the write's keys has a version above its transaction's start (R12), and otherwise the conflict.
    /// </summary>
    public ShardResponse? FindConflict(IStorageEngine engine, RegisteredWrite write)
    {
        for (int i = 0; i < write.KeyHashes.Length; i++)
        {
            if (conflicts.FindConflict(engine, write, i) is { } conflict)
                return conflict;
        }

        return null;
    }

    // Expiry is judged at the oracle's timestamp (R27). The commit timestamp may be later, so it is kept below the expiry of the value
    // found.
    private static byte[]? NoteFound(RegisteredWrite write, VersionRead found, Timestamp answer)
    {
        byte[]? present = found.ValueAt(answer);
        write.FoundExpiry = present is null ? default : found.Header.Expiry;
        return present;
    }

    // A read-modify-write runs under the key's latch, so it never conflicts. The new value keeps the old value's expiry.
    private ShardResponse? ComputeChange(
        IStorageEngine engine, RegisteredWrite write, ShardShape shape, Timestamp answer, ref bool needsLease)
    {
        WriteRequest request = write.Request;
        VersionRead found = MvccReader.Read(engine, request.Writes.KeyAt(0), Timestamp.Max);
        byte[]? present = NoteFound(write, found, answer);
        ReadOnlySpan<byte> operand = request.Writes.Read(0).Value;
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

    // The critical section of R06: chooses the commit timestamp, publishes it to readers, and queues the write for proposal.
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

            if (request.IsFill)
                commit = Timestamp.Later(commit, leader.Recent.BoundOfIndexes(write).Next);
            if (write.Met is { } met)
                commit = Timestamp.Later(commit, met.Highest.Next);

            // The commit timestamp may be the oracle's next one at most, so that a timestamp taken after the acknowledgement sees the
            // write. A validation is a read at that timestamp, and a read may not exceed the oracle's last at all (R07, R16).
            Timestamp last = Timestamps.LastKnown, next = last.Next.RoundUp(Options.TimestampSpacing);
            commit = commit.RoundUp(Options.TimestampSpacing);
            if (Rules.R06AsksAgain && commit > (validates ? last : next))
                return FixOutcome.AskAgain;
            if (!MayFixUnderLease(request, commit))
            {
                refusal = Timestamps.Leases.HasEnded(request.LockLease) ? Responses.LocksLost(request.Id) : null;
                return refusal is null ? FixOutcome.AskAgain : FixOutcome.Refused;
            }

            if (!write.FoundExpiry.IsZero && commit >= write.FoundExpiry)
                return FixOutcome.Expired;
            if (validates && Rules.R16Validates)
            {
                if (leader.FindFixedLocked(write, commit) is { } read)
                {
                    refusal = Responses.Conflict(
                        read.Span, $"been read, alone or as the start of a range, where another write is in flight at or below {commit}");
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

    /// <summary>
    /// The critical section of R06 for a given commit timestamp, which the oracle must have issued after the write registered.
    /// </summary>
    /// <returns>False if the timestamp is too low or the write is refused.</returns>
    public bool TryFixAt(RegisteredWrite write, ShardShape shape, Timestamp commit)
    {
        LeaderState leader = write.Leader;
        bool validates = write.Request.HasReads;
        lock (Core.Gate)
        {
            if (conflicts.CheckBeforeQueueLocked(write, shape) is not null || IsTooOld(write.Request, commit)
                || !MayFixUnderLease(write.Request, commit)
                || commit < leader.AboveReadsLocked(write, commit) || commit <= write.Met?.Highest
                || (validates && leader.FindFixedLocked(write, commit) is not null))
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

    // Whoever ends the lease afterwards gets only timestamps above this commit, and so sees the write (R101).
    private bool MayFixUnderLease(WriteRequest request, Timestamp commit) =>
        request.LockLease == 0 || (commit <= Timestamps.LeasesKnownUpTo && !Timestamps.Leases.HasEnded(request.LockLease));

    private bool IsTooOld(WriteRequest request, Timestamp now) =>
        Rules.R18RefusesTooOld && !request.EndsLocks
        && now.Milliseconds - request.KnownTimestamp.Milliseconds > (long)Options.Horizon.TotalMilliseconds;

    private static Timestamp NewestVersion(IStorageEngine engine, RegisteredWrite write)
    {
        Timestamp newest = default;
        for (int i = 0; i < write.KeyHashes.Length; i++)
            newest = Timestamp.Later(newest, MvccReader.ReadHeader(engine, write.Request.Writes.KeyAt(i), Timestamp.Max).Timestamp);
        return newest;
    }

    /// <summary>Validates a single-shard transaction's reads at its commit timestamp (R16).</summary>
    /// <remarks>
    /// Later writes of the read keys land above that timestamp because of <c>highestRead</c>, and writes in flight were checked when it was
    /// fixed. That leaves the applied versions: any between the start and the commit is a conflict.
    /// </remarks>
    public ShardResponse? Validate(IStorageEngine engine, RegisteredWrite write, ShardShape shape)
    {
        WriteRequest request = write.Request;
        ReadSet reads = new(request.Id, request.Start ?? default, write.CommitTimestamp, request.ReadKeys, request.ReadRanges, []);
        ShardResponse? refusal = validator.Validate(engine, shape, reads with { Since = request.ReadSince });

        // A prepared transaction holds locks while it commits, so it may wait only for a younger one (R20).
        return refusal is { Status: ShardStatus.Locked, Lock: { } met } && locks.Staged.Find(request.Id) is { } own
            && !LockRecord.IsOlder(own.Age, own.Id, met)
            ? Responses.Conflict(refusal.LockedKey, $"a lock of the older transaction {met.Transaction}") : refusal;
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
