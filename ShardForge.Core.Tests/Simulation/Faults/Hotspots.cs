using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Node.Monitoring;
using ShardForge.Sql.Session.Databases;

namespace ShardForge.Tests.Simulation;

/// <summary>Makes up a load and takes the balancer's patience away, so that shards split and move by themselves among the faults.</summary>
internal static class Hotspots
{
    public const string Name = "hotspots";

    /// <summary>Beyond this, the heartbeats of the shards would take most of the CPU time.</summary>
    private const int ShardsMax = 24;

    private static int? s_seed;

    public static async Task StrikeAsync(Nemesis nemesis)
    {
        using IDisposable fault = nemesis.Begin(Effects.None, "The load moves to other shards");
        s_seed = nemesis.Dice.Below(Slot.Count);
        using Undo end = new(static () => s_seed = null);
        await Task.Delay(nemesis.Dice.Milliseconds(1_000, 4_000));
    }

    [Hook(typeof(SteadyLoad), nameof(SteadyLoad.Smooth), Kind = HookKind.Wraps)]
    public static ClusterLoad MakeUpLoad(SteadyLoad steady, ClusterState state, ClusterLoad load)
    {
        load = HookAttribute.Original(steady).Smooth(state, load);
        if (s_seed is not { } seed || state.Shards.Count >= ShardsMax)
            return load;
        ShardInfo hot = state.ShardOf(new Slot(load.Homes.Count == 0 ? (ushort)seed : load.Homes[seed % load.Homes.Count].First));
        return load with
        {
            Unsettled = [],
            UsualRates = ClusterLoad.None.UsualRates,
            IsPlaced = _ => seed % 2 == 0,
            Nodes = load.Nodes.ToDictionary(static node => node.Key, node => node.Value with
            {
                CpuUsage = node.Key == HomeLayout.PreferredNodeOf(hot) ? 0.9 : 0.1,
                Shards =
                [
                    .. state.Shards.Where(shard => HomeLayout.PreferredNodeOf(shard) == node.Key).Select(shard =>
                        new ShardWork(shard.Shard.Value, shard == hot ? 2_000 : shard.Shard.Value * (long)seed % 499, Bytes: 0)),
                ],
            }, StringComparer.Ordinal),
        };
    }

    [Hook(typeof(HomeBalancer), nameof(HomeBalancer.HasLasted), Kind = HookKind.Wraps)]
    public static bool HasLasted(long since) => s_seed is not null || HomeBalancer.HasLasted(HookAttribute.Original(since));

    [Hook(typeof(DatabaseMove), nameof(DatabaseMove.NarrowAsync), Kind = HookKind.Observes)]
    public static void ExpectRewrite(object engine, string name, SlotRange from, SlotRange to, CancellationToken cancellationToken)
    {
        Report.Count("databases that the cluster has moved");
        ErrorJudge.Begin(Effects.Rewrite).Dispose();
    }
}
