using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication.Reads;

/// <summary>Reads of single keys: the newest version (R08), or that of a timestamp (R07).</summary>
/// <remarks>
/// A read first waits for the writes that are registered on its key and could land below it, then looks for a lock, then reads the engine,
/// and last looks again at what may have changed meanwhile: the shard's range, and the limit of history.
/// <para>Threads: any. The engine is read on the caller's thread.</para></remarks>
internal sealed class PointReads(ReplicaCore core, ReplicaLocks locks, CommitHints hints) : ReplicaPart(core)
{
    /// <summary>The newest committed version (R08), or that of the request's timestamp (R07).</summary>
    public ValueTask<ShardResponse> GetAsync(GetRequest request, Epoch epoch, CancellationToken cancellationToken) =>
        request.ReadAt is { } readAt
            ? GetAtAsync(request, epoch, readAt, cancellationToken)
            : GetNewestAsync(request, epoch, cancellationToken);

    // R08. Complete at once where the lease is valid and no write is registered on the key.
    private ValueTask<ShardResponse> GetNewestAsync(GetRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        LeaderState? leader = Core.Leader;
        ShardShape shape = Core.Shape;
        if (leader is not { IsServing: true } || Core.Fault is not null || !Rules.R08NeedsLease || !Core.Group!.HasLease(leader.Term))
            return GetAfterWaitAsync(request, epoch, cancellationToken);
        if (CheckKey(shape, epoch, request.Key.Span) is { } refusal)
            return new(refusal);
        if (!leader.IsIdle && IsRegistered(leader, KeyComparer.Hash(request.Key.Span)))
            return GetAfterWaitAsync(request, epoch, cancellationToken);
        ShardResponse response = ReadChecked(shape, request.Key.Span, Timestamp.Max, request.Decided, out Timestamp expiry);
        return expiry.IsZero ? new(response) : GetNowAsync(request, epoch, cancellationToken);
    }

    // R07: as of a timestamp.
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
            return early ?? ReadChecked(shape, request.Key.Span, readAt, request.Decided, out _);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes of the key", error);
        }
    }

    /// <summary>
    /// A get where all that it needs is here and nothing has to be waited for. Allocates nothing but the value.
    /// </summary>
    /// <remarks>It need not raise <c>highestRead</c>: no write is registered on the key, and one that registers later asks the oracle
    /// later (R06), so it lands above every timestamp that the oracle has given out by now.</remarks>
    /// <param name="key">The user key.</param>
    /// <param name="epoch">Under which its sender took this for the key's shard.</param>
    /// <param name="readAt">As of when (R07); <see cref="Timestamp.Max"/>: the newest version (R08).</param>
    /// <param name="value">Null: there is none.</param>
    /// <returns>False: not known; ask with a request, which also says what is wrong.</returns>
    public bool TryGetNow(ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt, out byte[]? value)
    {
        VersionRead version = default;
        ShardShape shape = Core.Shape;
        bool isRead = FindLeaderOfSettled(shape, key, epoch, readAt) is { } leader && TryRead(key, readAt, out version)
            && IsStillRight(leader, shape, readAt);
        value = version.Value;
        return isRead;
    }

    /// <summary>The same of a key that is seldom written: the engine is not read while no version can be newer than a known one.</summary>
    public bool TryGetNow(KnownVersion known, Epoch epoch, Timestamp readAt, out byte[]? value)
    {
        value = null;
        PoolWatch.NoteRead();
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

    /// <summary>The same of the keys at some places of a batch: those that cannot be read now stay unknown.</summary>
    /// <remarks><paramref name="places"/>: changed.</remarks>
    public void ReadNow(ReadBatch batch, Span<int> places, Epoch epoch, Timestamp readAt)
    {
        ShardShape shape = Core.Shape;
        if (FindLeader(readAt) is not { } leader || !TryEnterEngine(out EngineHandle? engine))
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

            batch.Read(engine.Engine, places[..count], readAt);
            isRight = IsStillRight(leader, shape, readAt);
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            // A request meets it again, and tells.
        }
        finally
        {
            engine.Exit();
            if (!isRight)
                batch.Forget(places);
        }
    }

    private bool MayRead(ShardShape shape, ReadOnlySpan<byte> key, Epoch epoch) =>
        Core.Fault is null && key.Length <= Options.Limits.KeyBytesMax && epoch <= shape.Epoch && shape.Contains(key);

    private LeaderState? FindLeaderOfSettled(ShardShape shape, ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt) =>
        FindLeader(readAt) is { } leader && IsSettled(leader, shape, key, epoch, readAt) ? leader : null;

    private LeaderState? FindLeader(Timestamp readAt) =>
        (readAt == Timestamp.Max || readAt <= Timestamps.LastKnown)
        && Core.Leader is { IsServing: true } leader && Rules.R08NeedsLease && Core.Group!.HasLease(leader.Term) ? leader : null;

    // False: a write or a lock may be in the way. Before the engine is read: see ReplicaLocks.
    private bool IsSettled(LeaderState leader, ShardShape shape, ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt) =>
        MayRead(shape, key, epoch)
        && (leader.IsIdle || !IsRegistered(leader, KeyComparer.Hash(key)))
        && !(locks.TryGet(key, out HeldLock? held) && held.Lowest <= readAt);

    private bool IsStillRight(LeaderState leader, ShardShape shape, Timestamp readAt) =>
        !leader.IsLost && Core.Shape == shape && readAt >= Core.Applied.HistoryLimit;

    private bool TryRead(ReadOnlySpan<byte> key, Timestamp readAt, out VersionRead version)
    {
        version = default;
        if (!TryEnterEngine(out EngineHandle? engine))
            return false;
        try
        {
            version = MvccReader.Read(engine.Engine, key, readAt);
            return version.Header.Expiry.IsZero;
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return false;       // a request meets it again, and tells
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>
    /// Several keys as of one timestamp (R07). What does not fit into the page, or is not of this shard any more, is left to another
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
            return ReadMany(shape, request, epoch);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes of the keys", error);
        }
    }

    /// <summary>Looks for a lock, reads, and only then looks at what may have changed: range and epoch, limit of history (R07).</summary>
    /// <param name="shape">The range and epoch under which the request came.</param>
    /// <param name="key">The user key.</param>
    /// <param name="readAt">The read's timestamp; <see cref="Timestamp.Max"/>: the newest version.</param>
    /// <param name="decided">Transactions whose locks are read through.</param>
    /// <param name="expiry">Of a newest value: when it expires, which only a timestamp can judge (R27); zero: never.</param>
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
            // Before the engine is read: see ReplicaLocks.
            if (locks.TryGet(key, out HeldLock? held) && held.Lowest <= readAt)
            {
                using IStorageSnapshot snapshot = engine.Engine.CreateSnapshot();
                version = MvccReader.Read(engine.Engine, key, readAt, snapshot);
                locked = ReadThroughLock(engine.Engine, shape, key, readAt, decided, snapshot, version, ref expiry);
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

    /// <summary>The same for as many of the keys as fit into the answer.</summary>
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
            ShardResponse response = ReadChecked(shape, request.Key.Span, Timestamp.Max, request.Decided, out Timestamp expiry);
            return expiry.IsZero ? response : await GetNowAsync(request, epoch, cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes of the key", error);
        }
    }

    // R27: whether a value has expired can only be told as of a timestamp. One from the oracle, taken after the request arrived, makes it a
    // read of this moment.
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

    /// <summary>Whether any write is registered on the key with this hash.</summary>
    public bool IsRegistered(LeaderState leader, ulong keyHash)
    {
        if (!leader.MayBeRegistered(keyHash))
            return false;
        lock (Core.Gate)
            return leader.IsRegisteredLocked(keyHash);
    }

    // Null: the version counts.
    private ShardResponse? ReadOneOfMany(
        IStorageEngine engine, ShardShape shape, GetManyRequest request, ReadOnlySpan<byte> key, out VersionRead version)
    {
        // Before the engine is read: see ReplicaLocks.
        if (locks.TryGet(key, out HeldLock? held) && held.Lowest <= request.ReadAt)
        {
            using IStorageSnapshot snapshot = engine.CreateSnapshot();
            version = MvccReader.Read(engine, key, request.ReadAt, snapshot);
            Timestamp expiry = default;
            return ReadThroughLock(engine, shape, key, request.ReadAt, request.Decided, snapshot, version, ref expiry);
        }

        version = MvccReader.Read(engine, key, request.ReadAt);
        return null;
    }

    // The one place where a read of a single key meets a lock, in the snapshot in which it reads. Null: the version alone counts.
    private ShardResponse? ReadThroughLock(
        IStorageEngine engine, ShardShape shape, ReadOnlySpan<byte> key, Timestamp readAt, IReadOnlyList<DecidedTransaction> decided,
        IStorageSnapshot snapshot, VersionRead version, ref Timestamp expiry)
    {
        if (MvccReader.ReadLock(engine, key, snapshot) is not { } bytes)
            return null;
        LockRecord met = LockRecord.Decode(bytes);
        switch (hints.LookAt(met, readAt, decided, out Timestamp commit))
        {
            case LockSight.Undecided:
                return Responses.Locked(key.ToArray(), met.WithoutValue());
            case LockSight.Committed:
                Invariant.Check(commit > version.Timestamp);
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
