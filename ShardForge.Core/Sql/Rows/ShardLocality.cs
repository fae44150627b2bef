using ShardForge.Routing;

namespace ShardForge.Sql.Rows;

/// <summary>How the shards are placed, as seen from one node.</summary>
/// <param name="All">The number of shards.</param>
/// <param name="Remote">The number of shards that have no replica on this node.</param>
/// <param name="IsSingleNode">Whether no other node has a replica, so that no read ever waits for the network.</param>
internal sealed record ShardCounts(int All, int Remote, bool IsSingleNode)
{
    public static ShardCounts Local { get; } = new(All: 1, Remote: 0, IsSingleNode: true);

    public double RemoteShare => (double)Remote / All;
}

/// <summary>Keeps the <see cref="ShardCounts"/> of this node for the current shard map. Thread-safe.</summary>
internal sealed class ShardLocality(IShardMapSource maps, string nodeId)
{
    private Counted _last = new(Map: null, ShardCounts.Local);

    public ShardCounts Current => maps.Current is { } map && _last is var last
        ? (ReferenceEquals(last.Map, map) ? last : _last = new Counted(map, Count(map.Shards))).Counts : ShardCounts.Local;

    /// <summary>Counts only the shards of a home.</summary>
    public ShardCounts Of(SlotRange home) => home != SlotRange.All && maps.Current is { } map ? Count(map.FindAll(home)) : Current;

    private ShardCounts Count(IReadOnlyList<ShardRoute> shards) => new(shards.Count,
        shards.Count(shard => !shard.Nodes.Contains(nodeId, StringComparer.Ordinal)),
        shards.All(shard => shard.Nodes is [var only] && only == nodeId));

    private sealed record Counted(ShardMap? Map, ShardCounts Counts);
}
