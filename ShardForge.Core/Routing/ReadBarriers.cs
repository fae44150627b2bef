using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;

namespace ShardForge.Routing;

/// <summary>Read barriers (R80): one request to each other node, after which this node's followers serve the reads of a snapshot.</summary>
/// <remarks><code>
/// request   | timestamp 8 | slots 4, unless all are meant |
/// answer    | a ReadPromise for each shard of the slots that the answering node leads and the asking node has a replica of |
///
/// request   | zero 8 | slots 4 | version of the known lock leases 8 | waits 1 |          to the oracle's node (R125)
/// answer    | new timestamp 8 | the promises for it |                                    or nothing, if it is refused
/// </code>
/// A barrier is only an offer. A shard that is missing from the answer, or whose local replica lags, is read at its leader. A promise holds
/// for ever, so a reader may join any barrier at or above its timestamp, even one that was sent before it arrived. Thread-safe.
/// </remarks>
/// <param name="router">Knows the shard map and the leaders.</param>
/// <param name="network">The links to the other nodes.</param>
/// <param name="findReplica">Finds this node's replica of a shard.</param>
/// <param name="metadata">Knows the timestamps and the oracle.</param>
internal sealed class ReadBarriers(
    Router router, PeerNetwork network, Func<ShardId, ShardReplica?> findReplica, MetadataService metadata)
    : IPeerRequestHandler
{
    // How long a leader waits for writes in flight, and a follower for its apply loop. A read may not even need those writes.
    private static readonly TimeSpan s_shardWait = TimeSpan.FromMilliseconds(25);

    // How long a node has to answer, and how long it is left out of barriers after it has not.
    private static readonly TimeSpan s_answerWait = TimeSpan.FromMilliseconds(500), s_pause = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private readonly Dictionary<(string Node, SlotRange Slots), Round> _newest = [];
    private readonly ConcurrentDictionary<string, long> _failedAt = new(StringComparer.Ordinal);

    /// <summary>Prepares this node's followers of some shards for reads at a timestamp. It never fails, and may achieve nothing.</summary>
    /// <param name="shards">The shards that the caller is about to read.</param>
    /// <param name="readAt">The timestamp of the reads.</param>
    /// <param name="shardsMin">The fewest shards that are worth a barrier. A caller that reads only once asks a single shard
    /// directly.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>Whether a barrier was awaited, so that a local read which has failed is worth another try.</returns>
    public ValueTask<bool> PassAsync(IEnumerable<ShardRoute> shards, Timestamp readAt, int shardsMin, CancellationToken cancellationToken)
        => PassAsync(shards, SlotRange.All, readAt, shardsMin, cancellationToken);

    /// <summary>Passes a barrier for a caller whose later reads stay within some slots, so that no other leaders are asked.</summary>
    public ValueTask<bool> PassAsync(
        IEnumerable<ShardRoute> shards, SlotRange slots, Timestamp readAt, int shardsMin, CancellationToken cancellationToken)
    {
        List<(ShardReplica Replica, string Leader)>? behind = null;
        foreach (ShardRoute route in shards)
        {
            // The read has to ask that shard anyway, and asks the leaders of the others in the same round trip.
            if (findReplica(route.Shard) is null)
                return new(result: false);
            if (FindFollower(route.Shard, readAt) is not { } follower)
                continue;
            (behind ??= []).Add(follower);
            if (route.Slots.First > slots.Last || route.Slots.Last < slots.First)
                slots = SlotRange.All;
        }

        return behind is null || behind.Count < shardsMin || readAt > metadata.Timestamps.LastKnown
            ? new(result: false) : WaitAsync(behind, slots, readAt, cancellationToken);
    }

    /// <summary>Gets a new timestamp and passes its barrier with one request, if the oracle's node leads all the slots (R125).</summary>
    /// <returns>The timestamp, or zero if the caller has to ask the oracle in the usual way.</returns>
    public ValueTask<Timestamp> TryTakeSnapshotAsync(ReadIntent intent, CancellationToken cancellationToken) =>
        FindSnapshotNode(intent.Slots) is { } node ? TakeSnapshotAsync(node, intent, cancellationToken) : default;

    /// <summary>Returns the other node that has the oracle and leads all the slots, if this node follows them all, or null.</summary>
    private string? FindSnapshotNode(SlotRange slots)
    {
        if (router.Maps.Current is not { } map || metadata.OracleNode is not { } node || HasJustFailed(node))
            return null;
        foreach (ShardRoute route in map.FindAll(slots))
        {
            if (FindFollower(route.Shard, Timestamp.Max)?.Leader != node)
                return null;
        }

        return node;
    }

    [System.Diagnostics.CodeAnalysis.SuppressMessage("Reliability", "CA2025", Justification = "All promises are awaited.")]
    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer.Purpose != HandshakePurpose.Link || router.Maps.Current is not { } map)
            return PeerReply.Empty;
        ShardReader reader = new(request.Payload.Span);
        Timestamp readAt = reader.Timestamp();
        SlotRange slots = reader.IsAtEnd ? SlotRange.All : reader.Slots();
        bool takesTimestamp = readAt.IsZero && !reader.IsAtEnd, waits = true;
        if (takesTimestamp)
        {
            // A node learns of changed lock leases from the oracle's own answer, so it is sent there (R101).
            readAt = metadata.Timestamps.NextAtOnce();
            if (readAt.IsZero || reader.UInt64() != metadata.Timestamps.Leases.Version)
                return PeerReply.Empty;
            waits = reader.Byte() != 0;
        }

        metadata.Learn(readAt);
        using Deadline deadline = new(s_shardWait, TimeProvider.System, cancellationToken);
        List<Task<ReadPromise?>> promising = [];
        foreach (ShardRoute route in map.FindAll(slots))
        {
            if (findReplica(route.Shard) is { IsServing: true } replica && route.Nodes.Contains(request.From, StringComparer.Ordinal))
                promising.Add(replica.Barrier.PromiseAsync(readAt, deadline, waits));
        }

        ReadPromise?[] promises = await Task.WhenAll(promising).ConfigureAwait(false);
        PeerBuffer answer = new();
        if (takesTimestamp)
            new ShardWriter(answer).UInt64(readAt.Value);
        foreach (ReadPromise? promise in promises)
            promise?.Write(new ShardWriter(answer));
        return new PeerReply(answer);
    }

    private static bool IsFailure(Exception error) => error is ShardForgeException or InvalidDataException or ObjectDisposedException;

    private bool HasJustFailed(string node) => _failedAt.TryGetValue(node, out long failed) && Stopwatch.GetElapsedTime(failed) < s_pause;

    private async ValueTask<Timestamp> TakeSnapshotAsync(string node, ReadIntent intent, CancellationToken cancellationToken)
    {
        PeerBuffer request = new();
        ShardWriter writer = new(request);
        writer.UInt64(0);
        writer.Slots(intent.Slots);
        writer.UInt64(metadata.Timestamps.Leases.Version);
        writer.Byte(intent.NeedsBarrier ? (byte)1 : (byte)0);
        Timestamp snapshot;
        Dictionary<ShardId, ReadPromise> promises;
        try
        {
            using RoundTripCounter.Trip trip = RoundTripCounter.Begin();
            using PeerBuffer reply = await network
                .SendAsync(node, PeerService.ReadBarrier, request, PeerPriority.Request, s_answerWait, cancellationToken)
                .ConfigureAwait(false);
            if (reply.Span.IsEmpty)
                return default;
            metadata.Learn(snapshot = new ShardReader(reply.Span).Timestamp());
            promises = Note(reply.Span[sizeof(ulong)..]);
        }
        catch (Exception error) when (IsFailure(error))
        {
            _failedAt[node] = Stopwatch.GetTimestamp();
            return default;
        }

        foreach ((ShardId shard, ReadPromise promise) in promises)
        {
            if (findReplica(shard) is { } replica && replica.ClosedTimestamp < snapshot)
                await CatchUpAsync(replica, promise, cancellationToken).ConfigureAwait(false);
        }

        return snapshot;
    }

    private static async ValueTask CatchUpAsync(ShardReplica replica, ReadPromise promise, CancellationToken cancellationToken)
    {
        using Deadline deadline = new(s_shardWait, TimeProvider.System, cancellationToken);
        await replica.Barrier.CatchUpAsync(promise, deadline).ConfigureAwait(false);
    }

    /// <summary>Returns this node's follower of a shard with the leader's node, if the timestamp is not closed there yet.</summary>
    private (ShardReplica Replica, string Leader)? FindFollower(ShardId shard, Timestamp readAt) =>
        findReplica(shard) is { Status.IsLeader: false, Fault: null } replica && replica.ClosedTimestamp < readAt
            && router.GetLeader(shard) is { } leader ? (replica, leader) : null;

    private async ValueTask<bool> WaitAsync(
        List<(ShardReplica Replica, string Leader)> behind, SlotRange slots, Timestamp readAt, CancellationToken cancellationToken)
    {
        // All leaders of the slots are asked now, because the next read may need any. This read waits only for the ones that it needs.
        Dictionary<string, Round> rounds = new(StringComparer.Ordinal);
        bool isTrip = false;
        foreach (ShardRoute route in router.Maps.Current!.FindAll(slots))
        {
            if (FindFollower(route.Shard, readAt) is (_, { } leader) && !rounds.ContainsKey(leader) && !HasJustFailed(leader))
                rounds.Add(leader, JoinOrSend(leader, slots, readAt, ref isTrip));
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
                await CatchUpAsync(replica, promise, cancellationToken).ConfigureAwait(false);
        }

        return true;
    }

    private Round JoinOrSend(string node, SlotRange slots, Timestamp readAt, ref bool isTrip)
    {
        LoopCompletion<Dictionary<ShardId, ReadPromise>?> answer;
        Round round;
        lock (_gate)
        {
            if (_newest.TryGetValue((node, slots), out round) && round.At >= readAt)
            {
                isTrip |= !round.Answer.IsCompleted;
                return round;
            }

            answer = new();
            _newest[(node, slots)] = round = new Round(metadata.Timestamps.LastKnown, answer.Task);
        }

        isTrip = true;
        _ = SendAsync(node, slots, round, answer);         // ends with the request's timeout, and never fails
        return round;
    }

    private async Task SendAsync(string node, SlotRange slots, Round round, LoopCompletion<Dictionary<ShardId, ReadPromise>?> answer)
    {
        Dictionary<ShardId, ReadPromise>? promises = null;
        try
        {
            PeerBuffer request = new();
            new ShardWriter(request).UInt64(round.At.Value);
            if (slots != SlotRange.All)
                new ShardWriter(request).Slots(slots);
            using PeerBuffer reply = await network
                .SendAsync(node, PeerService.ReadBarrier, request, PeerPriority.Request, s_answerWait, CancellationToken.None)
                .ConfigureAwait(false);
            promises = Note(reply.Span);
        }
        catch (Exception error) when (IsFailure(error))
        {
            _failedAt[node] = Stopwatch.GetTimestamp();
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

    /// <summary>A barrier at one node. The answer is null if it failed.</summary>
    private readonly record struct Round(Timestamp At, Task<Dictionary<ShardId, ReadPromise>?> Answer);
}
