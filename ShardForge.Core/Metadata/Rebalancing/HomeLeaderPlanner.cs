using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Decides where the leaders of busy homes and the timestamp oracle should be (R127). It does no I/O.</summary>
/// <remarks>
/// Each rule needs a clear gain, so a steady load comes to rest. With homes of 900, 800 and 100 operations a second on n1, the second moves
/// to n2, and the oracle stays. No rule moves a leader to a node that the leader preference or a drain ranks lower.
/// </remarks>
/// <param name="state">The cluster state.</param>
/// <param name="load">The homes, and the load of the nodes.</param>
/// <param name="mayLead">Whether a node is up, warm and fit to lead a group.</param>
internal sealed class HomeLeaderPlanner(ClusterState state, ClusterLoad load, Func<string, ShardId, bool> mayLead)
{
    /// <summary>A home moves only if neither node has more than this share of the busier one's load afterwards.</summary>
    private const double RelievedShare = 0.8;

    /// <summary>The oracle moves only to a node that leads this share of all homes' load, and twice as much as its present node.</summary>
    private const double OracleShareMin = 0.4;

    private readonly LeaderRanks _ranks = LeaderRanks.Of(state);
    private readonly Home[] _homes = [.. new HomeLayout(state, load).All.OrderByDescending(static home => home.Rate)];

    private IEnumerable<Home> Busy => _homes.Where(static home => home.IsBusy);

    /// <summary>Returns the commands that gather the leaders of one home, or move one home off a busy node. There may be none.</summary>
    public PreferLeaderCommand[] PlanLeaders()
    {
        foreach (Home home in Busy.Where(static home => home.MayGather && NodeOf(home) is null))
        {
            if (CandidatesFor(home).MaxBy(node => home.Shards.Count(shard => HomeLayout.PreferredNodeOf(shard) == node)) is { } target)
                return Move(home, target);
        }

        ILookup<string?, Home> byNode = Busy.ToLookup(NodeOf, StringComparer.Ordinal);
        foreach (IGrouping<string?, Home> homes in byNode.Where(static homes => homes.Key is not null))
        {
            // A node keeps its busiest home, which the oracle may have followed.
            long before = RateOf(homes.Key!);
            foreach (Home home in homes.Skip(1).Where(static home => !home.IsReleased))
            {
                if (CandidatesFor(home).MinBy(RateOf) is { } target
                    && Math.Max(before - home.Rate, RateOf(target) + home.Rate) <= RelievedShare * before)
                {
                    return Move(home, target);
                }
            }
        }

        return [];

        long RateOf(string node) => byNode[node].Sum(static home => home.Rate);
    }

    /// <summary>Returns the node that should take over the oracle from <paramref name="present"/>, or null.</summary>
    /// <remarks>The actual leaders count here, so the oracle also follows a home whose preferred leader is down.</remarks>
    public string? PlanOracle(string present)
    {
        // An only home has no rival, so it need not be busy. Rates below the busy one all count alike.
        HashSet<int> shards = [.. (_homes.Length == 1 ? _homes : Busy).SelectMany(static home => home.Shards)
            .Select(static shard => shard.Shard.Value)];
        return load.Nodes.Keys.MaxBy(RateOf) is { } busiest && RateOf(busiest) > 2 * RateOf(present)
            && RateOf(busiest) >= OracleShareMin * load.Nodes.Keys.Sum(RateOf)
            && CanTake(busiest, ShardId.Metadata, state.MetadataGroup, present) ? busiest : null;

        long RateOf(string node) => load.Nodes.GetValueOrDefault(node)?.Shards.Where(shard => shards.Contains(shard.Shard))
            .Sum(static shard => Math.Max(shard.Rate, Home.BusyRate)) ?? 0;
    }

    private static string? NodeOf(Home home) =>
        home.Shards.Select(HomeLayout.PreferredNodeOf).Distinct(StringComparer.Ordinal).ToArray() is [string only] ? only : null;

    private static PreferLeaderCommand[] Move(Home home, string node) =>
    [
        .. home.Shards.Where(shard => HomeLayout.PreferredNodeOf(shard) != node)
            .Select(shard => new PreferLeaderCommand(shard.Shard, shard.Group.ReplicaOn(node)!.Value.Replica)),
    ];

    private IEnumerable<string> CandidatesFor(Home home) => home.Shards[0].Group.Replicas.Select(static replica => replica.NodeId)
        .Where(node => Array.TrueForAll(home.Shards, shard => CanTake(node, shard.Shard, shard.Group, HomeLayout.PreferredNodeOf(shard))));

    private bool CanTake(string nodeId, ShardId shard, GroupInfo group, string from) =>
        group.Change is null && state.FindNode(nodeId) is { IsActive: true } node
        && group.ReplicaOn(nodeId)?.Replica.Value >= node.FirstReplica.Value && !_ranks.IsDrained(nodeId)
        && _ranks.RankOf(node) <= _ranks.RankOf(state.FindNode(from)!) && mayLead(nodeId, shard);
}
