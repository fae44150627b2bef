using ShardForge.Replication;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>Finds the one shard of a write; what spans several throws, and goes on as a commit over shards.</summary>
internal static class SingleShard
{
    /// <summary>Of a write that depends on no scan: a request does not carry the slots of those.</summary>
    public static ShardRoute Find(WriteRequest request, ShardMap map) =>
        TryFind(request.Writes, request.ReadKeys, [], map) ?? throw new SpansShardsException();

    public static ShardRoute Find(CommitSpec spec, ShardMap map) =>
        TryFind(spec.Writes, spec.ReadKeys, spec.ReadRanges, map) ?? throw new SpansShardsException();

    /// <summary>Null: it spans several.</summary>
    public static ShardRoute? TryFind(KeyWrite[] writes, IReadOnlyList<ReadOnlyMemory<byte>> readKeys,
        IReadOnlyList<PlacedRange> readRanges, ShardMap map)
    {
        ShardRoute shard = map.Find(writes[0].Key.Span);
        for (int i = 1; i < writes.Length; i++)
        {
            if (!shard.Slots.Contains(map.PartitionRule.SlotOf(writes[i].Key.Span)))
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

/// <summary>A write to one shard turned out to span several: the shard map was another one, or changed.</summary>
internal sealed class SpansShardsException() : Exception("The write spans shards.");
