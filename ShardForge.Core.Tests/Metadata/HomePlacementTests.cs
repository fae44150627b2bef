using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Node.Monitoring;

namespace ShardForge.Tests.Metadata;

/// <summary>Runs the planners on a cluster state until they come to rest, under loads that the tests make up (R127, R280).</summary>
public sealed class HomePlacementTests
{
    private ClusterState _state = null!;
    private (SlotRange Slots, long Rate)[] _homes = [];
    private Func<string, double> _cpu = null!;
    private long _bytes, _spreadRate;
    private string? _lowOnDisk;
    private bool _isPlaced;

    private ClusterLoad Load => new([.. _homes.Select(static home => home.Slots)], _state.Nodes.ToDictionary(static node => node.NodeId,
        node => new NodeWork(_cpu(node.NodeId), node.NodeId == _lowOnDisk,
        [
            .. _state.Shards.Where(shard => HomeLayout.PreferredNodeOf(shard) == node.NodeId)
                .Select(shard => new ShardWork(shard.Shard.Value, RateOf(shard.Slots), _bytes)),
        ]), StringComparer.Ordinal))
    { Oracle = "n1", IsPlaced = _ => _isPlaced };

    private HomeLayout Layout => new(_state, Load);

    private LoadPlanner Planner => new(Layout, static (_, _) => true);

    [SetUp]
    public void Reset()
    {
        (_state, _homes, _cpu, _bytes, _spreadRate) = (Form(3), [], static _ => 0.1, 1_000, 0);
        (_lowOnDisk, _isPlaced) = (null, false);
    }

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
        Assert.That(new LoadPlanner(Layout, static (node, _) => node != "n2").PlanOracle("n1"), Is.Null);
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

    [Test]
    public void Three_nodes_share_a_home_of_several_shards_that_fills_its_leader()
    {
        SlotRange home = SlotRange.Part(1, 4) with { Last = SlotRange.All.Last };
        _homes = [(home, 1_000)];
        Settle();
        string leader = LeadersOf(home).Single();
        _cpu = node => node == leader ? 0.75 : 0.1;
        Settle();
        Assert.That(LeadersOf(home), Has.Length.GreaterThan(1));
    }

    [TestCase(true)]
    [TestCase(false)]
    public void The_shards_of_a_home_stay_together_until_their_nodes_run_short(bool ofCpu)
    {
        SlotRange home = SlotRange.Part(1, 4) with { Last = SlotRange.All.Last };
        (_state, _homes) = (Form(6), [(home, 1_000)]);
        Settle();
        Assert.That((LeadersOf(home).Length, CountHosts(home)), Is.EqualTo((1, 3)));

        (_homes, _bytes) = ([(home, 0)], 10L << 30);
        Assert.That(Settle(), Is.Zero, "an idle home is not taken apart");

        string leader = LeadersOf(home)[0];
        (_homes, _cpu, _lowOnDisk) = ([(home, 10_000)], node => ofCpu && node == leader ? 0.75 : 0.1, ofCpu ? null : leader);
        Settle();
        Assert.That(LeadersOf(home), Has.Length.GreaterThan(1));
        Assert.That(CountHosts(home), Is.GreaterThan(3));

        (_cpu, _lowOnDisk) = (static _ => 0.1, null);
        Settle();
        Assert.That(LeadersOf(home), Has.Length.GreaterThan(1), "the release is stored");
        _state = ClusterStateCodec.Decode(ClusterStateCodec.Encode(_state));
        Assert.That(Settle(), Is.Zero, "the relief does not undo the moves");
    }

    [Test]
    public void Any_steady_load_comes_to_rest([Range(0, 11)] int seed)
    {
        Random random = new(seed);
        _state = Form(random.Next(3, 10), random.Next(1, 20));
        if (seed % 3 == 0)
            _state = _state with { Nodes = [.. _state.Nodes.Select(static (node, i) => node with { Labels = $"zone={i % 3}" })] };
        _homes = [.. Enumerable.Range(0, random.Next(1, 20))
            .Select(_ => (seed % 2 == 0 ? SlotRange.Part(random.Next(8), 8) : Cell(random.Next(256)), random.NextInt64(3_000)))];
        (_spreadRate, _cpu) = (random.Next(2) * 10_000, _ => seed % 4 < 2 ? 0.1 : 0.6);
        Settle();
        Assert.That(_state.Shards.Where(static shard => !shard.Slots.Contains(Slot.OfCatalog))
            .Select(static shard => shard.Group.Replicas.Count), Has.All.EqualTo(3));
    }

    [TestCase(3, 8)]
    [TestCase(12, 36)]
    public void R280_An_idle_cluster_gets_three_shards_for_each_node(int nodes, int shards)
    {
        _state = Form(nodes);
        Settle();
        Assert.That(_state.Shards, Has.Count.EqualTo(shards));
    }

    [Test]
    public void R280_No_shard_is_split_on_a_node_without_room_for_the_copies()
    {
        _state = Form(6);
        string tight = _state.FindShard(new SplitPlanner(Layout).Plan()[0].Shard)!.Group.Replicas[0].NodeId;
        Dictionary<string, NodeWork> nodes = new(Load.Nodes, StringComparer.Ordinal);
        nodes[tight] = nodes[tight] with { LacksRoomToSplit = true };
        SplitShardCommand[] splits = new SplitPlanner(new HomeLayout(_state, Load with { Nodes = nodes })).Plan();
        Assert.That(splits.Where(split => _state.FindShard(split.Shard)!.Group.IsOn(tight)), Is.Empty);
    }

    [Test]
    public void R272_The_shard_of_the_catalog_is_not_moving_while_one_of_five_nodes_is_down()
    {
        _state = Form(5);
        Settle();
        Assert.That(_state.ShardOf(Slot.OfCatalog).Group.Replicas, Has.Count.EqualTo(5));
        Dictionary<string, NodeWork> nodes = new(Load.Nodes, StringComparer.Ordinal);
        nodes.Remove("n5");
        LoadPlanner planner = new(new HomeLayout(_state, Load with { Nodes = nodes }), static (_, _) => true);
        Assert.That(_state.Shards.Where(planner.IsMoving), Is.Empty);
    }

    [Test]
    public void R272_On_four_nodes_the_catalog_has_a_shard_of_its_own()
    {
        (_state, _homes) = (Form(4), [(HomeCells.OfDefault, 0)]);
        Settle();
        Assert.That(_state.ShardOf(Slot.OfCatalog).Slots, Is.EqualTo(HomeCells.OfCatalog));
        Assert.That(ShardsOf(HomeCells.OfDefault), Has.Length.EqualTo(1));
    }

    [TestCase(0, 9_000)]
    [TestCase(60, 0)]
    public void A_cluster_that_grows_shares_its_load_evenly_and_spares_the_oracle(int tenants, int spreadRate)
    {
        (_state, _cpu) = (Form(3) with { Nodes = Form(9).Nodes }, static _ => 0.6);
        (_homes, _spreadRate) = ([.. Enumerable.Range(0, tenants).Select(static i => (Cell(60 + (3 * i)), 300L))], spreadRate);
        Settle();
        NodeCosts costs = Layout.Costs;
        Assert.That(_state.Nodes.Max(node => costs[node.NodeId]), Is.LessThan(1.25 * _state.Nodes.Average(node => costs[node.NodeId])));
        Assert.That(Layout.Units.Where(static unit => unit.IsBusy).Select(static unit => unit.Leader), Has.None.EqualTo("n1"));
        Assert.That(_homes.Select(home => ShardsOf(home.Slots).Length), Has.All.EqualTo(1));
    }

    [Test]
    public void Busy_neighbours_are_cut_apart_and_led_by_different_nodes()
    {
        (_state, _homes, _cpu) = (Form(6), [.. Enumerable.Range(100, 5).Select(static cell => (Cell(cell), 1_000L))], static _ => 0.6);
        Settle();
        Assert.That(_homes.SelectMany(home => LeadersOf(home.Slots)).ToArray(), Has.Length.EqualTo(5).And.Unique);
    }

    [Test]
    public void The_oracle_stays_with_the_only_busy_home_of_a_large_cluster()
    {
        (_state, _homes) = (Form(9), [(Cell(1), 1_000)]);
        Settle();
        Assert.That((Layout.SparedNode, Layout.MayOracleFollow), Is.EqualTo(((string?)null, true)));
    }

    [TestCase(9, 0.9, false, true)]
    [TestCase(9, 0.5, false, false)]
    [TestCase(5, 0.9, false, false)]
    [TestCase(9, 0.9, true, false)]
    public void A_database_has_outgrown_its_leader_only_if_enough_nodes_idle(int nodes, double cpu, bool areAllBusy, bool hasOutgrown)
    {
        (_state, _homes) = (Form(nodes), [(Cell(100), 5_000)]);
        Settle();
        string leader = LeadersOf(Cell(100))[0];
        _cpu = node => areAllBusy || node == leader ? cpu : 0.1;
        Assert.That(Planner.FindOutgrown().Any(), Is.EqualTo(hasOutgrown));
    }

    [Test]
    public void R280_A_home_that_fills_its_leader_is_cut_only_if_it_is_placed_by_a_tenant([Values] bool isPlaced)
    {
        (_state, _homes, _isPlaced) = (Form(7), [(Cell(100), 50_000)], isPlaced);
        Settle();
        string leader = LeadersOf(Cell(100))[0];
        _cpu = node => node == leader ? 0.9 : 0.1;
        Settle();
        Assert.That(LeadersOf(Cell(100)), Has.Length.EqualTo(isPlaced ? 7 : 1));
    }

    [Test]
    public void R281_A_shared_home_is_in_the_way_if_it_is_too_busy_for_one_node_or_has_the_catalog()
    {
        (SlotRange ofCatalog, SlotRange busy, SlotRange idle) = (SlotRange.Part(1, 8), SlotRange.Part(2, 8), SlotRange.Part(3, 8));
        (_state, _homes) = (Form(6), [(ofCatalog, 0), (busy, 900), (busy, 900), (idle, 0), (idle, 0)]);
        Settle();
        Assert.That(new SplitPlanner(Layout).FindCrowded(), Is.EquivalentTo([ofCatalog, busy]));
        Assert.That(_homes.Select(home => ShardsOf(home.Slots).Length), Has.All.EqualTo(1));
    }

    [TestCase(new[] { 1 }, 0.5, 400)]
    [TestCase(new[] { 1 }, 1.0, 512)]
    [TestCase(new[] { 1, 3 }, 0.5, 512)]
    [TestCase(new[] { 3 }, 0.5, 400)]
    public void R280_A_large_shard_is_cut_through_a_home_only_if_that_is_too_large_and_alone(int[] cells, double fitting, int at) =>
        Assert.That(SplitPlanner.ForSize(new(0, 1_023), new(400), cells.Select(Cell),
            static slots => (slots.Contains(new(400)) ? 0.9 : 0) + (slots.Contains(new(900)) ? 0.1 : 0), fitting).Value, Is.EqualTo(at));

    [Test]
    public void Noise_and_gaps_in_the_reports_move_nothing()
    {
        (_state, _spreadRate) = (Form(6), 20_000);
        Settle();
        (SteadyLoad steady, Random random) = (new(), new(1));
        steady.Smooth(_state, Load);
        for (int round = 0; round < 50; round++)
        {
            ClusterLoad noisy = Load with
            {
                Nodes = Load.Nodes.ToDictionary(static node => node.Key, node => node.Value with
                {
                    Shards = [.. node.Value.Shards.Where(_ => random.Next(9) > 0)
                        .Select(shard => shard with { Rate = shard.Rate * random.Next(90, 111) / 100 })],
                }),
            };
            LoadPlanner planner = new(new HomeLayout(_state, steady.Smooth(_state, noisy)), static (_, _) => true);
            Assert.That(planner.PlanLeaders().Length + planner.PlanReplicas().Length, Is.Zero, $"round {round}");
        }
    }

    [Test]
    public void R127_A_replica_is_copied_for_the_load_only_if_its_node_is_short_of_CPU([Values] bool isShort)
    {
        _state = Form(6);
        Settle();
        (_homes, _cpu) = (HomesOn("n2", rate: 1_000), _ => isShort ? 0.6 : 0.2);
        Assert.That(Planner.PlanReplicas(), isShort ? Is.Not.Empty : Is.Empty);
    }

    [Test]
    public void R127_A_load_that_alternates_between_two_sets_of_databases_comes_to_rest()
    {
        (_state, _cpu) = (Form(6), static _ => 0.6);
        Settle();
        (SlotRange Slots, long Rate)[] homes = [.. HomesOn("n2", rate: 2_000).Union(HomesOn("n5", rate: 2_000))];
        SteadyLoad steady = new();
        int lastMove = 0;
        for (int round = 0; round < 1_200; round++)
        {
            _homes = [.. homes.Select((home, i) => home with { Rate = (2 * i / homes.Length) == (round / 40 % 2) ? home.Rate : 0 })];
            ClusterLoad load = steady.Smooth(_state, Load);
            lastMove = round % 10 == 0 && Settle(load) > 0 ? round : lastMove;
        }

        Assert.That(lastMove, Is.InRange(1, 800));
    }

    [Test]
    public void R127_A_shard_that_has_moved_six_times_rests_for_five_minutes()
    {
        (SteadyLoad steady, ShardInfo shard) = (new(), _state.Shards[0]);
        ClusterLoad load = steady.Smooth(_state, Load);
        Assert.That((Rests(moves: 5), Rests(moves: 6)), Is.EqualTo((false, true)));

        _state = _state with { Shards = [After(moves: 6), .. _state.Shards.Skip(1)] };
        int rounds = 0;
        for (; Rests(moves: 6) && rounds < 1_000; rounds++)
            load = steady.Smooth(_state, Load);
        Assert.That(rounds, Is.InRange(299, 301));
        Assert.That(Rests(moves: 7));

        ShardInfo After(ulong moves) => shard with { Group = shard.Group with { PlacementEpoch = 4 * moves } };

        bool Rests(ulong moves) => new HomeLayout(_state, load).Rests(After(moves));
    }

    [TestCase(100, 0.1, false)]
    [TestCase(100, 0.6, true)]
    [TestCase(700, 0.1, true)]
    public void R280_A_fourth_node_splits_nothing_until_it_has_lasted_or_the_load_needs_it(int rounds, double cpu, bool splits)
    {
        (_homes, _cpu) = ([(SlotRange.Part(1, 8), 1_000)], _ => cpu);
        SteadyLoad steady = new();
        ClusterLoad load = ClusterLoad.None;
        for (int round = -700; round < rounds; round++)
        {
            _state = round == 0 ? _state with { Nodes = Form(4).Nodes } : _state;
            load = steady.Smooth(_state, Load);
        }

        SplitPlanner planner = new(new HomeLayout(_state, load));
        Assert.That((planner.Plan().Length > 0, planner.FindCrowded().Any()), Is.EqualTo((splits, splits)));
    }

    [Test]
    public void R280_A_new_node_has_not_lasted_while_replicas_are_still_copied()
    {
        _state = _state with { Nodes = Form(4).Nodes };
        _state = Apply(_state, new AddReplicaCommand(_state.Shards[0].Shard, _state.Shards[0].Group.PlacementEpoch, "n4"));
        SteadyLoad steady = new();
        Assert.That(Enumerable.Range(0, 700).Max(_ => steady.Smooth(_state, Load).LastingNodes), Is.Zero);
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

    private static ClusterState Form(int nodes, int shards = 8) => States.Formation(nodes, shards, replicationFactor: 3);

    private static SlotRange Cell(int number) => SlotRange.Part(number, 256);

    private static ClusterState Apply(ClusterState state, MetadataCommand step) =>
        MetadataImage.OfFormation(state).Apply(step, out _).State;

    /// <summary>Makes up one home in each shard of which a node has a replica.</summary>
    private (SlotRange Slots, long Rate)[] HomesOn(string node, long rate) =>
    [
        .. _state.Shards.Where(shard => shard.Group.IsOn(node)).SelectMany(static shard => HomeCells.In(shard.Slots).Take(1))
            .Select(cell => (cell, rate)),
    ];

    private long RateOf(SlotRange shard) => (_spreadRate * shard.Count / Slot.Count)
        + _homes.Where(home => home.Slots.Overlaps(shard)).Sum(home => home.Rate * home.Slots.Intersect(shard).Count / home.Slots.Count);

    private ShardInfo[] ShardsOf(SlotRange home) => [.. _state.Shards.Where(shard => shard.Slots.Overlaps(home))];

    private string[] LeadersOf(SlotRange home) => [.. ShardsOf(home).Select(HomeLayout.PreferredNodeOf).Distinct()];

    private int CountHosts(SlotRange home) =>
        ShardsOf(home).SelectMany(static shard => shard.Group.Replicas).DistinctBy(static replica => replica.NodeId).Count();

    /// <returns>The number of rounds that changed something.</returns>
    private int Settle(ClusterLoad? load = null)
    {
        for (int round = 0; round < 500; round++)
        {
            HomeLayout layout = new(_state, load ?? Load);
            LoadPlanner planner = new(layout, static (_, _) => true);
            Func<IReadOnlyList<MetadataCommand>>[] planners =
            [
                new SplitPlanner(layout).Plan,
                () => PlacementPlanner.Plan(_state, static _ => true, PlacementLoop.ChangesMaxOf(_state), homes: layout),
                planner.PlanLeaders, planner.PlanReplicas, planner.PlanReleases,
            ];
            if (planners.Select(static plan => plan()).FirstOrDefault(static steps => steps.Count > 0) is not { } next)
                return round;
            _state = next.Aggregate(_state, Apply);
            _state = _state.Groups.Where(static each => each.Group.Change is not null)
                .Select(static each => new EndChangeCommand(each.Shard, each.Group.Change!.Replica.Replica)).Aggregate(_state, Apply);
            _state = _state.Shards.Where(static shard => shard.Split is not null)
                .Select(static shard => new EndSplitCommand(shard.Shard, shard.Split!.Child)).Aggregate(_state, Apply);
        }

        throw new AssertionException("The planners do not come to rest.");
    }
}
