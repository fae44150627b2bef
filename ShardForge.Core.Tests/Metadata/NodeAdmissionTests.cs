using System.Net;
using ShardForge.Metadata;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;
using static ShardForge.Tests.Metadata.MetadataParts;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests the steps by which an empty node forms a cluster, finds one, and is admitted to it.</summary>
internal sealed class NodeAdmissionTests
{
    [Test]
    public async Task R37_A_record_is_revealed_only_once_it_is_durable_and_a_stop_waits_for_the_write([Values] bool fails)
    {
        await using MetadataParts node = new(1, null);
        TaskCompletionSource saved = new(TaskCreationOptions.RunContinuationsAsynchronously);
        ClusterFormation formation = new(
            FormationSettings.Of(node.Options, "10.0.0.1:7400", hasRecord: false), null, null, _ => saved.Task, node.Options.Logger);
        formation.Start();
        Task<FormationView> answering = formation.AnswerAsync(View(2, FormationStatus.Inquiring), node.Stop).AsTask();
        Task stopping = formation.DisposeAsync().AsTask();
        await AssertPendingAsync(Task.WhenAny(answering, stopping, formation.Completed));
        if (fails)
            saved.SetException(new IOException("The disk is full."));
        else
            saved.SetResult();
        await stopping.WaitAsync(Patience);
        Assert.That((await answering.WaitAsync(Patience)).Record is null, Is.EqualTo(fails));
        if (fails)
            Assert.That(formation.Completed.Exception?.InnerException, Is.TypeOf<IOException>());
    }

    [Test]
    public async Task R160_A_join_that_must_wait_or_is_refused_proposes_nothing()
    {
        ClusterState state = After(States.Formation(3, 1, 3), States.Register("n3", 3, 1, FeatureLevels.Supported));
        await using MetadataParts node = new(1, state) { Connected = ["n2"] };
        JoinRequest fresh = Request(States.Register("n4", 4, 1)), replacing = Request(States.Register("n3", 9, 1));
        await CheckAsync(fresh with { ClusterName = "other" }, FormationRefusal.OtherCluster);
        await CheckAsync(fresh, FormationRefusal.None, isMember: false);
        await CheckAsync(fresh, FormationRefusal.None, run: 2);
        await CheckAsync(Request(replacing.Node with { InstanceId = InMemoryInstance.From(Instance(9)) }), FormationRefusal.OtherInstance);
        node.Connected = ["n2", "n3"];
        await CheckAsync(replacing, FormationRefusal.OtherInstance);
        node.Connected = [];
        await CheckAsync(replacing, FormationRefusal.None);

        async Task CheckAsync(JoinRequest request, FormationRefusal refusal, bool isMember = true, ulong run = 1)
        {
            JoinHandler handler = new(node.Options with { OpenCounter = run }, node.Known, node.Client, node.Stop);
            Assert.That(await handler.AnswerAsync(request, isMember, default), Is.EqualTo(new JoinAnswer(null, refusal, "test")));
            Assert.That(node.IsQuiet);
        }
    }

    [Test]
    public async Task R160_A_directory_that_returns_while_its_replicas_are_taken_out_is_not_voided()
    {
        ClusterState state = States.Formation(3, 1, 3);
        await using MetadataParts node = new(1, state, static options => options with { RunsPlacement = true }) { Connected = ["n2"] };
        Task<JoinAnswer> joining = new JoinHandler(node.Options, node.Known, node.Client, node.Stop)
            .AnswerAsync(Request(States.Register("n3", 9, 1)), isMember: true, default).AsTask();
        MetadataCommand[] steps = [await node.ApplyNextAsync(), await node.ApplyNextAsync()];
        Assert.That(steps, Is.EquivalentTo([new RemoveReplicaCommand(ShardId.Metadata, 0, new(3)), new(new(1), 0, new(6))]));
        node.Publish(After(After(state, steps),
            new EndChangeCommand(ShardId.Metadata, new(3)), new EndChangeCommand(new(1), new(6)), States.Register("n3", 3, 2)));
        Assert.That(await joining, Is.EqualTo(new JoinAnswer(null, FormationRefusal.None, "test")));
        Assert.That(node.IsQuiet);
    }

    [Test]
    public async Task R135_A_joining_node_chooses_the_cluster_with_the_most_nodes_and_refuses_a_tie()
    {
        await using MetadataParts node = new(9, null);
        ClusterState sound = States.Formation(), stray = sound with { ClusterId = Instance(50) };
        Dictionary<EndPoint, FormationMessage> views = new()
        {
            [Address(5)] = View(5, FormationStatus.Formed, stray),
            [Address(6)] = View(5, FormationStatus.Formed, stray),
            [Address(1)] = View(1, FormationStatus.Formed, sound),
            [Address(2)] = View(2, FormationStatus.Waiting, sound),
        };
        node.AtAddress = views.GetValueOrDefault;
        JoinSearch search = new(node.Options, [.. views.Keys]);
        Assert.That(await search.NextAsync(default), Is.EquivalentTo([Address(1), Address(2)]), "n5 counts once");
        views.Remove(Address(2));
        await Assert.ThatAsync(() => search.NextAsync(default), Throws.TypeOf<ConfigurationException>().With.Message.Contain("different"));
        views.Clear();
        views[Address(3)] = View(3, FormationStatus.Formed, sound);
        Assert.That(await search.NextAsync(default), Is.EquivalentTo([Address(3)]), "any member of the known cluster will do");
    }

    [Test]
    public async Task R160_A_replacement_asks_nobody_while_a_group_needs_its_earlier_directory()
    {
        await using MetadataParts node = new(3, null, static options => options with { InstanceId = Instance(9) });
        ClusterState state = States.Formation(3, 1, 3);
        Dictionary<EndPoint, FormationMessage> views = new() { [Address(1)] = View(1, FormationStatus.Waiting, state) };
        node.AtAddress = views.GetValueOrDefault;
        JoinSearch search = new(node.Options, [Address(1)]);
        Assert.That(await search.NextAsync(default), Is.Empty);
        Assert.That(search.Wait, Does.Contain("the metadata group, shard 1 would have no majority").And.Contain("or bring back n2."));
        views[Address(3)] = View(3, FormationStatus.Formed, state);
        Assert.That(await search.NextAsync(default), Is.EquivalentTo([Address(1)]), "the members say that two nodes have one id");
        Assert.That(search.Wait, Is.Null);
        views.Remove(Address(3));
        views[Address(2)] = View(2, FormationStatus.Formed, state);
        Assert.That(await search.NextAsync(default), Is.EquivalentTo([Address(1)]));
        Assert.That(search.Wait, Does.Contain("as soon as"));
    }

    private static JoinRequest Request(RegisterNodeCommand node) => new() { ClusterName = "test", Node = node };
}
