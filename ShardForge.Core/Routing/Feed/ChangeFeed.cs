using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing.Feed;

/// <summary>
/// The client side of the change feed (change data capture, CDC): merges the changes of ranges from all shards in commit order.
/// </summary>
/// <remarks>
/// <code>
/// open   every leader starts to buffer the changes that it applies
/// round  take timestamp T from the oracle → ask each shard for its changes up to T, and for its resolved timestamp
///        → deliver the changes up to the smallest resolved timestamp, in order → repeat until that is T
/// then   wait until a shard has new changes, or a progress mark is due
/// </code>
/// <para>On every shard, a round is a snapshot read at T (R07) of the versions written since the previous round. The feed therefore depends
/// on no state at the leaders: after a leader change or a split, it asks the same question again. A position is a commit timestamp and is
/// valid for all shards.</para>
/// <para>The feed holds one page per shard and fetches the next only when that page is consumed, so a slow consumer blocks nobody and uses
/// no extra memory.</para>
/// <para>Each round has its own deadline. If changes cannot be fetched, the feed throws; it never continues with a gap.</para>
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Reliability", "CA2025",
    Justification = "All fetches are awaited before their deadline goes.")]
internal sealed class ChangeFeed(Router router, ChangeFeedSettings settings, params PlacedRange[] ranges)
{
    private static readonly TimeSpan s_waitMax = TimeSpan.FromMilliseconds(500), s_retryPause = TimeSpan.FromMilliseconds(50),
        s_followPause = TimeSpan.FromSeconds(4);
    private static readonly TimeSpan s_meetMax = TimeSpan.FromMilliseconds(200);
    private static readonly Backoff s_heldBackoff = new(TimeSpan.FromMilliseconds(2), TimeSpan.FromMilliseconds(100));
    private const int BeginningTriesMax = 3;

    // Bounds the long polls of an enumerator that was abandoned without being disposed. An active consumer restarts them with each round.
    private const int WaitsMax = 120;

    private readonly Router _router = router;
    private readonly ChangeFeedSettings _settings = settings;
    private readonly (PlacedRange Range, OperationId Id)[] _watches = Array.ConvertAll(ranges, range => (range, settings.NextId()));
    private List<FeedCursor> _cursors = [];
    private TaskCompletionSource _news = NewSignal();
    private Timestamp _position, _told;     // _told is the position last given to the consumer, or the start
    private long _delivered;

    public async IAsyncEnumerable<ChangeSet> RunAsync(FeedPosition from, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        using CancellationTokenSource ending = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        try
        {
            await OpenAsync(from, cancellationToken).ConfigureAwait(false);
            _delivered = _settings.TimeProvider.GetTimestamp();
            if (from.IsBeginning)
                await FetchBeginningAsync(cancellationToken).ConfigureAwait(false);
            if (from.IsNow || from.IsBeginning)
                yield return Mark();
            int heldRounds = 0;
            while (true)
            {
                Interlocked.Exchange(ref _news, NewSignal());
                _settings.Demand?.WakeWith(_news);
                Timestamp upTo;
                using (Deadline deadline = _settings.StartDeadline(cancellationToken))
                    upTo = await _settings.TakeTimestamp(deadline).ConfigureAwait(false);

                bool isHeldBack = false;
                while (_position < upTo && !isHeldBack)
                {
                    await FetchAsync(upTo, cancellationToken).ConfigureAwait(false);
                    Timestamp reached = Reached(upTo, out isHeldBack);
                    foreach (ChangeSet changes in Drain(reached))
                    {
                        _position = _told = changes.Position.Timestamp;
                        _delivered = _settings.TimeProvider.GetTimestamp();
                        yield return changes;
                        cancellationToken.ThrowIfCancellationRequested();
                        _settings.ThrowIfDisposed();
                    }

                    _position = Timestamp.Later(_position, reached);

                    // Positions must strictly ascend, so no progress mark is sent unless the position has advanced (a lock can hold it
                    // back).
                    if ((UntilMark() <= TimeSpan.Zero || _settings.Demand?.IsBeyond(_told) == true) && _position > _told)
                        yield return Mark();
                }

                heldRounds = isHeldBack ? heldRounds + 1 : 0;
                await WaitAsync(heldRounds, ending.Token, cancellationToken).ConfigureAwait(false);
            }
        }
        finally
        {
            await ending.CancelAsync().ConfigureAwait(false);
            foreach (FeedCursor cursor in _cursors)
            {
                await cursor.Waiting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                await cursor.Following.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }

            _settings.Track(EndAsync(_cursors));
        }
    }

    private ChangeSet Mark()
    {
        _delivered = _settings.TimeProvider.GetTimestamp();
        _told = _position;
        return new ChangeSet(new FeedPosition(_position), []);
    }

    private TimeSpan UntilMark() => _settings.ProgressInterval - _settings.TimeProvider.GetElapsedTime(_delivered);

    // ---- opening

    private async ValueTask OpenAsync(FeedPosition from, CancellationToken cancellationToken)
    {
        using Deadline deadline = _settings.StartDeadline(cancellationToken);
        ShardMap map = await GetMapAsync(deadline).ConfigureAwait(false);
        List<FeedCursor> opening = [.. _watches.Where(static each => !each.Range.Keys.IsEmpty)
            .SelectMany(each => new FeedCursor(each.Id, each.Range.Keys, each.Range.SlotsBy(map.PartitionRule), default).SplitBy(map))];
        if (from.IsNow || from.IsBeginning)
        {
            // The leaders buffer changes from now on, so their buffers cover any timestamp that is taken afterwards.
            Timestamp limit = default;
            foreach (ShardResponse opened in await Task.WhenAll(
                    opening.ConvertAll(cursor => TellAsync(WatchStep.Open, cursor, deadline))).ConfigureAwait(false))
                limit = Timestamp.Later(limit, opened.Timestamp);
            _position = from.IsBeginning ? limit : await _settings.TakeTimestamp(deadline).ConfigureAwait(false);
        }
        else
        {
            _position = from.Timestamp;
            if (_position > await _settings.TakeTimestamp(deadline).ConfigureAwait(false))
                throw new ArgumentOutOfRangeException(nameof(from), from,
                    "The position is ahead of this cluster's clock, so it belongs to another cluster.");
        }

        _told = _position;
        _cursors = opening.ConvertAll(cursor => new FeedCursor(cursor.Watch, cursor.Keys, cursor.Slots, _position));
    }

    private async ValueTask<ShardMap> GetMapAsync(Deadline deadline)
    {
        try
        {
            return await _router.GetMapAsync(deadline).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException($"No shard map within {deadline.Limit.TotalSeconds:0.###} s.{_router.Problems}", error);
        }
    }

    private Task<ShardResponse> TellAsync(WatchStep step, FeedCursor cursor, Deadline deadline)
    {
        WatchRequest request = new() { Step = step, Watch = cursor.Watch, Slots = cursor.Slots };
        return _router.ReadAsync(request, static (request, map) => map.Find(new Slot(request.Slots.First)), deadline).AsTask();
    }

    // The history limit may rise before every shard has sent its first page, which takes many requests in a large one. Opening again at the
    // later limit is safe, because the consumer has not seen a position yet.
    private async ValueTask FetchBeginningAsync(CancellationToken cancellationToken)
    {
        for (int tries = 1; ; tries++)
        {
            try
            {
                while (_cursors.Exists(cursor => MustFetch(cursor, _position.Next)))
                    await FetchAsync(_position.Next, cancellationToken).ConfigureAwait(false);
                return;
            }
            catch (HistoryGoneException) when (tries < BeginningTriesMax)
            {
                await OpenAsync(FeedPosition.Beginning, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    // ---- a round

    private static bool MustFetch(FeedCursor cursor, Timestamp upTo) =>
        cursor.Resolved < upTo && cursor.IsEmpty && cursor.HeldBackBy is null;

    private async ValueTask FetchAsync(Timestamp upTo, CancellationToken cancellationToken)
    {
        using Deadline deadline = _settings.StartDeadline(cancellationToken);
        List<Task> fetching = [];
        foreach (FeedCursor cursor in _cursors)
        {
            if (MustFetch(cursor, upTo))
                fetching.Add(FetchAsync(cursor, upTo, deadline));
        }

        await Task.WhenAll(fetching).ConfigureAwait(false);
        if (_cursors.Exists(static cursor => cursor.IsSplit))
        {
            ShardMap map = await GetMapAsync(deadline).ConfigureAwait(false);
            _cursors = [.. _cursors.SelectMany(cursor => cursor.IsSplit ? cursor.SplitBy(map) : [cursor])];
        }
    }

    private async Task FetchAsync(FeedCursor cursor, Timestamp upTo, Deadline deadline)
    {
        ChangesRequest request = new()
        {
            Watch = cursor.Watch,
            Range = cursor.Keys,
            Slots = cursor.Slots,
            After = cursor.Resolved,
            UpTo = upTo,
            BytesMax = _settings.PageBytesMax,
            MayOmit = _settings.MayOmit,
            TellsReplaced = _settings.TellsReplaced,
        };
        try
        {
            ShardResponse response =
                await _router.ReadAsync(request, static (request, map) => FindAll(request.Slots, map), deadline).ConfigureAwait(false);
            cursor.Take(
                ChangePage.Read(response.Value), response.Timestamp,
                response is { Lock: { } held, LockedKey: { } key } ? (held, key) : null);
        }
        catch (FeedSlotsSplitException)
        {
            cursor.IsSplit = true;
        }
    }

    private static ShardRoute FindAll(SlotRange slots, ShardMap map)
    {
        ShardRoute route = map.Find(new Slot(slots.First));
        return route.Slots.Last >= slots.Last ? route : throw new FeedSlotsSplitException();
    }

    private Timestamp Reached(Timestamp upTo, out bool isHeldBack)
    {
        Timestamp reached = _cursors.Count == 0 ? upTo : Timestamp.Max;
        isHeldBack = false;
        foreach (FeedCursor cursor in _cursors)
        {
            if (cursor.Resolved < reached)
                isHeldBack = false;
            if (cursor.Resolved <= reached)
                isHeldBack |= cursor.HeldBackBy is not null;
            reached = Timestamp.Earlier(reached, cursor.Resolved);
        }

        return reached;
    }

    // Returns the buffered changes up to a timestamp that all shards have resolved, grouped by commit.
    private IEnumerable<ChangeSet> Drain(Timestamp upTo)
    {
        List<ChangeEvent> changes = [];
        foreach (FeedCursor cursor in _cursors)
            cursor.Drain(upTo, changes);
        changes.Sort();
        for (int at = 0; at < changes.Count;)
        {
            int end = at + 1;
            while (end < changes.Count && changes[end].Timestamp == changes[at].Timestamp)
                end++;
            KeyChange[] set = new KeyChange[end - at];
            for (int i = 0; i < set.Length; i++)
            {
                ChangeEvent change = changes[at + i];
                DateTimeOffset? expiresAt = change.Expiry is { IsZero: false } expiry ? expiry.Time : null;
                set[i] = new KeyChange(change.Key, change.Value) { ExpiresAt = expiresAt, Replaces = change.Replaces };
            }

            yield return new ChangeSet(new FeedPosition(changes[at].Timestamp), set) { HasMore = end < changes.Count };
            at = end;
        }
    }

    // ---- between rounds

    private async ValueTask WaitAsync(int heldRounds, CancellationToken ending, CancellationToken cancellationToken)
    {
        try
        {
            if (heldRounds > 0)
            {
                await MeetLocksAsync(cancellationToken).ConfigureAwait(false);
                await s_heldBackoff.WaitAsync(heldRounds, _settings.TimeProvider, cancellationToken).ConfigureAwait(false);
                return;
            }

            foreach (FeedCursor cursor in _cursors)
            {
                if (cursor.Waiting.IsCompleted)
                    StartPoll(cursor, ending);
                if (cursor.Following.IsCompleted
                        && (cursor.FollowedAt is not { } told || _settings.TimeProvider.GetElapsedTime(told) > s_followPause))
                    cursor.Following = FollowAsync(cursor, ending);
            }

            if (UntilMark() is var left && left > TimeSpan.Zero)
                await _news.Task.WaitAsync(left, _settings.TimeProvider, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            // A progress mark is due. The next round runs first and then sends it.
        }
        catch (OperationCanceledException error)
        {
            throw new OperationCanceledException("The watch was cancelled.", error, cancellationToken);
        }
    }

    // The signal must follow the poll's completion. Otherwise the round that it starts could take the poll for running, start no other,
    // and sleep until the next progress mark.
    private void StartPoll(FeedCursor cursor, CancellationToken ending)
    {
        cursor.Waiting = WaitForNewsAsync(cursor, ending);
        cursor.Waiting.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(() => Volatile.Read(ref _news).TrySetResult());
    }

    // Long-polls a shard until it has new changes or the feed ends. An error also ends the wait; the next round meets it again and reports
    // it.
    private async Task WaitForNewsAsync(FeedCursor cursor, CancellationToken ending)
    {
        try
        {
            for (int waits = 0; waits < WaitsMax && !ending.IsCancellationRequested && !cursor.IsSplit; waits++)
            {
                using Deadline deadline = _settings.StartDeadline(ending);
                TimeSpan wait = deadline.Limit / 2 < s_waitMax ? deadline.Limit / 2 : s_waitMax;
                WatchRequest request = new()
                {
                    Step = WatchStep.Wait,
                    Watch = cursor.Watch,
                    Range = cursor.Keys,
                    Slots = cursor.Slots,
                    After = cursor.Resolved,
                    Milliseconds = (int)wait.TotalMilliseconds,
                };
                ShardResponse response =
                    await _router.ReadAsync(request, static (request, map) => FindAll(request.Slots, map), deadline).ConfigureAwait(false);
                if (response.HasMore)
                    break;
            }
        }
        catch (Exception error)
            when (error is ShardForgeException or FeedSlotsSplitException or OperationCanceledException or ObjectDisposedException)
        {
            await Task.Delay(s_retryPause, _settings.TimeProvider, ending).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // Asks all replicas to buffer changes too, so that the next leader can serve the feed without scanning its engine.
    private Task FollowAsync(FeedCursor cursor, CancellationToken ending)
    {
        cursor.FollowedAt = _settings.TimeProvider.GetTimestamp();
        return TellReplicasAsync(WatchStep.Follow, cursor, ending);
    }

    private async Task TellReplicasAsync(WatchStep step, FeedCursor cursor, CancellationToken ending)
    {
        if (_router.Maps.Current is not { } map)
            return;
        using Deadline deadline = _settings.StartDeadline(ending);
        WatchRequest request = new() { Step = step, Watch = cursor.Watch, Slots = cursor.Slots };
        await _router.TellReplicasAsync(request, map.Find(new Slot(cursor.Slots.First)), deadline).ConfigureAwait(false);
    }

    // Resolves the locks that hold the feed back if their transactions are abandoned (R17). Live transactions are left alone.
    private async ValueTask MeetLocksAsync(CancellationToken cancellationToken)
    {
        foreach (FeedCursor cursor in _cursors)
        {
            if (cursor.HeldBackBy is not { } held)
                continue;
            cursor.ClearBlockingLock();
            if (_router.Locks is not { } locks)
                continue;
            using Deadline deadline = new(s_meetMax, _settings.TimeProvider, cancellationToken);
            try
            {
                await locks.CheckLockAsync(held.Lock, held.Key, resolve: true, deadline).ConfigureAwait(false);
            }
            catch (Exception error) when (error is ShardForgeException or OperationCanceledException)
            {
                cancellationToken.ThrowIfCancellationRequested();
            }
        }
    }

    // Lets the replicas free their buffers now. If the message is lost, the watch times out there a little later.
    private Task EndAsync(List<FeedCursor> cursors) =>
        Task.WhenAll(cursors.ConvertAll(cursor => TellReplicasAsync(WatchStep.End, cursor, CancellationToken.None)));

    private static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);
}

/// <summary>Signals that a split has spread a feed cursor's slots over several shards.</summary>
internal sealed class FeedSlotsSplitException() : Exception("The slots are in several shards.");

/// <summary>The dependencies and limits of a change feed.</summary>
internal sealed record ChangeFeedSettings
{
    /// <summary>Starts the deadline of one step.</summary>
    public required Func<CancellationToken, Deadline> StartDeadline { get; init; }

    /// <summary>Takes a fresh timestamp from the oracle, and throws a typed error if none arrives before the deadline.</summary>
    public required Func<Deadline, ValueTask<Timestamp>> TakeTimestamp { get; init; }

    public required Func<OperationId> NextId { get; init; }

    public required Action ThrowIfDisposed { get; init; }

    /// <summary>Registers background work that outlives the feed, so that the node can await it.</summary>
    public required Action<Task> Track { get; init; }

    public required TimeProvider TimeProvider { get; init; }

    /// <summary>The longest time between two elements; after it, a progress mark is sent.</summary>
    public required TimeSpan ProgressInterval { get; init; }

    public FeedDemand? Demand { get; init; }

    public required int PageBytesMax { get; init; }

    /// <summary>Whether shards may cut large commits short; see <see cref="ChangesRequest.MayOmit"/>.</summary>
    public bool MayOmit { get; init; }

    /// <inheritdoc cref="ChangesRequest.TellsReplaced"/>
    public bool TellsReplaced { get; init; }
}
