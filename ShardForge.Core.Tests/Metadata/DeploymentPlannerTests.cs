using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Tests.Metadata;

/// <summary>The plans for nodes that stop, are taken out of the list, or have no disk, carried out on a state without any I/O.</summary>
public sealed class DeploymentPlannerTests
{
    [Test]
    public void R138_Overlapping_stops_cost_no_majority_while_two_nodes_stay()
    {
        for (int seed = 0; seed < 60; seed++)
        {
            Random random = new(seed);
            int count = random.Next(4, 9), factor = Math.Min(count, (seed % 5) + 1);
            Model model = new(count, factor);
            string[] stopping = [.. model.State.Nodes.Select(static node => node.NodeId).OrderBy(_ => random.Next())
                .Take(random.Next(1, count - 1))];
            HashSet<string> released = [];
            for (int round = 0; model.Gone.Count < stopping.Length; round++)
            {
                Assert.That(round, Is.LessThan(1_000), $"seed {seed}: a node never gets to go");
                NodeInfo node = model.State.FindNode(stopping[random.Next(stopping.Length)])!;
                if (random.Next(3) == 0)
                    model.Step(() => random.Next(2) == 0);
                else if (node.Stop is null)
                    model.Apply(new StopNodeCommand(node.NodeId, node.InstanceId, node.OpenCounter, MayRejoin: true));
                else if (released.Contains(node.NodeId))
                    model.Gone[node.NodeId] = TimeSpan.Zero;
                else if (new StopPlanner(model.State, model.IsUp).FindAwaited(node.NodeId).Count == 0)
                    released.Add(node.NodeId);
                Assert.That(model.Groups.All(each => PlacementPlanner.HasMajority(model.State, each.Group.Replicas, model.IsUp)
                    && each.Group.Replicas.Count >= Math.Min(factor, 3)), $"seed {seed}, round {round}");
            }
        }
    }

    [Test]
    public void R136_Stopped_nodes_that_list_each_other_go_when_the_last_other_list_drops_them()
    {
        Model model = new(5, 3);
        model.List("n1,n2,n3,n4,n5", "n1", "n2", "n3", "n4", "n5");
        model.List("n1,n2,n3", "n2", "n3");
        Assert.That(NodeListing.FindUnlisted(model.State, static id => id is not ("n1" or "n4" or "n5")), Is.Empty);
        model.List("n1,n2,n3", "n1");
        Assert.That(NodeListing.FindUnlisted(model.State, static id => id is not "n5"), Is.Empty);
        Assert.That(NodeListing.FindUnlisted(model.State, static id => id is not ("n4" or "n5")), Is.EquivalentTo(["n4", "n5"]));
        Assert.That(ClusterStateCodec.Decode(ClusterStateCodec.Encode(model.State)).Nodes, Is.EqualTo(model.State.Nodes));
    }

    [Test]
    public void R136_No_node_is_emptied_before_its_replacement_has_joined([Values("a,b,c", "n1,n2,c")] string list)
    {
        Model model = new(3, 3);
        model.List("n1,n2,n3", "n1", "n2", "n3");
        model.List(list, "n1", "n2", "n3");
        Assert.That(NodeListing.FindUnlisted(model.State, model.IsUp), Is.Empty);
    }

    [TestCase(1, false), TestCase(11, true)]
    public void R136_An_unlisted_node_outlasts_a_pause(int minutes, bool isForgotten)
    {
        Model model = new(4, 3);
        model.List("n1,n2,n3", "n1", "n2", "n3", "n4");
        model.Gone["n4"] = TimeSpan.FromMinutes(minutes);
        for (int i = 0; i < 40; i++)
            model.Step(static () => true);
        Assert.That((model.State.HasReplicasOn("n4"), model.State.FindNode("n4")!.IsRemoved), Is.EqualTo((false, isForgotten)));
    }

    [Test]
    public void R137_Replicas_in_memory_leave_only_for_durable_ones([Range(0, 4)] int durable)
    {
        Model model = new(5, 3, inMemory: 5 - durable);
        for (int i = 0; i < 40; i++)
            model.Step(static () => true);
        foreach ((ShardId shard, GroupInfo group) in model.Groups)
        {
            bool isOfAll = shard == ShardId.Metadata || model.State.FindShard(shard)!.Slots.Contains(Slot.OfCatalog);
            Assert.That(group.Replicas, Has.Count.EqualTo(durable == 0 && isOfAll ? 5 : 3));
            Assert.That(group.Replicas.Count(replica => model.State.FindNode(replica.NodeId)!.HasDisk), Is.EqualTo(Math.Min(durable, 3)));
        }
    }

    [Test]
    public void R139_A_stopped_node_in_memory_is_forgotten_only_if_it_can_find_its_cluster_again([Values] bool mayRejoin)
    {
        Model model = new(4, 3, inMemory: 1);
        NodeInfo node = model.State.Nodes[0];
        model.Apply(new StopNodeCommand(node.NodeId, node.InstanceId, node.OpenCounter, mayRejoin));
        model.Gone[node.NodeId] = TimeSpan.FromHours(1);
        for (int i = 0; i < 40; i++)
            model.Step(static () => true);
        Assert.That(model.State.FindNode(node.NodeId)!.IsRemoved, Is.EqualTo(mayRejoin));
    }

    [TestCase(4, 9, null, null, false)]
    [TestCase(4, 10, null, null, true)]
    [TestCase(3, 10, null, null, false)]
    [TestCase(7, 10, "n2", null, false)]
    [TestCase(7, 10, "n2", "00:10:00", true)]
    [TestCase(4, 1_000, null, "none", false)]
    public void A_dead_node_is_replaced_after_ten_minutes_if_it_is_the_only_one_and_another_can_take_over(
        int nodes, int minutes, string? second, string? setting, bool isReplaced)
    {
        Model model = new(nodes, 3);
        if (setting is not null)
            model.Apply(new SetSettingCommand(ClusterSetting.ReplaceAfter.Name, setting, null, default, "test"));
        model.Gone["n1"] = TimeSpan.FromMinutes(minutes);
        if (second is not null)
            model.Gone[second] = TimeSpan.Zero;
        int before = CountOnDead();

        for (int round = 0; round < 50; round++)
            model.Step(static () => true);

        Assert.That(CountOnDead(), isReplaced ? Is.LessThan(before) : Is.EqualTo(before));

        int CountOnDead() => model.State.Shards.Count(static shard => shard.Group.Replicas.Any(static replica => replica.NodeId == "n1"));
    }

    [Test]
    public void A_node_that_was_replaced_does_not_keep_the_next_dead_one_from_being_replaced()
    {
        Model model = new(7, 3);
        foreach (string dead in (string[])["n1", "n2"])
        {
            model.Gone[dead] = TimeSpan.FromMinutes(10);
            for (int round = 0; round < 50; round++)
                model.Step(static () => true);
            Assert.That(model.State.HasReplicasOn(dead), Is.False, dead);
        }
    }

    private sealed class Model
    {
        public Model(int nodes, int factor, int inMemory = 0)
        {
            ClusterState formed = States.Formation(nodes, shardCount: 6, factor);
            State = formed with
            {
                FeatureLevel = FeatureLevels.Supported,
                Nodes = [.. formed.Nodes.Select((node, i) => node with
                {
                    SupportedFeatureLevel = FeatureLevels.Supported,
                    InstanceId = i < inMemory ? InMemoryInstance.From(node.InstanceId) : node.InstanceId,
                })],
            };
        }

        public ClusterState State { get; private set; }

        public Dictionary<string, TimeSpan> Gone { get; } = [];

        public IEnumerable<(ShardId Shard, GroupInfo Group)> Groups =>
            State.Shards.Select(static shard => (shard.Shard, shard.Group)).Prepend((ShardId.Metadata, State.MetadataGroup));

        public bool IsUp(string nodeId) => !Gone.ContainsKey(nodeId);

        public void Apply(MetadataCommand command) => State = MetadataImage.OfFormation(State).Apply(command, out _).State;

        public void List(string list, params string[] nodes)
        {
            foreach (string id in nodes)
                Apply(new ListNodesCommand(id, State.FindNode(id)!.InstanceId, 1, list.Split(',').Contains(id) ? id : "", list));
        }

        /// <summary>Completes some of the changes in progress, and records the next ones.</summary>
        public void Step(Func<bool> completes)
        {
            foreach ((ShardId shard, GroupInfo group) in Groups)
            {
                if (group.Change is { } change && completes() && PlacementPlanner.HasMajorityThroughout(State, group, change, IsUp))
                    Apply(new EndChangeCommand(shard, change.Replica.Replica));
                else if (PlacementPlanner.CancelHopeless(State, shard, group) is { } cancel)
                    Apply(cancel);
            }

            foreach (MetadataCommand step in DeploymentPlanner.Plan(State, Gone))
                Apply(step);
        }
    }
}
