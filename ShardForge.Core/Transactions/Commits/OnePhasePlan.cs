using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Writes;
using ShardForge.Routing;

namespace ShardForge.Transactions.Commits;

/// <summary>Groups a commit's writes and reads by shard, into the parts of a <see cref="OnePhaseWrite"/>.</summary>
internal static class OnePhasePlan
{
    /// <returns>The parts in slot order, or null if a shard has a replica elsewhere or the commit is too large for one log batch.</returns>
    public static OnePhasePart[]? TryCreate(CommitSpec spec, ShardMap map, Func<ShardId, ShardReplica?> findReplica)
    {
        int bytesMax = findReplica(map.Find(spec.Writes.KeyAt(0)).Shard)?.Joint.BytesMax ?? 0;
        if (bytesMax == 0 || Group(spec, map, bytesMax) is not { } shares || (shares.Count > 1 && spec.ReadSince.Length > 0))
            return null;
        OnePhasePart[] parts = new OnePhasePart[shares.Count];
        for (int i = 0; i < parts.Length; i++)
        {
            Share share = shares[i];
            ShardRoute route = map.Shards[share.Shard];
            IReadOnlyList<ReadOnlyMemory<byte>>? read = spec.Fence is { } fence ? fence(route.Slots) : share.ReadKeys ?? [];
            if (read is null || findReplica(route.Shard)?.Joint is not { BytesMax: > 0 } shard)
                return null;
            WriteRequest request = new()
            {
                Id = spec.Id,
                Age = spec.Age,
                KnownTimestamp = spec.Known,
                MayUseReserve = spec.MayUseReserve,
                Start = spec.Start,
                Writes = share.Written.Writes,
                LockedAt = share.Written.LockedAt,
                LockLease = spec.LockLease,
                ReadKeys = read,
                ReadSince = spec.ReadSince,
                ReadRanges = (IReadOnlyList<KeyRange>?)share.ReadRanges ?? [],
            };
            if (findReplica(route.Shard)?.KnowsRowLocksFor(request) != true)
                return null;
            parts[i] = new OnePhasePart(shard, request, route.Epoch);
        }

        return parts;
    }

    private static List<Share>? Group(CommitSpec spec, ShardMap map, long bytesMax)
    {
        if (spec.Writes.CountBytes() > bytesMax)
            return null;
        List<Share> shares = [];
        foreach (WriteShare written in WriteShare.Divide(spec.Writes, spec.LockedAt, map))
            Find(shares, written.Shard).Written = written;
        for (int i = 0; i < spec.ReadKeys.Count; i++)
            (Find(shares, map.IndexOf(spec.ReadKeys[i].Span)).ReadKeys ??= []).Add(spec.ReadKeys[i]);
        for (int i = 0; i < spec.ReadRanges.Count; i++)
        {
            SlotRange slots = spec.ReadRanges[i].SlotsBy(map.PartitionRule);
            for (int shard = map.IndexOf(slots.First); shard <= map.IndexOf(slots.Last); shard++)
                (Find(shares, shard).ReadRanges ??= []).Add(spec.ReadRanges[i].Keys);
        }

        return shares;
    }

    /// <summary>Finds a shard's share in the sorted list, and inserts it if it is missing.</summary>
    private static Share Find(List<Share> shares, int shard)
    {
        int low = SortedSpan.CountBefore(CollectionsMarshal.AsSpan(shares), shard, static (share, shard) => share.Shard < shard);
        if (low == shares.Count || shares[low].Shard != shard)
            shares.Insert(low, new Share(shard));
        return shares[low];
    }

    private sealed class Share(int shard)
    {
        /// <summary>The shard's index in the map.</summary>
        public int Shard => shard;

        public WriteShare Written { get; set; } = new(shard, [], []);

        public List<ReadOnlyMemory<byte>>? ReadKeys { get; set; }

        public List<KeyRange>? ReadRanges { get; set; }
    }
}
