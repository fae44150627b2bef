using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>
/// Bounded-staleness (follower) reads: chooses a timestamp that this node's replicas have closed (R13), so that they can answer without a
/// round trip.
/// </summary>
/// <remarks>
/// <code>
/// closed at C on all replicas it needs ── how old? ─┬─ within the bound ─────► read here at C
///                                                   └─ older, or not known ─► read at the leaders, now;
///                                                                             the replicas ask for a later C meanwhile
/// </code>
/// <para>The age of C is measured on this machine's lease clock alone (R03). A timestamp r that was requested at local time s is above
/// every write acknowledged before s (R02, R06). If r is at or below C, a read at C sees all those writes, so it is no staler than the time
/// elapsed since s.</para>
/// <para>While such reads arrive, the node asks the leaders for a later C about three times per staleness bound, with at most one request
/// in flight per shard. Thread-safe.</para>
/// </remarks>
internal sealed class BoundedStalenessReads(Router router, NearestReadSettings settings)
{
    /// <summary>The largest staleness bound that a caller may request, which is well within the history window.</summary>
    public static readonly TimeSpan StalenessMax = TimeSpan.FromMinutes(5);

    private const int MomentsMax = 64, AsksInBound = 3;
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(5);

    private readonly LeaseClock _clock = new();
    private readonly Lock _gate = new();
    private readonly Queue<(Timestamp Timestamp, long Moment)> _moments = new();     // ascending
    private readonly ConcurrentDictionary<ShardId, long> _asked = new();
    private readonly ConcurrentDictionary<ShardId, bool> _asking = new();

    /// <summary>Returns the timestamp to read at locally, or null if the read must go to the leaders.</summary>
    /// <param name="shards">The shards that the read needs.</param>
    /// <param name="bound">The largest acceptable staleness.</param>
    public Timestamp? TryChoose(IReadOnlyList<ShardRoute> shards, TimeSpan bound)
    {
        Timestamp closed = Timestamp.Max, limit = default;
        foreach (ShardRoute shard in shards)
        {
            if (settings.Replicas.Find(shard.Shard) is not { } replica)
                return null;
            closed = Timestamp.Earlier(closed, replica.ClosedTimestamp);
            limit = Timestamp.Later(limit, replica.HistoryLimit);
        }

        TimeSpan? age = shards.Count == 0 ? null : AgeOf(closed);
        if (age is null || age > bound / AsksInBound)
        {
            foreach (ShardRoute shard in shards)
                AskLater(shard.Shard);
        }

        return age <= bound && closed >= limit ? closed : null;
    }

    private TimeSpan? AgeOf(Timestamp closed)
    {
        long? moment = null;
        lock (_gate)
        {
            foreach ((Timestamp timestamp, long asked) in _moments)
            {
                if (timestamp > closed)
                    break;
                moment = asked;
            }
        }

        return moment is { } since ? _clock.GetElapsedTime(since) : null;
    }

    private void Note(Timestamp timestamp, long moment)
    {
        lock (_gate)
        {
            // A timestamp that arrives after a higher one adds no information.
            if (_moments.Count > 0 && _moments.Last().Timestamp >= timestamp)
                return;
            if (_moments.Count == MomentsMax)
                _moments.Dequeue();
            _moments.Enqueue((timestamp, moment));
        }
    }

    private void AskLater(ShardId shard)
    {
        long now = _clock.GetTimestamp();
        if (_asked.TryGetValue(shard, out long before) && _clock.GetElapsedTime(before, now) < s_pause)
            return;
        if (!_asking.TryAdd(shard, true))
            return;
        _asked[shard] = now;
        settings.Track(AskAsync(shard));
    }

    private async Task AskAsync(ShardId shard)
    {
        try
        {
            using Deadline deadline = settings.StartBackground();
            long moment = _clock.GetTimestamp();
            Timestamp fresh = await settings.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
            Note(fresh, moment);
            TransactionRequest request =
                new() { Question = TransactionRequestKind.Close, Transaction = default, Keys = [], Timestamp = fresh };
            ShardResponse response = await router.ReadAsync(request, (_, map) => map.Find(shard), deadline).ConfigureAwait(false);
            settings.Replicas.Find(shard)?.NoteClosed(response);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // The next read asks again. Until a request succeeds, reads go to the leader.
            return;
        }
        finally
        {
            _asking.TryRemove(shard, out _);
        }
    }
}

/// <summary>The dependencies of <see cref="BoundedStalenessReads"/>.</summary>
internal sealed record NearestReadSettings
{
    public required ILocalReplicas Replicas { get; init; }

    public required ITimestampSource Timestamps { get; init; }

    /// <summary>Starts the deadline of a background request.</summary>
    public required Func<Deadline> StartBackground { get; init; }

    /// <summary>Registers a background task, so that the node can await it.</summary>
    public required Action<Task> Track { get; init; }
}
