using ShardForge.Consensus;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Decides where the leaders and replicas of busy shards and the timestamp oracle should be (R127). It does no I/O.</summary>
/// <remarks>
/// Each rule needs a clear gain, so a steady load comes to rest. With homes of 900, 800 and 100 operations a second on n1, the second moves
/// to n2, and the oracle stays. No rule moves a leader to a node that the leader preference or a drain ranks lower.
/// </remarks>
/// <param name="layout">The homes, and the load of the nodes.</param>
/// <param name="mayLead">Whether a node is up, warm and fit to lead a group.</param>
internal sealed class LoadPlanner(HomeLayout layout, Func<string, ShardId, bool> mayLead)
{
    /// <summary>On fewer nodes, a database that is spread gains less than its commits across nodes cost.</summary>
    public const int NodesToSpread = 6;

    /// <summary>With fewer reads and writes in a second, it is not the database that keeps the CPUs of its process busy.</summary>
    public const long HeavyRate = 500;

    /// <summary>The oracle moves only to a node that leads this share of all homes' load, and twice as much as its present node.</summary>
    private const double OracleShareMin = 0.4;

    private const double FullCpu = 0.7;
    private const int LeadersPerRound = 8;

    private readonly LeaderRanks _ranks = LeaderRanks.Of(layout.State);
    private readonly int _hostCount = CountHosts(layout.State);

    private ClusterState State => layout.State;

    private IReadOnlyDictionary<string, NodeWork> Reports => layout.Load.Nodes;

    // A node keeps its busiest unit, which the oracle may have followed.
    private IEnumerable<Home> Movable => layout.Units.Where(static unit => unit is { IsBusy: true, Leader: not null })
        .GroupBy(static unit => unit.Leader!, StringComparer.Ordinal).OrderByDescending(units => layout.Costs[units.Key])
        .SelectMany(units => units.Skip(units.Key == layout.SparedNode ? 0 : 1)).Where(IsSettled);

    /// <summary>Returns the commands that gather the leaders of one home, or move leaders off busy nodes. There may be none.</summary>
    public PreferLeaderCommand[] PlanLeaders()
    {
        foreach (Home home in layout.Units.Where(static home => home is { IsBusy: true, Leader: null }))
        {
            if (CandidatesFor(home).MaxBy(node => home.Shards.Count(shard => HomeLayout.PreferredNodeOf(shard) == node)) is { } target)
                return [.. Move(home, target)];
        }

        NodeCosts costs = new(layout);
        List<PreferLeaderCommand> moves = [];
        foreach (Home unit in Movable.TakeWhile(_ => moves.Count < LeadersPerRound))
        {
            (string from, WorkRate work) = (unit.Leader!, layout.WorkOf(unit).Times(1 - NodeCosts.FollowerShare));
            if (CandidatesFor(unit).Where(node => from == layout.SparedNode || costs.Gains(from, node, work))
                .MinBy(node => costs[node]) is { } to)
            {
                moves.AddRange(Move(unit, to));
                costs.Move(from, to, work);
            }
        }

        return [.. moves];
    }

    /// <summary>Returns the new replicas that let a strained node give up a leader or a follower, for when no leader can move.</summary>
    /// <remarks><see cref="PlacementPlanner"/> then removes the surplus replica, and <see cref="PlanLeaders"/> does the rest.</remarks>
    public AddReplicaCommand[] PlanReplicas()
    {
        if (!layout.FollowsLoad)
            return [];

        // The load of a node that takes part in a move is about to change.
        ShardInfo[] moving = [.. State.Shards.Where(IsMoving)];
        if (moving.Length == 0 && PlanForDisk() is { } forDisk)
            return [forDisk];
        HashSet<string> engaged = [.. layout.Hosts.Select(static node => node.NodeId)
            .Where(node => Array.Exists(moving, shard => layout.IsPlacedByLoad(shard.Shard) && shard.Group.IsOn(node)))];
        HashSet<Home> movable = [.. Movable];
        Home[] units = [.. layout.Units.Where(unit => unit is { IsBusy: true, Shards: [var shard] } && IsSettled(unit)
            && !IsMoving(shard) && !layout.Rests(shard) && shard.Group.Replicas.All(replica => Reports.ContainsKey(replica.NodeId)))];
        List<AddReplicaCommand> adds = [];
        int changesMax = PlacementLoop.ChangesMaxOf(State);

        // No copy is worth it for a node that has time to spare.
        foreach (string from in layout.Hosts.Select(static node => node.NodeId).Where(layout.Costs.IsHot).Where(layout.Costs.IsStrained)
            .OrderByDescending(node => layout.Costs[node]).TakeWhile(_ => moving.Length + adds.Count < changesMax))
        {
            foreach (Home unit in units.Where(unit => !engaged.Contains(from) && unit.Shards[0].Group.IsOn(from)
                && (unit.Leader != from || movable.Contains(unit))).OrderBy(unit => unit.Leader != from))
            {
                ShardInfo shard = unit.Shards[0];
                WorkRate work = layout.WorkOf(unit).Times(unit.Leader == from ? 1 : NodeCosts.FollowerShare);
                if (TargetsFor(shard, from).Where(node => !engaged.Contains(node) && layout.Costs.Gains(from, node, work))
                    .MinBy(node => layout.Costs[node]) is { } to)
                {
                    adds.Add(new AddReplicaCommand(shard.Shard, shard.Group.PlacementEpoch, to));
                    engaged.UnionWith(shard.Group.Replicas.Select(static replica => replica.NodeId).Append(to));
                    break;
                }
            }
        }

        return [.. adds];
    }

    /// <summary>Whether a shard is being split, or is in the middle of the addition and the removal that make a move.</summary>
    public bool IsMoving(ShardInfo shard) => shard.Split is not null || shard.Group.Change is not null
        || shard.Group.Replicas.Count > Placement.FactorOf(shard.Slots, State.ReplicationFactor, _hostCount);

    /// <summary>Returns the commands that let the homes which have outgrown their nodes leave them for good.</summary>
    public ReleaseShardCommand[] PlanReleases() =>
    [
        .. layout.All.Where(home => home.Shards.Length > 1
                ? FillsItsLeader(home) || (layout.FollowsLoad && LacksDisk(home))
                : layout.Hosts.Count >= NodesToSpread && FillsItsLeader(home) && IsAlone(home) && layout.Load.IsPlaced(home.Slots))
            .SelectMany(static home => home.Shards).Where(static shard => !shard.IsReleased)
            .Select(static shard => new ReleaseShardCommand(shard.Shard)),
    ];

    /// <summary>Finds the homes of single databases that would gain from being spread, and that the cluster cannot cut itself.</summary>
    public IEnumerable<Home> FindOutgrown() => layout.All.Where(home => layout.FollowsLoad && layout.Hosts.Count >= NodesToSpread
        && FillsItsLeader(home) && IsAlone(home) && !layout.Load.IsPlaced(home.Slots));

    /// <summary>Returns the node that should take over the oracle from <paramref name="present"/>, or null.</summary>
    /// <remarks>The actual leaders count here, so the oracle also follows a home whose preferred leader is down.</remarks>
    public string? PlanOracle(string present)
    {
        // An only home has no rival, so it need not be busy. Rates below the busy one all count alike.
        HashSet<int> shards = [.. layout.All.Where(home => home.IsBusy || layout.All.Count == 1).SelectMany(static home => home.Shards)
            .Select(static shard => shard.Shard.Value)];

        // It does not leave a node between two bursts of that node's homes.
        double lately = Reports.GetValueOrDefault(present)?.Shards.Select(static shard => new ShardId(shard.Shard))
            .Where(layout.IsOfHome).Select(shard => layout.WorkOf(shard).Usual).Where(static rate => rate >= Home.BusyRate).Sum() ?? 0;
        return layout.MayOracleFollow && Reports.Keys.MaxBy(RateOf) is { } busiest
            && RateOf(busiest) > 2 * Math.Max(RateOf(present), lately) && RateOf(busiest) >= OracleShareMin * Reports.Keys.Sum(RateOf)
            && CanTake(busiest, ShardId.Metadata, State.MetadataGroup, present) ? busiest : null;

        long RateOf(string node) => Reports.GetValueOrDefault(node)?.Shards.Where(shard => shards.Contains(shard.Shard))
            .Sum(static shard => Math.Max(shard.Rate, Home.BusyRate)) ?? 0;
    }

    // Nodes that are down count too, because the catalog's shard keeps its replicas on them (R272).
    private static int CountHosts(ClusterState state)
    {
        PlacementRules rules = PlacementRules.Of(state);
        return state.Nodes.Count(node => node.IsActive && state.MayHoldReplicas(node) && rules.Allows(node.Labels));
    }

    private static IEnumerable<PreferLeaderCommand> Move(Home home, string node) =>
        home.Shards.Where(shard => HomeLayout.PreferredNodeOf(shard) != node)
            .Select(shard => new PreferLeaderCommand(shard.Shard, shard.Group.ReplicaOn(node)!.Value.Replica));

    // The numbers of replicas may be even, although all the data is in those of one home.
    private AddReplicaCommand? PlanForDisk() => (
        from shard in State.Shards
        from replica in shard.Group.Replicas
        where layout.Avoids(shard, replica.NodeId) && shard.Group.Replicas.All(each => Reports.ContainsKey(each.NodeId))
        from node in layout.Hosts.Select(static host => host.NodeId)
        where !shard.Group.IsOn(node) && !Reports[node].IsDiskLow && ZoneOf(node) == ZoneOf(replica.NodeId)
        orderby State.Shards.Count(other => other.IsReleased && other.Group.IsOn(node))
        select new AddReplicaCommand(shard.Shard, shard.Group.PlacementEpoch, node)).FirstOrDefault();

    private bool IsSettled(Home unit) => !Array.Exists(unit.Shards, shard => layout.Load.Unsettled.Contains(shard.Shard));

    private bool IsAlone(Home home) =>
        layout.Load.Homes.Count(other => Array.Exists(home.Shards, shard => shard.Slots.Overlaps(other))) == 1;

    /// <summary>Whether a home is most of the work of a node that is short of CPU, while half of the nodes use half as much.</summary>
    private bool FillsItsLeader(Home home) => home is { Rate: >= HeavyRate, Leader: { } leader } && IsSettled(home)
        && Reports.GetValueOrDefault(leader) is { CpuUsage: > FullCpu } work && 2 * home.Rate > layout.Costs[leader]
        && 2 * layout.Hosts.Count(node => 2 * Reports[node.NodeId].CpuUsage < work.CpuUsage) >= layout.Hosts.Count - 1;

    private bool LacksDisk(Home home) => home.Bytes is not null && !HomeLayout.IsSmall(home)
        && home.Shards.SelectMany(static shard => shard.Group.Replicas)
            .Any(replica => Reports.GetValueOrDefault(replica.NodeId) is { IsDiskLow: true });

    /// <summary>The nodes whose new replica would take the place of one on a busy node, or lead instead, with the zones as even.</summary>
    private IEnumerable<string> TargetsFor(ShardInfo shard, string from)
    {
        bool leads = HomeLayout.PreferredNodeOf(shard) == from;
        IReadOnlyList<RaftMember> replicas = shard.Group.Replicas;
        string[] zones = [.. replicas.Select(replica => ZoneOf(replica.NodeId))];
        string[] givers = leads && replicas.Count > 1
            ? [.. replicas.Where(replica => replica.NodeId != from).Select(replica => ZoneOf(replica.NodeId))] : [ZoneOf(from)];
        return layout.Hosts.Select(static node => node.NodeId).Where(node => !shard.Group.IsOn(node) && !Reports[node].IsDiskLow
            && !_ranks.IsDrained(node) && (!leads || (node != layout.SparedNode && MayLeadInstead(node, shard.Shard, from)))
            && Array.Exists(givers, giver => giver == ZoneOf(node) || CountIn(ZoneOf(node)) < CountIn(giver)));

        int CountIn(string zone) => zones.Count(each => each == zone);
    }

    private string ZoneOf(string nodeId) => NodeLabels.Get(State.FindNode(nodeId)!.Labels, NodeLabels.Zone);

    private IEnumerable<string> CandidatesFor(Home home) => home.Shards[0].Group.Replicas.Select(static replica => replica.NodeId)
        .Where(node => node != home.Leader && node != layout.SparedNode
            && Array.TrueForAll(home.Shards, shard => CanTake(node, shard.Shard, shard.Group, HomeLayout.PreferredNodeOf(shard))));

    private bool CanTake(string nodeId, ShardId shard, GroupInfo group, string from) =>
        group.Change is null && State.FindNode(nodeId) is { IsActive: true } node
        && group.ReplicaOn(nodeId)?.Replica.Value >= node.FirstReplica.Value && MayLeadInstead(nodeId, shard, from);

    private bool MayLeadInstead(string nodeId, ShardId shard, string from) => !_ranks.IsDrained(nodeId)
        && _ranks.RankOf(State.FindNode(nodeId)!) <= _ranks.RankOf(State.FindNode(from)!) && mayLead(nodeId, shard);
}
