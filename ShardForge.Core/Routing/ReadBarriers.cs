using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Network;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;

namespace ShardForge.Routing;

/// <summary>Read barriers (R80): one request to each other node, after which this node's followers serve the reads of a snapshot.</summary>
/// <remarks><code>
/// request   | timestamp 8 |
/// answer    | a ReadPromise for each shard that the answering node leads and the asking node has a replica of |
/// </code>
/// A barrier is only an offer. A shard that is missing from the answer, or whose local replica lags, is read at its leader. A promise holds
/// for ever, so a reader may join any barrier at or above its timestamp, even one that was sent before it arrived. Thread-safe.
/// </remarks>
/// <param name="router">Knows the shard map and the leaders.</param>
/// <param name="network">The links to the other nodes.</param>
/// <param name="findReplica">Finds this node's replica of a shard.</param>
/// <param name="lastKnown">Returns the highest timestamp that this node knows the oracle has issued.</param>
/// <param name="learn">Records a timestamp that the oracle has issued to another node.</param>
/// <param name="isSupported">Whether all nodes know barriers.</param>
internal sealed class ReadBarriers(
    Router router, IPeerNetwork network, Func<ShardId, ShardReplica?> findReplica, Func<Timestamp> lastKnown, Action<Timestamp> learn,
    Func<bool> isSupported) : IPeerRequestHandler
{
    // How long a leader waits for writes in flight, and a follower for its apply loop. A read may not even need those writes.
    private static readonly TimeSpan s_shardWait = TimeSpan.FromMilliseconds(25);

    // How long a node has to answer, and how long it is left out of barriers after it has not.
    private static readonly TimeSpan s_answerWait = TimeSpan.FromMilliseconds(500), s_pause = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Round> _newest = new(StringComparer.Ordinal);

    /// <summary>Prepares this node's followers of some shards for reads at a timestamp. It never fails, and may achieve nothing.</summary>
    /// <param name="shards">The shards that the caller is about to read.</param>
    /// <param name="readAt">The timestamp of the reads.</param>
    /// <param name="shardsMin">The fewest shards that are worth a barrier. A caller that reads only once asks a single shard
    /// directly.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>Whether a barrier was awaited, so that a local read which has failed is worth another try.</returns>
    public ValueTask<bool> PassAsync(IEnumerable<ShardRoute> shards, Timestamp readAt, int shardsMin, CancellationToken cancellationToken)
    {
        List<(ShardReplica Replica, string Leader)>? behind = null;
        foreach (ShardRoute route in shards)
        {
            // The read has to ask that shard anyway, and asks the leaders of the others in the same round trip.
            if (findReplica(route.Shard) is null)
                return new(result: false);
            if (FindFollower(route.Shard, readAt) is { } follower)
                (behind ??= []).Add(follower);
        }

        return behind is null || behind.Count < shardsMin || readAt > lastKnown() || !isSupported() ? new(result: false)
            : WaitAsync(behind, readAt, cancellationToken);
    }

    [System.Diagnostics.CodeAnalysis.SuppressMessage("Reliability", "CA2025", Justification = "All promises are awaited together.")]
    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer.Purpose != HandshakePurpose.Link || router.Maps.Current is not { } map)
            return PeerReply.Empty;
        Timestamp readAt = new ShardReader(request.Payload.Span).Timestamp();
        learn(readAt);
        using Deadline deadline = new(s_shardWait, TimeProvider.System, cancellationToken);
        List<Task<ReadPromise?>> promising = [];
        foreach (ShardRoute route in map.Shards)
        {
            if (findReplica(route.Shard) is { IsServing: true } replica && route.Nodes.Contains(request.From, StringComparer.Ordinal))
                promising.Add(replica.Barrier.PromiseAsync(readAt, deadline));
        }

        ReadPromise?[] promises = await Task.WhenAll(promising).ConfigureAwait(false);
        PeerBuffer answer = new();
        foreach (ReadPromise? promise in promises)
            promise?.Write(new ShardWriter(answer));
        return new PeerReply(answer);
    }

    /// <summary>Returns this node's follower of a shard with the leader's node, if the timestamp is not closed there yet.</summary>
    private (ShardReplica Replica, string Leader)? FindFollower(ShardId shard, Timestamp readAt) =>
        findReplica(shard) is { Status.IsLeader: false, Fault: null } replica && replica.ClosedTimestamp < readAt
            && router.GetLeader(shard) is { } leader ? (replica, leader) : null;

    private async ValueTask<bool> WaitAsync(
        List<(ShardReplica Replica, string Leader)> behind, Timestamp readAt, CancellationToken cancellationToken)
    {
        // All leaders are asked now, because the next read may need any of them. This read waits only for the ones that it needs.
        Dictionary<string, Round> rounds = new(StringComparer.Ordinal);
        bool isTrip = false;
        foreach (ShardRoute route in router.Maps.Current!.Shards)
        {
            if (FindFollower(route.Shard, readAt) is (_, { } leader) && !rounds.ContainsKey(leader))
                rounds.Add(leader, JoinOrSend(leader, readAt, ref isTrip));
        }

        using RoundTripCounter.Trip trip = isTrip ? RoundTripCounter.Begin() : default;
        foreach ((ShardReplica replica, string leader) in behind)
        {
            if (!rounds.TryGetValue(leader, out Round round))
                continue;
            ThreadPoolYield back = ThreadPoolYield.After(round.Answer);
            await ((Task)round.Answer).WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await back;
            if (!round.Answer.IsCompleted)
                return false;
            Dictionary<ShardId, ReadPromise>? promises = await round.Answer.ConfigureAwait(false);
            if (replica.ClosedTimestamp < readAt && promises?.GetValueOrDefault(replica.Shard) is { } promise)
            {
                using Deadline deadline = new(s_shardWait, TimeProvider.System, cancellationToken);
                await replica.Barrier.CatchUpAsync(promise, deadline).ConfigureAwait(false);
            }
        }

        return true;
    }

    private Round JoinOrSend(string node, Timestamp readAt, ref bool isTrip)
    {
        LoopCompletion<Dictionary<ShardId, ReadPromise>?> answer;
        Round round;
        lock (_gate)
        {
            if (_newest.TryGetValue(node, out round) && (round.At >= readAt || round.HasJustFailed))
            {
                isTrip |= !round.Answer.IsCompleted;
                return round;
            }

            answer = new();
            _newest[node] = round = new Round(lastKnown(), answer.Task);
        }

        isTrip = true;
        _ = SendAsync(node, round, answer);         // ends with the request's timeout, and never fails
        return round;
    }

    private async Task SendAsync(string node, Round round, LoopCompletion<Dictionary<ShardId, ReadPromise>?> answer)
    {
        Dictionary<ShardId, ReadPromise>? promises = null;
        try
        {
            PeerBuffer request = new();
            new ShardWriter(request).UInt64(round.At.Value);
            using PeerBuffer reply = await network
                .SendAsync(node, PeerService.ReadBarrier, request, PeerPriority.Request, s_answerWait, CancellationToken.None)
                .ConfigureAwait(false);
            promises = Note(reply.Span);
        }
        catch (Exception error) when (error is ShardForgeException or InvalidDataException or ObjectDisposedException)
        {
            lock (_gate)
                _newest[node] = new Round(round.At, answer.Task, Stopwatch.GetTimestamp());
        }
        finally
        {
            answer.Complete(promises);
        }
    }

    // Every follower starts to catch up at once, so that most later reads find their shard ready.
    private Dictionary<ShardId, ReadPromise> Note(ReadOnlySpan<byte> answer)
    {
        Dictionary<ShardId, ReadPromise> promises = [];
        ShardReader reader = new(answer);
        while (!reader.IsAtEnd)
        {
            ReadPromise promise = ReadPromise.Read(ref reader);
            promises[promise.Shard] = promise;
            findReplica(promise.Shard)?.Barrier.Note(promise);
        }

        return promises;
    }

    /// <summary>A barrier at one node. The answer is null if it failed, and <paramref name="FailedAt"/> is then the time of that.</summary>
    private readonly record struct Round(Timestamp At, Task<Dictionary<ShardId, ReadPromise>?> Answer, long? FailedAt = null)
    {
        public bool HasJustFailed => FailedAt is { } failed && Stopwatch.GetElapsedTime(failed) < s_pause;
    }
}
