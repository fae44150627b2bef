using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Messages;
using ShardForge.Replication.Locks;
using static ShardForge.Tests.Metadata.MetadataParts;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests how requests reach the leader of the metadata group, directly or through another member.</summary>
internal sealed class MetadataRoutingTests
{
    private static readonly LabelNodeCommand s_label = new("n1", "zone=a");

    [Test]
    public async Task A_node_without_a_replica_follows_hints_remembers_the_leader_and_skips_a_silent_node()
    {
        await using MetadataParts node = new(6, States.Formation(6));
        Task<MetadataOutcome> proposing = node.Client.ProposeAsync(s_label, node.Stop).AsTask();
        await node.AnswerAsync(new NotLeaderAnswer("n5"));
        Assert.That((await node.AnswerAsync(null)).Target, Is.EqualTo("n5"));
        string leader = (await node.AnswerAsync(new AppliedAnswer(MetadataOutcome.Outdated))).Target;
        Assert.That(leader, Is.Not.EqualTo("n5"));
        Assert.That(await proposing, Is.EqualTo(MetadataOutcome.Outdated));

        proposing = node.Client.ProposeAsync(s_label, node.Stop).AsTask();
        Assert.That((await node.AnswerAsync(new AppliedAnswer(MetadataOutcome.Ok))).Target, Is.EqualTo(leader));
        await proposing;
        node.Client.NoteLeader("n1");
        proposing = node.Client.ProposeAsync(s_label, node.Stop).AsTask();
        Assert.That((await node.AnswerAsync(new NotLeaderAnswer("n4"))).Target, Is.EqualTo("n1"));
        Assert.That((await node.AnswerAsync(new AppliedAnswer(MetadataOutcome.Ok))).Target, Is.EqualTo("n4"));
        await proposing;
    }

    [Test]
    public async Task A_member_asks_another_when_the_leader_is_silent_and_stops_waiting_when_a_new_one_is_elected()
    {
        using GroupZero group = new();
        await using MetadataParts node = Member(group, 3);
        node.Client.OnLeadershipChanged();
        Task<MetadataOutcome> proposing = node.Client.ProposeAsync(s_label, node.Stop).AsTask();
        Assert.That((await node.AnswerAsync(null)).Target, Is.EqualTo("n1"));
        Assert.That((await node.AnswerAsync(null)).Target, Is.EqualTo("n2"));
        Assert.That((await node.NextCallAsync()).Target, Is.EqualTo("n1"));
        Task pause = node.Client.PauseAsync(TimeSpan.FromHours(1), node.Stop);
        group.Elect(2);
        node.Client.OnLeadershipChanged();
        Assert.That((await node.AnswerAsync(new AppliedAnswer(MetadataOutcome.Ok))).Target, Is.EqualTo("n2"));
        await Task.WhenAll(pause, proposing).WaitAsync(Patience);
    }

    [Test]
    public async Task R101_A_node_asks_only_for_newer_lock_leases_and_never_goes_back_to_older_ones()
    {
        await using MetadataParts node = new(4, States.Formation(4));
        Assert.That(await node.Client.RequestAsync(1, default, node.Stop).AsTask().WaitAsync(Patience), Is.Null, "R195");
        node.Client.AllowTimestamps();
        LockLeases older = LockLeases.None.Begin("n1", 1);
        foreach ((LockLeases? told, ulong known) in ((LockLeases?, ulong)[])[(older.End(1), 0), (older, 2), (null, 2)])
        {
            Task asking = node.Client.RequestAsync(1, default, node.Stop).AsTask();
            Call call = await node.AnswerAsync(new TimestampsAnswer(new(9)) { Leases = told });
            await asking;
            Assert.That((((TimestampsRequest)call.Request).KnownLeases, node.Client.Leases.Version), Is.EqualTo((known, 2UL)));
        }
    }

    [Test]
    public async Task R28_A_member_reports_the_snapshots_of_the_nodes_that_it_forwards_for_until_they_expire()
    {
        using GroupZero group = new();
        await using MetadataParts node = Member(group, 2);
        node.Client.AllowTimestamps();
        node.Timestamps.Learn(new(900));
        Assert.That(await ForwardAsync("n4", 0, answer: 500), Is.EqualTo(900));
        Assert.That(await ForwardAsync("n3", 700, answer: 1_000), Is.EqualTo(500), "the first timestamp of n4");
        Assert.That(await ForwardAsync("n4", 800, answer: 1_001), Is.EqualTo(700));
        Assert.That(await AskAsync(), Is.EqualTo(700));
        node.Time.Advance(SnapshotReports.ForwardedMax);
        Assert.That(await AskAsync(), Is.EqualTo(900));

        async Task<ulong> ForwardAsync(string from, ulong oldest, ulong answer)
        {
            Task<MetadataMessage?> handling = node.HandleAsync(from, new TimestampsRequest(3, new(oldest), IsForwarded: false));
            TimestampsRequest passed = (TimestampsRequest)(await node.AnswerAsync(new TimestampsAnswer(new(answer)))).Request;
            Assert.That(await handling, Is.EqualTo(new TimestampsAnswer(new(answer))));
            Assert.That((passed.Count, passed.IsForwarded), Is.EqualTo((3, true)));
            return passed.OldestOpenSnapshot.Value;
        }

        async Task<ulong> AskAsync()
        {
            Task asking = node.Client.RequestAsync(1, new(900), node.Stop).AsTask();
            Call call = await node.AnswerAsync(new TimestampsAnswer(new(2_000)));
            await asking;
            return ((TimestampsRequest)call.Request).OldestOpenSnapshot.Value;
        }
    }

    [Test]
    public async Task A_request_is_forwarded_once_and_never_to_its_sender_and_a_lost_answer_leaves_the_outcome_unknown()
    {
        using GroupZero group = new();
        await using MetadataParts node = Member(group, 2);
        foreach ((string from, bool isForwarded) in ((string, bool)[])[("n3", true), ("n1", false)])
        {
            Assert.That(await node.HandleAsync(from, new ProposeRequest(s_label, isForwarded)), Is.EqualTo(new NotLeaderAnswer("n1")));
            Assert.That(await node.HandleAsync(from, new TimestampsRequest(1, default, isForwarded)),
                Is.EqualTo(new NotLeaderAnswer("n1")));
        }

        Task<MetadataMessage?> handling = node.HandleAsync("n3", new ProposeRequest(s_label));
        Assert.That(await node.AnswerAsync(null), Has.Property("Request").EqualTo(new ProposeRequest(s_label, IsForwarded: true)));
        Assert.That(await handling, Is.TypeOf<OutcomeUnknownAnswer>());
    }

    [Test]
    public async Task The_leader_refuses_to_replace_a_running_directory_to_outgrow_a_client_node_and_to_issue_absurd_counts()
    {
        using GroupZero group = new();
        await using MetadataParts node = Member(group, 1);
        (node.Connected, node.ClientLevel) = (["n3"], 0);
        (MetadataCommand, MetadataOutcome)[] refused =
        [
            (Replace(3, 9), MetadataOutcome.OtherInstance), (Replace(1, 9), MetadataOutcome.OtherInstance),
            (new RaiseFeatureLevelCommand(1), MetadataOutcome.LevelNotKnown),
        ];
        foreach ((MetadataCommand command, MetadataOutcome outcome) in refused)
            Assert.That(await node.HandleAsync("n2", new ProposeRequest(command)), Is.EqualTo(new AppliedAnswer(outcome)));
        Assert.That(group[1].State.Version, Is.EqualTo(1));
        foreach (int count in (int[])[0, 65_537])
        {
            await Assert.ThatAsync(
                () => node.HandleAsync("n2", new TimestampsRequest(count, default, false)), Throws.TypeOf<InvalidDataException>());
        }
    }

    [Test]
    public async Task A_follower_moves_on_without_news_asks_other_nodes_after_a_failure_and_ignores_another_cluster()
    {
        ClusterState state = States.Formation(8);
        await using MetadataParts node = new(8, state) { Connected = ["n1", "n7"] };
        _ = new StateFollower(node.Options, node.Known, node.Client, node.Publish, node.Stop).RunAsync();
        string first = (await node.AnswerAsync(new StateAnswer(state with { Version = 9, ClusterId = Instance(50) }))).Target;
        Assert.That((await node.AnswerAsync(null)).Target, Is.Not.EqualTo(first));
        Call other = await node.AnswerAsync(new StateAnswer(state with { Version = 2 }));
        Assert.That((other.Target, other.Request), Is.EqualTo(("n7", (MetadataMessage)new StateRequest(1, TimeSpan.Zero))));
        Assert.That(((StateRequest)(await node.NextCallAsync()).Request).KnownVersion, Is.EqualTo(2));
        Assert.That(await node.HandleAsync("n6", new StateRequest(2, TimeSpan.FromMilliseconds(1))), Is.EqualTo(new StateAnswer(null)));
    }

    private static MetadataParts Member(GroupZero group, int number)
    {
        group.Elect(1);
        MetadataParts node = new(number, group.Formation);
        node.Client.Replica = group[number];
        return node;
    }
}
