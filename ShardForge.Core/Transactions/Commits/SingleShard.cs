using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Transactions.Commits;

/// <summary>Finds the single shard that a write touches. A write that spans shards must use a cross-shard commit instead.</summary>
internal static class SingleShard
{
    /// <summary>
    /// Finds the shard of a request, or throws. Not for a write that depends on scans, whose slots the request does not carry.
    /// </summary>
    public static ShardRoute Find(WriteRequest request, ShardMap map) =>
        TryFind(request.Writes, request.ReadKeys, [], map) ?? throw new SpansShardsException();

    public static ShardRoute Find(CommitSpec spec, ShardMap map) =>
        TryFind(spec.Writes, spec.ReadKeys, spec.ReadRanges, map) ?? throw new SpansShardsException();

    /// <summary>Returns the one shard of all writes and reads, or null if they span several shards.</summary>
    public static ShardRoute? TryFind(WriteRun writes, IReadOnlyList<ReadOnlyMemory<byte>> readKeys,
        IReadOnlyList<PlacedRange> readRanges, ShardMap map)
    {
        ShardRoute shard = map.Find(writes.KeyAt(0));
        for (int i = 1; i < writes.Length; i++)
        {
            if (!shard.Slots.Contains(map.PartitionRule.SlotOf(writes.KeyAt(i))))
                return null;
        }

        for (int i = 0; i < readKeys.Count; i++)
        {
            if (!shard.Slots.Contains(map.PartitionRule.SlotOf(readKeys[i].Span)))
                return null;
        }

        for (int i = 0; i < readRanges.Count; i++)
        {
            SlotRange slots = readRanges[i].SlotsBy(map.PartitionRule);
            if (slots.First < shard.Slots.First || slots.Last > shard.Slots.Last)
                return null;
        }

        return shard;
    }
}

/// <summary>Signals that a write planned for one shard spans several, because the shard map was outdated or has changed.</summary>
internal sealed class SpansShardsException() : Exception("The write spans shards.");
