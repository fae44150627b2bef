using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Decides which shards to split for the cluster's nodes and load, and where to cut a shard (R280). It does no I/O.</summary>
/// <remarks><code>
/// the catalog   gets a shard of its own cell
/// by count      the widest shards are halved while there are fewer than three for each node
/// by load       a shard with more than a third of a node's share is cut between its homes, or through one that is placed and released
/// by size       its leader asks ForSize
/// </code>
/// </remarks>
internal sealed class SplitPlanner(HomeLayout layout)
{
    private const int ShardsPerNode = 3, ShardsPerNodeMax = 6;

    /// <summary>A home is not cut for its load into more parts than it has copies of its fences (R47).</summary>
    private const int PartsOfHome = 32;

    private readonly SlotRange[] _homes = [.. layout.Load.Homes.Append(HomeCells.OfDefault).Distinct()];

    private ClusterState State => layout.State;

    /// <summary>The rate that each node would lead if all led the same.</summary>
    private double FairRate => (double)layout.Units.Sum(static unit => unit.Rate) / layout.Hosts.Count;

    /// <summary>Chooses where to cut a shard that is too large: in the middle of its data, or else at the edge of a home.</summary>
    /// <remarks>A home is cut only if it is too large itself, and then only after its neighbours have their own shards.</remarks>
    /// <param name="shard">The shard's slots.</param>
    /// <param name="middle">The slot in the middle of its data.</param>
    /// <param name="homes">The homes of the colocated databases.</param>
    /// <param name="shareOf">Returns the share of the shard's data that is in some of its slots, from 0 to 1.</param>
    /// <param name="fittingShare">The largest share that fits into a shard.</param>
    public static Slot ForSize(
        SlotRange shard, Slot middle, IEnumerable<SlotRange> homes, Func<SlotRange, double> shareOf, double fittingShare)
    {
        SlotRange[] here = [.. homes.Where(shard.Overlaps).Select(shard.Intersect).Distinct()];
        SlotRange[] whole = [.. here.Where(home => shareOf(home) <= fittingShare || !Array.TrueForAll(here, home.Overlaps))];
        int[] cuts = [.. here.SelectMany(static home => (int[])[home.First, home.Last + 1]).Prepend(middle.Value)
            .Where(at => HomeCells.IsCut(shard, at) && !Array.Exists(whole, home => HomeCells.IsCut(home, at)))];
        return cuts.Length == 0 || cuts[0] == middle.Value ? middle
            : new Slot((ushort)cuts.MinBy(at => (Math.Abs(shareOf(shard with { First = (ushort)at }) - 0.5), Math.Abs(at - middle.Value))));
    }

    public SplitShardCommand[] Plan()
    {
        if (layout.NodesToSplitFor == 0)
            return [];
        int splitting = State.Shards.Count(static shard => shard.Split is not null), count = State.Shards.Count + splitting;
        (ShardInfo Shard, int At)[] halves = [.. Cuts(State.Shards, Halve).OrderByDescending(static cut => cut.Shard.Slots.Count)];
        ShardInfo ofCatalog = State.ShardOf(Slot.OfCatalog);
        IEnumerable<(ShardInfo Shard, int At)> cuts = Cuts([ofCatalog], FreeCatalog)
            .Concat(Cuts(FindHeavy(FairRate / ShardsPerNode), Divide).Take((ShardsPerNodeMax * layout.NodesToSplitFor) - count))
            .Concat(halves.Where(cut => cut.Shard.Split is null && 2 * cut.Shard.Slots.Count > halves[0].Shard.Slots.Count)
                .Take((ShardsPerNode * layout.NodesToSplitFor) - count));
        return [.. cuts.DistinctBy(static cut => cut.Shard.Shard).Where(static cut => cut.Shard is { Split: null, Group.Change: null })
            .Take(PlacementLoop.ChangesMaxOf(State) - splitting)
            .Select(static cut => new SplitShardCommand(cut.Shard.Shard, cut.Shard.Epoch, new Slot((ushort)cut.At)))];
    }

    /// <summary>Finds the homes that are in the way of a split: one over the catalog, and shared ones that overload a node.</summary>
    public IEnumerable<SlotRange> FindCrowded() => layout.NodesToSplitFor == 0 ? [] :
        FindHeavy(FairRate).Where(shard => Divide(shard) is null && layout.Load.Homes.Count(shard.Slots.Overlaps) > 1)
            .SelectMany(shard => layout.Load.Homes.Where(shard.Slots.Overlaps))
            .Concat(layout.Load.Homes.Where(static home => home.Contains(Slot.OfCatalog))).Distinct();

    // Both halves rewrite their data after a split, and the new one needs a majority at once.
    private IEnumerable<(ShardInfo Shard, int At)> Cuts(IEnumerable<ShardInfo> shards, Func<ShardInfo, int?> choose) =>
        from shard in shards
        where shard.Group.Replicas.All(replica =>
            layout.Load.Nodes.GetValueOrDefault(replica.NodeId) is { IsDiskLow: false, LacksRoomToSplit: false })
        let at = choose(shard)
        where at is not null
        select (shard, at.GetValueOrDefault());

    // A split is for ever, so a load that its leader hardly notices is no reason for one.
    private IEnumerable<ShardInfo> FindHeavy(double rate) => State.Shards.Where(shard => layout.IsPlacedByLoad(shard.Shard)
            && layout.RateOf(shard.Shard) > rate && !layout.Load.Unsettled.Contains(shard.Shard)
            && (layout.RateOf(shard.Shard) >= LoadPlanner.HeavyRate
                || layout.Load.Nodes.GetValueOrDefault(HomeLayout.PreferredNodeOf(shard)) is { CpuUsage: > 0.5 }))
        .OrderByDescending(shard => layout.RateOf(shard.Shard));

    // A home that has several shards already loses nothing by one more.
    private int? FreeCatalog(ShardInfo shard) => ((int?[])[HomeCells.OfCatalog.Last + 1, HomeCells.OfCatalog.First])
        .FirstOrDefault(at => EdgesIn(shard.Slots).Contains(at!.Value)
            && !Array.Exists(_homes, home => HomeCells.IsCut(home, at.Value) && shard.Slots.Intersect(home) == home));

    private int? Halve(ShardInfo shard) =>
        CutsBetweenHomes(shard.Slots).Cast<int?>().MinBy(at => Math.Abs((2 * at!.Value) - shard.Slots.First - shard.Slots.Last - 1));

    private int? Divide(ShardInfo shard)
    {
        SlotRange[] homes = [.. layout.Load.Homes.Where(shard.Slots.Overlaps)];
        if (homes is [var only])
        {
            SlotRange part = shard.Slots.Intersect(only);
            return shard.IsReleased && part.Count >= Math.Max(2, 2 * only.Count / PartsOfHome) && layout.Load.IsPlaced(only)
                ? part.First + (part.Count / 2) : null;
        }

        return CutsBetweenHomes(shard.Slots).Select(at => (At: at, Below: homes.Count(home => home.Last < at)))
            .Where(cut => cut.Below > 0 && cut.Below < homes.Length)
            .OrderBy(cut => (Math.Abs((2 * cut.Below) - homes.Length), Math.Abs((2 * cut.At) - shard.Slots.First - shard.Slots.Last)))
            .Select(static cut => (int?)cut.At).FirstOrDefault();
    }

    private IEnumerable<int> CutsBetweenHomes(SlotRange shard)
    {
        SlotRange[] here = Array.FindAll(_homes, shard.Overlaps);
        return EdgesIn(shard).Where(at => !Array.Exists(here, home => HomeCells.IsCut(home, at)));
    }

    /// <summary>The edges of cells at which both halves keep the first slot of a cell, and so a copy of every fence (R47).</summary>
    private static IEnumerable<int> EdgesIn(SlotRange shard)
    {
        int firstCell = (shard.First + HomeCells.Width - 1) / HomeCells.Width;
        for (int at = (firstCell + 1) * HomeCells.Width; at <= shard.Last; at += HomeCells.Width)
            yield return at;
    }
}
