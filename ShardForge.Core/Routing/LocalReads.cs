using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Routing;

/// <summary>
/// The fast path for reads of shards that this node leads, or whose local replica has closed the timestamp (R13). Reads run synchronously,
/// without a request object or a deadline.
/// </summary>
/// <remarks>
/// A method gives up if it would have to wait or meets an error; the caller then uses the <see cref="Router"/>. Thread-safe.
/// </remarks>
internal sealed class LocalReads(IShardMapSource maps, Func<ShardId, ShardReplica?> findReplica)
{
    // A batch is grouped by shard in windows of this many keys.
    private const int WindowKeys = 256, Taken = -1;

    private static readonly TimeSpan s_writeWait = TimeSpan.FromMilliseconds(25);

    /// <summary>Returns this node's replica of a shard if it is the serving leader, and null otherwise.</summary>
    public ShardReplica? FindLeader(ShardId shard) => findReplica(shard) is { IsServing: true } replica ? replica : null;

    /// <summary>Returns whether a range is partly in a shard of which this node has no replica.</summary>
    public bool LacksReplicaOf(PlacedRange range) =>
        maps.Current is { } map && map.FindAll(range.SlotsBy(map.PartitionRule)).Any(route => findReplica(route.Shard) is null);

    /// <summary>
    /// Reads a key at a timestamp, or its newest value for <see cref="Timestamp.Max"/>. Returns false if the router is needed.
    /// </summary>
    public bool TryGet(ReadOnlySpan<byte> key, Timestamp readAt, out byte[]? value)
    {
        value = null;
        return maps.Current?.Find(key) is { } route && findReplica(route.Shard) is { } replica
            && replica.TryGetNow(key, route.Epoch, readAt, out value);
    }

    /// <summary>
    /// Reads a rarely written key, reusing its cached version if that is still current. Returns false if the router is needed.
    /// </summary>
    public bool TryGet(KnownVersion known, Timestamp readAt, out byte[]? value)
    {
        value = null;
        return maps.Current?.Find(known.Key) is { } route && findReplica(route.Shard) is { } replica
            && replica.TryGetNow(known, route.Epoch, readAt, out value);
    }

    /// <inheritdoc cref="PointReads.TryGetBeside"/>
    public bool TryGetBeside(ReadOnlySpan<byte> key, OperationId own, out byte[]? value)
    {
        value = null;
        return maps.Current?.Find(key) is { } route && findReplica(route.Shard) is { } replica
            && replica.TryGetBeside(key, route.Epoch, own, out value);
    }

    /// <summary>Guesses whether a key has no value. The local replica may lag, and without one the guess is yes.</summary>
    /// <param name="key">The key.</param>
    /// <param name="since">If the guess is wrong, the key has a version above this timestamp. It is never zero.</param>
    public bool SeemsAbsent(ReadOnlySpan<byte> key, out Timestamp since)
    {
        since = new Timestamp(1);
        if (maps.Current?.Find(key) is not { } route || findReplica(route.Shard) is not { } replica)
            return true;
        return TryPeek(replica, route, key, out VersionRead version, out since) && version.Value is null;
    }

    /// <summary>Reads the newest version that a local follower has. Any later version is above <paramref name="since"/>.</summary>
    public bool TryPeekAtFollower(ReadOnlySpan<byte> key, out VersionRead version, out Timestamp since)
    {
        (version, since) = (default, default);
        return maps.Current?.Find(key) is { } route && findReplica(route.Shard) is { IsServing: false } replica
            && TryPeek(replica, route, key, out version, out since) && version.Header.Expiry.IsZero;
    }

    private static bool TryPeek(
        ShardReplica replica, ShardRoute route, ReadOnlySpan<byte> key, out VersionRead version, out Timestamp since)
    {
        Timestamp closed = replica.ClosedTimestamp is var at && at > replica.HistoryLimit ? at : new Timestamp(1);
        bool isRead = replica.TryPeek(key, route.Epoch, out version);
        since = Timestamp.Later(closed, version.Timestamp);
        return isRead;
    }

    /// <summary>Reads the keys of a batch, shard by shard. Keys that cannot be read locally without waiting stay unknown.</summary>
    [SkipLocalsInit]
    public void Read(ReadBatch batch, Timestamp readAt)
    {
        if (maps.Current is not { } map)
            return;
        Span<int> shardOfKey = stackalloc int[WindowKeys], places = stackalloc int[WindowKeys];
        for (int first = 0; first < batch.Count; first += WindowKeys)
        {
            Span<int> shards = shardOfKey[..Math.Min(WindowKeys, batch.Count - first)];
            for (int i = 0; i < shards.Length; i++)
                shards[i] = map.IndexOf(batch.KeyAt(first + i));
            for (int i = 0; i < shards.Length; i++)
            {
                if (shards[i] == Taken)
                    continue;
                ShardRoute route = map.Shards[shards[i]];
                int count = TakeAllOfFirst(shards[i..], first + i, places);
                findReplica(route.Shard)?.ReadNow(batch, places[..count], route.Epoch, readAt);
            }
        }
    }

    /// <summary>Takes a pessimistic lock on a key and reads it. Returns null if the request has to go through the router.</summary>
    public ShardResponse? TryLock(PessimisticLockRequest request) =>
        maps.Current?.Find(request.Key.Span) is { } route ? findReplica(route.Shard)?.TryLockNow(request, route.Epoch) : null;

    /// <summary>Reads the first page of a range by merging its shards lazily, so that none reads more entries than needed.</summary>
    /// <returns>False if the scan cannot run locally without waiting. The caller must then discard the page.</returns>
    public bool TryScan(PlacedRange range, Timestamp readAt, bool reverse, IScanResult page, int bytesMax, out bool hasMore)
    {
        hasMore = false;
        if (maps.Current is not { } map)
            return false;

        // Opening a reader costs a seek, which is wasted if a later shard turns out not to be ready.
        foreach (ShardRoute route in map.FindAll(range.SlotsBy(map.PartitionRule)))
        {
            if (findReplica(route.Shard) is not { } replica
                || !(replica.ClosedTimestamp >= readAt || (replica.IsServing && replica.FindWritesIn(range.Keys, readAt).IsCompleted)))
            {
                return false;
            }
        }

        List<RangeReader> readers = [];
        using ColdWaits.Scope scope = ColdWaits.Refuse();
        try
        {
            foreach (ShardRoute route in map.FindAll(range.SlotsBy(map.PartitionRule)))
            {
                if (findReplica(route.Shard) is not { } replica
                    || !replica.TryOpenRange(range, route.Epoch, readAt, reverse, out RangeReader? reader, page.PassesCacheBy))
                {
                    return false;
                }

                if (reader is not null)
                    readers.Add(reader);
            }

            hasMore = Merge(new RangeReaderHeap(readers, range.Keys, reverse), range, page, bytesMax);
            return true;
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return false;        // the routed request meets the error again and reports it
        }
        finally
        {
            foreach (RangeReader reader in readers)
                reader.Dispose();
        }
    }

    /// <summary>Waits briefly for the commits in a range at this node's leaders, which is cheaper than a request to every shard.</summary>
    /// <returns>Whether there were any and they have ended, so that a scan which has failed is worth another try.</returns>
    public async ValueTask<bool> TryAwaitWritesAsync(PlacedRange range, Timestamp readAt, CancellationToken cancellationToken)
    {
        Task[] writes = maps.Current is not { } map ? [] : [.. map.FindAll(range.SlotsBy(map.PartitionRule))
            .Select(route => findReplica(route.Shard)).OfType<ShardReplica>()
            .Select(replica => replica.FindWritesIn(range.Keys, readAt)).Where(static write => !write.IsCompleted)];
        if (writes.Length == 0)
            return false;
        Task all = Task.WhenAll(writes);
        await all.WaitAsync(s_writeWait, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return all.IsCompletedSuccessfully;
    }

    /// <summary>Reads many short ranges of a table or index with one cursor for each shard. They are sorted by their starts.</summary>
    /// <returns>False if they cannot be read locally without waiting. The caller must then discard the result.</returns>
    public bool TryScan(ReadOnlySpan<PlacedRange> ranges, Timestamp readAt, IRangesResult result)
    {
        if (maps.Current is not { } map)
            return false;
        try
        {
            List<int> own = [];
            foreach (ShardRoute route in map.Shards)
            {
                own.Clear();
                ReadOnlyMemory<byte> end = default;
                for (int i = 0; i < ranges.Length; i++)
                {
                    SlotRange slots = ranges[i].SlotsBy(map.PartitionRule);
                    if (slots.First > route.Slots.Last || slots.Last < route.Slots.First || !result.Wants(i))
                        continue;
                    own.Add(i);
                    end = ranges[i].Keys.End.Span.SequenceCompareTo(end.Span) > 0 ? ranges[i].Keys.End : end;
                }

                if (own.Count == 0)
                    continue;
                KeyRange all = KeyRange.Between(ranges[own[0]].Keys.Start, end);
                if (findReplica(route.Shard) is not { } replica
                    || !replica.TryOpenRange(all, route.Epoch, readAt, reverse: false, out RangeReader? reader))
                {
                    return false;
                }

                using (reader)
                    ReadRanges(reader, ranges, own, result);
            }

            return true;
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return false;        // the routed request meets the error again and reports it
        }
    }

    private static void ReadRanges(RangeReader? reader, ReadOnlySpan<PlacedRange> ranges, List<int> own, IRangesResult result)
    {
        if (reader is null)
            return;

        // The reader has passed only entries below this key. If a range starts there or later, and not after the reader, it needs no seek.
        ReadOnlySpan<byte> passed = [];
        bool any = true;
        foreach (int i in own)
        {
            ReadOnlySpan<byte> start = ranges[i].Keys.Start.Span, end = ranges[i].Keys.End.Span;
            if (start.SequenceCompareTo(passed) < 0 || (any && reader.Key.SequenceCompareTo(start) < 0))
                any = reader.Seek(start);
            for (; any && reader.Key.SequenceCompareTo(end) < 0 && result.Wants(i); any = reader.MoveNext())
            {
                if (ranges[i].IsWanted(reader.Key))
                    result.Add(i, reader.Key, reader.Value);
            }

            passed = end;
        }
    }

    // Collects the keys in the first key's shard. The loop is branch-free, because the CPU cannot predict a hashed key's shard.
    private static int TakeAllOfFirst(Span<int> shards, int firstPlace, Span<int> places)
    {
        int shard = shards[0], count = 0;
        for (int i = 0; i < shards.Length; i++)
        {
            int isOfIt = shards[i] == shard ? 1 : 0;
            places[count] = firstPlace + i;
            count += isOfIt;
            shards[i] |= Taken * isOfIt;
        }

        return count;
    }

    /// <returns>Whether more entries may follow.</returns>
    private static bool Merge(RangeReaderHeap order, PlacedRange range, IScanResult page, long bytesLeft)
    {
        for (; order.First is { } first; order.MoveNext())
        {
            ReadOnlySpan<byte> key = first.Key, value = first.Value;
            if (!range.IsWanted(key))
                continue;
            page.Add(key, value);
            if (page.IsFull || (bytesLeft -= key.Length + value.Length) <= 0)
                return true;
        }

        return false;
    }
}
