using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Node.Monitoring;

namespace ShardForge.Tests.Metadata;

/// <summary>Runs the planners on a cluster state until they come to rest, under loads that the tests make up (R127).</summary>
public sealed class HomePlacementTests
{
    private ClusterState _state = null!;
    private (SlotRange Slots, long Rate)[] _homes = [];
    private Func<string, double> _cpu = null!;
    private long _bytes;
    private bool _isDiskLow;

    private ClusterLoad Load => new([.. _homes.Select(static home => home.Slots)], _state.Nodes.ToDictionary(static node => node.NodeId,
        node => new NodeWork(_cpu(node.NodeId), _isDiskLow,
        [
            .. _state.Shards.Where(shard => HomeLayout.PreferredNodeOf(shard) == node.NodeId).Select(shard => new ShardWork(
                shard.Shard.Value, _homes.Where(home => home.Slots.Overlaps(shard.Slots)).Sum(static home => home.Rate), _bytes)),
        ]), StringComparer.Ordinal));

    private HomeLeaderPlanner Planner => new(_state, Load, static (_, _) => true);

    [SetUp]
    public void Reset() => (_state, _cpu, _bytes, _isDiskLow) = (States.Formation(3, 8, 3), static _ => 0.1, 1_000, false);

    [TestCase(100, 1_000, "n2")]
    [TestCase(600, 1_000, null)]
    [TestCase(0, 10, null)]
    public void The_oracle_follows_a_home_that_is_clearly_the_busiest(int onFirst, int onSecond, string? oracle)
    {
        _homes = [(_state.Shards[0].Slots, onFirst), (_state.Shards[1].Slots, onSecond)];
        Assert.That(Planner.PlanOracle("n1"), Is.EqualTo(oracle));
        Assert.That(Planner.PlanOracle("n2"), Is.Null);
    }

    [Test]
    public void The_oracle_goes_neither_to_a_drained_node_nor_to_one_that_may_not_lead()
    {
        _homes = [(_state.Shards[1].Slots, 0)];
        Assert.That(Planner.PlanOracle("n1"), Is.EqualTo("n2"));
        Assert.That(new HomeLeaderPlanner(_state, Load, static (node, _) => node != "n2").PlanOracle("n1"), Is.Null);
        _state = PlacementForecast.With(_state, ClusterSetting.DrainedNodes, "n2");
        Assert.That(Planner.PlanOracle("n1"), Is.Null);
    }

    [TestCase(null, 3)]
    [TestCase("n2,n3", 1)]
    public void Busy_homes_go_to_different_nodes_unless_those_rank_lower(string? drained, int nodes)
    {
        _state = PlacementForecast.With(_state, ClusterSetting.DrainedNodes, drained);
        _homes = [.. _state.Shards.Where(static shard => HomeLayout.PreferredNodeOf(shard) == "n1")
            .Select(static shard => (shard.Slots, 1_000L))];
        Settle();
        Assert.That(_homes.SelectMany(home => LeadersOf(home.Slots)).Distinct().Count(), Is.EqualTo(nodes));
    }

    [TestCase(true)]
    [TestCase(false)]
    public void The_shards_of_a_home_stay_together_until_their_nodes_run_short(bool ofCpu)
    {
        SlotRange home = SlotRange.Part(0, 4) with { Last = SlotRange.Part(2, 4).Last };
        (_state, _homes) = (States.Formation(nodeCount: 6, shardCount: 8, replicationFactor: 3), [(home, 1_000)]);
        Settle();
        Assert.That((LeadersOf(home).Length, CountHosts(home)), Is.EqualTo((1, 3)));

        (_homes, _bytes) = ([(home, 0)], 10L << 30);
        Assert.That(Settle(), Is.Zero, "an idle home is not taken apart");

        string leader = LeadersOf(home)[0];
        (_homes, _cpu, _isDiskLow) = ([(home, 1_000)], node => ofCpu && node == leader ? 0.95 : 0.1, !ofCpu);
        Settle();
        Assert.That(LeadersOf(home), Has.Length.GreaterThan(1));
        Assert.That(CountHosts(home), Is.GreaterThan(3));

        (_cpu, _isDiskLow) = (static _ => 0.45, false);
        Assert.That(Settle(), Is.Zero, "the relief does not undo the moves");
    }

    [Test]
    public void Any_steady_load_comes_to_rest()
    {
        for (int seed = 0; seed < 25; seed++)
        {
            TestContext.Out.WriteLine($"seed {seed}");
            Random random = new(seed);
            _state = States.Formation(random.Next(3, 10), random.Next(1, 30), replicationFactor: 3);
            _homes = [.. Enumerable.Range(0, random.Next(1, 9)).Select(_ => (SlotRange.Part(random.Next(8), 8), random.NextInt64(999)))];
            Settle();
            Assert.That(_state.Shards.Select(static shard => shard.Group.Replicas.Count), Has.All.EqualTo(3));
        }
    }

    [TestCase(4, 6)]
    [TestCase(100, 30)]
    public void R128_A_process_is_warm_once_it_compiles_little_or_after_half_a_minute(int compilesUntil, int warmAt)
    {
        WarmUp process = new();
        for (int second = 0; second < 40; second += 2)
        {
            process.Sample(TimeSpan.FromSeconds(second), TimeSpan.FromSeconds(Math.Min(second, compilesUntil) / 2.0));
            Assert.That(process.IsWarm, Is.EqualTo(second >= warmAt));
        }
    }

    private string[] LeadersOf(SlotRange home) =>
        [.. _state.Shards.Where(shard => shard.Slots.Overlaps(home)).Select(HomeLayout.PreferredNodeOf).Distinct()];

    private int CountHosts(SlotRange home) => _state.Shards.Where(shard => shard.Slots.Overlaps(home))
        .SelectMany(static shard => shard.Group.Replicas).DistinctBy(static replica => replica.NodeId).Count();

    /// <returns>The number of rounds that changed something.</returns>
    private int Settle()
    {
        for (int round = 0; round < 500; round++)
        {
            IReadOnlyList<MetadataCommand> steps =
                PlacementPlanner.Plan(_state, static _ => true, PlacementLoop.ChangesMax, homes: new HomeLayout(_state, Load));
            if (steps.Count == 0 && (steps = Planner.PlanLeaders()).Count == 0)
                return round;
            _state = steps.Aggregate(_state, Apply);
            _state = _state.Shards.Where(static shard => shard.Group.Change is not null)
                .Select(static shard => new EndChangeCommand(shard.Shard, shard.Group.Change!.Replica.Replica)).Aggregate(_state, Apply);
        }

        throw new AssertionException("The planners do not come to rest.");

        static ClusterState Apply(ClusterState state, MetadataCommand step) => MetadataImage.OfFormation(state).Apply(step, out _).State;
    }
}
