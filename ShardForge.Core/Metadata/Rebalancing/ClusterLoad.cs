namespace ShardForge.Metadata.Rebalancing;

/// <summary>What the nodes have last reported of their work, together with the homes of the colocated databases.</summary>
/// <param name="Homes">The slots of each colocated database. A home that several share is listed for each of them.</param>
/// <param name="Nodes">The reports of the nodes that answer, by node id.</param>
internal sealed record ClusterLoad(IReadOnlyList<SlotRange> Homes, IReadOnlyDictionary<string, NodeWork> Nodes)
{
    public static ClusterLoad None { get; } = new([], new Dictionary<string, NodeWork>(StringComparer.Ordinal));

    /// <summary>The node that leads the metadata group, or null if that is not known.</summary>
    public string? Oracle { get; init; }

    /// <summary>Tells whether the tables in a home are placed by a tenant, so that a cut through it leaves transactions whole.</summary>
    public Func<SlotRange, bool> IsPlaced { get; init; } = static _ => false;

    /// <summary>The shards that were split so recently that their rates say nothing yet.</summary>
    public IReadOnlyCollection<ShardId> Unsettled { get; init; } = [];

    /// <summary>The rate of each shard over the last minutes. One that is missing counts with its present rate.</summary>
    public IReadOnlyDictionary<ShardId, double> UsualRates { get; init; } = new Dictionary<ShardId, double>();

    /// <summary>The placement epoch below which each shard may move for its load. One that is missing has no limit.</summary>
    public IReadOnlyDictionary<ShardId, ulong> EpochLimits { get; init; } = new Dictionary<ShardId, ulong>();

    /// <summary>The number of nodes that the cluster has had for so long that none of them is likely to be a mere replacement.</summary>
    public int LastingNodes { get; init; } = int.MaxValue;
}

/// <summary>The load of one node. It is part of the health report, so fields may be added.</summary>
/// <param name="CpuUsage">The share of all CPUs that the process uses, from 0 to 1.</param>
/// <param name="IsDiskLow">Whether the node is short of disk space.</param>
/// <param name="Shards">The shards that the node leads.</param>
internal sealed record NodeWork(double CpuUsage, bool IsDiskLow, IReadOnlyList<ShardWork> Shards)
{
    /// <summary>Whether the disk of one of the node's replicas has no room for the copies that a split of that replica may make.</summary>
    public bool LacksRoomToSplit { get; init; }
}

/// <summary>The reads and writes per second and the size of a shard, as its leader measures them.</summary>
internal sealed record ShardWork(int Shard, long Rate, long Bytes);
