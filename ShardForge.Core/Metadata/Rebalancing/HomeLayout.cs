namespace ShardForge.Metadata.Rebalancing;

/// <summary>What the nodes have last reported of their work, together with the homes of the colocated databases.</summary>
/// <param name="Homes">The slots of each colocated database.</param>
/// <param name="Nodes">The reports of the nodes that answer, by node id.</param>
internal sealed record ClusterLoad(IReadOnlyList<SlotRange> Homes, IReadOnlyDictionary<string, NodeWork> Nodes)
{
    public static ClusterLoad None { get; } = new([], new Dictionary<string, NodeWork>(StringComparer.Ordinal));
}

/// <summary>The load of one node. It is part of the health report, so fields may be added.</summary>
/// <param name="CpuUsage">The share of all CPUs that the process uses, from 0 to 1.</param>
/// <param name="IsDiskLow">Whether the node is short of disk space.</param>
/// <param name="Shards">The shards that the node leads.</param>
internal sealed record NodeWork(double CpuUsage, bool IsDiskLow, IReadOnlyList<ShardWork> Shards);

/// <summary>The reads and writes per second and the size of a shard, as its leader measures them.</summary>
internal sealed record ShardWork(int Shard, long Rate, long Bytes);

/// <summary>The shards of one home, in slot order, with their load.</summary>
/// <param name="Shards">The shards. There is at least one.</param>
/// <param name="Rate">Their reads and writes per second.</param>
/// <param name="IsSmall">Whether they are known to be so small that it is worth copying them to bring them together.</param>
/// <param name="LeadersCpu">The sum of the CPU usage of their preferred leaders' nodes.</param>
/// <param name="IsReleased">Whether the home has outgrown its nodes, so that its shards are balanced like any others.</param>
internal sealed record Home(ShardInfo[] Shards, long Rate, bool IsSmall, double LeadersCpu, bool IsReleased)
{
    /// <summary>Fewer reads and writes in a second than this are no reason to move anything.</summary>
    public const long BusyRate = 50;

    // This is below the usage at which a home is released, so a home that was spread for its load stays spread under that load.
    private const double GatherCpuMax = 0.8;

    public bool IsBusy => Rate >= BusyRate;

    public bool MayGather => IsBusy && !IsReleased && LeadersCpu < GatherCpuMax;
}

/// <summary>Groups the shards by home, and tells the planners which of them belong together (R127). It does no I/O.</summary>
internal sealed class HomeLayout
{
    private const long SmallBytesMax = 1024 * 1024 * 1024;
    private const double ShortCpu = 0.9, SpareCpu = 0.5;

    private readonly Dictionary<ShardId, Home> _byShard = [];
    private readonly bool _isKnown;

    /// <param name="state">The cluster state.</param>
    /// <param name="load">The load, or null if the homes are not known yet. Nothing is then moved just for balance.</param>
    public HomeLayout(ClusterState state, ClusterLoad? load)
    {
        _isKnown = load is not null;
        if (load is not { Homes.Count: > 0 })
            return;

        // A shard that several homes overlap goes with the narrowest one. Joining those homes could chain all shards together.
        SlotRange?[] homes = [.. load.Homes.Distinct().Where(home => home != SlotRange.All || state.Shards.Count == 1)
            .OrderBy(static home => home.Count).ThenBy(static home => home.First)];
        ILookup<int, ShardWork> work = load.Nodes.Values.SelectMany(static node => node.Shards).ToLookup(static shard => shard.Shard);
        All = [.. state.Shards.GroupBy(shard => Array.Find(homes, home => home!.Value.Overlaps(shard.Slots)))
            .Where(static shards => shards.Key is not null).Select(shards => Describe([.. shards], load, work))];
        foreach (Home home in All)
            Array.ForEach(home.Shards, shard => _byShard.Add(shard.Shard, home));
    }

    public IReadOnlyList<Home> All { get; } = [];

    public static string PreferredNodeOf(ShardInfo shard) => shard.Group.NodeOf(shard.PreferredLeader)!;

    /// <summary>Whether a shard's replicas must not be moved to even out the nodes' numbers of replicas.</summary>
    public bool HoldsReplicas(ShardId shard) => !_isKnown || _byShard.GetValueOrDefault(shard) is { Shards.Length: > 1, IsReleased: false };

    /// <summary>Whether a shard's leader must not be moved to even out the nodes' numbers of leaders.</summary>
    public bool HoldsLeader(ShardId shard) =>
        HoldsReplicas(shard) || _byShard.GetValueOrDefault(shard) is { IsBusy: true, IsReleased: false };

    /// <summary>Returns the group whose nodes a shard should share, which is that of its home's first shard, or null.</summary>
    public GroupInfo? AnchorOf(ShardId shard) =>
        _byShard.GetValueOrDefault(shard) is { IsReleased: false, Shards: [var first, ..] } && first.Shard != shard ? first.Group : null;

    /// <summary>Whether a shard is copied to the nodes of its anchor although it has enough replicas.</summary>
    public bool GathersReplicas(ShardId shard) => _byShard.GetValueOrDefault(shard) is { MayGather: true, IsSmall: true };

    private static Home Describe(ShardInfo[] shards, ClusterLoad load, ILookup<int, ShardWork> work)
    {
        ShardWork[] measured = [.. shards.SelectMany(shard => work[shard.Shard.Value].Take(1))];
        long rate = measured.Sum(static shard => shard.Rate), bytes = measured.Sum(static shard => shard.Bytes);
        NodeWork[] leaders = ReportsOf(shards.Select(PreferredNodeOf));
        NodeWork[] hosts = ReportsOf(shards.SelectMany(static shard => shard.Group.Replicas).Select(static replica => replica.NodeId));
        bool lacksCpu = rate >= Home.BusyRate && leaders.Any(static node => node.CpuUsage > ShortCpu)
            && load.Nodes.Values.Any(static node => node.CpuUsage < SpareCpu);
        bool lacksDisk = bytes > SmallBytesMax && hosts.Any(static node => node.IsDiskLow);
        return new Home(shards, rate, IsSmall: measured.Length == shards.Length && bytes <= SmallBytesMax,
            leaders.Sum(static node => node.CpuUsage), IsReleased: shards.Length > 1 && (lacksCpu || lacksDisk));

        NodeWork[] ReportsOf(IEnumerable<string> nodes) =>
            [.. nodes.Distinct(StringComparer.Ordinal).Select(node => load.Nodes.GetValueOrDefault(node)).OfType<NodeWork>()];
    }
}
