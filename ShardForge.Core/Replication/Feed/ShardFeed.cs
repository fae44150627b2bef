using ShardForge.Consensus;
using ShardForge.Mvcc;

namespace ShardForge.Replication.Feed;

/// <summary>The shard's side of a change feed.</summary>
/// <remarks>
/// A page is a read of the range at a timestamp (R07), so nothing at or below that one comes later, with one difference: it does not wait
/// for undecided locks, but says that it is resolved only below the smallest M among them (R13). It writes nothing to the log.
/// </remarks>
internal sealed class ShardFeed(ReplicaCore core, ReplicaLocks locks, ChangeBuffer changes) : ReplicaPart(core)
{
    // Versions that one request looks at in the engine: some milliseconds.
    private const int CatchUpEntriesMax = 20_000;

    private readonly ChangeCatchUps _catchUps = new(core.Options.TimeProvider);

    /// <summary>Memory held for feeds, in bytes, and catch-ups under way.</summary>
    public (long Bytes, int CatchUps) Held => (changes.HeldBytes, _catchUps.Count);

    /// <summary>How often a feed had to read the engine.</summary>
    public long CatchUpsBegun => _catchUps.Begun;

    /// <summary>Lets go of what is kept for feeds that ended without a word.</summary>
    public void EndSilent()
    {
        changes.EndSilent();
        _catchUps.EndSilent();
    }

    /// <summary>A feed's next page.</summary>
    public async ValueTask<ShardResponse> ChangesAsync(ChangesRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null)
                return refusal!;
            Timestamp covered = await changes.WatchAsync(request.Watch, Timestamps, cancellationToken).ConfigureAwait(false);

            // Whoever has to read the engine reads it up to where the memory begins, so that it need not do so again.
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

    /// <summary>A feed begins, waits for something new, or ends.</summary>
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

        // Before the changes: see ReplicaLocks.
        HeldLock? lowest = Rules.R13FeedBelowLocks ? LowestLock(filter, readAt) : null;
        Timestamp resolved = lowest?.Lowest.Previous ?? readAt;
        ChangePage page = new(request.BytesMax);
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

    // Null: the page has everything up to `resolved`, or to its end where it is cut. A walk that is not finished yet, or has no place yet,
    // comes back with nothing, and is asked again.
    private ShardResponse? CatchUp(
        ShardShape shape, ChangesRequest request, ChangeFilter filter, ref Timestamp resolved, ChangePage page, ref bool isCut,
        out bool isQueued)
    {
        isQueued = false;
        if (!TryEnterEngine(out EngineHandle? engine))
            return NotLeader();
        try
        {
            if (_catchUps.TryTake(request.Watch, filter, request.After, resolved) is not { } run)
            {
                isQueued = true;
                resolved = request.After;
                return null;
            }

            bool isWhole = false;
            try
            {
                run.Continue(engine.Engine, CatchUpEntriesMax);
                isWhole = true;

                // Another watcher's, with its window cut before this one's begin, is of no use either.
                bool isReady = run.IsComplete && run.Serves(filter, request.After);
                resolved = isReady ? run.Cut : request.After;
                if (isReady && !run.TryRead(engine.Engine, request.After, page, out isCut))
                {
                    return BelowLimit(request.After) ?? Responses.Faulted(
                        new InvalidDataException("A version that a feed has met is gone, and the limit of history is below it."));
                }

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
        HeldLock? lowest = null;
        if (locks.IsEmpty)
            return null;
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
