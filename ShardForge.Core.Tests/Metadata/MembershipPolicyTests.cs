using System.Net;
using NUnit.Framework;
using ShardForge.Consensus.Entries;
using ShardForge.Metadata;
using ShardForge.Metadata.Members;
using ShardForge.Network;

namespace ShardForge.Tests.Metadata;

[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class MembershipPolicyTests
{
    private readonly MembershipPolicy _policy = new("n1", "test", ["n1", "n2", "n3"], static () => States.Formation());

    [Test]
    public void A_member_is_accepted() => Assert.That(Check(Member()), Is.EqualTo(RefusalCode.None));

    [Test]
    public void R195_A_node_before_0_7_is_refused_and_holds_up_the_upgrade_only_if_it_is_a_member()
    {
        Assert.That(Check(Member() with { NodeId = "n9", FeatureLevel = 7 }), Is.EqualTo(RefusalCode.FeatureLevel));
        Assert.That(_policy.Unsupported.Describe("n1"), Is.Null);
        Assert.That(Check(Member() with { FeatureLevel = 3, Purpose = HandshakePurpose.Call }), Is.EqualTo(RefusalCode.FeatureLevel));
        Assert.That(_policy.Unsupported.Describe("n1"), Does.Contain("while n2 runs 0.2.0"));
    }

    [Test]
    public void R195_A_client_node_before_0_7_is_refused_and_named()
    {
        HandshakeHello client = Member() with { NodeId = "web", Role = PeerRole.Client, FeatureLevel = 7 };
        Assert.That(Check(client), Is.EqualTo(RefusalCode.FeatureLevel));
        Assert.That(_policy.Unsupported.Describe("n1"), Does.Contain("while web runs 0.6.0"));
    }

    [Test]
    public void Another_cluster_is_refused_by_name_and_by_id()
    {
        Assert.That(Check(Member() with { ClusterName = "other" }), Is.EqualTo(RefusalCode.WrongCluster));
        Assert.That(Check(Member() with { ClusterName = "other", Purpose = HandshakePurpose.Call }), Is.EqualTo(RefusalCode.WrongCluster));
        Assert.That(Check(Member() with { ClusterId = new Guid(5, 5, 5, new byte[8]) }), Is.EqualTo(RefusalCode.WrongCluster));
    }

    [Test]
    public void An_unknown_node_may_make_a_call_but_not_keep_a_link()
    {
        Assert.That(Check(Member() with { NodeId = "n9", Purpose = HandshakePurpose.Call }), Is.EqualTo(RefusalCode.None));
        Assert.That(Check(Member() with { NodeId = "n9" }), Is.EqualTo(RefusalCode.UnknownNode));
    }

    [Test]
    public void R38_A_client_node_keeps_away_from_a_copy_of_a_running_node_without_a_code_that_would_stop_it()
    {
        MembershipPolicy client = new("web~1", "test", [], static () => States.Formation()) { IsClient = true };
        client.Recall(new(Member().InstanceId, OpenCounter: 5, Run: 5, LogEnd: 900));
        Assert.That(client.Check(Run(6, from: 899, to: 950), LinkDirection.Outgoing).Code, Is.EqualTo(RefusalCode.NotAllowed));
        Assert.That(client.Copies.Select(static copy => copy.Hello.OpenCounter), Is.EqualTo([6UL]));
        Assert.That(client.Check(Run(6, from: 900, to: 950), LinkDirection.Outgoing).IsAccepted);
        Assert.That(client.Copies, Is.Empty);
    }

    [Test]
    public void R38_A_refused_node_neither_links_with_a_peer_nor_stops_one()
    {
        MembershipPolicy refused = new("n1", "test", [], static () => States.Formation()) { IsRefused = static () => true };
        refused.Recall(new(Member().InstanceId, OpenCounter: 5, Run: 5, LogEnd: 900));
        HandshakeHello[] peers = [Run(6, from: 900, to: 950), Run(4, from: 1, to: 1), Member() with { InstanceId = Guid.AllBitsSet }];
        Assert.That(peers.Select(peer => refused.Check(peer, LinkDirection.Incoming).Code), Is.All.EqualTo(RefusalCode.NotAllowed));
    }

    [Test]
    public void R38_another_directory_is_refused() =>
        Assert.That(Check(Member() with { InstanceId = new Guid(99, 0, 0, new byte[8]) }), Is.EqualTo(RefusalCode.InstanceConflict));

    [Test]
    public void R38_an_open_count_or_log_end_lower_than_seen_before_means_a_restored_copy()
    {
        Assert.That(Check(Run(5, from: 800, to: 900)), Is.EqualTo(RefusalCode.None));
        Assert.That(Check(Run(4, from: 950, to: 950)), Is.EqualTo(RefusalCode.StaleCopy));
        Assert.That(Check(Run(6, from: 899, to: 899)), Is.EqualTo(RefusalCode.StaleCopy));
        Assert.That(Check(Run(6, from: 899, to: 950)), Is.EqualTo(RefusalCode.StaleCopy), "what it lacks is not what it has written since");
        Assert.That(Check(Run(6, from: 900, to: 900)), Is.EqualTo(RefusalCode.None));
    }

    [Test]
    public void R38_the_log_end_of_a_node_is_learned_from_its_messages()
    {
        Assert.That(Check(Run(5, from: 800, to: 800)), Is.EqualTo(RefusalCode.None));
        _policy.NoteLogEnd(new DurableLogEnd(5, 900));
        _policy.NoteLogEnd(new DurableLogEnd(5, 850));
        _policy.NoteLogEnd(new DurableLogEnd(77, 5_000));      // of a run that nobody here has met
        Assert.That(Check(Run(6, from: 899, to: 899)), Is.EqualTo(RefusalCode.StaleCopy));
        Assert.That(Check(Run(5, from: 800, to: 800)), Is.EqualTo(RefusalCode.None), "another connection of that run");
        Assert.That(Check(Run(6, from: 900, to: 950)), Is.EqualTo(RefusalCode.None));
        _policy.NoteLogEnd(new DurableLogEnd(5, 2_000));       // late, of the run before
        Assert.That(Check(Run(7, from: 950, to: 950)), Is.EqualTo(RefusalCode.None));
    }

    [Test]
    public void R38_two_opens_with_the_same_count_come_from_two_copies()
    {
        Assert.That(Check(Run(5, from: 800, to: 900)), Is.EqualTo(RefusalCode.None));
        Assert.That(Check(Run(5, from: 800, to: 900) with { Run = 99 }), Is.EqualTo(RefusalCode.StaleCopy));
    }

    [Test]
    public void R38_the_original_is_accepted_after_a_copy_that_was_never_registered([Values(2ul, 9ul, 10ul)] ulong opens)
    {
        HandshakeHello copy = Run(9, from: 950, to: 960) with { Run = 99, EarlierRuns = [new(default, 1, 1, 800)] };
        Assert.That(Check(copy), Is.EqualTo(RefusalCode.None));
        Assert.That(Check(Run(opens, from: 900, to: 900) with { EarlierRuns = [new(default, 1, 1, 900)] }), Is.EqualTo(RefusalCode.None));
        Assert.That(Check(copy with { EarlierRuns = [.. copy.EarlierRuns, new(default, 2, 92, 940)] }), Is.EqualTo(RefusalCode.StaleCopy));
    }

    [TestCase(1ul, 900ul, true)]
    [TestCase(1ul, 899ul, false)]
    [TestCase(99ul, 950ul, false)]
    public void R38_a_longer_log_counts_only_if_it_continues_the_run_that_was_seen(ulong run, ulong end, bool isAccepted)
    {
        Assert.That(Check(Run(1, from: 0, to: 900)), Is.EqualTo(RefusalCode.None));
        Assert.That(Check(Run(7, from: 5_000, to: 5_000) with { EarlierRuns = [new(default, 1, run, end)] }),
            Is.EqualTo(isAccepted ? RefusalCode.None : RefusalCode.StaleCopy));
    }

    [Test]
    public void R38_an_open_count_lower_than_the_registered_one_means_a_restored_copy() =>
        Assert.That(Check(Member() with { OpenCounter = 0 }), Is.EqualTo(RefusalCode.StaleCopy));

    [Test]
    public void R38_a_log_end_earlier_than_the_metadata_group_knows_means_a_restored_copy()
    {
        ClusterState state = States.Formation();
        state = state with { Nodes = [.. state.Nodes.Select(static node => node with { LogEnd = 900 })] };
        MembershipPolicy policy = new("n1", "test", ["n1", "n2", "n3"], () => state);
        Assert.That(policy.Check(Member() with { LogEnd = 899 }, LinkDirection.Incoming).Code, Is.EqualTo(RefusalCode.Closing),
            "a first handshake may be older than the node's own report");
        Assert.That(policy.Check(Member() with { LogEnd = 899 }, LinkDirection.Incoming).Code, Is.EqualTo(RefusalCode.StaleCopy));
        Assert.That(policy.Check(Member() with { LogEnd = 900 }, LinkDirection.Incoming).Code, Is.EqualTo(RefusalCode.None));
    }

    [TestCase(899ul, true)]
    [TestCase(900ul, false)]
    public void R38_hellos_that_have_waited_out_a_pause_mean_a_copy_only_if_the_answer_to_a_call_agrees(ulong end, bool isCopy)
    {
        ClusterState state = States.Formation();
        state = state with { Nodes = [.. state.Nodes.Select(static node => node with { LogEnd = 900 })] };
        MembershipPolicy policy = new("n1", "test", ["n1", "n2", "n3"], () => state);
        for (int i = 0; i < 3; i++)
            policy.Check(Member() with { LogEnd = 800 }, LinkDirection.Incoming);
        Assert.That(policy.Copies.Select(static copy => copy.IsConfirmed), Is.EqualTo([false]));

        policy.Check(Member() with { LogEnd = end, Purpose = HandshakePurpose.Call }, LinkDirection.Outgoing);
        Assert.That(policy.Copies.Count(), Is.EqualTo(isCopy ? 1 : 0));
        policy.Check(Member() with { LogEnd = 800 }, LinkDirection.Incoming);
        Assert.That(policy.Copies.Select(static copy => copy.IsConfirmed), Is.EqualTo([isCopy]));
    }

    [Test]
    public void R38_a_restarted_copy_is_confirmed_although_the_answer_to_a_call_lists_no_runs()
    {
        Assert.That(Check(Run(1, from: 0, to: 900)), Is.EqualTo(RefusalCode.None));
        HandshakeHello copy = Run(7, from: 5_000, to: 5_000);
        Assert.That(Check(copy with { EarlierRuns = [new(default, 1, 1, 899)] }), Is.EqualTo(RefusalCode.StaleCopy));
        _policy.Check(copy with { Purpose = HandshakePurpose.Call }, LinkDirection.Outgoing);
        Assert.That(_policy.Copies.Select(static each => each.IsConfirmed), Is.EqualTo([true]));
    }

    [Test]
    public void Hellos_of_one_run_may_arrive_out_of_order()
    {
        Assert.That(Check(Member() with { LogEnd = 900 }), Is.EqualTo(RefusalCode.None));
        Assert.That(Check(Member() with { LogEnd = 800 }), Is.EqualTo(RefusalCode.None));
    }

    [Test]
    public void R38_one_run_at_two_addresses_is_a_conflict()
    {
        Assert.That(Check(Member()), Is.EqualTo(RefusalCode.None));
        Assert.That(
            Check(Member() with { AdvertisedEndPoint = new IPEndPoint(IPAddress.Loopback, 2) }), Is.EqualTo(RefusalCode.InstanceConflict));
    }

    [Test]
    public void R42_a_node_that_does_not_support_the_feature_level_is_refused() =>
        Assert.That(Check(Member() with { FeatureLevel = 0 }), Is.EqualTo(RefusalCode.FeatureLevel));

    [Test]
    public void A_node_that_is_not_yet_a_member_accepts_the_peers_it_was_told_about()
    {
        MembershipPolicy unformed = new("n1", "test", ["n1", "n2"], static () => null);
        Assert.That(unformed.Check(Member(), LinkDirection.Incoming).Code, Is.EqualTo(RefusalCode.None));
        Assert.That(unformed.Check(Member() with { NodeId = "n9" }, LinkDirection.Incoming).Code, Is.EqualTo(RefusalCode.UnknownNode));
    }

    private static HandshakeHello Member() => new()
    {
        ClusterId = States.Formation().ClusterId,
        ClusterName = "test",
        NodeId = "n2",
        InstanceId = new Guid(2, 0, 0, new byte[8]),
        OpenCounter = 1,
        LogEnd = 100,
        FeatureLevel = FeatureLevels.MinSupported,
        AdvertisedEndPoint = new IPEndPoint(IPAddress.Loopback, 1),
    };

    private static HandshakeHello Run(ulong number, ulong from, ulong to) =>
        Member() with { OpenCounter = number, Run = number, LogEndAtStart = from, LogEnd = to };

    private RefusalCode Check(HandshakeHello hello) => _policy.Check(hello, LinkDirection.Incoming).Code;
}
