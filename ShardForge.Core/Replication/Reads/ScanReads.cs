using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Replication.Reads;

/// <summary>Serves range scans at a timestamp (R07), one page per request. Each page checks the leadership again.</summary>
internal sealed class ScanReads(
    ReplicaCore core, ReplicaLocks locks, CommitHints hints, VacantRanges vacant, VacancySurveyor surveyor) : ReplicaPart(core)
{
    /// <summary>Reads one page of a scan.</summary>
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
            KeyRange reach = (request.Program as ISearchPushdown)?.Reach ?? request.Range;
            ReadWaiter? waiter;
            lock (Core.Gate)
            {
                if (leader.IsLost)
                    return NotLeader();
                RaiseHighestReadLocked(leader, request.ReadAt);
                waiter = Rules.R07WaitsForRegistered ? leader.WaitForRangeLocked(reach, request.ReadAt) : null;
            }

            ShardResponse? early = Rules.R07ReadsAfterTheWait ? null : ReadPage(shape, request);
            if (waiter is not null && !await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false) && Rules.R09WaitersMoveOn)
                return NotLeader();
            return early ?? await ReadInTurnsAsync(shape, request, cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes in the range", error);
        }
    }

    /// <summary>
    /// Reads a page at a timestamp up to which the engine has all versions of the range. The page may therefore pause and resume, even if
    /// leadership changes.
    /// </summary>
    public async ValueTask<ShardResponse> ReadInTurnsAsync(ShardShape shape, ScanRequest request, CancellationToken cancellationToken)
    {
        if (request.Program is ISearchPushdown program)
            return await SearchAsync(shape, request, program, cancellationToken).ConfigureAwait(false);
        ScanPage page = new(request, takesTurns: true);
        while (true)
        {
            ShardResponse response;
            using (ColdWaits.Watch(cancellationToken))
                response = ReadOn(shape, request, page);
            if (!page.IsPaused || response.Status != ShardStatus.Ok)
                return response;
            await page.Yield();
            page.Resume();
        }
    }

    /// <summary>The synchronous fast path that opens a range for a local caller, if no registered write or lock affects it.</summary>
    /// <param name="range">The keys to read.</param>
    /// <param name="epoch">The shard's epoch in the caller's map.</param>
    /// <param name="readAt">The read timestamp.</param>
    /// <param name="reverse">Whether to go from the last key to the first.</param>
    /// <param name="passesCacheBy">See <see cref="StorageScanOptions.BypassesCache"/>.</param>
    /// <param name="reader">A reader on the first entry, or null if the range is empty.</param>
    /// <returns>False if the caller must send a normal request, which waits or reports the error.</returns>
    public bool TryOpen(in PlacedRange range, Epoch epoch, Timestamp readAt, bool reverse, bool passesCacheBy, out RangeReader? reader)
    {
        reader = null;
        ShardShape shape = Core.Shape;
        bool isClosed = Core.HasClosed(readAt) && Core.Fault is null;
        if (epoch != shape.Epoch || !(isClosed || (Core.Leader is { } leader && IsSettled(leader, range.Keys, readAt))))
            return false;
        if (!TryEnterEngine(out EngineHandle? engine))
            return false;
        RangeReader? opened = null;
        try
        {
            // A follower that installs a snapshot reloads its locks while the engine is closed, so they are checked after entering it.
            if ((isClosed && locks.Ordered.HasAny(range.Keys)) || locks.Staged.Affecting(range.Keys, readAt).Length > 0)
                return false;

            // The iterator acts as the engine snapshot, so the vacant ranges are fetched after it is created.
            MvccCursor cursor = new(engine.Engine, range.Keys, readAt, reverse, snapshot: null, vacant: null, passesCacheBy)
            {
                Vacant = vacant.Ranges,
            };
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

    /// <summary>Returns the end of the registered writes that keep <see cref="TryOpen"/> from a range. It may have come already.</summary>
    public Task FindWritesIn(KeyRange range, Timestamp readAt)
    {
        if (Core.Leader is not { IsServing: true, IsIdle: false } leader)
            return Task.CompletedTask;
        lock (Core.Gate)
            return (leader.IsLost ? null : leader.WaitForRangeLocked(range, readAt))?.Task ?? Task.CompletedTask;
    }

    // Whether the engine already has every version that the range will ever have at or below the timestamp (R07).
    private bool IsSettled(LeaderState leader, KeyRange range, Timestamp readAt)
    {
        if (!leader.IsServing || Core.Fault is not null || readAt > Timestamps.LastKnown || !Core.Group!.HasLease(leader.Term))
            return false;

        // If no write is registered, highestRead need not rise: a later write asks the oracle later, and so lands above the read (R06).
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

    /// <summary>Reads a page from the replica's current state, without waiting.</summary>
    public ShardResponse ReadPage(ShardShape shape, ScanRequest request) => ReadOn(shape, request, new ScanPage(request));

    private ShardResponse ReadOn(ShardShape shape, ScanRequest request, ScanPage page)
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            // Fetch the locks before taking the engine snapshot; see ReplicaLocks.
            StagedTransaction[] staged = locks.Staged.Affecting(page.Rest, request.ReadAt);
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
                passesCacheBy: request.Content == ScanContent.Versions || request.Program?.PassesCacheBy == true, request.After);
            if (locked.Count + staged.Length > 0)
            {
                using LockCursor lockCursor = new(engine.Engine, locked, page.Rest, request.Reverse, request.ReadAt, snapshot, staged);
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

    private async ValueTask<ShardResponse> SearchAsync(
        ShardShape shape, ScanRequest request, ISearchPushdown program, CancellationToken cancellationToken)
    {
        IShardSearch search = program.BeginAt(shape, request.Range.Start.Span);
        while (true)
        {
            using (ColdWaits.Watch(cancellationToken))
            {
                if (SearchOn(shape, request, program.Reach, search) is { } response)
                    return response;
            }

            await ThreadPoolYield.AsBefore();
        }
    }

    // Continues a search for one time slice, and returns null if its page is not complete by then.
    private ShardResponse? SearchOn(ShardShape shape, ScanRequest request, KeyRange reach, IShardSearch search)
    {
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            // Fetch the locks before taking the engine snapshot; see ReplicaLocks.
            (StagedTransaction[], SortedMap) held = (locks.Staged.Affecting(reach, request.ReadAt), locks.Ordered);
            using IStorageSnapshot snapshot = engine.Engine.CreateSnapshot();
            if (Core.Shape != shape)
                return Responses.WrongShard(Core.Shape.Epoch);
            if (BelowLimit(request.ReadAt) is { } gone)
                return gone;

            using SearchReader reader = new(this, engine.Engine, shape, request)
            {
                Reach = reach,
                Locks = held,
                Snapshot = snapshot,
                Vacant = vacant.Ranges,
            };
            SearchProgress progress = SearchProgress.Running;
            for (TimeSlice turn = new(unwatchedSteps: 4); progress == SearchProgress.Running && !turn.IsOver();)
                progress = search.Step(reader);
            if (reader.UnknownVacancy is { } place)
                surveyor.Add(place);
            return progress == SearchProgress.Running ? null
                : !search.HasResult && reader.Blocker is var (key, met) ? Responses.Locked(key, met) : new ShardResponse
                {
                    Status = ShardStatus.Ok,
                    Epoch = shape.Epoch,
                    Computed = search.Result,
                    HasMore = progress != SearchProgress.Done,
                    Value = progress == SearchProgress.Done ? null : search.Position.ToArray(),
                };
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

    // Refuses an incremental scan if tombstones written after its start may have been collected (R55).
    private ShardResponse? DeletesGone(ScanRequest request) =>
        request.After < Core.Applied.TombstoneLimit ? Responses.HistoryGone(request.After.Value, Core.Applied.TombstoneLimit) : null;

    // Adds the value from a committed transaction's lock. Returns false if the page is full.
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

    // Mostly needs no read of its own: the key's visible version tells, and a delete of a key without one changes nothing.
    private static bool IsPublished(LockCursor at, MvccCursor? version, ScanRequest request) => !at.Lock!.CommittedAt.IsZero
        && (version is not null ? version.Timestamp >= at.Lock.CommittedAt
            : (at.Lock.Value is null && request.After is null) || at.IsPublished());

    /// <summary>Merges versions and locks in key order. Returns false at an undecided lock; the page holds everything before it.</summary>
    public bool MergeLocks(ShardShape shape, ScanPage page, MvccCursor cursor, LockCursor lockCursor, ScanRequest request)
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
                case LockVisibility.Undecided:
                    page.EndBefore(lockCursor.Key);
                    return false;
                case LockVisibility.Committed when !IsPublished(lockCursor, order == 0 ? cursor : null, request):
                    if (!TryAdd(page, lockCursor, commit, request))
                        return true;

                    if (order == 0)
                        hasVersion = shape.MoveToOwn(cursor);
                    break;
                default:
                    // The lock does not affect this read. The key's version, if any, is added in the next step.
                    break;
            }

            hasLock = shape.MoveToOwn(lockCursor);
        }

        return true;
    }
}
