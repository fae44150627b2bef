using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Replication.Reads;

/// <summary>
/// A serializable transaction's reads in this shard, which nobody else may have changed between its start and commit (R16).
/// </summary>
/// <param name="Transaction">The transaction, whose own locks are ignored.</param>
/// <param name="Start">The snapshot timestamp.</param>
/// <param name="Commit">The commit timestamp.</param>
/// <param name="Keys">The keys read.</param>
/// <param name="Ranges">The ranges scanned.</param>
/// <param name="Decided">Transactions with a known outcome, whose locks do not block the validation.</param>
internal readonly record struct ReadSet(
    OperationId Transaction, Timestamp Start, Timestamp Commit, IReadOnlyList<ReadOnlyMemory<byte>> Keys, IReadOnlyList<KeyRange> Ranges,
    IReadOnlyList<DecidedTransaction> Decided)
{
    /// <inheritdoc cref="WriteRequest.ReadSince"/>
    public Timestamp[] Since { get; init; } = [];

    public Timestamp EarliestStart => Since.Aggregate(Start, Timestamp.Earlier);

    public Timestamp StartOfKey(int index) => index < Since.Length ? Since[index] : Start;
}

/// <summary>
/// Validates a serializable transaction's reads by checking that they would give the same result at its commit timestamp (R16).
/// </summary>
internal sealed class ReadValidator(ReplicaCore core, ReplicaLocks locks, CommitHints hints, VacantRanges vacant, ChangeBuffer changes)
    : ReplicaPart(core)
{
    /// <summary>
    /// Validates a cross-shard transaction's reads in this shard. The validation counts as a read at the commit timestamp (R16).
    /// </summary>
    /// <remarks>The leader first waits until the oracle has passed the commit timestamp, and checks its lease after that (R07).</remarks>
    public async ValueTask<ShardResponse> ValidateAsync(ValidateRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            ShardShape shape = Core.Shape;
            if (CheckRanges(shape, epoch) is { } other)
                return other;
            foreach (ReadOnlyMemory<byte> key in request.ReadKeys)
            {
                if (CheckKey(shape, epoch, key.Span) is { } wrong)
                    return wrong;
            }

            while (request.Commit > Timestamps.LastKnown)
                await Timestamps.NextAsync(cancellationToken).ConfigureAwait(false);
            if (!await MayReadAsync(leader, cancellationToken).ConfigureAwait(false))
                return NotLeader();
            ReadWaiter? waiter;
            lock (Core.Gate)
            {
                if (leader.IsLost)
                    return NotLeader();
                RaiseHighestReadLocked(leader, request.Commit);
                waiter = leader.WaitForReadsLocked(request.ReadKeys, request.ReadRanges, request.Commit);
            }

            if (waiter is not null && !await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false))
                return NotLeader();
            return ValidateHere(shape, request);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes of the validated keys", error);
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            return Responses.TimedOut("the timestamp oracle", error);
        }
    }

    /// <summary>
    /// Returns null if no other transaction changed the read set between the start and the commit, and otherwise the conflict or blocking
    /// lock.
    /// </summary>
    public ShardResponse? Validate(IStorageEngine engine, ShardShape shape, ReadSet reads)
    {
        // Fetch the locks before taking the engine snapshot; see ReplicaLocks.
        StagedTransaction[] staged = locks.Staged.IsEmpty ? [] : FindStaged(reads);
        SortedMap mayBeLocked = locks.Ordered;
        if (reads.Ranges.Count + staged.Length == 0 && AreKnownUnchanged(reads, mayBeLocked))
            return null;
        using IStorageSnapshot snapshot = engine.CreateSnapshot();
        for (int i = 0; i < reads.Keys.Count; i++)
        {
            ReadOnlyMemory<byte> key = reads.Keys[i];
            ReadSet read = reads with { Start = reads.StartOfKey(i) };
            if (mayBeLocked.TryGet(key.Span, out _) && MvccReader.ReadLock(engine, key.Span, snapshot) is { } bytes
                && CheckLock(LockRecord.Decode(bytes), key.Span, read) is { } locked)
            {
                return locked;
            }

            if (CheckStaged(engine, staged, key.Span, read, snapshot) is { } refusal)
                return refusal;

            VersionRead newest = MvccReader.ReadHeader(engine, key.Span, read.Commit, snapshot);
            if (newest.Timestamp > read.Start)
            {
                return Responses.Conflict(
                    key.Span, $"a version at {newest.Timestamp}, which its transaction, started at {read.Start}, did not read");
            }

            if (newest.Header.Expiry > read.Start && newest.Header.Expiry <= read.Commit)
            {
                return Responses.Conflict(
                    key.Span,
                    $"a value that expired at {newest.Header.Expiry}, after its transaction, started at {read.Start}, had read it");
            }
        }

        foreach (KeyRange range in reads.Ranges)
        {
            StagedTransaction[] committing = staged.Length == 0 ? [] : Committing(staged, range, reads.Commit);
            using LockCursor lockCursor = new(engine, mayBeLocked, range, reverse: false, reads.Commit, snapshot, committing);
            while (shape.MoveToOwn(lockCursor))
            {
                if (CheckLock(lockCursor.Lock!, lockCursor.Key, reads) is { } locked)
                    return locked;
            }

            // Avoid scanning a large table if recent writes show that it is unchanged; rows never expire, so only a write can change them.
            // The change buffer is not trusted if the range had a lock, which may leave the engine before its version reaches the buffer.
            if (IsKnownUnchanged(range, reads.Start) || (NamespaceKey.NamespaceOf(range.Start.Span) == KeyNamespace.Tables
                && committing.Length == 0 && !mayBeLocked.HasAny(range) && changes.IsKnownUnchanged(range, reads.Start, reads.Commit)))
                continue;
            Func<ReadOnlySpan<byte>, bool>? isHidden = shape.MayHoldForeign ? shape.HidesEngineKey : null;
            if (MvccReader.HasVersionBetween(engine, range, reads.Start, reads.Commit, snapshot, isHidden, vacant.Ranges))
            {
                return Responses.Conflict(
                    range.Start.Span,
                    $"been scanned as the start of a range that has a new version between {reads.Start} and {reads.Commit}");
            }
        }

        return null;
    }

    // Returns the other transactions whose staged writes may be in the read set, and were not visible at its start.
    private StagedTransaction[] FindStaged(ReadSet reads) => Array.FindAll(locks.Staged.All.ToArray(), each => each.Id != reads.Transaction
        && !(each.Phase == StagedPhase.Committed && each.Commit <= reads.EarliestStart)
        && (reads.Ranges.Any(each.Overlaps) || reads.Keys.Any(key => each.Covers(key.Span))));

    private static StagedTransaction[] Committing(StagedTransaction[] staged, KeyRange range, Timestamp commit) =>
        Array.FindAll(staged, each => each.Affects(commit) && each.Overlaps(range));

    // A staged key without a row lock, such as a guard key, keeps its readers from committing even while its transaction is open (R91).
    private ShardResponse? CheckStaged(
        IStorageEngine engine, StagedTransaction[] staged, ReadOnlySpan<byte> key, ReadSet reads, IStorageSnapshot snapshot)
    {
        foreach (StagedTransaction each in staged)
        {
            if (StagedKey.Find(engine, each, key, snapshot) is not { } write)
                continue;

            // The lock tells the caller that the conflict goes away if a rollback is on its way here.
            if (write.Level == 0 && each.Phase != StagedPhase.Committed)
                return Responses.Conflict(key, $"a staged write of transaction {each.Id}") with { Lock = each.ToLock(StagedWrite.Empty) };
            if (each.Affects(reads.Commit) && CheckLock(each.ToLock(write), key, reads) is { } refusal)
                return refusal;
        }
        return null;
    }

    // Validates keys without reading the engine, as every SQL commit does for its tables' rarely changing epochs. Table keys never expire,
    // and a resolved lock is already reflected in the recent-version bounds.
    private bool AreKnownUnchanged(ReadSet reads, SortedMap mayBeLocked)
    {
        if (Core.Leader is not { IsServing: true } leader)
            return false;
        for (int i = 0; i < reads.Keys.Count; i++)
        {
            ReadOnlySpan<byte> key = reads.Keys[i].Span;
            if (NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables || mayBeLocked.TryGet(key, out _)
                || leader.Recent.Bound(KeyComparer.Hash(key)) > reads.StartOfKey(i))
            {
                return false;
            }
        }

        return true;
    }

    private ShardResponse ValidateHere(ShardShape shape, ValidateRequest request)
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            ReadSet reads = new(
                request.Transaction, request.Start, request.Commit, request.ReadKeys, request.ReadRanges, request.Decided);
            ShardResponse? found = Validate(engine.Engine, shape, reads);
            if (Core.Shape != shape)
                return Responses.WrongShard(Core.Shape.Epoch);
            if (request.Start < Core.Applied.HistoryLimit && Rules.R12StartsAboveLimit)
                return Responses.HistoryGone(request.Start, Core.Applied.HistoryLimit);
            return found ?? new ShardResponse { Status = ShardStatus.Ok, Epoch = shape.Epoch };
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

    private ShardResponse? CheckLock(LockRecord met, ReadOnlySpan<byte> key, ReadSet reads)
    {
        if (met.Transaction == reads.Transaction)
            return null;
        return hints.LookAt(met, reads.Commit, reads.Decided, out Timestamp commit) switch
        {
            LockVisibility.Undecided => Responses.Locked(key.ToArray(), met.WithoutValue()),
            LockVisibility.Committed when commit > reads.Start => Responses.Conflict(
                key,
                $"a value of transaction {met.Transaction} at {commit}, which its transaction, started at {reads.Start}, did not read"),
            LockVisibility.Committed when met.ValueAt(reads.Start, commit) is not null && met.ValueAt(reads.Commit, commit) is null =>
                Responses.Conflict(key, $"a value that expired after its transaction, started at {reads.Start}, had read it"),
            _ => null,
        };
    }
}
