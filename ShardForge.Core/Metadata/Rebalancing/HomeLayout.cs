using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Shards that are placed together, in slot order, with their load: those of one home, or a single one.</summary>
/// <param name="Slots">The home, or the slots of the single shard.</param>
/// <param name="Shards">The shards. There is at least one.</param>
/// <param name="Rate">Their reads and writes per second.</param>
/// <param name="Bytes">Their size, or null if some were not measured.</param>
internal sealed record Home(SlotRange Slots, ShardInfo[] Shards, long Rate, long? Bytes)
{
    /// <summary>Fewer reads and writes in a second than this are no reason to move anything.</summary>
    public const long BusyRate = 50;

    public bool IsBusy => Rate >= BusyRate;

    /// <summary>Whether the home has outgrown its nodes for good, so that its shards are balanced like any others.</summary>
    public bool IsReleased { get; } = Shards.Length > 1 && Array.TrueForAll(Shards, static shard => shard.IsReleased);

    /// <summary>The node that is to lead all the shards, or null if they prefer different ones.</summary>
    public string? Leader { get; } =
        Shards.Select(HomeLayout.PreferredNodeOf).Distinct(StringComparer.Ordinal).ToArray() is [string only] ? only : null;
}

/// <summary>Groups the shards by home, and tells the planners which belong together and what they cost (R127). It does no I/O.</summary>
internal sealed class HomeLayout
{
    /// <summary>On up to this many nodes, each has a replica of every shard, so nothing is gained by more shards or by moves.</summary>
    private const int FewNodes = Placement.DefaultReplicationFactor;

    private const int NodesToSpareOracle = 8;
    private const long SmallBytesMax = 1024 * 1024 * 1024;

    // The oracle is spared below the first share of one home in the load, and follows that home from the second on.
    private const double SpareBelowShare = 0.6, FollowFromShare = 0.8;

    private readonly Dictionary<ShardId, Home> _byShard = [];
    private readonly Dictionary<int, ShardWork> _work = [];
    private readonly bool _isKnown;

    /// <param name="state">The cluster state.</param>
    /// <param name="load">The load, or null if the homes are not known yet. Nothing is then moved just for balance.</param>
    public HomeLayout(ClusterState state, ClusterLoad? load)
    {
        (State, Load, _isKnown) = (state, load ?? ClusterLoad.None, load is not null);
        foreach (ShardWork shard in Load.Nodes.Values.SelectMany(static node => node.Shards))
            _work.TryAdd(shard.Shard, shard);

        // A shard that several homes overlap goes with the narrowest one. Joining those homes could chain all shards together.
        SlotRange?[] homes = [.. Load.Homes.Distinct().Where(home => home != SlotRange.All || state.Shards.Count == 1)
            .OrderBy(static home => home.Count).ThenBy(static home => home.First)];
        All = [.. state.Shards.GroupBy(shard => Array.Find(homes, home => home!.Value.Overlaps(shard.Slots)))
            .Where(static shards => shards.Key is not null).Select(shards => Describe(shards.Key!.Value, [.. shards]))];
        foreach (Home home in All.Where(static home => !home.IsReleased))
            Array.ForEach(home.Shards, shard => _byShard.Add(shard.Shard, home));

        Hosts = FindHosts(state, Load);
        FollowsLoad = Hosts.Count > FewNodes;
        Units = [.. All.Where(static home => !home.IsReleased)
            .Concat(state.Shards.Where(shard => FollowsLoad && !_byShard.ContainsKey(shard.Shard))
                .Select(shard => Describe(shard.Slots, [shard])))
            .OrderByDescending(static unit => unit.Rate)];

        // The catalog's shard is busy with the work of all homes, so it is not a rival of theirs.
        double[] rates = [.. Units.Where(static unit => unit.Slots != HomeCells.OfCatalog).Select(unit => WorkOf(unit).Higher)
            .Where(static rate => rate >= Home.BusyRate)];
        double share = FollowsLoad && Hosts.Count >= NodesToSpareOracle && rates.Length > 0 ? rates.Max() / rates.Sum() : 1;
        (SparedNode, MayOracleFollow) = (share < SpareBelowShare ? Load.Oracle : null, share >= FollowFromShare);
        Costs = new NodeCosts(this);
        int nodes = Hosts.Any(node => Costs.IsStrained(node.NodeId)) ? Hosts.Count : Math.Min(Hosts.Count, Load.LastingNodes);
        NodesToSplitFor = FollowsLoad && nodes > FewNodes ? nodes : 0;
    }

    public ClusterState State { get; }

    public ClusterLoad Load { get; }

    public IReadOnlyList<Home> All { get; }

    /// <summary>What is moved as a whole, the busiest first: the homes, and if <see cref="FollowsLoad"/> each other shard.</summary>
    public IReadOnlyList<Home> Units { get; }

    /// <summary>The nodes that are up, and may get replicas.</summary>
    public IReadOnlyList<NodeInfo> Hosts { get; }

    /// <summary>Whether shards are split for the nodes, and replicas are moved for the load.</summary>
    public bool FollowsLoad { get; }

    /// <summary>The nodes that count for what cannot be undone: those that have lasted, or all if one is strained. It may be 0.</summary>
    public int NodesToSplitFor { get; }

    /// <summary>The oracle's node if it is to lead no busy shard, or else null.</summary>
    public string? SparedNode { get; }

    public bool MayOracleFollow { get; }

    public NodeCosts Costs { get; }

    public static string PreferredNodeOf(ShardInfo shard) => shard.Group.NodeOf(shard.PreferredLeader)!;

    public static NodeInfo[] FindHosts(ClusterState state, ClusterLoad load)
    {
        PlacementRules rules = PlacementRules.Of(state);
        HashSet<string> unlisted = NodeListing.FindUnlisted(state, load.Nodes.ContainsKey);
        return [.. state.Nodes.Where(node => node is { IsActive: true, Stop: null } && load.Nodes.ContainsKey(node.NodeId)
            && state.MayHoldReplicas(node) && rules.Allows(node.Labels) && !unlisted.Contains(node.NodeId))];
    }

    /// <summary>Whether shards are known to be so small that copying them costs little.</summary>
    public static bool IsSmall(Home home) => home.Bytes <= SmallBytesMax;

    public long RateOf(ShardId shard) => _work.GetValueOrDefault(shard.Value)?.Rate ?? 0;

    public WorkRate WorkOf(ShardId shard) => new(RateOf(shard), Load.UsualRates.GetValueOrDefault(shard, RateOf(shard)));

    public WorkRate WorkOf(Home home) => home.Shards.Aggregate(default(WorkRate), (sum, shard) => sum.Plus(WorkOf(shard.Shard)));

    /// <summary>Whether a shard belongs to a home that is not released.</summary>
    public bool IsOfHome(ShardId shard) => _byShard.ContainsKey(shard);

    /// <summary>Whether the load decides where a shard's replicas go, and not their numbers on the nodes alone.</summary>
    public bool IsPlacedByLoad(ShardId shard) => FollowsLoad && WorkOf(shard).Higher >= Home.BusyRate;

    /// <summary>Whether a shard has moved so often lately that its load is no reason for another copy.</summary>
    public bool Rests(ShardInfo shard) => shard.Group.PlacementEpoch >= Load.EpochLimits.GetValueOrDefault(shard.Shard, ulong.MaxValue);

    /// <summary>Whether a shard of a released home should have no replica on a node, because that is short of disk space.</summary>
    public bool Avoids(ShardInfo shard, string nodeId) => shard.IsReleased && Load.Nodes.GetValueOrDefault(nodeId) is { IsDiskLow: true };

    /// <summary>Whether a shard's replicas must not be moved to even out the nodes' numbers of replicas.</summary>
    public bool HoldsReplicas(ShardId shard) => !_isKnown || _byShard.GetValueOrDefault(shard) is { Shards.Length: > 1 };

    /// <summary>Whether a shard's leader must not be moved to even out the nodes' numbers of leaders.</summary>
    public bool HoldsLeader(ShardId shard) =>
        HoldsReplicas(shard) || ((FollowsLoad || IsOfHome(shard)) && WorkOf(shard).Higher >= Home.BusyRate);

    /// <summary>Returns the group whose nodes a shard should share, which is that of its home's first shard, or null.</summary>
    public GroupInfo? AnchorOf(ShardId shard) =>
        _byShard.GetValueOrDefault(shard) is { Shards: [var first, ..] } && first.Shard != shard ? first.Group : null;

    /// <summary>Whether a shard is copied to the nodes of its anchor although it has enough replicas.</summary>
    public bool GathersReplicas(ShardId shard) => _byShard.GetValueOrDefault(shard) is { IsBusy: true } home && IsSmall(home);

    private Home Describe(SlotRange slots, ShardInfo[] shards)
    {
        ShardWork[] measured = [.. shards.Select(shard => _work.GetValueOrDefault(shard.Shard.Value)).OfType<ShardWork>()];
        return new Home(slots, shards, measured.Sum(static shard => shard.Rate),
            measured.Length == shards.Length ? measured.Sum(static shard => shard.Bytes) : null);
    }
}
