using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Reads;

namespace ShardForge.Routing;

/// <summary>Reads of shards that this node leads, on the caller's thread: no request, no deadline, no await.</summary>
/// <remarks>Each gives up where something would have to be waited for or is wrong; the caller then asks the <see cref="Router"/>. Safe for
/// concurrent use.</remarks>
internal sealed class LocalReads(IShardMapSource maps, Func<ShardId, ShardReplica?> findReplica)
{
    // Keys of a batch that are sorted out by shard at a time.
    private const int WindowKeys = 256, Taken = -1;

    /// <summary>This node's replica of a shard, if it leads.</summary>
    public ShardReplica? FindLeader(ShardId shard) => findReplica(shard) is { IsServing: true } replica ? replica : null;

    /// <summary>Reads a key as of a timestamp; <see cref="Timestamp.Max"/>: its newest value.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, Timestamp readAt, out byte[]? value)
    {
        value = null;
        return maps.Current?.Find(key) is { } route && findReplica(route.Shard) is { } replica
            && replica.TryGetNow(key, route.Epoch, readAt, out value);
    }

    /// <summary>The same of a key that is seldom written.</summary>
    public bool TryGet(KnownVersion known, Timestamp readAt, out byte[]? value)
    {
        value = null;
        return maps.Current?.Find(known.Key) is { } route && findReplica(route.Shard) is { } replica
            && replica.TryGetNow(known, route.Epoch, readAt, out value);
    }

    /// <summary>Reads the keys of a batch, those of each shard together. What is not known here and now stays unknown.</summary>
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

    /// <summary>Locks a key and reads it; null: the request has to be sent.</summary>
    public ShardResponse? TryLock(PessimisticLockRequest request) =>
        maps.Current?.Find(request.Key.Span) is { } route ? findReplica(route.Shard)?.TryLockNow(request, route.Epoch) : null;

    /// <summary>The first entries of a range, merged over its shards, of which none reads more than is needed.</summary>
    /// <returns>False: not here, or not now; what the page has got does not count.</returns>
    public bool TryScan(PlacedRange range, Timestamp readAt, bool reverse, IScanResult page, int bytesMax, out bool hasMore)
    {
        hasMore = false;
        if (maps.Current is not { } map)
            return false;
        List<RangeReader> readers = [];
        try
        {
            foreach (ShardRoute route in map.FindAll(range.SlotsBy(map.PartitionRule)))
            {
                if (findReplica(route.Shard) is not { } replica
                    || !replica.TryOpenRange(range, route.Epoch, readAt, reverse, out RangeReader? reader))
                {
                    return false;
                }

                if (reader is not null)
                    readers.Add(reader);
            }

            hasMore = Merge(new ReaderOrder(readers, range.Keys, reverse), range, page, bytesMax);
            return true;
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return false;        // a request meets it again, and tells
        }
        finally
        {
            foreach (RangeReader reader in readers)
                reader.Dispose();
        }
    }

    // No branch depends on a key's shard, which nobody could foresee.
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

    /// <returns>Whether there may be more.</returns>
    private static bool Merge(ReaderOrder order, PlacedRange range, IScanResult page, long bytesLeft)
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
