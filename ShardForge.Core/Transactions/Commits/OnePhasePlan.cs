using System.Buffers;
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
        int bytesMax = findReplica(map.Find(spec.Writes[0].Key.Span).Shard)?.Joint.BytesMax ?? 0;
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
                Writes = share.Writes,
                LockedAt = share.LockedAt,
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

    private static List<Share>? Group(CommitSpec spec, ShardMap map, long bytesLeft)
    {
        List<Share> shares = [];
        KeyWrite[] writes = spec.Writes;
        Share[] owners = ArrayPool<Share>.Shared.Rent(writes.Length);
        for (int i = 0; i < writes.Length && bytesLeft >= 0; i++)
        {
            (owners[i] = Find(shares, map.IndexOf(writes[i].Key.Span))).Count++;
            bytesLeft -= writes[i].Key.Length + (writes[i].Value?.Length ?? 0);
        }

        for (int i = 0; i < writes.Length && bytesLeft >= 0; i++)
            owners[i].Add(spec, i);
        owners.AsSpan(0, writes.Length).Clear();
        ArrayPool<Share>.Shared.Return(owners);
        if (bytesLeft < 0)
            return null;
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
        private int _addedCount;

        /// <summary>The shard's index in the map.</summary>
        public int Shard => shard;

        /// <summary>The number of writes, which is counted before the first one is added.</summary>
        public int Count { get; set; }

        public KeyWrite[] Writes { get; private set; } = [];

        public Timestamp[] LockedAt { get; private set; } = [];

        public List<ReadOnlyMemory<byte>>? ReadKeys { get; set; }

        public List<KeyRange>? ReadRanges { get; set; }

        public void Add(CommitSpec spec, int write)
        {
            if (_addedCount == 0)
                (Writes, LockedAt) = (new KeyWrite[Count], spec.LockedAt.Count > 0 ? new Timestamp[Count] : []);
            if (LockedAt.Length > 0)
                LockedAt[_addedCount] = spec.LockedAt[write];
            Writes[_addedCount++] = spec.Writes[write];
        }
    }
}
