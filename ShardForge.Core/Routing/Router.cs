using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>Delivers a request from any node to the leader of its shard, and handles redirects, retries and deadlines.</summary>
/// <remarks>
/// A <see cref="RoutedCall"/> decides what follows each response; the router does the sending and waiting. Thread-safe, and no lock is held
/// across an attempt.
/// </remarks>
internal sealed partial class Router(RouterOptions options)
{
    /// <summary>A call is stuck after this many rounds over a shard's replicas, which take longer than a failover.</summary>
    private const int StuckRounds = 24;

    /// <summary>All stuck calls together retry as often as this many would alone, with pauses of up to 60 times the usual one.</summary>
    private const int StuckCallsAtFullRate = 16, StuckSlowdownMax = 60;

    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(2), TimeSpan.FromMilliseconds(50)),
        s_lockBackoff = new(TimeSpan.FromMilliseconds(2), TimeSpan.FromMilliseconds(32));
    private static readonly TimeSpan s_briefLockWait = TimeSpan.FromSeconds(2);
    private readonly RouterOptions _options = options;
    private readonly CircuitBreaker _breaker = new(options.TimeProvider);
    private readonly ConcurrentDictionary<ShardId, string> _leaders = new();
    private int _stuckCalls;

    public IShardMapSource Maps => _options.Maps;

    /// <summary>The resolver for locks that block requests. Set once, before the first request.</summary>
    public ILockResolver? Locks { get; set; }

    /// <summary>The read barriers (R80), or null if there are none. Set once, before the first request.</summary>
    public ReadBarriers? Barriers { get; set; }

    /// <summary>Tells whether this node is cut off, or is null if nobody watches that. Set once, before the first request.</summary>
    public MajorityWatch? Majority { get; set; }

    /// <summary>
    /// Known reasons why other nodes may not answer, as sentences to append to an error message. Empty if there are none.
    /// </summary>
    public string Problems => _options.DescribeProblems() is { Length: > 0 } problems ? $" {problems}" : "";

    /// <summary>Known reasons why a shard may not answer, as sentences to begin an error message. Empty if there are none.</summary>
    public string ProblemsOf(ShardId shard) => _options.DescribeProblemsOf(shard) is { Length: > 0 } problems ? $"{problems} " : "";

    /// <summary>Whether this node has links to a majority of a shard's replicas.</summary>
    public bool IsLinkedToMajority(ShardRoute shard) =>
        2 * shard.Nodes.Count(node => IsLocal(node) || _options.Link.IsConnected(node)) > shard.Nodes.Count;

    /// <summary>Returns the current shard map, waiting within the deadline if the cluster is not formed yet.</summary>
    public ValueTask<ShardMap> GetMapAsync(Deadline deadline) =>
        _options.Maps.Current is { } map ? new(map) : WaitForMapAsync(0, deadline);

    /// <summary>Returns the node that leads a shard as far as this node knows, or null if the leader is unknown.</summary>
    public string? GetLeader(ShardId shard)
    {
        RaftStatus? local = _options.Replicas.Find(shard)?.Status;
        if (local is { Role: RaftRole.Leader })
            return _options.NodeId;
        if (local?.Leader is { } leader)
        {
            for (int i = 0; i < local.Members.Count; i++)
            {
                if (local.Members[i].Replica == leader)
                    return local.Members[i].NodeId;
            }
        }

        return _leaders.GetValueOrDefault(shard);
    }

    /// <summary>Clears the leader cache, so that the next calls discover the leaders again.</summary>
    public void ForgetLeaders() => _leaders.Clear();

    /// <summary>Removes a shard's leader from the cache, unless another one has been found meanwhile.</summary>
    public void Forget(ShardId shard, string leader) => _leaders.TryRemove(KeyValuePair.Create(shard, leader));

    /// <summary>Executes a read, and retries it until it is answered or the deadline passes.</summary>
    /// <param name="request">The read.</param>
    /// <param name="find">Finds the request's shard in a map. Called again for each attempt.</param>
    /// <param name="deadline">The deadline of the call.</param>
    /// <param name="fromNearest">Whether a local follower may answer if its closed timestamp covers the read (R13).</param>
    public ValueTask<ShardResponse> ReadAsync<TRequest>(
        TRequest request, Func<TRequest, ShardMap, ShardRoute> find, Deadline deadline, bool fromNearest = false)
        where TRequest : ShardRequest
    {
        // If this node leads the shard, call the replica directly. The call usually completes synchronously.
        if (_options.Maps.Current is { } map)
        {
            ShardRoute route = find(request, map);
            IShardReplica? replica = _options.Replicas.Find(route.Shard);
            if (fromNearest && replica is not null)
                return ReadNearestAsync(replica, new ShardCall(route.Shard, route.Epoch, request), request, find, deadline);
            if (replica is { IsServing: true })
            {
                ValueTask<ShardResponse> first = replica.ExecuteAsync(new ShardCall(route.Shard, route.Epoch, request), deadline.Token);
                if (first.IsCompletedSuccessfully)
                {
                    ShardResponse response = first.Result;
                    return response.Status == ShardStatus.Ok ? new(response) : RunAsync(request, find, deadline, Task.FromResult(response));
                }

                return RunAsync(request, find, deadline, first.AsTask());
            }
        }

        return RunAsync(request, find, deadline, first: null);
    }

    private async ValueTask<ShardResponse> ReadNearestAsync<TRequest>(
        IShardReplica replica, ShardCall call, TRequest request, Func<TRequest, ShardMap, ShardRoute> find, Deadline deadline)
        where TRequest : ShardRequest =>
        await replica.ReadClosedAsync(call, deadline.Token).ConfigureAwait(false)
            ?? await ReadAsync(request, find, deadline).ConfigureAwait(false);

    /// <param name="request">The request. Each attempt addresses it to the current shard and epoch.</param>
    /// <param name="find">Finds the request's shard in a map.</param>
    /// <param name="deadline">The deadline of the call.</param>
    /// <param name="first">An attempt already made on the local replica, or null.</param>
    private async ValueTask<ShardResponse> RunAsync<TRequest>(TRequest request, Func<TRequest, ShardMap, ShardRoute> find,
        Deadline deadline, Task<ShardResponse>? first)
        where TRequest : ShardRequest
    {
        RoutedCall call = new();
        ShardRoute? route = null;
        string target = _options.NodeId;
        bool hasLeftNode = false;

        // The limit for one lock while others wait for this call (R270). The lock's owner or its primary may be in a lost shard.
        Deadline? brief = null;
        try
        {
            ShardMap map = await GetMapAsync(deadline).ConfigureAwait(false);
            while (true)
            {
                map = NewerThan(map);
                route = find(request, map);
                ShardResponse? response = null;
                if (first is null)
                {
                    target = ChooseTarget(route, call);
                    deadline.Token.ThrowIfCancellationRequested();
                    hasLeftNode |= !IsLocal(target);
                }

                call.WaitsAtFullQueue = call.RoundCount >= RoutedCall.OverloadRoundsMax && WaitsAtFullQueue(request, deadline);
                try
                {
                    call.OnSending();
                    response = first is not null
                        ? await first.ConfigureAwait(false)
                        : await SendAsync(target, Address(request, route, call), hasLeftNode && MayRelay(route, call), deadline)
                            .ConfigureAwait(false);
                    call.OnAnswer(request, target, response);
                    _breaker.Succeeded(target);
                }
                catch (ShardLinkException error)
                {
                    call.OnBrokenLink(request, target, error.Message, error.MayHaveLeft);
                    _breaker.Failed(target);
                }
                catch (ObjectDisposedException) when (first is not null)
                {
                    call.OnNotSent(target, "the replica was closed");
                }
                catch (ObjectDisposedException) when (IsLocal(target))
                {
                    call.OnBrokenLink(request, target, "the replica was closed", mayHaveLeft: request is WriteRequest);
                    _breaker.Failed(target);
                }
                catch (OverloadedException error)
                {
                    call.OnQueueFull(request, target, error.Message);
                    if (call.State == CallState.Failed)
                        throw;
                }

                first = null;
                if (call.State == CallState.LockMet)
                {
                    if (request is ValidateRequest { HoldsSystemRows: true })
                        brief ??= new Deadline(s_briefLockWait, _options.TimeProvider, deadline.Token);
                    DecidedTransaction? decided =
                        await ExamineLockAsync(response!, resolve: request is WriteRequest, brief ?? deadline).ConfigureAwait(false);
                    call.OnLockExamined(request, response!, decided is not null);
                    if (decided is { } transaction)
                    {
                        request = ReadThrough(request, transaction);
                        brief?.Dispose();
                        brief = null;
                    }
                }

                switch (call.State)
                {
                    case CallState.Answered:
                        Remember(route.Shard, target);
                        return response!;
                    case CallState.Failed:
                        throw RouterErrors.Of(response!, request, route, target);
                    case CallState.OutcomeUnknown:
                        WriteRequest inDoubt = (request as WriteRequest)!;
                        if (await ConfirmRefusalAsync(inDoubt, response!, deadline).ConfigureAwait(false) is { } final)
                            return final.Status == ShardStatus.Conflict ? throw RouterErrors.Of(final, request, route, target) : final;
                        if (hasLeftNode && response!.Status != ShardStatus.TooOld)
                            Abandon(inDoubt, deadline);
                        throw RouterErrors.OutcomeUnknown(inDoubt, route, target, call, response!.Message ?? $"{response.Status}", Locks,
                            refusal: RouterErrors.Of(response, request, route, target) as TransactionConflictException);
                    case CallState.Refused:
                        await PauseAsync(route, call, deadline).ConfigureAwait(false);
                        break;
                    case CallState.LockWait:
                        // The write holds no latch while it waits, and is evaluated again from the start (R12).
                        await DelayAsync(s_lockBackoff, call.LockWaitCount, brief ?? deadline).ConfigureAwait(false);
                        break;
                    case CallState.MapOutdated:
                        map = await RefreshAsync(map, deadline).ConfigureAwait(false);
                        call.BeginRound();
                        break;
                    case CallState.TimestampOutdated:
                        request = (TRequest)(ShardRequest)((request as WriteRequest)! with { KnownTimestamp = response!.Timestamp });
                        break;
                }
            }
        }
        catch (OperationCanceledException)
            when (brief is { Token.IsCancellationRequested: true } && !deadline.Token.IsCancellationRequested)
        {
            throw new TransactionConflictException(
                $"Conflict in shard {route!.Shard}: what was read is locked by a commit that is not decided. Nothing was written.");
        }
        catch (OperationCanceledException error)
        {
            // A local replica has either dropped the write by now, or has given it its place in the log.
            WriteRequest? unanswered = call.IsInDoubt || call.State == CallState.InFlight ? request as WriteRequest : null;
            if (unanswered is not null && hasLeftNode)
                Abandon(unanswered, deadline);
            deadline.ThrowIfCallerCancelled(error);
            if (unanswered is not null)
                throw RouterErrors.OutcomeUnknown(unanswered, route, target, call, deadline.WhyEnded, Locks, deadline.Limit);
            deadline.ThrowIfOwnerStopped();
            throw RouterErrors.Unavailable(this, _options.NodeId, route, call, deadline.Limit);
        }
        catch (OutOfMemoryException) when (request is WriteRequest write && route is not null)
        {
            // Memory may have run out before the write was sent, or after it was answered.
            if (hasLeftNode)
                Abandon(write, deadline);
            throw RouterErrors.OutcomeUnknown(write, route, target, call, "This node ran out of memory.", Locks);
        }
        finally
        {
            brief?.Dispose();
        }
    }

    // The leader may be at the other end of a link that is down.
    private bool MayRelay(ShardRoute route, RoutedCall call)
    {
        bool mayRelay = call.MetBrokenLink;
        for (int i = 0; i < route.Nodes.Count && !mayRelay; i++)
            mayRelay = !IsLocal(route.Nodes[i]) && !_options.Link.IsConnected(route.Nodes[i]);
        return mayRelay;
    }

    private static ShardCall Address(ShardRequest request, ShardRoute route, RoutedCall call) => new(
        route.Shard,
        route.Epoch,
        call.IsInDoubt && request is WriteRequest { IsRetry: false } write ? write with { IsRetry = true } : request);

    private ValueTask<DecidedTransaction?> ExamineLockAsync(ShardResponse response, bool resolve, Deadline deadline) =>
        Locks is { } locks ? locks.CheckLockAsync(response.Lock!, response.LockedKey!, resolve, deadline) : new((DecidedTransaction?)null);

    private static TRequest ReadThrough<TRequest>(TRequest request, DecidedTransaction decided)
        where TRequest : ShardRequest =>
        request is ReadRequest read ? (TRequest)(ShardRequest)(read with { Decided = [.. read.Decided, decided] }) : request;

    private ValueTask<ShardResponse> SendAsync(string target, ShardCall call, bool mayRelay, Deadline deadline)
    {
        if (IsLocal(target))
            return ExecuteHereAsync(call, deadline.Token);
        TimeSpan limit = deadline.Remaining < _options.AttemptTimeout ? deadline.Remaining : _options.AttemptTimeout;
        return _options.Link.SendAsync(target, call, mayRelay, limit, deadline.Token);
    }

    private ValueTask<ShardResponse> ExecuteHereAsync(ShardCall call, CancellationToken cancellationToken) =>
        _options.Replicas.Find(call.Shard) is { } replica
            ? replica.ExecuteAsync(call, cancellationToken)
            : new(new ShardResponse { Status = ShardStatus.NotLeader, Message = "no replica here" });

    private string ChooseTarget(ShardRoute route, RoutedCall call)
    {
        if (call.Hint is { } hint && !call.WasAsked(hint))
            return hint;
        if (call.FailureCount == 0 && GetLeader(route.Shard) is { } leader && (IsLocal(leader) || !_breaker.IsOpen(leader)))
            return leader;

        // Go round-robin over the replicas, preferring those whose circuit breaker is closed. If all are open, take the next one anyway.
        string? fallback = null;
        for (int i = 0; i < route.Nodes.Count; i++)
        {
            string node = route.Nodes[(i + call.RoundCount) % route.Nodes.Count];
            if (call.WasAsked(node))
                continue;
            if (IsLocal(node) || !_breaker.IsOpen(node))
                return node;
            fallback ??= node;
        }

        return fallback ?? route.Nodes[call.RoundCount % route.Nodes.Count];
    }

    private bool IsLocal(string nodeId) => string.Equals(nodeId, _options.NodeId, StringComparison.Ordinal);

    /// <summary>Caches the node that leads a shard.</summary>
    public void Remember(ShardId shard, string leader)
    {
        if (!_leaders.TryGetValue(shard, out string? known) || !string.Equals(known, leader, StringComparison.Ordinal))
            _leaders[shard] = leader;
    }

    /// <summary>Continues at once while an untried node remains. Otherwise backs off, longer after each round over all replicas.</summary>
    private Task PauseAsync(ShardRoute route, RoutedCall call, Deadline deadline)
    {
        deadline.Token.ThrowIfCancellationRequested();
        if (call.Hint is { } leader)
            Remember(route.Shard, leader);
        if (!call.TryEndRound(route.Nodes))
            return Task.CompletedTask;
        _leaders.TryRemove(route.Shard, out _);
        if (!call.IsBusy && (call.RoundCount >= StuckRounds || !IsLinkedToMajority(route)))
            LostShardWaits.Report();
        return call.RoundCount < StuckRounds ? DelayAsync(s_backoff, call.RoundCount, deadline) : DelayStuckAsync(deadline);
    }

    // One scan of 1,000 shards without leaders would otherwise send 60,000 requests a second, and leave no CPU for the elections.
    private async Task DelayStuckAsync(Deadline deadline)
    {
        int slowdown = Math.Clamp(Interlocked.Increment(ref _stuckCalls) / StuckCallsAtFullRate, 1, StuckSlowdownMax);
        try
        {
            TimeSpan pause = s_backoff.Longest * slowdown * (0.5 + _options.NextRandom());
            await Task.Delay(pause, _options.TimeProvider, deadline.Token).ConfigureAwait(false);
        }
        finally
        {
            Interlocked.Decrement(ref _stuckCalls);
        }
    }

    /// <summary>Backs off with a jitter of 0.5 to 1.5 times the pause, so that calls that failed together do not retry together.</summary>
    private Task DelayAsync(Backoff backoff, int failures, Deadline deadline) =>
        Task.Delay(backoff.After(failures) * (0.5 + _options.NextRandom()), _options.TimeProvider, deadline.Token);

    /// <summary>Returns the newest known map, because replicas may have moved since the previous attempt.</summary>
    private ShardMap NewerThan(ShardMap map) => _options.Maps.Current is { } current && current.Version > map.Version ? current : map;

    private ValueTask<ShardMap> WaitForMapAsync(ulong version, Deadline deadline) =>
        _options.Maps.WaitForNewerAsync(version, deadline.Token);

    /// <summary>Waits briefly for a newer map. Returns the old one if none arrives, since the other node may be the outdated one.</summary>
    private async ValueTask<ShardMap> RefreshAsync(ShardMap map, Deadline deadline)
    {
        using Deadline soon = new(s_backoff.Longest, _options.TimeProvider, deadline.Token);
        try
        {
            return await _options.Maps.WaitForNewerAsync(map.Version, soon.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!deadline.Token.IsCancellationRequested)
        {
            return map;
        }
    }
}

/// <summary>The dependencies and limits of a <see cref="Router"/>.</summary>
internal sealed record RouterOptions
{
    public required string NodeId { get; init; }

    public required IShardMapSource Maps { get; init; }

    public required ILocalReplicas Replicas { get; init; }

    public required IShardLink Link { get; init; }

    public required TimeProvider TimeProvider { get; init; }

    /// <summary>Returns a number from 0 to 1 from the node's seeded random source. Must be thread-safe.</summary>
    public required Func<double> NextRandom { get; init; }

    /// <summary>Describes, in whole sentences for error messages, the known reasons why leaders may not answer.</summary>
    public Func<string> DescribeProblems { get; init; } = static () => "";

    /// <summary>Like <see cref="DescribeProblems"/>, but only the reasons that concern one shard, with the likeliest first.</summary>
    public Func<ShardId, string> DescribeProblemsOf { get; init; } = static _ => "";

    /// <summary>Longest wait for one node's answer before another is asked.</summary>
    public TimeSpan AttemptTimeout { get; init; } = TimeSpan.FromSeconds(1.5);
}
