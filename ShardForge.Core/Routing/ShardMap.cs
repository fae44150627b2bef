using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>Maps slots to shards, and shards to the nodes of their replicas, as of one version of the metadata. Immutable.</summary>
internal sealed class ShardMap
{
    // Slots are looked up by group. A table with an entry for each slot would take half a megabyte and miss the CPU cache for every key.
    private const int GroupSlots = 64;

    private readonly ShardRoute[] _shards;
    private readonly Dictionary<ShardId, ShardRoute> _byId = [];
    private readonly ushort[] _firstOfGroup = new ushort[Slot.Count / GroupSlots];      // index of the shard with the group's first slot

    /// <param name="version">The version of the metadata that the map reflects.</param>
    /// <param name="partitionRule">The cluster's partition rule.</param>
    /// <param name="shards">The shards, which together must cover every slot exactly once.</param>
    public ShardMap(ulong version, PartitionRule partitionRule, IReadOnlyList<ShardRoute> shards)
    {
        Version = version;
        PartitionRule = partitionRule;
        _shards = [.. shards.OrderBy(static shard => shard.Slots.First)];
        int next = 0;
        for (int at = 0; at < _shards.Length; at++)
        {
            ShardRoute shard = _shards[at];
            Invariant.Require(shard.Slots.First == next);
            for (int group = (next + GroupSlots - 1) / GroupSlots; group <= shard.Slots.Last / GroupSlots; group++)
                _firstOfGroup[group] = (ushort)at;
            next = shard.Slots.Last + 1;
            _byId.TryAdd(shard.Shard, shard);
        }

        Invariant.Require(next == Slot.Count);
    }

    public ulong Version { get; }

    public PartitionRule PartitionRule { get; }

    /// <summary>The shards, in slot order.</summary>
    public IReadOnlyList<ShardRoute> Shards => _shards;

    public ShardRoute Find(Slot slot) => _shards[IndexOf(slot.Value)];

    /// <summary>Returns the shards that have any of the slots, in slot order.</summary>
    public ArraySegment<ShardRoute> FindAll(SlotRange slots) =>
        new ArraySegment<ShardRoute>(_shards)[IndexOf(slots.First)..(IndexOf(slots.Last) + 1)];

    /// <summary>Finds a shard by its id, and throws <see cref="ShardUnavailableException"/> if the map does not have it.</summary>
    public ShardRoute Find(ShardId shard) => _byId.GetValueOrDefault(shard)
        ?? throw new ShardUnavailableException($"Shard {shard} is not in version {Version} of the shard map. Nothing was written.");

    /// <summary>Finds a shard for a range request, which is valid only for the slots that the shard had in the given epoch.</summary>
    /// <exception cref="ShardChangedException">The shard has a different epoch in this map.</exception>
    public ShardRoute Find(ShardId shard, Epoch epoch) =>
        Find(shard) is var route && route.Epoch == epoch ? route : throw new ShardChangedException(shard, epoch, route.Epoch);

    public ShardRoute Find(ReadOnlySpan<byte> key) => Find(PartitionRule.SlotOf(key));

    /// <summary>Returns the index of a key's shard in <see cref="Shards"/>.</summary>
    public int IndexOf(ReadOnlySpan<byte> key) => IndexOf(PartitionRule.SlotOf(key).Value);

    /// <summary>Returns the index of a slot's shard in <see cref="Shards"/>.</summary>
    public int IndexOf(int slot)
    {
        int at = _firstOfGroup[slot / GroupSlots];
        while (_shards[at].Slots.Last < slot)
            at++;
        return at;
    }
}

/// <summary>One shard of a <see cref="ShardMap"/>. Immutable.</summary>
/// <param name="Shard">The shard's id.</param>
/// <param name="Slots">The slots that the shard holds.</param>
/// <param name="Epoch">A counter that rises whenever the shard's slots change.</param>
/// <param name="Nodes">The nodes with a replica, the preferred leader first.</param>
internal sealed record ShardRoute(ShardId Shard, SlotRange Slots, Epoch Epoch, IReadOnlyList<string> Nodes);

/// <summary>
/// Signals that a shard was split after a request was planned for it. The sender plans again under a newer map, so users never see this
/// exception.
/// </summary>
internal sealed class ShardChangedException(ShardId shard, Epoch thought, Epoch present)
    : Exception($"Shard {shard} has epoch {present}; the request was made for {thought}.");

/// <summary>Supplies the router with the shard map.</summary>
internal interface IShardMapSource
{
    /// <summary>The newest map known here; null before the cluster is formed.</summary>
    ShardMap? Current { get; }

    /// <summary>
    /// Waits for a map whose version is above <paramref name="version"/>, and asks the metadata group if necessary. Pass 0 to accept any
    /// map.
    /// </summary>
    ValueTask<ShardMap> WaitForNewerAsync(ulong version, CancellationToken cancellationToken);
}

/// <summary>The shard replicas on this node.</summary>
internal interface ILocalReplicas
{
    IShardReplica? Find(ShardId shard);
}
