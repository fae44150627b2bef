using System.Buffers.Binary;
using System.Collections.Concurrent;
using NUnit.Framework;
using ShardForge.Consensus;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Tests.Consensus;

/// <summary>
/// Tests shipments, the pipelined entries and heartbeats outside DotNext's rounds: what a follower accepts, and how a group copes when they
/// are lost, late or duplicated.
/// </summary>
internal sealed class RaftShipmentTests
{
    /// <summary>
    /// A short wait that is long enough for pending work. It is bounded because that work may itself be waiting for the test.
    /// </summary>
    private static readonly TimeSpan s_moment = TimeSpan.FromMilliseconds(200);

    [Test]
    public async Task Entries_are_acknowledged_only_when_they_are_durable()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        leader.Log.HoldFlushes();
        shipments.ShipEntries(2, 1, 2, commit: 3, 2, 2);
        await leader.Harness.WaitUntilAsync(() => leader.Log.LastIndex == new LogIndex(3), "the entries in the log");
        Assert.That(shipments.Taken, Is.Empty);
        Assert.That(leader.Group.CommitIndex.Value, Is.LessThanOrEqualTo(1), "nothing is committed here that is not durable here");
        leader.Log.Flush();
        Assert.That(await shipments.WaitTakenAsync(1), Is.EqualTo(new[] { 3L }));
        await leader.Harness.WaitForAppliedAsync(new LogIndex(3), 1);
    }

    [Test]
    public async Task Rule04_An_append_that_only_references_shipped_entries_is_told_the_durable_index()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        leader.Log.HoldFlushes();
        shipments.ShipEntries(2, 1, 2, commit: 0, 2, 2);
        await leader.Harness.WaitUntilAsync(() => leader.Log.LastIndex == new LogIndex(3), "the entries in the log");
        (_, RaftAppendResult result, LogIndex last) = await leader.AppendAsync(term: 2, previous: 3, previousTerm: 2, commit: 0, []);
        Assert.That(
            (result, last), Is.EqualTo((RaftAppendResult.Replicated, new LogIndex(1))), "the leader is followed, and has nothing to count");
        leader.Log.Flush();
        (_, result, last) = await leader.AppendAsync(term: 2, previous: 3, previousTerm: 2, commit: 0, []);
        Assert.That((result, last), Is.EqualTo((RaftAppendResult.ReplicatedWithLeaderTerm, new LogIndex(3))));
    }

    [Category("Slow")]
    [Test]
    public async Task An_entry_that_is_not_durable_on_the_only_other_replica_is_not_committed()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0);
        Assert.That(await group.WaitForLeaderAsync(), Is.Zero);
        await group.WaitForAppliedAsync(await group.WriteAsync("before"));
        await group.KillAsync(2);
        await group.WaitForAppliedAsync(await group.WriteAsync("by two"), 0, 1);
        group.Log(1).HoldFlushes();
        (LogIndex index, _) = await group.ProposeAsync("on one disk");
        // Wait until the leader stops trusting shipments and falls back to rounds.
        for (int i = 0; i < 3 && group.Group(0).CommitIndex < index; i++)
            await group.WaitElectionAsync();
        Assert.That(group.Group(0).CommitIndex, Is.LessThan(index), group.Describe());
        group.Log(1).ReleaseFlushes();
        await group.WaitForAppliedAsync(await group.WriteAsync("after"), 0, 1);
        group.AssertSameHistory();
    }

    [Test]
    public async Task Entries_are_accepted_only_from_the_known_leader_of_the_current_term()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        shipments.ShipEntries(2, 0, 0, commit: 0, 2);
        Assert.That(await shipments.WaitTakenAsync(1), Is.EqualTo(new[] { 0L }), "it was never heard in a round");
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        shipments.ShipEntries(3, 1, 2, commit: 0, 3);
        shipments.ShipEntries(1, 1, 2, commit: 0, 1);
        Assert.That(await shipments.WaitTakenAsync(3), Is.EqualTo(new[] { 0L, 0, 0 }));
        await leader.AppendAsync(term: 3, previous: 1, previousTerm: 2, commit: 0, [3], sender: 2);
        shipments.ShipEntries(2, 1, 2, commit: 2, 2, 2);
        Assert.That(await shipments.WaitTakenAsync(4), Is.EqualTo(new[] { 0L, 0, 0, 0 }));
        Assert.That((leader.Log.LastIndex, leader.Log.LastTerm), Is.EqualTo((new LogIndex(2), new Term(3))));
        Assert.That(leader.Group.CommitIndex, Is.EqualTo(default(LogIndex)));
    }

    [Test]
    public async Task Entries_that_continue_the_log_are_accepted_and_duplicates_are_acknowledged_again()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        shipments.ShipEntries(2, 1, 2, commit: 0, 2, 2);
        await shipments.WaitTakenAsync(1);
        shipments.ShipEntries(2, 1, 2, commit: 0, 2, 2);
        await shipments.WaitTakenAsync(2);
        shipments.ShipEntries(2, 2, 2, commit: 0, 2, 2);
        await shipments.WaitTakenAsync(3);
        shipments.ShipEntries(2, 9, 2, commit: 9, 2);
        Assert.That(await shipments.WaitTakenAsync(4), Is.EqualTo(new[] { 3L, 3, 4, 0 }), "a gap is refused");
        Assert.That(leader.Log.LastIndex, Is.EqualTo(new LogIndex(4)));
        Assert.That(leader.Group.CommitIndex, Is.EqualTo(default(LogIndex)));
    }

    [Test]
    public async Task R39_Membership_changes_only_through_DotNext_replication_rounds()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        shipments.ShipConfiguration(2, 1, 2);
        Assert.That(await shipments.WaitTakenAsync(1), Is.EqualTo(new[] { 0L }));
        Assert.That(leader.Log.LastIndex, Is.EqualTo(new LogIndex(1)));
    }

    [Test]
    public async Task A_log_conflict_is_left_to_the_DotNext_replication_rounds()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2, 2, 2], sender: 2);
        await leader.AppendAsync(term: 3, previous: 1, previousTerm: 2, commit: 1, []);
        shipments.ShipEntries(3, 1, 2, commit: 3, 3, 3);
        Assert.That(await shipments.WaitTakenAsync(1), Is.EqualTo(new[] { 0L }));
        Assert.That((leader.Log.LastIndex, leader.Log.LastTerm), Is.EqualTo((new LogIndex(3), new Term(2))));
        Assert.That(leader.Group.CommitIndex, Is.EqualTo(new LogIndex(1)));
    }

    [Test]
    public async Task An_append_does_not_commit_entries_after_its_last_one()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2, 2, 2], sender: 2);
        // Another leader has different entries from index 3 on, and sends part of its log. Entry 2 matches, and entry 3 is not truncated
        // yet.
        await leader.AppendAsync(term: 3, previous: 1, previousTerm: 2, commit: 5, [2]);
        Assert.That(leader.Group.CommitIndex, Is.EqualTo(new LogIndex(2)));
        ShipmentRecorder shipments = new(leader);
        shipments.ShipEntries(3, 2, 2, commit: 5);
        shipments.ShipBeat(3, sentAt: 1);
        await shipments.WaitHeardAsync(1);
        Assert.That(leader.Group.CommitIndex, Is.EqualTo(new LogIndex(2)));
        await leader.AppendAsync(term: 3, previous: 2, previousTerm: 2, commit: 5, [3, 3, 3]);
        await leader.Harness.WaitForAppliedAsync(new LogIndex(5), 1);
    }

    [Test]
    public async Task Nothing_from_an_old_leader_is_accepted_after_a_vote_for_the_next()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync(
            nodeOptions: DotNextHarness.CreateOptions() with
            {
                ElectionTimeoutLower = TimeSpan.FromMilliseconds(20),
                ElectionTimeoutUpper = TimeSpan.FromMinutes(5)
            });
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        await leader.HandOverAsync(term: 2, heir: 2);
        Assert.That((await leader.AskVoteAsync(term: 3, lastIndex: 1, lastTerm: 2)).IsGranted, Is.True);
        shipments.ShipEntries(2, 1, 2, commit: 2, 2);
        Assert.That(await shipments.WaitTakenAsync(1), Is.EqualTo(new[] { 0L }));
        Assert.That(leader.Log.LastIndex, Is.EqualTo(new LogIndex(1)), "the one that was voted for was measured by this log");
    }

    [Test]
    public async Task R04_An_acknowledged_heartbeat_withholds_votes_until_the_leader_releases_its_lease()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        shipments.ShipBeat(2, sentAt: 17, commit: 1);
        await shipments.WaitHeardAsync(17);
        await leader.Harness.WaitForAppliedAsync(new LogIndex(1), 1);
        Assert.That((await leader.AskVoteAsync(term: 3, lastIndex: 9, lastTerm: 2)).IsGranted, Is.False);
        await leader.HandOverAsync(term: 2, heir: 2);
        // This heartbeat was in flight when the leader released its lease.
        shipments.ShipBeat(2, sentAt: 18);
        shipments.ShipEntries(2, 1, 2, commit: 1, 2);
        Assert.That(await shipments.WaitTakenAsync(1), Is.EqualTo(new[] { 0L }));
        Assert.That((await leader.AskVoteAsync(term: 3, lastIndex: 9, lastTerm: 2)).IsGranted, Is.True);
        Assert.That(shipments.Heard, Is.EqualTo(new[] { 17L }));
    }

    [Test]
    public async Task A_heartbeat_delayed_until_after_the_lease_release_does_not_withhold_votes()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        // DotNext's lock is held during an append's fsync, so the heartbeat waits for it.
        leader.Log.HoldFlushes();
        Task append = leader.AppendAsync(term: 2, previous: 1, previousTerm: 2, commit: 0, [2]);
        await leader.Harness.WaitUntilAsync(() => leader.Log.LastIndex == new LogIndex(2), "the append under the lock");
        shipments.ShipBeat(2, sentAt: 18);
        shipments.ShipEntries(1, 1, 2, commit: 0, 1);
        await shipments.WaitTakenAsync(1);
        await leader.HandOverAsync(term: 2, heir: 2);
        leader.Log.ReleaseFlushes();
        await append;
        bool isGranted = false;
        for (int attempt = 0; attempt < 100 && !isGranted; attempt++)
        {
            isGranted = (await leader.AskVoteAsync(term: 3 + attempt, lastIndex: 9, lastTerm: 2)).IsGranted;
            await Task.Delay(1);
        }

        Assert.That(isGranted);
        Assert.That(shipments.Heard, Is.Empty);
    }

    [Test]
    public async Task A_heartbeat_commits_nothing_that_is_not_durable()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2]);
        leader.Log.HoldFlushes();
        shipments.ShipEntries(2, 1, 2, commit: 1, 2);
        shipments.ShipBeat(2, sentAt: 3, commit: 2);
        await shipments.WaitHeardAsync(3);
        Assert.That((leader.Log.LastIndex, leader.Group.CommitIndex), Is.EqualTo((new LogIndex(2), new LogIndex(1))));
    }

    [Test]
    public async Task Entries_truncated_before_they_were_durable_are_never_acknowledged()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2]);
        leader.Log.HoldFlushes();
        shipments.ShipEntries(2, 1, 2, commit: 1, 2, 2);
        await leader.Harness.WaitUntilAsync(() => leader.Log.LastIndex == new LogIndex(3), "the entries in the log");
        // The same replica leads again without those entries. They must not be acknowledged in its new term.
        Task<(Term Term, RaftAppendResult Result, LogIndex Last)> append = leader.AppendAsync(
            term: 3, previous: 1, previousTerm: 2, commit: 1, [3]);
        while (!append.IsCompleted)
        {
            leader.Log.Flush();         // the term's fsync comes before the entry's
            await Task.Yield();
        }

        Assert.That((await append).Result, Is.EqualTo(RaftAppendResult.ReplicatedWithLeaderTerm));
        leader.Log.ReleaseFlushes();
        shipments.ShipBeat(3, sentAt: 4);
        await shipments.WaitHeardAsync(4);
        Assert.That(shipments.TakenIn(3), Is.Empty);
    }

    [Test]
    public async Task The_durability_of_truncated_entries_is_not_credited_to_their_replacements()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2, 2, 2, 2, 2], sender: 2);
        await leader.AppendAsync(term: 3, previous: 1, previousTerm: 2, commit: 1, []);
        leader.Log.HoldFlushes();
        Task? append = null;
        int looks = 0;
        leader.Log.DurableIndexRead = () =>
        {
            if (Interlocked.Increment(ref looks) != 1)
                return;
            // The next leader's round truncates entries 2 to 5. A shipment that it sent before the round arrives late and continues the new
            // log.
            append = leader.AppendAsync(term: 3, previous: 1, previousTerm: 2, commit: 1, [3, 3]);
            SpinWait.SpinUntil(() => leader.Log.LastIndex == new LogIndex(3), s_moment);
            shipments.ShipEntries(3, 3, 3, commit: 1, 3, 3, 3);
            SpinWait.SpinUntil(() => leader.Log.LastIndex == new LogIndex(6), s_moment);
            Thread.Sleep(20);           // until it is noted as well, if it can be
        };
        leader.Log.DurableAdvanced!();
        leader.Log.DurableIndexRead = null;
        await leader.Harness.WaitUntilAsync(() => leader.Log.LastIndex == new LogIndex(6), "the late entries in the log");
        shipments.ShipEntries(3, 8, 3, commit: 1, 3);
        await shipments.WaitTakenAsync(1);
        Assert.That(shipments.Taken, Is.EqualTo(new[] { 0L }), "nothing of this leader is durable yet, and the gap is refused");
        leader.Log.ReleaseFlushes();
        await append!;
        Assert.That(await shipments.WaitTakenAsync(2), Is.EqualTo(new[] { 0L, 6 }));
    }

    [Category("Slow")]
    [Test]
    public async Task Entries_of_an_old_term_are_not_committed_by_counting_replicas()
    {
        // Raft, section 5.4.2: even entries that a majority has can be overwritten by another leader.
        RaftNodeOptions options = DotNextHarness
            .CreateOptions() with
        {
            AppendBytesMax = 8,
            ElectionTimeoutLower = TimeSpan.FromMilliseconds(500),
            ElectionTimeoutUpper = TimeSpan.FromSeconds(1)
        };
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0, options);
        Assert.That(await group.WaitForLeaderAsync(), Is.Zero);
        LogIndex common = await group.WriteAsync("common");
        await group.WaitForAppliedAsync(common);
        group.Isolate(2);
        group.Hub.Set("n1", "n0", LinkFault.Hanging);
        LogIndex first = default, last = default;
        for (int i = 0; i < 6; i++)
        {
            Assert.That(group.Group(0).TryPropose(group.Group(0).Status.Term, new byte[8], out last));
            first = i == 0 ? last : first;
        }

        await group.WaitUntilAsync(() => group.Log(1).LastIndex >= last, "n1 to have what the leader is not told of");
        int batches = 0;
        TaskCompletionSource goesOn = new();
        group.Hub.Before = (_, to, message) => to == "n2"
            && (RaftShipment.Is(message.Span)
            || (RaftMessage.TryReadHeader(message.Span, out RaftHeader header) && header.Kind == RaftMessageKind.Append
            && BinaryPrimitives.ReadUInt32LittleEndian(message.Span[(RaftMessage.HeaderBytes + 32)..]) > 0 && Interlocked.Increment(
                ref batches) > 1))
            ? new(goesOn.Task) : default;
        await group.KillAsync(0);
        group.Heal();
        await group.WaitUntilAsync(
            () => Volatile.Read(ref batches) > 1 && group.Log(2).LastIndex >= first, "n2 to have some of it, and no more yet");
        Assert.That(group.Log(1).TermAt(first), Is.LessThan(group.Group(1).Status.Term));
        Assert.That(group.Group(1).CommitIndex, Is.LessThan(first), group.Describe());
        goesOn.SetResult();
        group.Hub.Before = null;
        await group.WaitForAppliedAsync(last, 1, 2);
    }

    [Test]
    public async Task A_shipment_truncated_at_any_byte_is_harmless()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        using PeerBuffer whole = shipments.EntriesOf(2, 1, 2, commit: 0, 2, 2);
        for (int length = 0; length < whole.Length; length++)
            shipments.Send(PeerBuffer.Copy(whole.Span[..length]));
        byte[] unknown = whole.Span.ToArray();
        unknown[RaftShipment.HeaderBytes] = 99;
        shipments.Send(PeerBuffer.Copy(unknown));
        shipments.ShipBeat(2, sentAt: 5);
        await shipments.WaitHeardAsync(5);
        Assert.That((leader.Log.LastIndex, leader.Group.Status.Fault), Is.EqualTo((new LogIndex(1), (Exception?)null)));
        shipments.Send(PeerBuffer.Copy(whole.Span));
        Assert.That(await shipments.WaitTakenAsync(1), Is.EqualTo(new[] { 3L }));
    }

    [Test]
    public async Task Replication_rounds_deliver_everything_when_shipments_are_lost()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3);
        await group.WaitForLeaderAsync();
        group.Hub.Before = static (_, _, message) =>
            RaftShipment.Is(message.Span) ? ValueTask.FromException(new IOException("lost")) : default;
        LogIndex last = default;
        for (int i = 0; i < 8; i++)
            last = await group.WriteAsync($"entry {i}");
        await group.WaitForAppliedAsync(last);
        group.AssertSameHistory();
    }

    [Category("Slow")]
    [Test]
    public async Task Compacting_the_log_past_the_last_round_does_not_depose_the_leader([Values] bool isOneDown)
    {
        // Rounds are rare here, and DotNext knows the followers only from the last one. The entries that it wants for the next round have
        // been compacted.
        RaftNodeOptions options = DotNextHarness
            .CreateOptions() with
        {
            ElectionTimeoutLower = TimeSpan.FromSeconds(2),
            ElectionTimeoutUpper = TimeSpan.FromSeconds(4),
            LogTailBytesMax = 1024
        };
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0, options);
        Assert.That(await group.WaitForLeaderAsync(), Is.Zero);
        await group.WaitForAppliedAsync(await group.WriteAsync("first"));
        if (isOneDown)
            await group.KillAsync(2);
        Term term = group.Group(0).Status.Term;
        for (int round = 0; round < 3; round++)
        {
            LogIndex last = default;
            for (int i = 0; i < 100; i++)
                last = await group.WriteAsync($"round {round} entry {i}");
            await group.WaitForAppliedAsync(last, 0, 1);
            group.Group(0).ReleaseLog(last);
            await group.WaitUntilAsync(() => group.Log(0).CompactedIndex.Value > last.Value - 100, "the log to be cut");
            Assert.That(await group.Group(0).ConfirmLeadershipAsync(term, CancellationToken.None), Is.Not.Null, group.Describe());
        }

        Assert.That(group.Group(0).Status.Term, Is.EqualTo(term), group.Describe());
        if (isOneDown)
            await group.RestartAsync(2);
        await group.WaitForAppliedAsync(await group.WriteAsync("end"));
        Assert.That(group.Group(0).Status.Term, Is.EqualTo(term), group.Describe());
    }

    [Test]
    public async Task A_leader_whose_disk_hangs_is_replaced()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3);
        await group.WaitForAppliedAsync(await group.WriteAsync("before"));
        int leader = await group.WaitForLeaderAsync();
        group.Log(leader).HoldFlushes();
        await group.ProposeAsync("stuck");
        await group.WaitUntilAsync(
            () => Enumerable.Range(0, 3).Any(replica => replica != leader && group.Group(replica).Status.IsLeader), "another leader");
        group.Log(leader).ReleaseFlushes();
        await group.WaitForAppliedAsync(await group.WriteAsync("after"));
        group.AssertSameHistory();
    }

    [Test]
    public async Task Large_entries_and_small_ones_arrive_in_order()
    {
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3);
        await group.WaitForLeaderAsync();
        LogIndex last = default;
        for (int i = 0; i < 40; i++)
            (last, _) = await group.ProposeAsync($"entry {i} {new string('x', i % 4 == 0 ? 200_000 : 10)}");
        await group.WaitForAppliedAsync(last);
        group.AssertSameHistory();
    }

    [Category("Slow")]
    [Test]
    public async Task A_lost_acknowledgement_is_detected_even_when_writes_have_stopped([Values] bool hasPeriodicRounds)
    {
        // Without periodic rounds, only a heartbeat can start the round that finds the loss.
        RaftNodeOptions options = DotNextHarness.CreateOptions() with
        {
            HealthInterval = hasPeriodicRounds ? TimeSpan.FromMilliseconds(50) : TimeSpan.FromHours(1),
            ElectionTimeoutLower = TimeSpan.FromSeconds(2),
            ElectionTimeoutUpper = TimeSpan.FromSeconds(4),
        };
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3, preferredLeader: 0, options);
        ConcurrentDictionary<string, bool> seen = new(), lost = new();
        bool loses = false;
        group.Hub.Before = (from, to, message) =>
            to == "n0" && RaftShipment.Is(message.Span) && message.Span[RaftShipment.HeaderBytes] == (byte)ShipmentTag.Ack
                && (Volatile.Read(ref loses) ? lost : seen).TryAdd(from, true) && Volatile.Read(ref loses)
                ? ValueTask.FromException(new IOException("lost")) : default;
        while (seen.Count < 2)
            await group.WaitForAppliedAsync(await group.WriteAsync("before"));
        Term term = group.Group(0).Status.Term;
        Volatile.Write(ref loses, true);
        (LogIndex last, _) = await group.ProposeAsync("the last for a while");
        await group.WaitForAppliedAsync(last);
        Assert.That((lost.Count, group.Group(0).Status.Term), Is.EqualTo((2, term)));
    }

    [Category("Slow")]
    [Test]
    public async Task Lost_delayed_and_duplicated_shipments_and_kills_lose_nothing([Values(1, 2, 3, 4)] int seed)
    {
        TestContext.Out.WriteLine($"seed {seed}");
        Random random = new(seed);
        await using DotNextHarness group = await DotNextHarness.CreateAsync(3);
        ConcurrentQueue<(string From, string To, byte[] Bytes)> old = new();
        group.Hub.Before = (from, to, message) =>
        {
            if (!RaftShipment.Is(message.Span))
                return default;
            int what;
            lock (random)
                what = random.Next(10);
            old.Enqueue((from, to, message.ToArray()));
            if (what == 0 && old.TryDequeue(out (string From, string To, byte[] Bytes) late))
                group.Hub.DeliverOneWay(late.From, late.To, late.Bytes);
            return what == 1 ? ValueTask.FromException(new IOException("lost")) : default;
        };
        List<string> written = [];
        for (int round = 0; round < 6; round++)
        {
            for (int i = 0; i < 15; i++)
            {
                written.Add($"seed {seed} round {round} entry {i}");
                await group.WriteAsync(written[^1]);
            }

            int victim;
            lock (random)
                victim = random.Next(3);
            await group.KillAsync(victim);
            written.Add($"seed {seed} round {round} without {victim}");
            await group.WriteAsync(written[^1]);
            await group.RestartAsync(victim);
        }

        await group.WaitForAppliedAsync(await group.WriteAsync("end"));
        Assert.That(group.Machine(0).Commands.Select(static command => command.Text), Is.SupersetOf(written), group.Describe());
        group.AssertSameHistory();
    }
}
