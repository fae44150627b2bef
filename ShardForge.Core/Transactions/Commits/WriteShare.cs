using System.Runtime.InteropServices;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Transactions.Commits;

/// <summary>The part of a run that belongs to one shard.</summary>
/// <param name="Shard">The shard's index in the map.</param>
/// <param name="Writes">The writes, in the order of the whole run.</param>
/// <param name="LockedAt">Their entries of <see cref="WriteRequest.LockedAt"/>.</param>
internal readonly record struct WriteShare(int Shard, WriteRun Writes, IReadOnlyList<Timestamp> LockedAt)
{
    /// <summary>Divides a run among the shards that it has keys of, in the order of their first keys. No write is copied.</summary>
    public static WriteShare[] Divide(WriteRun writes, IReadOnlyList<Timestamp> lockedAt, ShardMap map)
    {
        if (writes.Length == 0)
            return [];
        (int first, int count) = (map.IndexOf(writes.KeyAt(0)), 1);
        while (count < writes.Length && map.IndexOf(writes.KeyAt(count)) == first)
            count++;
        return count == writes.Length ? [new(first, writes, lockedAt)] : DivideAmongSeveral(writes, lockedAt, map);
    }

    private static WriteShare[] DivideAmongSeveral(WriteRun writes, IReadOnlyList<Timestamp> lockedAt, ShardMap map)
    {
        Dictionary<int, List<int>> positions = [];
        for (int i = 0; i < writes.Length; i++)
            (CollectionsMarshal.GetValueRefOrAddDefault(positions, map.IndexOf(writes.KeyAt(i)), out _) ??= []).Add(i);
        return [.. positions.Select(each => new WriteShare(each.Key, writes.Pick(CollectionsMarshal.AsSpan(each.Value)),
            lockedAt.Count == 0 ? [] : each.Value.ConvertAll(at => lockedAt[at])))];
    }
}
