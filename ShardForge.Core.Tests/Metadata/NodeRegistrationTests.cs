using System.Net;
using ShardForge.Metadata;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;
using ShardForge.Network;
using static ShardForge.Tests.Metadata.MetadataParts;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests what a node reports about itself, in which order, and what it does when it is refused.</summary>
internal sealed class NodeRegistrationTests
{
    [Test]
    public async Task R38_A_restarted_node_hears_its_peers_and_has_its_log_end_checked_before_it_registers([Values] bool isCopy)
    {
        int looks = 0;
        ClusterState state = After(States.Formation(), new LogEndCommand("n3", Instance(3), 1, 50));
        await using MetadataParts node = new(3, state, options => options with
        {
            OpenCounter = 2,
            LogEnd = static () => 70,
            IsBeingDialled = peer => peer.NodeId == "n2" && Interlocked.Increment(ref looks) < 4,
        });
        _ = Registration(node).RunAsync();
        MetadataCommand first = await node.ApplyNextAsync(isCopy ? MetadataOutcome.RestoredCopy : MetadataOutcome.Ok);
        Assert.That(first, Is.EqualTo(new LogEndCommand("n3", Instance(3), 2, 70)));
        Assert.That(looks, Is.AtLeast(4));
        if (isCopy)
        {
            await MetadataNodes.WaitAsync(() => node.Membership.State == ServingState.OldCopy, "the refusal");
            await Task.Delay(50);
            Assert.That(node.IsQuiet, "a copy that registered would shut the original out");
        }
        else
        {
            Assert.That(await node.ApplyNextAsync(),
                Is.EqualTo(new RegisterNodeCommand("n3", "10.0.0.3:7400", Instance(3), 2, FeatureLevels.Supported)));
        }
    }

    [Test]
    public async Task R38_A_log_end_is_reported_once_and_only_after_the_handshakes_in_progress()
    {
        TaskCompletionSource handshakes = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await using MetadataParts node = new(3, States.Formation(), options => options with
        {
            SupportedFeatureLevel = 1,
            LogEnd = static () => 70,
            WaitForHandshakes = handshakes.Task.WaitAsync,
        });
        NodeRegistration registration = Registration(node);
        _ = registration.RunAsync();
        registration.OnSegmentBegan();
        Task<Call> next = node.NextCallAsync();
        await AssertPendingAsync(next);
        handshakes.SetResult();
        Call call = await next;
        Assert.That(call.Request, Is.EqualTo(new ProposeRequest(new LogEndCommand("n3", Instance(3), 1, 70))));
        Assert.That(node.Membership.ReportedLogEnd, Is.EqualTo(70), "the new state may arrive before the answer");
        call.Answer.SetResult(new AppliedAnswer(MetadataOutcome.Ok));
        registration.OnSegmentBegan();
        await Task.Delay(50);
        Assert.That(node.IsQuiet);
    }

    [Test]
    public async Task R42_Raising_the_level_registers_the_new_build_first_and_returns_when_this_node_knows_the_level()
    {
        ClusterState state = After(States.Formation(), States.Register("n1", 1, 1, 7), States.Register("n2", 2, 1, 6));
        await using MetadataParts node = new(3, state);
        NodeRegistration registration = Registration(node);
        Assert.That(registration.KnownFeatureLevel, Is.EqualTo(6));
        node.ClientLevel = 5;
        Assert.That(registration.KnownFeatureLevel, Is.EqualTo(1));
        Task<bool> raising = registration.RaiseFeatureLevelAsync(6, node.Stop).AsTask();
        Call call = await node.NextCallAsync();
        Assert.That(call.Request, Is.EqualTo(new ProposeRequest(registration.Describe())));
        Assert.That(node.IsQuiet);
        call.Answer.SetResult(new AppliedAnswer(MetadataOutcome.Ok));
        MetadataCommand raise = await node.ApplyNextAsync();
        await AssertPendingAsync(raising);
        node.Publish(After(state, registration.Describe(), raise));
        Assert.That(await raising.WaitAsync(Patience));
    }

    [Test]
    public async Task Links_follow_the_state_unless_the_directory_was_refused_and_a_wildcard_replaces_no_registered_address()
    {
        ClusterState state = After(States.Formation(), States.Register("n4", 4, 1), new RemoveNodeCommand("n4"));
        await using MetadataParts node = new(1, state, static options => options with
        {
            Own = new(new IPEndPoint(IPAddress.Any, 7400)),
            Members = new Dictionary<string, EndPoint>(StringComparer.Ordinal) { ["n2"] = Address(22) },
        });
        new NodeAddresses(node.Options with { EarlierRefusal = new("DataDirectory", "A copy.") }, node.Known, node.Stop).UpdateLinks(state);
        Assert.That(node.AddressChanges, Is.Empty);
        new NodeAddresses(node.Options, node.Known, node.Stop).UpdateLinks(state);
        Assert.That(node.AddressChanges,
            Is.EquivalentTo(["suggest n2 10.0.0.22:7400", "set n2 10.0.0.2:7400", "set n3 10.0.0.3:7400", "remove n4"]));
        Assert.That(Registration(node).Describe().Address, Is.EqualTo("10.0.0.1:7400"));
    }

    [Test]
    public async Task R38_A_refusal_is_stored_before_it_shows_and_reaches_waiters_and_each_subscriber_once()
    {
        List<string> events = [];
        await using MetadataParts node = new(1, States.Formation());
        LocalMembership? membership = null;
        membership = new(node.Options with { RememberRefusal = _ => events.Add($"stored in {membership!.State}") }, node.Known);
        membership.BecomeMember(ServingFinding.Admitted, node.Known.State);
        membership.Rejected += _ => events.Add("early");
        Task waiting = node.Known.WaitForAsync(_ => membership.Rejection is not null, node.Stop).AsTask();
        membership.Check(After(node.Known.State, new LogEndCommand("n1", Instance(1), 1, 1)));
        ConfigurationException? first = membership.Rejection;
        membership.Reject(FormationRefusal.RestoredCopy, "again");
        membership.Note(ServingFinding.Spare, first);
        membership.Rejected += _ => events.Add("late");
        await waiting.WaitAsync(Patience);
        Assert.That(events, Is.EqualTo((string[])["stored in Opening", "early", "late"]));
        Assert.That(membership.BroughtUp.Exception?.InnerException, Is.SameAs(first).And.Not.Null);
    }

    [Test]
    public void R38_A_fork_is_another_run_of_the_same_number_or_a_finished_run_with_a_shorter_log()
    {
        DirectoryRun seen = new(Instance(1), 2, 20, 500), next = new(Instance(1), 3, 30, 900), other = new(Instance(2), 2, 77, 10);
        DirectoryRun[] own = [other, new(Instance(1), 1, 10, 100), seen];
        Assert.That(ServingRules.FindFork(own, [other, seen, next]), Is.Null);
        Assert.That(ServingRules.FindFork(own, [seen with { LogEnd = 499 }, other]), Is.Null, "the peer is only behind");
        Assert.That(ServingRules.FindFork(own, [seen with { LogEnd = 499 }, next]), Is.EqualTo(seen));
        Assert.That(ServingRules.FindFork(own, [other, seen with { Run = 21 }]), Is.EqualTo(seen));
    }

    [Test]
    public void R139_A_directory_is_spare_only_when_all_its_replicas_are_gone_and_every_group_has_a_copy_that_is_up()
    {
        ClusterState state = After(States.Formation(3, 1, 3), Replace(3, 9),
            new RemoveReplicaCommand(new(1), 0, new(6)), new EndChangeCommand(new(1), new(6)));
        Assert.That(ServingRules.IsGivenUp(state, "n3", Instance(3), [new(6)], mayRejoin: false));
        Assert.That(ServingRules.IsGivenUp(state, "n3", Instance(3), [new(6), new(3)], mayRejoin: true), Is.False);
        Assert.That(ServingRules.IsGivenUp(state, "n3", Instance(9), [], mayRejoin: true), Is.False);

        FormationView up = View(1, FormationStatus.Formed);
        Assert.That(IsSpare(state, up));
        Assert.That(IsSpare(state, up with { Standing = FormationStatus.Refused }), Is.False);
        Assert.That(IsSpare(state, up with { InstanceId = Instance(8) }), Is.False);
        Assert.That(IsSpare(After(state, Replace(1, 8)), up with { InstanceId = Instance(8) }), Is.False, "n1 has lost its copies too");
        Assert.That(IsSpare(state, up, up with { NodeId = "n3", InstanceId = Instance(9) }), Is.False, "the replacement runs");
        Assert.That(IsSpare(States.Formation(), up), Is.False, "shard 3 is on n2 and n3");

        static bool IsSpare(ClusterState state, params FormationView[] views) =>
            ServingRules.IsSpare(state, "n3", hasReplicas: true, new([.. views.Select(static view => new SurveyAnswer(Address(1), view))]));
    }

    private static NodeRegistration Registration(MetadataParts node) =>
        new(node.Options, node.Known, node.Client, new(node.Options, node.Known, node.Stop), node.Membership, node.Stop);
}
