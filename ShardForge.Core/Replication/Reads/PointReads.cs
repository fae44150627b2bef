using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Replication.Reads;

/// <summary>Serves reads of single keys: the newest version (R08), or the version at a timestamp (R07).</summary>
/// <remarks>
/// A read waits for the registered writes on its key that could land below it, checks for a lock, and reads the engine. Last, it checks
/// that the shard's range and the history limit still allow the read. Thread-safe; the engine is read on the caller's thread.
/// A block that is not in memory is awaited (<see cref="DeferredReads"/>): a fast path gives up, and a request repeats its read.
/// </remarks>
internal sealed class PointReads(ReplicaCore core, ReplicaLocks locks, CommitHints hints) : ReplicaPart(core)
{
    /// <summary>Reads the newest committed version (R08), or the version at the request's timestamp (R07).</summary>
    public ValueTask<ShardResponse> GetAsync(GetRequest request, Epoch epoch, CancellationToken cancellationToken) =>
        request.ReadAt is { } readAt
            ? GetAtAsync(request, epoch, readAt, cancellationToken)
            : GetNewestAsync(request, epoch, cancellationToken);

    // Reads the newest version (R08). Completes synchronously if the lease is valid and no write is registered on the key.
    private ValueTask<ShardResponse> GetNewestAsync(GetRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        LeaderState? leader = Core.Leader;
        ShardShape shape = Core.Shape;
        if (leader is not { IsServing: true } || Core.Fault is not null || !Rules.R08NeedsLease || !Core.Group!.HasLease(leader.Term))
            return GetAfterWaitAsync(request, epoch, cancellationToken);
        if (CheckKey(shape, epoch, request.Key.Span) is { } refusal)
            return new(refusal);
        if (!leader.IsIdle && IsRegistered(leader, request.Key.Span))
            return GetAfterWaitAsync(request, epoch, cancellationToken);
        return !TryReadNewest(shape, request.Key.Span, request.Decided, out ShardResponse response, out Timestamp expiry)
            ? GetAfterWaitAsync(request, epoch, cancellationToken)
            : expiry.IsZero ? new(response) : GetNowAsync(request, epoch, cancellationToken);
    }

    // Reads the version at a timestamp (R07).
    private async ValueTask<ShardResponse> GetAtAsync(
        GetRequest request, Epoch epoch, Timestamp readAt, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAtAsync(readAt, cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            ShardShape shape = Core.Shape;
            if (CheckKey(shape, epoch, request.Key.Span) is { } wrong)
                return wrong;
            if (BelowLimit(readAt) is { } gone)
                return gone;
            ReadWaiter? waiter;
            lock (Core.Gate)
            {
                if (leader.IsLost)
                    return NotLeader();
                RaiseHighestReadLocked(leader, readAt);
                waiter = Rules.R07WaitsForRegistered ? leader.WaitForKeyLocked(request.Key.Span, readAt) : null;
            }

            ShardResponse? early = Rules.R07ReadsAfterTheWait ? null : ReadChecked(shape, request.Key.Span, readAt, request.Decided, out _);
            if (waiter is not null && !await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false) && Rules.R09WaitersMoveOn)
                return NotLeader();
            return early
                ?? (await ReadCheckedAsync(shape, request.Key, readAt, request.Decided, cancellationToken).ConfigureAwait(false)).Response;
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes of the key", error);
        }
    }

    /// <summary>The synchronous fast path for a local get that need not wait. Allocates only the value.</summary>
    /// <remarks>
    /// The read need not raise <c>highestRead</c>. No write is registered on the key, and a write that registers later also asks the oracle
    /// later (R06), so it lands above every timestamp issued so far.
    /// </remarks>
    /// <param name="key">The user key.</param>
    /// <param name="epoch">The shard's epoch in the caller's map.</param>
    /// <param name="readAt">The read timestamp (R07), or <see cref="Timestamp.Max"/> for the newest version (R08).</param>
    /// <param name="value">The value, or null if the key is absent.</param>
    /// <returns>False if the caller must send a normal request, which waits or reports the error.</returns>
    public bool TryGetNow(ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt, out byte[]? value)
    {
        VersionRead version = default;
        ShardShape shape = Core.Shape;
        bool isRead = FindLeaderOfSettled(shape, key, epoch, readAt) is { } leader
            ? TryRead(key, readAt, out version) && IsStillRight(leader, shape, readAt)
            : Core.HasClosed(readAt) && TryReadApplied(key, epoch, readAt, out version);
        value = version.Value;
        return isRead;
    }

    /// <summary>Reads the newest version of a key on its leader (R08), without waiting for one transaction's write of it.</summary>
    /// <remarks>The result may or may not be that write, so the caller must treat both values alike.</remarks>
    public bool TryGetBeside(ReadOnlySpan<byte> key, Epoch epoch, OperationId own, out byte[]? value)
    {
        value = null;
        ShardShape shape = Core.Shape;
        if (FindLeader(Timestamp.Max) is not { } leader)
            return false;
        lock (Core.Gate)
        {
            if (leader.HasOtherWriteLocked(key, own))
                return false;
        }

        if (!IsSettled(leader: null, shape, key, epoch, Timestamp.Max) || !TryRead(key, Timestamp.Max, out VersionRead version))
            return false;
        value = version.Value;
        return IsStillRight(leader, shape, Timestamp.Max);
    }

    /// <summary>
    /// Reads what this replica has applied, whether it leads or not, unless the key is locked. The result is final only if the timestamp is
    /// closed here (R13).
    /// </summary>
    public bool TryReadApplied(ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt, out VersionRead version)
    {
        version = default;
        ShardShape shape = Core.Shape;

        // The engine is entered first, because a follower that installs a snapshot reloads its locks while the engine is closed.
        if (!TryEnterEngine(out EngineHandle? engine))
            return false;
        try
        {
            return IsSettled(leader: null, shape, key, epoch, readAt) && TryRead(key, readAt, out version)
                && IsStillRight(leader: null, shape, readAt);
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>
    /// The fast path for a rarely written key, which skips the engine while the cached version is known to be the newest.
    /// </summary>
    public bool TryGetNow(KnownVersion known, Epoch epoch, Timestamp readAt, out byte[]? value)
    {
        value = null;
        ThreadPoolMonitor.NoteRead();
        ShardShape shape = Core.Shape;
        Timestamp upTo = Timestamp.Earlier(readAt, Timestamps.LastKnown);
        if (FindLeaderOfSettled(shape, known.Key, epoch, readAt) is not { } leader)
            return false;
        if (known.TryGet(leader, readAt, out value))
            return IsStillRight(leader, shape, readAt);
        if (!TryRead(known.Key, readAt, out VersionRead version) || !IsStillRight(leader, shape, readAt))
            return false;
        known.Keep(leader, version, upTo);
        value = version.Value;
        return true;
    }

    /// <summary>The fast path for the keys at some indexes of a batch. Keys that cannot be read without waiting stay unknown.</summary>
    /// <remarks>The call overwrites <paramref name="places"/>.</remarks>
    public void ReadNow(ReadBatch batch, Span<int> places, Epoch epoch, Timestamp readAt)
    {
        ShardShape shape = Core.Shape;
        LeaderState? leader = FindLeader(readAt);
        if ((leader is null && !Core.HasClosed(readAt)) || !TryEnterEngine(out EngineHandle? engine))
            return;
        bool isRight = false;
        try
        {
            int count = 0;
            foreach (int place in places)
            {
                if (IsSettled(leader, shape, batch.KeyAt(place), epoch, readAt))
                    places[count++] = place;
            }

            using DeferredReads.Pass pass = DeferredReads.Try(engine.Engine);
            batch.Read(engine.Engine, places[..count], readAt);
            isRight = !pass.HasMissed && IsStillRight(leader, shape, readAt);
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            // The normal request meets the error again and reports it.
        }
        finally
        {
            engine.Exit();
            if (!isRight)
                batch.Forget(places);
        }
    }

    /// <summary>Whether one seek proves that a range has no version, no lock and no staged write but one open transaction's.</summary>
    public bool IsEmpty(ShardShape shape, KeyRange range, OperationId own)
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return false;
        try
        {
            // Check for locks before reading the engine; see ReplicaLocks.
            foreach (StagedTransaction each in locks.Staged.All)
            {
                if ((each.Id != own || each.Phase != StagedPhase.Open) && each.Overlaps(range))
                    return false;
            }

            if (locks.Ordered.HasAny(range))
                return false;
            using DeferredReads.Pass pass = DeferredReads.Try(engine.Engine);
            using IStorageIterator versions = engine.Engine.Scan(MvccKey.VersionRange(range));
            return !versions.MoveNext() && !pass.HasMissed && Core.Shape == shape;
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return false;       // the read of a single key meets the error again, if it is concerned
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>Whether a key has no prewrite lock, and the shard no staged writes but those of one open transaction.</summary>
    public bool HasOnlyVersions(ReadOnlySpan<byte> key, OperationId own) =>
        locks.Staged.All is var staged && (staged.IsEmpty || (staged is [{ Phase: StagedPhase.Open } only] && only.Id == own))
        && !locks.TryGet(key, out _);

    private bool MayRead(ShardShape shape, ReadOnlySpan<byte> key, Epoch epoch) =>
        Core.Fault is null && key.Length <= Options.Limits.KeyBytesMax && epoch <= shape.Epoch && shape.Contains(key);

    private LeaderState? FindLeaderOfSettled(ShardShape shape, ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt) =>
        FindLeader(readAt) is { } leader && IsSettled(leader, shape, key, epoch, readAt) ? leader : null;

    private LeaderState? FindLeader(Timestamp readAt) =>
        (readAt == Timestamp.Max || readAt <= Timestamps.LastKnown)
        && Core.Leader is { IsServing: true } leader && Rules.R08NeedsLease && Core.Group!.HasLease(leader.Term) ? leader : null;

    // Whether no registered write or lock can affect the read. Check this before reading the engine; see ReplicaLocks.
    // The leader state is null for a read at a closed timestamp, which no registered write can affect.
    private bool IsSettled(LeaderState? leader, ShardShape shape, ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt) =>
        MayRead(shape, key, epoch)
        && (leader is null || leader.IsIdle || !IsRegistered(leader, key))
        && !MayMeetLock(key, readAt);

    private bool MayMeetLock(ReadOnlySpan<byte> key, Timestamp readAt) =>
        locks.Staged.Affect(key, readAt) || (locks.TryGet(key, out HeldLock? held) && held.Lowest <= readAt);

    private bool IsStillRight(LeaderState? leader, ShardShape shape, Timestamp readAt) =>
        leader?.IsLost != true && Core.Shape == shape && readAt >= Core.Applied.HistoryLimit;

    private bool TryRead(ReadOnlySpan<byte> key, Timestamp readAt, out VersionRead version)
    {
        version = default;
        if (!TryEnterEngine(out EngineHandle? engine))
            return false;
        try
        {
            using DeferredReads.Pass pass = DeferredReads.Try(engine.Engine);
            version = MvccReader.Read(engine.Engine, key, readAt);
            return !pass.HasMissed && version.Header.Expiry.IsZero;
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return false;       // the normal request meets the error again and reports it
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>
    /// Reads several keys at one timestamp (R07). Keys that do not fit into the page, or have moved to another shard, are left for another
    /// request.
    /// </summary>
    public async ValueTask<ShardResponse> GetManyAsync(GetManyRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAtAsync(request.ReadAt, cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            ShardShape shape = Core.Shape;
            if (CheckKey(shape, epoch, request.Keys[0].Span) is { } wrong)
                return wrong;
            if (BelowLimit(request.ReadAt) is { } gone)
                return gone;
            ReadWaiter? waiter;
            lock (Core.Gate)
            {
                if (leader.IsLost)
                    return NotLeader();
                RaiseHighestReadLocked(leader, request.ReadAt);
                waiter = Rules.R07WaitsForRegistered ? leader.WaitForReadsLocked(request.Keys, [], request.ReadAt) : null;
            }

            if (waiter is not null && !await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false) && Rules.R09WaitersMoveOn)
                return NotLeader();
            return await DeferAsync((Reads: this, Shape: shape, Request: request, Epoch: epoch),
                static call => call.Reads.ReadMany(call.Shape, call.Request, call.Epoch), cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes of the keys", error);
        }
    }

    /// <summary>Calls a function that makes point reads and changes nothing, without blocking on a disk or an object store.</summary>
    public ValueTask<TResult> DeferAsync<TState, TResult>(TState state, Func<TState, TResult> read, CancellationToken cancellationToken) =>
        DeferredReads.RunAsync(Core.Engine.Handle.Engine, state, read, cancellationToken);

    /// <summary>Calls <see cref="ReadChecked"/> without blocking.</summary>
    public ValueTask<(ShardResponse Response, Timestamp Expiry)> ReadCheckedAsync(
        ShardShape shape, ReadOnlyMemory<byte> key, Timestamp readAt, IReadOnlyList<DecidedTransaction> decided,
        CancellationToken cancellationToken) => DeferAsync((Reads: this, Shape: shape, Key: key, At: readAt, Decided: decided),
        static call => (call.Reads.ReadChecked(call.Shape, call.Key.Span, call.At, call.Decided, out Timestamp expiry), expiry),
        cancellationToken);

    /// <summary>Calls <see cref="ReadChecked"/> for the newest version. Returns false if that would have to wait for a block.</summary>
    public bool TryReadNewest(
        ShardShape shape, ReadOnlySpan<byte> key, IReadOnlyList<DecidedTransaction> decided, out ShardResponse response,
        out Timestamp expiry)
    {
        using DeferredReads.Pass pass = DeferredReads.Try(Core.Engine.Handle.Engine);
        response = ReadChecked(shape, key, Timestamp.Max, decided, out expiry);
        return !pass.HasMissed;
    }

    /// <summary>
    /// Checks for a lock, reads the key, and then checks that the shard's range and the history limit still allow the read (R07).
    /// </summary>
    /// <param name="shape">The shard's range and epoch when the request arrived.</param>
    /// <param name="key">The user key.</param>
    /// <param name="readAt">The read timestamp, or <see cref="Timestamp.Max"/> for the newest version.</param>
    /// <param name="decided">Transactions with a known outcome, whose locks do not block the read.</param>
    /// <param name="expiry">For a read of the newest version, its expiry, which the caller must compare with a timestamp (R27). Zero if
    /// none.</param>
    public ShardResponse ReadChecked(
        ShardShape shape, ReadOnlySpan<byte> key, Timestamp readAt, IReadOnlyList<DecidedTransaction> decided, out Timestamp expiry)
    {
        expiry = default;
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            ShardResponse? locked = null;
            VersionRead version;
            // Check for a lock before reading the engine; see ReplicaLocks.
            ReadOnlySpan<StagedTransaction> staged = locks.Staged.All;
            if (MayMeetLock(key, readAt))
            {
                using IStorageSnapshot snapshot = engine.Engine.CreateSnapshot();
                version = MvccReader.Read(engine.Engine, key, readAt, snapshot);
                locked = ReadThroughLock(engine.Engine, staged, shape, key, readAt, decided, snapshot, version, ref expiry);
            }
            else
            {
                version = MvccReader.Read(engine.Engine, key, readAt);
            }

            if (Rules.R07ChecksAgain)
            {
                if (Core.Shape != shape)
                    return Responses.WrongShard(Core.Shape.Epoch);
                if (BelowLimit(readAt) is { } gone)
                    return gone;
            }

            return locked ?? ValueOf(version.Value, version.Timestamp, version.Header.Expiry, readAt, shape, ref expiry);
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

    /// <summary>Reads as many of a request's keys as fit into the response, with the same checks as for a single key.</summary>
    public ShardResponse ReadMany(ShardShape shape, GetManyRequest request, Epoch epoch)
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            ValuePage page = new(request.BytesMax);
            bool someExpire = false;
            foreach (ReadOnlyMemory<byte> key in request.Keys)
            {
                if (page.Count > 0 && CheckKey(shape, epoch, key.Span) is not null)
                    break;

                // Each batch of blocks repeats the whole read, so a page that waits for the disk is kept to one batch.
                if (page.Count >= BlockLoads.BlocksMax && DeferredReads.Current?.Loads is not null)
                    break;
                ShardResponse? locked = ReadOneOfMany(engine.Engine, shape, request, key.Span, out VersionRead version);
                if (locked is { Status: ShardStatus.Locked })
                {
                    if (page.Count == 0)
                        return locked;
                    break;
                }

                if (!page.TryAdd(locked is null ? version.Value : locked.Value))
                    break;
                someExpire |= locked is null ? !version.Header.Expiry.IsZero : locked.HasMore;
            }

            if (Rules.R07ChecksAgain)
            {
                if (Core.Shape != shape)
                    return Responses.WrongShard(Core.Shape.Epoch);
                if (BelowLimit(request.ReadAt) is { } gone)
                    return gone;
            }

            return Responses.Value(page.ToArray(), request.ReadAt, shape.Epoch) with { HasMore = someExpire };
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

    private async ValueTask<ShardResponse> GetAfterWaitAsync(GetRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            ShardShape shape = Core.Shape;
            if (CheckKey(shape, epoch, request.Key.Span) is { } wrong)
                return wrong;
            if (!await MayReadAsync(leader, cancellationToken).ConfigureAwait(false))
                return NotLeader();
            ReadWaiter? waiter;
            lock (Core.Gate)
            {
                if (leader.IsLost && Rules.R09WaitersMoveOn)
                    return NotLeader();
                waiter = Rules.R08WaitsForRegistered ? leader.WaitForKeyLocked(request.Key.Span) : null;
            }

            if (waiter is not null && !await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false) && Rules.R09WaitersMoveOn)
                return NotLeader();
            (ShardResponse response, Timestamp expiry) =
                await ReadCheckedAsync(shape, request.Key, Timestamp.Max, request.Decided, cancellationToken).ConfigureAwait(false);
            return expiry.IsZero ? response : await GetNowAsync(request, epoch, cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes of the key", error);
        }
    }

    // Expiry can be judged only at a timestamp (R27). Reading at one taken after the request arrived keeps the get linearizable.
    private async ValueTask<ShardResponse> GetNowAsync(GetRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            Timestamp now = await Timestamps.NextAsync(cancellationToken).ConfigureAwait(false);
            return await GetAtAsync(request, epoch, now, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ShardForgeException { IsTransient: true })
        {
            return Responses.TimedOut("the timestamp oracle", error);
        }
    }

    /// <summary>Whether any write is registered on a key.</summary>
    public bool IsRegistered(LeaderState leader, ReadOnlySpan<byte> key)
    {
        if (!leader.MayBeRegistered(KeyComparer.Hash(key)))
            return false;
        lock (Core.Gate)
            return leader.IsRegisteredLocked(key);
    }

    // Returns the response that a lock on the key dictates, or null if `version` is the result.
    private ShardResponse? ReadOneOfMany(
        IStorageEngine engine, ShardShape shape, GetManyRequest request, ReadOnlySpan<byte> key, out VersionRead version)
    {
        // Check for a lock before reading the engine; see ReplicaLocks.
        ReadOnlySpan<StagedTransaction> staged = locks.Staged.All;
        if (MayMeetLock(key, request.ReadAt))
        {
            using IStorageSnapshot snapshot = engine.CreateSnapshot();
            version = MvccReader.Read(engine, key, request.ReadAt, snapshot);
            Timestamp expiry = default;
            return ReadThroughLock(engine, staged, shape, key, request.ReadAt, request.Decided, snapshot, version, ref expiry);
        }

        version = MvccReader.Read(engine, key, request.ReadAt);
        return null;
    }

    // Applies a key's lock to a point read, within the read's engine snapshot. Returns null if the lock does not affect the read.
    private ShardResponse? ReadThroughLock(
        IStorageEngine engine, ReadOnlySpan<StagedTransaction> staged, ShardShape shape, ReadOnlySpan<byte> key, Timestamp readAt,
        IReadOnlyList<DecidedTransaction> decided, IStorageSnapshot snapshot, VersionRead version, ref Timestamp expiry)
    {
        LockRecord? met = MvccReader.ReadLock(engine, key, snapshot) is { } bytes ? LockRecord.Decode(bytes)
            : StagedTransactions.FindLock(staged, engine, key, readAt, snapshot);
        if (met is null)
            return null;
        switch (hints.LookAt(met, readAt, decided, out Timestamp commit))
        {
            case LockVisibility.Undecided:
                return Responses.Locked(key.ToArray(), met.WithoutValue());
            case LockVisibility.Committed when commit <= version.Timestamp:
                // The record is older than the snapshot, and its write has been published meanwhile (R89).
                Invariant.Check(StagedTransaction.IsStaged(met));
                return null;
            case LockVisibility.Committed:
                byte[]? value = readAt == Timestamp.Max ? met.Value : met.ValueAt(readAt, commit);
                return ValueOf(value, commit, VersionHeader.ExpiryAfter(commit, met.LifeMilliseconds), readAt, shape, ref expiry);
            default:
                return null;
        }
    }

    private ShardResponse ValueOf(
        byte[]? value, Timestamp commit, Timestamp valueExpiry, Timestamp readAt, ShardShape shape, ref Timestamp expiry)
    {
        ShardResponse response = Responses.Value(value, commit, shape.Epoch);
        if (valueExpiry.IsZero || value is null)
            return response;
        if (readAt != Timestamp.Max)
            return response with { HasMore = true };
        expiry = valueExpiry;
        return response;
    }
}
