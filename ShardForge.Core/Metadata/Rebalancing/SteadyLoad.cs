using ShardForge.Consensus.Members;

namespace ShardForge.Metadata.Rebalancing;

/// <summary>Takes the noise and the gaps out of the nodes' reports, so that the planners see a steady load as steady.</summary>
/// <remarks>It is called once a round, which is about a second. It does no I/O, and is not thread-safe.</remarks>
internal sealed class SteadyLoad
{
    public const int DefaultRoundsToLast = 600;

    /// <summary>A leader needs two samples of a shard before it reports a rate, and the report takes a moment to arrive.</summary>
    private const int RoundsToSettle = 13;

    /// <summary>Each change of the leader begins that wait again, and a shard that looked idle meanwhile would move once more.</summary>
    private const int RoundsToForget = 120;

    // A shard may move six replicas for its load at once, and then one in five minutes. A move takes four placement epochs.
    private const int MovesAtOnce = 6, RoundsPerMove = 300, EpochsPerMove = 4;

    // A round counts with these shares, so the present rate is about that of ten seconds, and the usual one that of five minutes.
    private const double NewShare = 0.1, NewShareOfUsual = 1.0 / 300;

    private readonly Dictionary<string, double> _cpu = new(StringComparer.Ordinal);
    private readonly Dictionary<ShardId, Known> _shards = [];

    // At index n is the round from which the cluster's n + 1 nodes count as lasting.
    private readonly List<long> _lastsFrom = [];
    private long _round;

    /// <summary>The rounds after which a new node is not taken for a replacement any more. Only tests change it.</summary>
    public static int RoundsToLast { get; set; } = DefaultRoundsToLast;

    public ClusterLoad Smooth(ClusterState state, ClusterLoad load)
    {
        Dictionary<int, (string Node, ShardWork Work)> reported = [];
        foreach ((string node, NodeWork work) in load.Nodes)
        {
            _cpu[node] = Blend(_cpu.GetValueOrDefault(node), work.CpuUsage);
            foreach (ShardWork shard in work.Shards)
                reported[shard.Shard] = (node, shard);
        }

        _round++;
        List<(string Node, ShardWork Work)> shards = [];
        List<ShardId> unsettled = [];
        Dictionary<ShardId, double> usual = [];
        Known[] before = [.. _shards.Values];
        foreach (ShardInfo shard in state.Shards)
        {
            if (_shards.GetValueOrDefault(shard.Shard) is not { } known || known.Slots != shard.Slots)
            {
                _shards[shard.Shard] = known = new Known(shard.Slots, settlesAt: _round == 1 ? 0 : _round + RoundsToSettle)
                {
                    UsualShare = Array.Find(before, parent => parent.Slots.Overlaps(shard.Slots))?.UsualShare ?? 1,
                };
            }

            if (_round < known.SettlesAt)
                unsettled.Add(shard.Shard);

            // A change of the leader leaves a gap in the reports, in which the shard keeps its last rate.
            bool isNew = known.SeenAt == 0 || _round <= known.SettlesAt;
            if (reported.TryGetValue(shard.Shard.Value, out (string Node, ShardWork Work) now))
            {
                bool hasJumped = isNew || now.Work.Rate > 2 * known.Rate || known.Rate > 2 * now.Work.Rate;
                known.Rate = hasJumped ? now.Work.Rate : Blend(known.Rate, now.Work.Rate);
                (known.Bytes, known.SeenAt) = (now.Work.Bytes, _round);
            }

            known.Remember(isNew);
            known.EarnMoves(shard.Group.PlacementEpoch);
            if (known.SeenAt > 0 && _round - known.SeenAt <= RoundsToForget)
            {
                shards.Add((now.Node ?? HomeLayout.PreferredNodeOf(shard), new(shard.Shard.Value, (long)known.Rate, known.Bytes)));
                usual[shard.Shard] = known.Usual;
            }
        }

        ILookup<string, ShardWork> byNode = shards.ToLookup(static each => each.Node, static each => each.Work, StringComparer.Ordinal);
        return load with
        {
            Nodes = load.Nodes.ToDictionary(static node => node.Key,
                node => node.Value with { CpuUsage = _cpu[node.Key], Shards = [.. byNode[node.Key]] }, StringComparer.Ordinal),
            Unsettled = unsettled,
            UsualRates = usual,
            EpochLimits = state.Shards.ToDictionary(static shard => shard.Shard, shard => _shards[shard.Shard].EpochLimit),
            LastingNodes = CountLasting(state, HomeLayout.FindHosts(state, load).Length),
        };
    }

    // The node that a new one replaces stays until the new one has its replicas, so the wait begins after the last copy.
    private int CountLasting(ClusterState state, int hosts)
    {
        int lasting = Math.Min(hosts, _lastsFrom.Count(from => from <= _round));
        bool isCopying = state.Shards.Any(static shard => shard.Group.Change?.Kind == MemberChange.Add);
        int kept = isCopying ? lasting : Math.Min(hosts, _lastsFrom.Count);
        _lastsFrom.RemoveRange(kept, _lastsFrom.Count - kept);
        _lastsFrom.AddRange(Enumerable.Repeat(_round + RoundsToLast, hosts - kept));
        return lasting;
    }

    private static double Blend(double old, double now) => old + (NewShare * (now - old));

    private sealed class Known(SlotRange slots, long settlesAt)
    {
        private double _earnedEpoch = double.MaxValue;

        public SlotRange Slots => slots;

        /// <summary>A move may begin below this placement epoch.</summary>
        public ulong EpochLimit => (ulong)Math.Max(0, _earnedEpoch - EpochsPerMove + 1);

        public long SettlesAt => settlesAt;

        public double Rate { get; set; }

        public double Usual { get; private set; }

        /// <summary>The usual rate as a share of the present one. The halves of a split have no past, and inherit this.</summary>
        public double UsualShare { get; set; }

        public long Bytes { get; set; }

        public long SeenAt { get; set; }

        public void EarnMoves(ulong epoch) =>
            _earnedEpoch = Math.Clamp(_earnedEpoch + ((double)EpochsPerMove / RoundsPerMove), epoch, epoch + (MovesAtOnce * EpochsPerMove));

        public void Remember(bool isNew)
        {
            double share = UsualShare + (NewShareOfUsual * (1 - UsualShare));
            Usual = isNew ? Rate * share : Usual + (NewShareOfUsual * (Rate - Usual));
            UsualShare = isNew ? share : Math.Min(1, Usual / Math.Max(1, Rate));
        }
    }
}
