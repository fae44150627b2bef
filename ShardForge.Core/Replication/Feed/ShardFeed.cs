using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Feed;

/// <summary>The shard's side of a change feed.</summary>
/// <remarks>
/// A page is a snapshot read of the range (R07), so no write at or below its timestamp can arrive later. Unlike a scan, a page does not
/// wait for undecided locks; instead, it reports a resolved timestamp below their smallest minimum commit timestamp (R13). A feed writes
/// nothing to the log.
/// </remarks>
internal sealed class ShardFeed(ReplicaCore core, ReplicaLocks locks, ChangeBuffer changes) : ReplicaPart(core)
{
    // The number of versions that one catch-up request examines, which takes a few milliseconds.
    private const int CatchUpEntriesMax = 20_000;

    private readonly ChangeCatchUps _catchUps = new(core.Options.TimeProvider, core.Options.TemporaryDirectory is not { } directory ? null
        : number => new(core.Options.FileSystem, Path.Combine(directory, $"feed-{core.Options.Replica}-{number}.changes")));

    /// <summary>The memory held for feeds, in bytes, and the number of catch-up scans.</summary>
    public (long Bytes, int CatchUps) Held => (changes.HeldBytes, _catchUps.Count);

    /// <summary>How often a feed had to catch up from the engine.</summary>
    public long CatchUpsBegun => _catchUps.Begun;

    /// <summary>Frees the state of feeds that have timed out.</summary>
    public void EndSilent()
    {
        changes.EndSilent();
        _catchUps.EndSilent();
    }

    /// <summary>Deletes the temporary files of feeds. Call it after the engine has closed.</summary>
    public void Close() => _catchUps.EndAll();

    /// <summary>Returns a feed's next page of changes.</summary>
    public async ValueTask<ShardResponse> ChangesAsync(ChangesRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            Timestamp covered = await changes.WatchAsync(request.Watch, Timestamps, cancellationToken).ConfigureAwait(false);

            // A catch-up scan reads up to where the buffer starts, so that the feed can continue from the buffer afterwards.
            Timestamp readAt = request.After >= covered ? request.UpTo : Timestamp.Later(request.UpTo, covered);
            (leader, refusal) = await EnterAtAsync(readAt, cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            ShardShape shape = Core.Shape;
            if (epoch != shape.Epoch || !shape.Covers(request.Slots))
                return Responses.WrongShard(shape.Epoch);
            if (BelowLimit(request.After) is { } gone)
                return gone;
            ReadWaiter? waiter;
            lock (Core.Gate)
            {
                if (leader.IsLost)
                    return NotLeader();
                RaiseHighestReadLocked(leader, readAt);
                waiter = Rules.R07WaitsForRegistered ? leader.WaitForRangeLocked(request.Range, readAt) : null;
            }

            if (waiter is not null && !await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false) && Rules.R09WaitersMoveOn)
                return NotLeader();
            ShardResponse response = ReadChanges(shape, request, readAt, out bool isQueued);
            if (isQueued)
                await _catchUps.WaitAsync(cancellationToken).ConfigureAwait(false);
            if (Core.Shape != shape)
                return Responses.WrongShard(Core.Shape.Epoch);
            return BelowLimit(request.After) ?? response;
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes in the range", error);
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            return Responses.TimedOut("the timestamp oracle", error);
        }
    }

    /// <summary>Opens or renews a watch, long-polls for new changes, or ends the watch.</summary>
    public async ValueTask<ShardResponse> WatchAsync(WatchRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        if (request.Step == WatchStep.End)
        {
            changes.End(request.Watch);
            _catchUps.End(request.Watch);
            return new ShardResponse { Status = ShardStatus.Ok, Epoch = Core.Shape.Epoch };
        }

        try
        {
            if (request.Step != WatchStep.Follow)
            {
                (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
                if (leader is null)
                    return refusal!;
            }

            if (Core.Fault is { } fault)
                return Responses.Faulted(fault);
            await changes.WatchAsync(request.Watch, Timestamps, cancellationToken).ConfigureAwait(false);
            ShardShape shape = Core.Shape;
            bool hasNews = request.Step == WatchStep.Wait
                && await WaitForChangeAsync(shape, request, epoch, cancellationToken).ConfigureAwait(false);
            return new ShardResponse
            {
                Status = ShardStatus.Ok,
                Epoch = shape.Epoch,
                HasMore = hasNews,
                Timestamp = Core.Applied.HistoryLimit,
            };
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("changes", error);
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            return Responses.TimedOut("the timestamp oracle", error);
        }
    }

    private ShardResponse ReadChanges(ShardShape shape, ChangesRequest request, Timestamp readAt, out bool isQueued)
    {
        isQueued = false;
        ChangeFilter filter = shape.Filter(request.Range, request.Slots);

        // Check the locks before reading the changes; see ReplicaLocks.
        HeldLock? lowest = Rules.R13FeedBelowLocks ? LowestLock(filter, readAt) : null;
        Timestamp resolved = lowest?.Lowest.Previous ?? readAt;
        ChangePage page = new(request.BytesMax, request.MayOmit);
        bool isCut = false;
        if (resolved <= request.After)
            resolved = request.After;
        else if (changes.TryCollect(request.After, resolved, filter, page, out isCut) || IsKnownUnchanged(request.Range, request.After))
            _catchUps.End(request.Watch);
        else if (CatchUp(shape, request, filter, ref resolved, page, ref isCut, out isQueued) is { } refusal)
            return refusal;

        Timestamp reached = isCut ? page.Last : resolved;
        return new ShardResponse
        {
            Status = ShardStatus.Ok,
            Epoch = shape.Epoch,
            Value = page.ToArray(),
            Timestamp = reached,
            Lock = lowest is not null && reached == Timestamp.Later(lowest.Lowest.Previous, request.After) ? lowest.Lock : null,
            LockedKey = lowest?.Key,
        };
    }

    // Fills the page from a catch-up scan, and returns an error response or null. On success, the page has every change up to `resolved`,
    // or up to its own end if it is cut. While the scan is unfinished or waiting for a slot, the page stays empty and the feed asks again.
    private ShardResponse? CatchUp(
        ShardShape shape, ChangesRequest request, ChangeFilter filter, ref Timestamp resolved, ChangePage page, ref bool isCut,
        out bool isQueued)
    {
        isQueued = false;
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            if (_catchUps.TryTake(request.Watch, filter, request.After, resolved, request.MayOmit, request.TellsReplaced) is not { } run)
            {
                isQueued = true;
                resolved = request.After;
                return null;
            }

            bool isWhole = false;
            try
            {
                run.Continue(engine.Engine, CatchUpEntriesMax);

                // A shared scan is also useless if its window was cut before this watcher's position.
                bool isReady = run.IsComplete && run.Serves(filter, request.After);
                resolved = isReady ? run.Cut : request.After;
                isCut = isReady && run.Read(request.After, page);
                isWhole = true;
                return null;
            }
            finally
            {
                _catchUps.Return(run, isWhole);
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

    private HeldLock? LowestLock(ChangeFilter filter, Timestamp upTo)
    {
        // Staged writes hold the feed back from when their transaction is prepared until they are all versions (R92).
        HeldLock? lowest = null;
        if (locks.Staged.Affecting(filter.Range, upTo).MinBy(static each => each.Commit) is { } staged)
        {
            lowest = new HeldLock(staged.Ranges[0].Start.ToArray(), staged.ToLock(StagedWrite.Empty), seen: 0, Timestamp.Max,
                Core.Continuations);
        }
        if (locks.IsEmpty)
            return lowest;
        foreach (HeldLock held in locks.All)
        {
            if (held.Lowest <= (lowest?.Lowest.Previous ?? upTo) && filter.Matches(held.Key))
                lowest = held;
        }

        return lowest;
    }

    private async ValueTask<bool> WaitForChangeAsync(
        ShardShape shape, WatchRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        if (epoch != shape.Epoch || !shape.Covers(request.Slots))
            return true;
        ChangeWaiter waiter = changes.WaitFor(request.After, shape.Filter(request.Range, request.Slots));
        try
        {
            TimeSpan limit = TimeSpan.FromMilliseconds(request.Milliseconds);
            await waiter.Come.WaitAsync(limit, Options.TimeProvider, cancellationToken).ConfigureAwait(false);
            return true;
        }
        catch (TimeoutException)
        {
            return false;
        }
        finally
        {
            changes.Leave(waiter);
        }
    }
}
