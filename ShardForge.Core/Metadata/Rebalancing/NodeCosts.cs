using ShardForge.Consensus;
using ShardForge.Consensus.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Estimates each node's work from the rates of its shards, as it will be once the preferred leaders lead.</summary>
/// <remarks>
/// A leader counts with its shard's rate, and a follower with a quarter of it. Every move takes work from one node to another that still
/// has less afterwards than the first had. That lowers the sum of the squares, so a steady load comes to rest (R127). The same must hold
/// for the rates of the last minutes, so a load that comes and goes does too.
/// </remarks>
internal sealed class NodeCosts
{
    public const double FollowerShare = 0.25;

    /// <summary>The oracle's work, as a share of that of all shards. It counts as one node's at most.</summary>
    private const double OracleShare = 0.04;

    /// <summary>Differences below these shares are not worth a move. The second is for a node that is strained.</summary>
    private const double Tolerance = 0.1, ToleranceUnderStrain = 0.03;

    private const double StrainedCpu = 0.5;

    /// <summary>Work below this share of a node's is not worth a move.</summary>
    private const double TrivialShare = 0.01;

    private readonly Dictionary<string, WorkRate> _costs = new(StringComparer.Ordinal);
    private readonly HomeLayout _layout;
    private readonly double _mean;

    public NodeCosts(HomeLayout layout)
    {
        _layout = layout;
        foreach (ShardInfo shard in layout.Units.SelectMany(static unit => unit.Shards))
        {
            WorkRate work = layout.WorkOf(shard.Shard);
            foreach (RaftMember replica in shard.Group.Replicas)
                Add(replica.NodeId, work.Times(replica.Replica == shard.PreferredLeader ? 1 : FollowerShare));
            if (shard.Group.Change is { Kind: MemberChange.Add, Replica.NodeId: var added })
                Add(added, work.Times(FollowerShare));
        }

        if (layout.SparedNode is { } oracle)
            Add(oracle, Sum().Times(Math.Min(OracleShare, 1.0 / layout.Hosts.Count)));
        _mean = Sum().Now / Math.Max(1, layout.Hosts.Count);

        WorkRate Sum() => _costs.Values.Aggregate(default(WorkRate), static (sum, each) => sum.Plus(each));
    }

    public double this[string nodeId] => _costs.GetValueOrDefault(nodeId).Now;

    /// <summary>Whether a node uses half of its CPUs, and has so much work for its shards that they may be the reason.</summary>
    public bool IsStrained(string nodeId) =>
        this[nodeId] >= LoadPlanner.HeavyRate && _layout.Load.Nodes.GetValueOrDefault(nodeId) is { CpuUsage: >= StrainedCpu };

    public bool IsHot(string nodeId) => this[nodeId] > (1 + ToleranceOf(nodeId)) * _mean;

    /// <summary>Whether moving some work from one node to another is a clear gain.</summary>
    public bool Gains(string from, string to, WorkRate work) =>
        IsHot(from) && work.Now >= TrivialShare * this[from] && Evens(from, to, work);

    public void Move(string from, string to, WorkRate work)
    {
        Add(from, work.Times(-1));
        Add(to, work);
    }

    /// <summary>Whether a replica may move to even out the nodes' numbers of replicas, because the load gets more even too.</summary>
    public bool MayMove(ShardInfo shard, RaftMember replica, string to) => !_layout.Avoids(shard, to)
        && (!_layout.IsPlacedByLoad(shard.Shard) || (replica.Replica != shard.PreferredLeader && !_layout.Rests(shard)
            && Evens(replica.NodeId, to, _layout.WorkOf(shard.Shard).Times(FollowerShare))));

    /// <summary>Ranks the replicas of a shard that has one too many. The one with the highest rank is removed.</summary>
    /// <remarks>A move begins with an addition, and does not record where it comes from. So the newest replica is kept.
    /// Unless a node is strained, the move was for the numbers of replicas, which then decide among those with more load.</remarks>
    public double RankToRemove(ShardInfo shard, RaftMember replica)
    {
        if (_layout.Avoids(shard, replica.NodeId))
            return double.MaxValue;
        if (!_layout.IsPlacedByLoad(shard.Shard))
            return 0;
        RaftMember newest = shard.Group.Replicas.MaxBy(static each => each.Replica.Value);
        double cost = this[replica.NodeId];
        return replica == newest ? -2 : replica.Replica == shard.PreferredLeader ? -1
            : IsHot(replica.NodeId) && IsStrained(replica.NodeId) ? 1 + cost : cost > this[newest.NodeId] ? 1 : 0;
    }

    private bool Evens(string from, string to, WorkRate work) => this[to] + work.Now <= (1 - ToleranceOf(from)) * this[from]
        && _costs.GetValueOrDefault(to).Usual + work.Usual < _costs.GetValueOrDefault(from).Usual;

    private double ToleranceOf(string nodeId) => IsStrained(nodeId) ? ToleranceUnderStrain : Tolerance;

    private void Add(string nodeId, WorkRate work) => _costs[nodeId] = _costs.GetValueOrDefault(nodeId).Plus(work);
}
