using ShardForge.Consensus;
using ShardForge.Consensus.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Estimates each node's work from the rates of its shards, as it will be once the preferred leaders lead.</summary>
/// <remarks>
/// A leader counts with its shard's rate, and a follower with a quarter of it. Every move takes work from one node to another that still
/// has less afterwards than the first had. That lowers the sum of the squares, so a steady load comes to rest (R127).
/// </remarks>
internal sealed class NodeCosts
{
    public const double FollowerShare = 0.25;

    /// <summary>The oracle's work, as a share of that of all shards.</summary>
    private const double OracleShare = 0.04;

    /// <summary>Differences below this share are taken for noise.</summary>
    private const double Tolerance = 0.1;

    /// <summary>Work below this share of a node's is not worth a move.</summary>
    private const double TrivialShare = 0.01;

    private readonly Dictionary<string, double> _costs = new(StringComparer.Ordinal);
    private readonly HomeLayout _layout;
    private readonly double _mean;

    public NodeCosts(HomeLayout layout)
    {
        _layout = layout;
        foreach (ShardInfo shard in layout.Units.SelectMany(static unit => unit.Shards))
        {
            long rate = layout.RateOf(shard.Shard);
            foreach (RaftMember replica in shard.Group.Replicas)
                _costs[replica.NodeId] = this[replica.NodeId] + (replica.Replica == shard.PreferredLeader ? rate : rate * FollowerShare);
            if (shard.Group.Change is { Kind: MemberChange.Add, Replica.NodeId: var added })
                _costs[added] = this[added] + (rate * FollowerShare);
        }

        if (layout.SparedNode is { } oracle)
            _costs[oracle] = this[oracle] + (OracleShare * _costs.Values.Sum());
        _mean = _costs.Values.Sum() / Math.Max(1, layout.Hosts.Count);
    }

    public double this[string nodeId] => _costs.GetValueOrDefault(nodeId);

    public bool IsHot(string nodeId) => this[nodeId] > (1 + Tolerance) * _mean;

    /// <summary>Whether moving some work from one node to another is a clear gain.</summary>
    public bool Gains(string from, string to, double work) =>
        IsHot(from) && work >= TrivialShare * this[from] && this[to] + work <= (1 - Tolerance) * this[from];

    public void Move(string from, string to, double work) => (_costs[from], _costs[to]) = (this[from] - work, this[to] + work);

    /// <summary>Whether a replica may move to even out the nodes' numbers of replicas, because the load gets more even too.</summary>
    public bool MayMove(ShardInfo shard, RaftMember replica, string to) => !_layout.Avoids(shard, to)
        && (!_layout.IsPlacedByLoad(shard.Shard) || (replica.Replica != shard.PreferredLeader
            && this[to] + (_layout.RateOf(shard.Shard) * FollowerShare) <= (1 - Tolerance) * this[replica.NodeId]));

    /// <summary>Ranks the replicas of a shard that has one too many. The one with the highest rank is removed.</summary>
    /// <remarks>A move begins with an addition, and does not record where it comes from. So the newest replica is kept.</remarks>
    public double RankToRemove(ShardInfo shard, RaftMember replica)
    {
        if (_layout.Avoids(shard, replica.NodeId))
            return double.MaxValue;
        if (!_layout.IsPlacedByLoad(shard.Shard))
            return 0;
        RaftMember newest = shard.Group.Replicas.MaxBy(static each => each.Replica.Value);
        double cost = this[replica.NodeId];
        return replica == newest ? -2 : replica.Replica == shard.PreferredLeader ? -1
            : IsHot(replica.NodeId) ? 1 + cost : cost > this[newest.NodeId] ? 1 : 0;
    }
}
