using ShardForge.Replication;
using ShardForge.Replication.Reads;

namespace ShardForge.Routing;

/// <summary>Reads of shards that this node leads, on the caller's thread: no request, no deadline, no await.</summary>
/// <remarks>Each gives up where something would have to be waited for or is wrong; the caller then asks the <see cref="Router"/>. Safe for
/// concurrent use.</remarks>
internal sealed class LocalReads(IShardMapSource maps, Func<ShardId, ShardReplica?> findReplica)
{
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

    /// <summary>See <see cref="PointReads.Peek"/>; null: absent, or not known here and now.</summary>
    public byte[]? Peek(ReadOnlySpan<byte> key, Timestamp readAt) =>
        maps.Current?.Find(key) is { } route ? findReplica(route.Shard)?.Peek(key, route.Epoch, readAt) : null;

    /// <summary>Locks a key and reads it; null: the request has to be sent.</summary>
    public ShardResponse? TryLock(PessimisticLockRequest request) =>
        maps.Current?.Find(request.Key.Span) is { } route ? findReplica(route.Shard)?.TryLockNow(request, route.Epoch) : null;

    /// <summary>The first entries of a range, merged over its shards, of which none reads more than is needed.</summary>
    /// <returns>Null: not here, or not now.</returns>
    public List<KeyValuePair<byte[], byte[]>>? TryScan(
        PlacedRange range, Timestamp readAt, bool reverse, int entriesMax, int bytesMax, out bool hasMore)
    {
        hasMore = false;
        if (maps.Current is not { } map)
            return null;
        List<RangeReader> readers = [];
        try
        {
            SlotRange slots = range.SlotsBy(map.PartitionRule);
            ulong prefixHash = range.Prefixes is { } prefixes ? KeyComparer.Hash(prefixes.PrefixOf(range.Keys.Start.Span)) : 0;
            ReadOnlySpan<ShardRoute> routes = map.FindAll(slots);

            // Each shard's filter costs a miss of the processor's cache: they come side by side.
            for (int i = 0; i < routes.Length && range.Prefixes is not null; i++)
                findReplica(routes[i].Shard)?.PrefetchRange(range.Prefixes, prefixHash);
            foreach (ShardRoute route in routes)
            {
                if (findReplica(route.Shard) is not { } replica
                    || !replica.TryOpenRange(range, prefixHash, route.Epoch, readAt, reverse, out RangeReader? reader))
                {
                    return null;
                }

                if (reader is not null)
                    readers.Add(reader);
            }

            return Merge(new ReaderOrder(readers, range.Keys, reverse), range, entriesMax, bytesMax, out hasMore);
        }
        catch (Exception error) when (error is InvalidDataException or CorruptionException or IOException)
        {
            return null;        // a request meets it again, and tells
        }
        finally
        {
            foreach (RangeReader reader in readers)
                reader.Dispose();
        }
    }

    private static List<KeyValuePair<byte[], byte[]>> Merge(
        ReaderOrder order, PlacedRange range, int entriesMax, long bytesLeft, out bool hasMore)
    {
        List<KeyValuePair<byte[], byte[]>> entries = [];
        for (; order.First is { } first; order.MoveNext())
        {
            if (range.IsWanted(first.Key))
            {
                KeyValuePair<byte[], byte[]> entry = new(first.Key.ToArray(), first.Value.ToArray());
                entries.Add(entry);
                bytesLeft -= entry.Key.Length + entry.Value.Length;
                if (entries.Count >= entriesMax || bytesLeft <= 0)
                    break;
            }
        }

        hasMore = order.First is not null;
        return entries;
    }
}
