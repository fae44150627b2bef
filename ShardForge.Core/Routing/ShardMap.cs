namespace ShardForge.Routing;

/// <summary>Which shard has which slots, and which nodes have its replicas, as of one version of the metadata. Immutable.</summary>
internal sealed class ShardMap
{
    // A table with an entry for each slot would be half a megabyte, and miss the processor's cache for every key.
    private const int GroupSlots = 64;

    private readonly ShardRoute[] _shards;
    private readonly ushort[] _firstOfGroup = new ushort[Slot.Count / GroupSlots];      // index of the shard with the group's first slot

    /// <param name="version">Version of the metadata it was made from.</param>
    /// <param name="partitionRule">The cluster's.</param>
    /// <param name="shards">Together they cover every slot once.</param>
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
        }

        Invariant.Require(next == Slot.Count);
        ShardSlotsMin = Shards.Min(static shard => shard.Slots.Last - shard.Slots.First + 1);
    }

    /// <summary>How many slots the narrowest shard has.</summary>
    public int ShardSlotsMin { get; }

    public ulong Version { get; }

    public PartitionRule PartitionRule { get; }

    /// <summary>In order of their slots.</summary>
    public IReadOnlyList<ShardRoute> Shards => _shards;

    public ShardRoute Find(Slot slot) => _shards[IndexOf(slot.Value)];

    /// <summary>The shards that have any of the slots, in their order.</summary>
    public ArraySegment<ShardRoute> FindAll(SlotRange slots) =>
        new ArraySegment<ShardRoute>(_shards)[IndexOf(slots.First)..(IndexOf(slots.Last) + 1)];

    /// <summary>A shard by its number; <see cref="ShardUnavailableException"/> where the map has none.</summary>
    public ShardRoute Find(ShardId shard)
    {
        foreach (ShardRoute route in Shards)
        {
            if (route.Shard == shard)
                return route;
        }

        throw new ShardUnavailableException($"Shard {shard} is not in version {Version} of the shard map. Nothing was written.");
    }

    /// <summary>A shard by its number, for a request about ranges, which is right for one range of slots only.</summary>
    /// <exception cref="ShardChangedException">Its epoch is another one in this map.</exception>
    public ShardRoute Find(ShardId shard, Epoch epoch) =>
        Find(shard) is var route && route.Epoch == epoch ? route : throw new ShardChangedException(shard, epoch, route.Epoch);

    public ShardRoute Find(ReadOnlySpan<byte> key) => Find(PartitionRule.SlotOf(key));

    /// <summary>The place of a key's shard in <see cref="Shards"/>.</summary>
    public int IndexOf(ReadOnlySpan<byte> key) => IndexOf(PartitionRule.SlotOf(key).Value);

    /// <summary>The same of a slot.</summary>
    public int IndexOf(int slot)
    {
        int at = _firstOfGroup[slot / GroupSlots];
        while (_shards[at].Slots.Last < slot)
            at++;
        return at;
    }
}

/// <summary>One shard of a <see cref="ShardMap"/>. Immutable.</summary>
/// <param name="Shard">Its number.</param>
/// <param name="Slots">What it holds.</param>
/// <param name="Epoch">Rises with each change of slots.</param>
/// <param name="Nodes">Nodes with a replica, the preferred leader first.</param>
internal sealed record ShardRoute(ShardId Shard, SlotRange Slots, Epoch Epoch, IReadOnlyList<string> Nodes);

/// <summary>A shard was split since a request was thought out for it: whoever made it thinks again, under a newer map. Never seen by a
/// caller.</summary>
internal sealed class ShardChangedException(ShardId shard, Epoch thought, Epoch present)
    : Exception($"Shard {shard} has epoch {present}; the request was made for {thought}.");

/// <summary>Where the router gets its map.</summary>
internal interface IShardMapSource
{
    /// <summary>The newest map known here; null before the cluster is formed.</summary>
    ShardMap? Current { get; }

    /// <summary>Completes with a map of a version above <paramref name="version"/> (0: any), asking the metadata group where
    /// needed.</summary>
    ValueTask<ShardMap> WaitForNewerAsync(ulong version, CancellationToken cancellationToken);
}

/// <summary>The shard replicas on this node.</summary>
internal interface ILocalReplicas
{
    Replication.IShardReplica? Find(ShardId shard);
}
