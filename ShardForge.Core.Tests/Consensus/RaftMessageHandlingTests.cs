using System.Collections.Concurrent;
using ShardForge.Consensus;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Network;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Consensus.QuietGroup;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests how a node batches its messages, and what a follower concludes from unusual ones.</summary>
internal sealed class RaftMessageHandlingTests
{
    [Test]
    public async Task A_reported_commit_counts_only_for_a_durable_entry_of_its_term_even_if_that_arrives_later()
    {
        await using HandMadeLeader leader = await FollowAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2, 2]);
        leader.Group.NoteCommitted(new(1), new(2));
        leader.Group.NoteCommitted(new(2), new(3));
        leader.Group.NoteCommitted(new(4), new(3));
        leader.Group.NoteCommitted(new(3), new(3));
        Assert.That(leader.Group.CommitIndex.Value, Is.EqualTo(1));

        await leader.AppendAsync(term: 3, previous: 1, previousTerm: 2, commit: 0, [3, 3]);
        leader.Log.HoldFlushes();
        Task append = leader.AppendAsync(term: 3, previous: 3, previousTerm: 3, commit: 0, [3, 3]);
        await leader.Harness.WaitUntilAsync(() => leader.Log.LastIndex.Value == 5, "the entries in the log");
        ((RaftGroup)leader.Group).Receiver.OnDurable();
        Assert.That(leader.Group.CommitIndex.Value, Is.LessThan(4));
        leader.Log.ReleaseFlushes();
        await append.WaitAsync(Patience);
        Assert.That(leader.Group.CommitIndex.Value, Is.EqualTo(4));
    }

    // The follower has committed entries of the terms 2, 2 and 3, has compacted two of them, and has a fourth entry.
    [TestCase(5, 3, 4, new long[0], true)]
    [TestCase(5, 2, 2, new long[] { 4, 4 }, true)]
    [TestCase(5, 1, 4, new long[0], true)]
    [TestCase(5, 1, 2, new long[0], false)]
    [TestCase(5, 2, 2, new long[] { 3, 4 }, false)]
    [TestCase(5, 4, 4, new long[0], false)]
    [TestCase(2, 2, 2, new long[] { 2 }, false)]
    public async Task R38_A_follower_stops_only_if_a_current_leader_contradicts_a_committed_entry(
        long term, long previous, long previousTerm, long[] entries, bool stops)
    {
        await using HandMadeLeader leader = await FollowAsync();
        await leader.AppendAsync(term: 3, previous: 0, previousTerm: 0, commit: 3, [2, 2, 3, 3]);
        await leader.Harness.WaitForAppliedAsync(new(3), 1);
        leader.Log.Compact(new(2));

        await leader.AppendAsync(term, previous, previousTerm, commit: 0, entries, sender: 2);

        Assert.That(leader.Group.Status.Fault?.GetType(), Is.EqualTo(stops ? typeof(LogsDivergedException) : null));
        Assert.That(leader.Log.TermAt(new(3)), Is.EqualTo(new Term(3)));
    }

    [TestCase(RaftMessageKind.Vote, 2, 1)]
    [TestCase(RaftMessageKind.PreVote, 2, 1)]
    [TestCase(RaftMessageKind.TransferLeadership, 2, 0)]
    [TestCase(RaftMessageKind.SnapshotBegin, 2, 3)]
    [TestCase(RaftMessageKind.SnapshotBegin, 0, 4)]
    [TestCase(RaftMessageKind.SnapshotChunk, 2, 2)]
    [TestCase(RaftMessageKind.SnapshotInstall, 2, 4)]
    [TestCase(RaftMessageKind.SnapshotInstall, 2, 6)]
    [TestCase(RaftMessageKind.PinLog, 0, 1)]
    public async Task R42_An_incomplete_request_is_refused_with_a_warning_and_changes_nothing(RaftMessageKind kind, long term, int numbers)
    {
        TestLog log = new();
        await using HandMadeLeader leader = await FollowAsync(Options(log));

        RaftAnswer answer = await AskAsync(leader, kind, term, sender: 0, [.. Enumerable.Repeat(7L, numbers)]);

        Assert.That((answer.Code, log.With(" 3003: ").Count), Is.EqualTo((RaftAnswerCode.NotUnderstood, 1)));
        Assert.That((leader.Log.Term.Value, leader.Group.Status.Role), Is.EqualTo((1, RaftRole.Follower)));
    }

    [Test]
    public async Task A_shipment_skips_parts_for_other_replicas_and_ends_at_an_unknown_tag()
    {
        TestLog log = new();
        ConcurrentQueue<DurableLogEnd> ends = new();
        await using HandMadeLeader leader = await FollowAsync(Options(log) with { PeerLogEndReported = ends.Enqueue });
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        RaftHeader valid = leader.Header(RaftMessageKind.Shipment, 2, 0);
        using PeerBuffer message = RaftShipment.Create(512, new DurableLogEnd(5, 6));
        void Write(RaftHeader header, long previous, byte payload) => RaftShipment.WriteEntries(
            message, header, new() { Previous = new(previous), PreviousTerm = new(2) },
            [new(new(2), RaftEntryKind.Command, new[] { payload })]);
        Write(valid with { Target = new(9) }, 1, 1);
        Write(valid with { Shard = new(9) }, 1, 2);
        RaftShipment.WriteAck(message, valid with { Target = new(9) }, new(1), hasRoom: true);
        Write(valid, 1, 3);
        RaftShipment.WriteBeat(message, new("", (ShipmentTag)99, valid, 1));
        Write(valid, 2, 4);

        leader.Harness.Hub.DeliverOneWay("n2", "n1", message.Memory);
        Assert.That(leader.Log.LastIndex.Value, Is.EqualTo(1), "The leader is not on that node.");
        leader.Harness.Hub.DeliverOneWay("n0", "n1", message.Memory);

        Assert.That((leader.Log.LastIndex.Value, log.With(" 3007: ").Count), Is.EqualTo((2, 2)));
        Assert.That(leader.Log.Read(new(2), new(2), 1).Entries.Span[0].Payload.Span[0], Is.EqualTo(3));
        Assert.That(ends.Last(), Is.EqualTo(new DurableLogEnd(5, 6)));
    }

    [Test]
    public async Task A_send_pass_puts_heartbeats_first_fills_messages_up_to_their_limit_and_follows_a_failed_one()
    {
        TestLog log = new();
        RecordingLink link = new();
        RaftShipping shipping = new(link, Options(log) with { Run = 5, LogEnd = static () => 6 });
        RaftHeader header = new() { Kind = RaftMessageKind.Shipment, Shard = new(1), Sender = new(1), Target = new(2), Term = new(1) };
        link.OnFirstSend = () =>
        {
            for (int i = 0; i < 2_000; i++)
                shipping.AddAck(new("a", header, new(i), HasRoom: true));
            shipping.AddHeartbeat(new("b", ShipmentTag.Heartbeat, header, 1));
            shipping.AddHeartbeat(new("b", ShipmentTag.Heartbeat, header, 2));
            throw new InvalidOperationException("The link is broken.");
        };

        shipping.AddAck(new("a", header, new(1), HasRoom: true));
        await link.ThirdSent.Task.WaitAsync(Patience);

        const int Ack = RaftShipment.PartHeaderBytes + RaftShipment.AckBytes, Fitting = RaftShipping.PartBytesMax / Ack;
        const int Beat = RaftShipment.PartHeaderBytes + RaftShipment.BeatBytes;
        Assert.That(link.Sent, Is.EqualTo([("b", true, 2 * Beat), ("a", false, Fitting * Ack), ("a", false, (2_000 - Fitting) * Ack)]));
        Assert.That(link.Ends, Is.All.EqualTo(new DurableLogEnd(5, 6)));
        Assert.That(log.With(" 3022: "), Has.Count.EqualTo(1));
    }

    [Test]
    public void A_configuration_that_is_cut_extended_or_of_another_version_is_refused()
    {
        RaftMember[] members = [new(new(1), "nöde"), new(new(ulong.MaxValue), "")];
        byte[] bytes = new RaftConfiguration(members).Encode();
        Assert.That(RaftConfiguration.Decode(bytes).Members, Is.EqualTo(members));
        foreach (byte[] bad in Enumerable.Range(0, bytes.Length).Select(cut => bytes[..cut]).Append([.. bytes, 0]).Append([2, 0, 0]))
            Assert.That(() => RaftConfiguration.Decode(bad), Throws.InstanceOf<InvalidDataException>(), Convert.ToHexString(bad));
    }

    private sealed class RecordingLink : IRaftLink
    {
        public Action? OnFirstSend { get; set; }

        public List<(string Node, bool IsUrgent, int PartBytes)> Sent { get; } = [];

        public List<DurableLogEnd> Ends { get; } = [];

        public TaskCompletionSource ThirdSent { get; } = Signal();

        public void Register(IRaftLinkHandler handler) => throw new NotSupportedException();

        public ValueTask<PeerBuffer> RequestAsync(
            string nodeId, PeerBuffer message, bool bulk, TimeSpan limit, CancellationToken cancellationToken) =>
            throw new NotSupportedException();

        public bool TrySend(string nodeId, PeerBuffer message, bool isUrgent)
        {
            using PeerBuffer owned = message;
            (Action? first, OnFirstSend) = (OnFirstSend, null);
            first?.Invoke();
            Sent.Add((nodeId, isUrgent, owned.Length - RaftShipment.HeaderBytes));
            Ends.Add(RaftShipment.ReadReach(owned.Span));
            if (Sent.Count == 3)
                ThirdSent.SetResult();
            return true;
        }
    }
}
