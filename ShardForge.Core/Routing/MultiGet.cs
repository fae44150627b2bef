using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;

namespace ShardForge.Routing;

/// <summary>
/// Reads many keys at one timestamp. The keys are grouped by shard, and the shards are read in parallel, a page at a time.
/// </summary>
/// <remarks>
/// A leader answers for the leading keys that fit into a page and belong to its shard. The rest is requested again under the current shard
/// map, so a concurrent split costs extra requests but never gives a wrong answer.
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Reliability", "CA2025",
    Justification = "All requests are awaited before their deadline goes.")]
internal static class MultiGet
{
    private const int RequestKeysMax = 1_024;

    /// <param name="router">The node's router.</param>
    /// <param name="keys">The keys, in any order and with duplicates allowed. They must not change until the task ends.</param>
    /// <param name="readAt">The read timestamp.</param>
    /// <param name="pageBytesMax">The limit on value bytes in one response. A single value may exceed it.</param>
    /// <param name="passesBarrier">Whether a read of several shards begins with a read barrier (R80). A local follower whose closed
    /// timestamp covers the read answers in any case.</param>
    /// <param name="deadline">The deadline of the call.</param>
    /// <param name="expiring">If not null, receives all keys of every response in which some value has an expiry.</param>
    /// <param name="staged">See <see cref="ReadRequest.Staged"/>.</param>
    /// <returns>The values in the order of the keys, with null for an absent key.</returns>
    public static async ValueTask<byte[]?[]> RunAsync(Router router, IReadOnlyList<ReadOnlyMemory<byte>> keys, Timestamp readAt,
        int pageBytesMax, bool passesBarrier, Deadline deadline, HashSet<byte[]>? expiring = null,
        StagedUpTo? staged = null)
    {
        byte[]?[] values = new byte[]?[keys.Count];
        ShardMap map;
        try
        {
            map = await router.GetMapAsync(deadline).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException($"No shard map within {deadline.Limit.TotalSeconds:0.###} s.{router.Problems}", error);
        }

        Dictionary<ShardId, List<int>> places = [];
        for (int i = 0; i < keys.Count; i++)
        {
            ShardId shard = map.Find(keys[i].Span).Shard;
            if (!places.TryGetValue(shard, out List<int>? group))
                places.Add(shard, group = []);
            group.Add(i);
        }

        if (passesBarrier && places.Count > 1 && router.Barriers is { } barriers)
        {
            await barriers.PassAsync(map.Shards.Where(route => places.ContainsKey(route.Shard)), readAt, shardsMin: 2, deadline.Token)
                .ConfigureAwait(false);
        }

        List<Task> reading = [];
        foreach (List<int> group in places.Values)
            reading.Add(ReadGroupAsync(router, keys, group, values, readAt, pageBytesMax, deadline, expiring, staged));
        await Task.WhenAll(reading).ConfigureAwait(false);
        return values;
    }

    private static async Task ReadGroupAsync(
        Router router, IReadOnlyList<ReadOnlyMemory<byte>> keys, List<int> places, byte[]?[] values, Timestamp readAt, int pageBytesMax,
        Deadline deadline, HashSet<byte[]>? expiring, StagedUpTo? staged)
    {
        ReadOnlyMemory<byte>[] own = new ReadOnlyMemory<byte>[places.Count];
        for (int i = 0; i < own.Length; i++)
            own[i] = keys[places[i]];
        byte[]?[] page = new byte[]?[Math.Min(own.Length, RequestKeysMax)];
        int at = 0;
        while (at < own.Length)
        {
            int wanted = Math.Min(own.Length - at, RequestKeysMax);
            GetManyRequest request = new()
            {
                Keys = new ArraySegment<ReadOnlyMemory<byte>>(own, at, wanted),
                ReadAt = readAt,
                BytesMax = pageBytesMax,
                Staged = staged,
            };
            ShardResponse response = await router.ReadAsync(
                request, static (request, map) => map.Find(request.Keys[0].Span), deadline, fromNearest: true).ConfigureAwait(false);
            int count = ValuePage.Read(response.Value, page.AsSpan(0, wanted));
            for (int i = 0; i < count; i++)
                values[places[at + i]] = page[i];
            if (response.HasMore && expiring is not null)
            {
                // The shards are read in parallel.
                lock (expiring)
                {
                    for (int i = 0; i < count; i++)
                        expiring.Add(own[at + i].ToArray());
                }
            }

            at += count;
        }
    }
}
