namespace ShardForge.Metadata.Rebalancing;

/// <summary>Takes the noise and the gaps out of the nodes' reports, so that the planners see a steady load as steady.</summary>
/// <remarks>It is called once a round, which is about a second. It does no I/O, and is not thread-safe.</remarks>
internal sealed class SteadyLoad
{
    /// <summary>A leader needs two samples of a shard before it reports a rate, and the report takes a moment to arrive.</summary>
    private const int RoundsToSettle = 13;

    /// <summary>Each change of the leader begins that wait again, and a shard that looked idle meanwhile would move once more.</summary>
    private const int RoundsToForget = 120;

    private const double NewShare = 0.1;

    private readonly Dictionary<string, double> _cpu = new(StringComparer.Ordinal);
    private readonly Dictionary<ShardId, Known> _shards = [];
    private long _round;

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
        foreach (ShardInfo shard in state.Shards)
        {
            if (_shards.GetValueOrDefault(shard.Shard) is not { } known || known.Slots != shard.Slots)
                _shards[shard.Shard] = known = new Known(shard.Slots, settlesAt: _round == 1 ? 0 : _round + RoundsToSettle);
            if (_round < known.SettlesAt)
                unsettled.Add(shard.Shard);

            // A change of the leader leaves a gap in the reports, in which the shard keeps its last rate.
            if (reported.TryGetValue(shard.Shard.Value, out (string Node, ShardWork Work) now))
            {
                bool hasJumped = _round <= known.SettlesAt || now.Work.Rate > 2 * known.Rate || known.Rate > 2 * now.Work.Rate;
                known.Rate = hasJumped ? now.Work.Rate : Blend(known.Rate, now.Work.Rate);
                (known.Bytes, known.SeenAt) = (now.Work.Bytes, _round);
            }

            if (known.SeenAt > 0 && _round - known.SeenAt <= RoundsToForget)
                shards.Add((now.Node ?? HomeLayout.PreferredNodeOf(shard), new(shard.Shard.Value, (long)known.Rate, known.Bytes)));
        }

        ILookup<string, ShardWork> byNode = shards.ToLookup(static each => each.Node, static each => each.Work, StringComparer.Ordinal);
        return load with
        {
            Nodes = load.Nodes.ToDictionary(static node => node.Key,
                node => node.Value with { CpuUsage = _cpu[node.Key], Shards = [.. byNode[node.Key]] }, StringComparer.Ordinal),
            Unsettled = unsettled,
        };
    }

    private static double Blend(double old, double now) => old + (NewShare * (now - old));

    private sealed class Known(SlotRange slots, long settlesAt)
    {
        public SlotRange Slots => slots;

        public long SettlesAt => settlesAt;

        public double Rate { get; set; }

        public long Bytes { get; set; }

        public long SeenAt { get; set; }
    }
}
