using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Network;
using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>A node's client for the cluster's sequences. Thread-safe.</summary>
/// <remarks>
/// Numbers come from the <see cref="SequenceServer"/> of the node that leads the sequence's row. A node has at most one request in flight
/// per sequence, and the calls that arrive meanwhile share the next one. With <c>CACHE 1</c> a request asks for exactly the numbers that
/// these calls need, so numbers follow call order across all nodes (R75). With <c>CACHE n</c> it asks for a multiple of n, and the node
/// caches the rest.
/// </remarks>
internal sealed class ClusterSequences : IPeerRequestHandler
{
    private readonly Lock _gate = new();

    // The sequences that have a request in flight or cached numbers, by state id.
    private readonly Dictionary<long, Calls> _calls = [];
    private readonly StoreClient _client;
    private readonly PeerBroadcast _peers;
    private long _requestCount;

    public ClusterSequences(StoreClient client, PeerBroadcast peers, SharedKey catalogVersion)
    {
        (_client, _peers, Server) = (client, peers, new SequenceServer(client, peers, catalogVersion));
        Pools = new NodeNumbers(client.Context, this);
        peers.Register(PeerService.Sequences, this);
        peers.Register(PeerService.SequenceNumbers, Server);
    }

    private sealed class Calls(SequenceRule rule, SequenceScope scope, long cache)
    {
        public (SequenceRule Rule, SequenceScope Scope, long Cache) Source { get; } = (rule, scope, cache);

        public Queue<(long Count, LoopCompletion<NumberRun> Answer)> Waiting { get; } = new();

        public NumberRun Cached { get; set; }

        public bool IsAsking { get; set; }
    }

    public SequenceServer Server { get; }

    public NodeNumbers Pools { get; }

    /// <summary>How many requests for numbers this node has sent to others.</summary>
    public long RequestCount => Interlocked.Read(ref _requestCount);

    /// <summary>Takes up to <paramref name="count"/> numbers. The result is empty only if the sequence is exhausted.</summary>
    public ValueTask<NumberRun> TakeAsync(Sequence sequence, SequenceScope scope, long count, CancellationToken cancellationToken)
    {
        SequenceRule rule = SequenceRule.Of(sequence);
        if (sequence.Cache <= 1 && Server.TryTakeNow(rule, scope, count, out NumberRun numbers))
            return new(numbers);
        LoopCompletion<NumberRun> answer;
        Calls? calls;
        bool asks;
        lock (_gate)
        {
            if (!_calls.TryGetValue(rule.StateId, out calls) || calls.Source.Rule != rule || calls.Source.Cache != sequence.Cache
                || (calls.Source.Scope != scope && calls.Cached.Count == 0))
            {
                _calls[rule.StateId] = calls = new Calls(rule, scope, sequence.Cache);
            }

            if (calls.Cached.Count > 0)
            {
                (numbers, calls.Cached) = calls.Cached.Split(count);
                return new(numbers);
            }

            calls.Waiting.Enqueue((count, answer = new()));
            (asks, calls.IsAsking) = (!calls.IsAsking, true);
        }

        if (asks)
            _client.Context.Background.Track(AskForAllAsync(calls));

        // The request is shared, so the router can tell only one of its waiters that the shard is lost (R275).
        Router router = _client.Context.Router;
        if (!router.IsLinkedToMajority(router.Maps.Current!.Find(SequenceState.SlotOf(rule.StateId))))
            LostShardWaits.Report();
        return new(answer.Task.WaitAsync(cancellationToken));
    }

    /// <summary>Whether a sequence and all of a home are in one shard, which another node leads.</summary>
    public bool IsServedBeside(long stateId, SlotRange home) =>
        FindOtherLeader(stateId) is not null
        && _client.Context.Router.Maps.Current!.Find(SequenceState.SlotOf(stateId)).Slots is var shard && shard.Union(home) == shard;

    /// <summary>Sets a sequence's state (<c>setval</c>). An unreachable node keeps using the numbers that it has cached.</summary>
    public async Task SetAsync(SequenceRule rule, bool isCached, SequenceState state, CancellationToken cancellationToken)
    {
        await Server.SetAsync(rule.StateId, state, cancellationToken).ConfigureAwait(false);
        Forget(rule.StateId);
        if (!isCached)
            return;
        byte[] request = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(request, rule.StateId);
        await _peers.AskAsync(PeerService.Sequences, request).ConfigureAwait(false);
    }

    /// <summary>Drops the cached numbers of a sequence that another node has set. The payload is the sequence's state id.</summary>
    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        Forget(BinaryPrimitives.ReadInt64LittleEndian(request.Payload.Span));
        return new(PeerReply.Empty);
    }

    private void Forget(long stateId)
    {
        lock (_gate)
            _calls.Remove(stateId);
    }

    private async Task AskForAllAsync(Calls calls)
    {
        (SequenceRule rule, SequenceScope scope, long cache) = calls.Source;
        cache = Math.Max(cache, 1);
        while (CountWaiting(calls) is ( > 0 and var callCount, long wanted))
        {
            NumberRun numbers = default;
            Exception? failure = null;
            try
            {
                numbers = await AskAsync(rule, scope, (((wanted - 1) / cache) + 1) * cache).ConfigureAwait(false);
            }
            catch (Exception error)
            {
                failure = error;
            }

            // Calls that arrived after the request was sent get none of its numbers, unless the sequence allows caching (R02).
            List<(LoopCompletion<NumberRun> Answer, NumberRun Numbers)> served = [];
            lock (_gate)
            {
                bool hasNone = numbers.Count == 0;
                while (calls.Waiting.Count > 0 && (hasNone ? served.Count < callCount : numbers.Count > 0))
                {
                    (long count, LoopCompletion<NumberRun> answer) = calls.Waiting.Dequeue();
                    (NumberRun taken, numbers) = numbers.Split(count);
                    served.Add((answer, taken));
                }

                calls.Cached = numbers;
            }

            foreach ((LoopCompletion<NumberRun> answer, NumberRun taken) in served)
            {
                if (failure is null)
                    answer.Complete(taken);
                else
                    answer.TrySetException(failure);
            }
        }
    }

    /// <summary>Counts the waiting calls and the numbers that they need. If there are none, the next call sends its own request.</summary>
    private (int Calls, long Numbers) CountWaiting(Calls calls)
    {
        lock (_gate)
        {
            calls.IsAsking = calls.Waiting.Count > 0;
            if (!calls.IsAsking && calls.Cached.Count == 0 && _calls.GetValueOrDefault(calls.Source.Rule.StateId) == calls)
                _calls.Remove(calls.Source.Rule.StateId);
            return (calls.Waiting.Count, calls.Waiting.Sum(static call => call.Count));
        }
    }

    /// <summary>
    /// Requests numbers from the leader. If it does not answer, this node serves the call itself, which is slower but always correct.
    /// </summary>
    private async ValueTask<NumberRun> AskAsync(SequenceRule rule, SequenceScope scope, long count)
    {
        if (scope != SequenceScope.Private && FindOtherLeader(rule.StateId) is { } leader)
        {
            Interlocked.Increment(ref _requestCount);
            byte[] request = SequenceMessages.WriteTake(rule, scope, count);
            if (await _peers.AskAsync(leader, PeerService.SequenceNumbers, request).ConfigureAwait(false) is { Length: > 0 } answer)
                return SequenceMessages.ReadRun(answer);
        }

        return await Server.TakeAsync(rule, scope, count, CancellationToken.None).ConfigureAwait(false);
    }

    /// <summary>Returns the node that serves a sequence, or null if it is this one or cannot be asked.</summary>
    private string? FindOtherLeader(long stateId) =>
        _client.Context is var context && context.Router.Maps.Current is { } map
            && context.Router.GetLeader(map.Find(SequenceState.SlotOf(stateId)).Shard) is { } leader && leader != _peers.NodeId
            ? leader : null;
}
