using ShardForge.Common;
using ShardForge.Replication.RowLocks;
using ShardForge.Routing;

namespace ShardForge.Transactions.Locks;

/// <summary>Sends the row lock requests of one transaction to the leaders of its shards.</summary>
internal sealed class RowLockCalls(TransactionContext context, ClientTransaction transaction, TransactionRowLocks owner)
{
    // With more keys, other nodes should begin their part while this one still works on its own.
    private const int SharedWriteKeysMax = 64;

    private readonly long _created = context.TimeProvider.GetTimestamp();

    // The slot ranges of the shards that were asked for locks. Releases look them up in the current map, so they follow splits.
    private volatile SlotRange[] _asked = [];

    // The slots of the rows that were locked under a standing lock. A leader hears of those only if it collects this node's locks.
    private volatile SlotRange[] _unasked = [];
    private long _recoveriesAtFirst;
    private int _number;
    private bool _mayBeOvertaken;

    // The shard of the last request, to which the next one probably goes too.
    private Target? _last;

    private sealed class Target(ShardRoute route)
    {
        public ShardRoute Route { get; } = route;

        public Func<RowLockRequest, ShardMap, ShardRoute> Find { get; } = (_, map) => map.Find(route.Shard, route.Epoch);
    }

    public bool HasEnded { get; private set; }

    public int LocksSeen { get; private set; }

    private bool HasBegun => _asked.Length + _unasked.Length > 0;

    private bool MayBeCollected => context.RowLocks.Recoveries != _recoveriesAtFirst;

    public Task Released { get; private set; } = Task.CompletedTask;

    /// <returns>A result for each requested lock, and then for each drawn key. No result is postponed.</returns>
    public async ValueTask<RowLockResult[]> LockAsync(RowLockRequest request, KeyDraw? draw, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        await Released.WaitAsync(cancellationToken).ConfigureAwait(false);
        if (!transaction.Lease.TryUse())
            await transaction.Lease.UseAsync(cancellationToken).ConfigureAwait(false);
        using Deadline deadline = transaction.StartDeadline(cancellationToken);
        if (!HasBegun)
        {
            _recoveriesAtFirst = context.RowLocks.Recoveries;
            context.RowLocks.Add(transaction.Id, owner);
        }

        long recoveries = context.RowLocks.Recoveries;
        request = request with { Number = ++_number, Items = UseStanding(request.Items, out RowLockResult[]? results) };

        // Most requests go to one shard, whose answer is then the result.
        if (draw is null && results is null && context.Router.Maps.Current is { } map && FindShardOfAll(map, request) is { } only)
            results = (await TrySendAsync(request, only, deadline).ConfigureAwait(false))?.Results;
        results ??= Postponed(request.Items.Count);
        if (draw is not null)
        {
            ShardRoute route = context.Router.Maps.Current!.Find(draw.Slot);
            int[] places = PlacesIn(route.Slots, request.Items);
            if (await SendAsync(request with { Draws = draw.Request }, route, places, results, deadline).ConfigureAwait(false)
                is { Drawn: { } drawn } answer)
            {
                (draw.Numbers, draw.Items) = (drawn.Numbers, drawn.ToItems(key => owner.Find(key).Level));
                draw.Before = owner.FindAll(draw.Items);
                request = request with { Items = [.. request.Items, .. draw.Items] };
                results = [.. results, .. answer.Results.AsSpan(places.Length)];
            }
        }

        await SendAllAsync(request, results, deadline).ConfigureAwait(false);
        for (int i = 0; i < results.Length; i++)
        {
            if (results[i].IsStanding)
                context.RowLocks.Standing.Add(request.Items[i], transaction.Lease.Number, results[i].Written, recoveries);
        }

        // While this node was paused, another may have rewritten the table and deleted its old storage (R121).
        if (MissesRow(request, results))
            await transaction.Lease.ConfirmAsync().ConfigureAwait(false);
        return results;
    }

    private static RowLockResult[] Postponed(int count)
    {
        RowLockResult[] results = new RowLockResult[count];
        Array.Fill(results, new RowLockResult(RowLockOutcome.Postponed));
        return results;
    }

    private static int[] PlacesIn(SlotRange slots, IReadOnlyList<RowLockItem> items) =>
        [.. Enumerable.Range(0, items.Count).Where(i => slots.Contains(NamespaceKey.SlotOf(items[i].Key)))];

    /// <summary>Gives the results of standing locks, if there are any, and returns the items as they are to be sent (R292).</summary>
    private IReadOnlyList<RowLockItem> UseStanding(IReadOnlyList<RowLockItem> items, out RowLockResult[]? results)
    {
        RowLockItem[]? changed = null;
        results = null;
        for (int i = 0; i < items.Count; i++)
        {
            if (items[i] is not { Standing: not 0 } item)
                continue;
            if (context.RowLocks.Standing.Find(item, transaction.Lease.Number) is { } known)
            {
                (results ??= Postponed(items.Count))[i] = known;
                SlotRange slots = context.Router.Maps.Current!.Find(item.Key).Slots;
                if (Array.IndexOf(_unasked, slots) < 0)
                    _unasked = [.. _unasked, slots];
            }
            else if (transaction.Writes.Staged is not null || !context.RowLocks.Standing.IsRepeated(item.Key))
            {
                // A leader does not see that a transaction has deleted the row in its own staged writes.
                (changed ??= [.. items])[i] = item with { Standing = 0 };
            }
        }

        return changed ?? items;
    }

    private static bool MissesRow(RowLockRequest request, RowLockResult[] results)
    {
        for (int i = 0; i < results.Length; i++)
        {
            if (results[i] is { IsPresent: false, IsBlocked: false } && request.Items[i].Keep != RowLockKeep.IfAbsent)
                return true;
        }

        return false;
    }

    /// <summary>Sends the lock requests whose results are postponed, in parallel by shard, until none is left.</summary>
    private async ValueTask SendAllAsync(RowLockRequest request, RowLockResult[] results, Deadline deadline)
    {
        while (Array.Exists(results, static result => result.Outcome == RowLockOutcome.Postponed))
        {
            ShardMap map = await context.Router.GetMapAsync(deadline).ConfigureAwait(false);
            await Task.WhenAll(SendByShard(map, request, results, deadline)).ConfigureAwait(false);
        }
    }

    private Task[] SendByShard(ShardMap map, RowLockRequest request, RowLockResult[] results, Deadline deadline)
    {
        using DeferredWakes together = results.Length <= SharedWriteKeysMax ? DeferredWakes.Begin() : default;
        return [.. Enumerable.Range(0, results.Length).Where(i => results[i].Outcome == RowLockOutcome.Postponed)
            .GroupBy(i => map.IndexOf(request.Items[i].Key)).ToArray()
            .Select(group => SendAsync(request, map.Shards[group.Key], [.. group], results, deadline).AsTask())];
    }

    /// <returns>Null unless all keys are in one shard.</returns>
    private static ShardRoute? FindShardOfAll(ShardMap map, RowLockRequest request)
    {
        ShardRoute? route = null;
        for (int i = 0; i < request.Items.Count; i++)
        {
            ShardRoute found = map.Find(request.Items[i].Key);
            if ((route ??= found).Shard != found.Shard)
                return null;
        }

        return route;
    }

    private async ValueTask<RowLockAnswer?> SendAsync(
        RowLockRequest request, ShardRoute route, int[] places, RowLockResult[] results, Deadline deadline)
    {
        RowLockRequest part = places.Length == results.Length ? request : PartOf(request, places);
        if (await TrySendAsync(part, route, deadline).ConfigureAwait(false) is not { } answer)
            return null;
        for (int i = 0; i < part.Items.Count; i++)
            results[places[i]] = request.Step == RowLockStep.Lower ? new RowLockResult(RowLockOutcome.Absent) : answer.Results[i];
        return answer;
    }

    private static RowLockRequest PartOf(RowLockRequest request, int[] places) =>
        request with { Items = Array.ConvertAll(places, place => request.Items[place]) };

    /// <returns>Null if the shard was split, so that the caller has to use the newer map.</returns>
    private async ValueTask<RowLockAnswer?> TrySendAsync(RowLockRequest request, ShardRoute route, Deadline deadline)
    {
        if (request.Step is RowLockStep.Try or RowLockStep.Wait && Array.IndexOf(_asked, route.Slots) < 0)
            _asked = [.. _asked, route.Slots];
        try
        {
            context.RowLocks.CountRequest();
            if (_last is not { } target || !ReferenceEquals(target.Route, route))
                _last = target = new Target(route);
            RowLockAnswer answer = RowLockAnswer.Of(await context.Router.ReadAsync(request, target.Find, deadline).ConfigureAwait(false));
            if (request.Step <= RowLockStep.Lower)
                LocksSeen = answer.LockCount;
            if (answer.LockedKeys is { } locked)
                owner.Listing?.Add(route.Slots, locked);
            return answer;
        }
        catch (ShardChangedException)
        {
            return null;
        }
    }

    public async ValueTask<OperationId[]> InspectAsync(byte[] key)
    {
        using Deadline deadline = SilentShards.StartCall(context, context.Router.Maps.Current!.Find(key), CancellationToken.None);
        RowLockRequest request = new() { Step = RowLockStep.Inspect, Transaction = transaction.Id };
        RowLockAnswer? answer = null;
        while (answer is null)
            answer = await TrySendAsync(request, context.Router.Maps.Current!.Find(key), deadline).ConfigureAwait(false);
        return answer.Blockers;
    }

    // ---- releases run in the background, one after the other

    /// <summary>Delays all later requests and releases until a task, which never fails, has ended.</summary>
    public void ReleaseAfter(Task work) => Released = Task.WhenAll(Released, work);

    public void Lower(RowLockItem[] items, bool mayBeOvertaken)
    {
        if (!HasBegun || HasEnded)
            return;
        _mayBeOvertaken |= mayBeOvertaken;
        RowLockRequest request = NewRelease(RowLockStep.Lower, mayBeOvertaken) with { Items = items };
        RowLockResult[] results = Postponed(items.Length);
        context.Background.Track(Released = RunQuietlyAsync(Released, deadline => SendAllAsync(request, results, deadline)));
    }

    public void End(IReadOnlyList<ShardId>? releasedIn)
    {
        if (HasEnded)
            return;
        HasEnded = true;
        context.RowLocks.Remove(transaction.Id);
        if (!HasBegun)
            return;

        // The commit has released the locks in some shards. Tell those anyway if a leader has rebuilt its lock table meanwhile, because it
        // may have restored the locks after the commit.
        bool isCertain = !_mayBeOvertaken && !(MayBeCollected && _asked.Concat(_unasked).Any(WasCollected));
        IReadOnlyList<ShardId>? done = isCertain ? releasedIn : null;
        RowLockRequest request = NewRelease(RowLockStep.End, _mayBeOvertaken);
        context.Background.Track(Released = RunQuietlyAsync(Released, deadline => TellAllAsync(request, done, deadline)));
    }

    public void SendHeartbeats(TimeSpan young)
    {
        // A waiter is heard from by its own requests.
        if (transaction.IsAbandoned)
            context.RowLocks.Remove(transaction.Id);
        else if (context.TimeProvider.GetElapsedTime(_created) >= young && !owner.IsEmpty)
            context.Background.Track(RunQuietlyAsync(Task.CompletedTask, SendHeartbeatsAsync));
    }

    private bool WasCollected(SlotRange slots) => context.RowLocks.WasCollected(slots, _recoveriesAtFirst);

    private ValueTask SendHeartbeatsAsync(Deadline deadline) =>
        TellAllAsync(new RowLockRequest { Step = RowLockStep.Heartbeat, Transaction = transaction.Id }, except: null, deadline);

    private RowLockRequest NewRelease(RowLockStep step, bool mayBeOvertaken) =>
        new() { Step = step, Transaction = transaction.Id, Number = ++_number, MayBeOvertaken = mayBeOvertaken };

    private async ValueTask TellAllAsync(RowLockRequest request, IReadOnlyList<ShardId>? except, Deadline deadline)
    {
        List<Task<RowLockAnswer?>> sent = [];
        do
        {
            using DeferredWakes together = DeferredWakes.Begin();
            sent.Clear();
            ShardMap map = context.Router.Maps.Current!;
            foreach (SlotRange slots in MayBeCollected ? [.. _asked.Union(_unasked.Where(WasCollected))] : _asked)
            {
                foreach (ShardRoute route in map.FindAll(slots))
                {
                    if (except?.Contains(route.Shard) != true)
                        sent.Add(TrySendAsync(request, route, deadline).AsTask());
                }
            }
        }
        while (Array.IndexOf(await Task.WhenAll(sent).ConfigureAwait(false), null) >= 0);
    }

    private async Task RunQuietlyAsync(Task before, Func<Deadline, ValueTask> send)
    {
        await before.ConfigureAwait(false);
        try
        {
            using Deadline deadline = context.StartBackground();
            await send(deadline).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // The leader drops the locks of a transaction that it does not hear from.
        }
    }
}
