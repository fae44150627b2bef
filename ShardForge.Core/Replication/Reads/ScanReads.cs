using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;

namespace ShardForge.Replication.Reads;

/// <summary>Scans as of a timestamp (R07), page by page. Each page enters anew: between two pages the leadership may have gone.</summary>
internal sealed class ScanReads(
    ReplicaCore core, ReplicaLocks locks, CommitHints hints, VacantRanges vacant, VacancySurveyor surveyor) : ReplicaPart(core)
{
    /// <summary>One page.</summary>
    public async ValueTask<ShardResponse> ScanAsync(ScanRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAtAsync(request.ReadAt, cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            ShardShape shape = Core.Shape;
            if (CheckRanges(shape, epoch) is { } wrong)
                return wrong;
            if ((BelowLimit(request.ReadAt) ?? DeletesGone(request)) is { } gone)
                return gone;
            ReadWaiter? waiter;
            lock (Core.Gate)
            {
                if (leader.IsLost)
                    return NotLeader();
                RaiseHighestReadLocked(leader, request.ReadAt);
                waiter = Rules.R07WaitsForRegistered ? leader.WaitForRangeLocked(request.Range, request.ReadAt) : null;
            }

            ShardResponse? early = Rules.R07ReadsAfterTheWait ? null : ReadPage(shape, request);
            if (waiter is not null && !await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false) && Rules.R09WaitersMoveOn)
                return NotLeader();
            if (early is not null)
                return early;

            // All versions of the range up to the timestamp are here by now, whatever becomes of the leadership during a pause.
            ScanPage page = new(request, takesTurns: true);
            while (true)
            {
                ShardResponse response = ReadOn(shape, request, page);
                if (!page.IsPaused || response.Status != ShardStatus.Ok)
                    return response;
                await PoolTurn.Wait();
                page.IsPaused = false;
            }
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes in the range", error);
        }
    }

    /// <summary>Opens a range for a caller on this node, where no write and no lock is in the way.</summary>
    /// <param name="range">Which keys.</param>
    /// <param name="epoch">Of the shard, as the caller knows it.</param>
    /// <param name="readAt">As of when.</param>
    /// <param name="reverse">From the last key to the first.</param>
    /// <param name="reader">Stands on the first entry; null: there is none.</param>
    /// <returns>False: not now; ask with a request, which waits or says what is wrong.</returns>
    public bool TryOpen(in PlacedRange range, Epoch epoch, Timestamp readAt, bool reverse, out RangeReader? reader)
    {
        reader = null;
        ShardShape shape = Core.Shape;
        if (epoch != shape.Epoch || Core.Leader is not { } leader || !IsSettled(leader, range.Keys, readAt))
            return false;
        if (!TryEnterEngine(out EngineHandle? engine))
            return false;
        RangeReader? opened = null;
        try
        {
            // The iterator is the snapshot, so the vacant ranges are taken after it.
            MvccCursor cursor = new(engine.Engine, range.Keys, readAt, reverse, snapshot: null) { Vacant = vacant.Ranges };
            opened = new RangeReader(engine, cursor, shape, surveyor);
            if (Core.Shape != shape || readAt < Core.Applied.HistoryLimit)
                return false;
            if (opened.MoveNext())
                reader = opened;
            return true;
        }
        finally
        {
            if (opened is null)
                engine.Exit();
            else if (reader is null)
                opened.Dispose();
        }
    }

    // Whether the engine has every version of the range up to the timestamp that there will ever be (R07).
    private bool IsSettled(LeaderState leader, KeyRange range, Timestamp readAt)
    {
        if (!leader.IsServing || Core.Fault is not null || readAt > Timestamps.LastKnown || !Core.Group!.HasLease(leader.Term))
            return false;

        // A write that registers from now on asks the oracle later, and lands above the read by itself (R06).
        if (!leader.IsIdle)
        {
            lock (Core.Gate)
            {
                RaiseHighestReadLocked(leader, readAt);
                if (leader.IsLost || leader.WaitForRangeLocked(range, readAt) is not null)
                    return false;
            }
        }

        return !locks.Ordered.HasAny(range) && !leader.IsLost;
    }

    /// <summary>Reads a page of what is here, without a wait.</summary>
    public ShardResponse ReadPage(ShardShape shape, ScanRequest request) => ReadOn(shape, request, new ScanPage(request));

    private ShardResponse ReadOn(ShardShape shape, ScanRequest request, ScanPage page)
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            // Before the snapshot: see ReplicaLocks.
            SortedMap locked = locks.Ordered;
            using IStorageSnapshot snapshot = engine.Engine.CreateSnapshot();
            if (Rules.R07ChecksAgain)
            {
                if (Core.Shape != shape)
                    return Responses.WrongShard(Core.Shape.Epoch);
                if ((BelowLimit(request.ReadAt) ?? DeletesGone(request)) is { } gone)
                    return gone;
            }

            using MvccCursor cursor = new(
                engine.Engine, page.Rest, request.ReadAt, request.Reverse, snapshot, request.After is null ? vacant.Ranges : null,
                passesCacheBy: request.Content == ScanContent.Versions || request.Program?.PassesCacheBy == true)
            {
                After = request.After,
            };
            if (locked.Count > 0)
            {
                LockCursor lockCursor = new(engine.Engine, locked, page.Rest, request.Reverse, request.ReadAt, snapshot);
                if (!MergeLocks(shape, page, cursor, lockCursor, request))
                {
                    return !page.IsEmpty
                        ? page.Finish(shape.Epoch)
                        : Responses.Locked(lockCursor.Key, lockCursor.Lock!.WithoutValue());
                }
            }
            else
            {
                page.Fill(cursor, shape);
            }

            if (request.After is null && cursor.UnknownVacancy is { } place)
                surveyor.Add(place);
            return page.Finish(shape.Epoch);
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

    // R55: what was deleted above that moment may be gone without a trace.
    private ShardResponse? DeletesGone(ScanRequest request) =>
        request.After < Core.Applied.DeletesLimit ? Responses.HistoryGone(request.After.Value, Core.Applied.DeletesLimit) : null;

    // The value of a lock whose transaction is committed. False: the page is full.
    private static bool TryAdd(ScanPage page, LockCursor at, Timestamp commit, ScanRequest request)
    {
        LockRecord met = at.Lock!;
        byte[]? value = request.After is null ? met.ValueAt(request.ReadAt, commit) : met.Value;
        if (request.After is { } after ? commit <= after : value is null)
            return true;
        StoredVersion version = new()
        {
            Commit = commit,
            Expiry = VersionHeader.ExpiryAfter(commit, met.LifeMilliseconds),
            IsDeleted = value is null,
        };
        return page.TryAdd(at.Key, value, version);
    }

    // Versions and locks in one order. False: an undecided lock is next, and what lies before it is in the page.
    private bool MergeLocks(ShardShape shape, ScanPage page, MvccCursor cursor, LockCursor lockCursor, ScanRequest request)
    {
        bool hasVersion = shape.MoveToOwn(cursor), hasLock = shape.MoveToOwn(lockCursor);
        while (hasVersion || hasLock)
        {
            int order = !hasLock ? -1 : !hasVersion ? 1 : cursor.Key.SequenceCompareTo(lockCursor.Key);
            if (request.Reverse && hasLock && hasVersion)
                order = -order;
            if (order < 0)
            {
                if (!page.TryAdd(cursor))
                    return true;
                hasVersion = shape.MoveToOwn(cursor);
                continue;
            }

            LockRecord met = lockCursor.Lock!;
            switch (hints.LookAt(met, request.ReadAt, request.Decided, out Timestamp commit))
            {
                case LockSight.Undecided:
                    page.EndBefore(lockCursor.Key);
                    return false;
                case LockSight.Committed:
                    if (!TryAdd(page, lockCursor, commit, request))
                        return true;

                    if (order == 0)
                        hasVersion = shape.MoveToOwn(cursor);
                    break;
                default:
                    // The version below it, if there is one, is next.
                    break;
            }

            hasLock = shape.MoveToOwn(lockCursor);
        }

        return true;
    }
}
