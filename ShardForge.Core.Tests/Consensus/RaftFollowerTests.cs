using System.Diagnostics;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests a follower's responses to messages in every order that a network can produce.</summary>
internal sealed class RaftFollowerTests
{
    [Test]
    public async Task Entries_are_appended_committed_and_applied()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        (Term term, RaftAppendResult result, LogIndex last) = await leader.AppendAsync(
            term: 2, previous: 0, previousTerm: 0, commit: 1, [2, 2]);
        Assert.That((result, last), Is.EqualTo((RaftAppendResult.ReplicatedWithLeaderTerm, new LogIndex(2))));
        Assert.That(term, Is.LessThanOrEqualTo(new Term(2)));
        await leader.Harness.WaitForAppliedAsync(new LogIndex(1), 1);
        Assert.That(leader.Group.CommitIndex, Is.EqualTo(new LogIndex(1)));
        Assert.That(leader.Group.Status,
            Is.EqualTo(leader.Group.Status with { Term = new Term(2), Leader = RaftGroupHarness.IdOf(0), Role = RaftRole.Follower }));
        // An append without entries tells the follower about a later commit.
        (_, result, _) = await leader.AppendAsync(term: 2, previous: 2, previousTerm: 2, commit: 2, []);
        Assert.That(result, Is.EqualTo(RaftAppendResult.ReplicatedWithLeaderTerm));
        await leader.Harness.WaitForAppliedAsync(new LogIndex(2), 1);
    }

    [Test]
    public async Task Rule03_A_late_append_does_not_shorten_the_log()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2, 2]);
        await leader.AppendAsync(term: 2, previous: 2, previousTerm: 2, commit: 0, [2, 2]);
        (_, RaftAppendResult result, LogIndex last) = await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2, 2]);
        Assert.That((result, last), Is.EqualTo((RaftAppendResult.ReplicatedWithLeaderTerm, new LogIndex(2))));
        Assert.That(leader.Log.LastIndex, Is.EqualTo(new LogIndex(4)));
    }

    [Test]
    public async Task Rule03_A_conflict_of_terms_shortens_the_log()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2, 2, 2]);
        await leader.AppendAsync(term: 3, previous: 1, previousTerm: 2, commit: 1, [3], sender: 2);
        Assert.That(leader.Log.LastIndex, Is.EqualTo(new LogIndex(2)));
        Assert.That(leader.Log.LastTerm, Is.EqualTo(new Term(3)));
    }

    [Test]
    public async Task Rule04_An_append_is_acknowledged_after_its_fsync()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        leader.Log.HoldFlushes();
        Task<(Term, RaftAppendResult, LogIndex)> append = leader.AppendAsync(term: 2, previous: 1, previousTerm: 2, commit: 0, [2]);
        await leader.Harness.WaitUntilAsync(() => leader.Log.LastIndex == new LogIndex(2), "the entry in the log");
        Assert.That(append.IsCompleted, Is.False);
        leader.Log.Flush();
        Assert.That((await append).Item2, Is.EqualTo(RaftAppendResult.ReplicatedWithLeaderTerm));
    }

    [Test]
    public async Task A_vote_is_answered_after_its_fsync()
    {
        await using HandMadeLeader candidate = await HandMadeLeader.CreateAsync();
        candidate.Log.HoldFlushes();
        Task<(Term, bool IsGranted)> vote = candidate.AskVoteAsync(term: 2, lastIndex: 0, lastTerm: 0);
        await candidate.Harness.WaitUntilAsync(() => candidate.Log.Term == new Term(2), "the term in the log");
        Assert.That(vote.IsCompleted, Is.False);
        candidate.Log.ReleaseFlushes();
        Assert.That((await vote).IsGranted, Is.True);
        Assert.That(candidate.Log.VotedFor, Is.EqualTo(RaftGroupHarness.IdOf(2)));
        Assert.That((await candidate.AskVoteAsync(term: 2, lastIndex: 0, lastTerm: 0, sender: 0)).IsGranted, Is.False, "one vote a term");
        Assert.That((await candidate.AskVoteAsync(term: 2, lastIndex: 0, lastTerm: 0)).IsGranted, Is.True, "the same again");
    }

    [TestCase(12, 9)]
    [TestCase(9, 8)]
    [TestCase(7, 5)]
    [TestCase(5, 3)]
    public async Task Rule06_A_rejected_append_is_told_the_end_of_the_log_and_then_earlier_entries_down_to_the_commit_index(
        int previous, int next)
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 3, [2, 2, 2, 2, 2, 2, 2, 2, 2]);
        (_, RaftAppendResult result, LogIndex last) = await leader.AppendAsync(
            term: 3, previous, previousTerm: 3, commit: 3, [], sender: 2);
        Assert.That((result, last), Is.EqualTo((RaftAppendResult.Rejected, new LogIndex(next))));
    }

    [Test]
    public async Task Rule10_A_restarted_replica_withholds_its_vote_for_one_lease_period()
    {
        await using HandMadeLeader candidate = await HandMadeLeader.CreateAsync(new RaftGroupOptions { IsNew = false });
        Assert.That((await candidate.AskVoteAsync(term: 5, lastIndex: 9, lastTerm: 4)).IsGranted, Is.False);
        Assert.That((await candidate.AskVoteAsync(term: 5, lastIndex: 9, lastTerm: 4, kind: RaftMessageKind.PreVote)).IsGranted, Is.False);
        Assert.That(candidate.Log.Term, Is.EqualTo(new Term(1)));
    }

    [Test]
    public async Task Rule10_A_restarted_replica_votes_when_the_lease_period_is_over()
    {
        await using HandMadeLeader candidate = await HandMadeLeader.CreateAsync(
            new RaftGroupOptions { IsNew = false },
            DotNextHarness.CreateOptions() with { ElectionTimeoutLower = TimeSpan.FromMilliseconds(60), ElectionTimeoutUpper = TimeSpan.FromMinutes(5) });
        bool isGranted = false;
        long term = 2;
        while (!isGranted)
            isGranted = (await candidate.AskVoteAsync(term++, lastIndex: 9, lastTerm: 1)).IsGranted;
        Assert.That(candidate.Log.VotedFor, Is.EqualTo(RaftGroupHarness.IdOf(2)));
    }

    [Test]
    public async Task A_new_replica_votes_immediately_and_one_that_hears_a_leader_does_not()
    {
        await using HandMadeLeader peer = await HandMadeLeader.CreateAsync();
        Assert.That((await peer.AskVoteAsync(term: 2, lastIndex: 0, lastTerm: 0)).IsGranted, Is.True);
        await peer.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2], sender: 2);
        Assert.That((await peer.AskVoteAsync(term: 3, lastIndex: 9, lastTerm: 2, sender: 0)).IsGranted, Is.False);
        Assert.That(
            (await peer.AskVoteAsync(term: 2, lastIndex: 9, lastTerm: 2, sender: 0, kind: RaftMessageKind.PreVote)).IsGranted, Is.False);
    }

    [Test]
    public async Task A_replica_votes_immediately_on_a_machine_booted_less_than_an_election_timeout_ago()
    {
        // The slack is bounded because DotNext counts milliseconds in 32 bits. On a machine with a longer uptime, the test detects nothing.
        TimeSpan slack = TimeSpan.FromMilliseconds(Math.Min(Environment.TickCount64, TimeSpan.MillisecondsPerDay)) + TimeSpan.FromHours(1);
        await using HandMadeLeader peer = await HandMadeLeader.CreateAsync(slack: slack);
        Assert.That((await peer.AskVoteAsync(term: 2, lastIndex: 0, lastTerm: 0)).IsGranted, Is.True);
        await peer.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        Assert.That((await peer.AskVoteAsync(term: 3, lastIndex: 9, lastTerm: 2)).IsGranted, Is.False, "it hears a leader");
        await peer.HandOverAsync(term: 2, heir: 2);
        Assert.That((await peer.AskVoteAsync(term: 3, lastIndex: 9, lastTerm: 2)).IsGranted, Is.True, "that one has handed over");
    }

    [Test]
    public async Task R04_A_vote_request_queued_behind_an_append_is_not_granted_after_it()
    {
        // DotNext checks whether a leader was heard before it queues for its lock. With an append ahead in the queue, it would grant a vote
        // just after promising the leader its lease.
        await using HandMadeLeader peer = await HandMadeLeader.CreateAsync(
            nodeOptions: DotNextHarness.CreateOptions() with
            {
                ElectionTimeoutLower = TimeSpan.FromMilliseconds(20),
                ElectionTimeoutUpper = TimeSpan.FromMilliseconds(60)
            });
        peer.Log.HoldFlushes();
        Task<(Term, RaftAppendResult Result, LogIndex)> first = peer.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        while (!first.IsCompleted && peer.Log.LastIndex.Value == 0)
        {
            peer.Log.Flush();           // the term's fsync comes before the entry's
            await Task.Yield();
        }

        await peer.Harness.WaitElectionAsync();
        Task<(Term, RaftAppendResult Result, LogIndex)> second = peer.AppendAsync(term: 2, previous: 1, previousTerm: 2, commit: 0, [2]);
        Task<(Term, bool IsGranted)> vote = peer.AskVoteAsync(term: 9, lastIndex: 9, lastTerm: 2);
        peer.Log.ReleaseFlushes();
        await first;
        bool isPromised = (await second).Result != RaftAppendResult.Rejected;
        bool isGranted = (await vote).IsGranted;
        Assert.That(isPromised && isGranted, Is.False);
    }

    [Test]
    public async Task R04_A_leadership_transfer_from_another_term_or_sender_is_ignored()
    {
        await using HandMadeLeader peer = await HandMadeLeader.CreateAsync();
        await peer.AppendAsync(term: 3, previous: 0, previousTerm: 0, commit: 0, [3]);
        await peer.HandOverAsync(term: 2, heir: 2);
        await peer.HandOverAsync(term: 4, heir: 2);
        await peer.HandOverAsync(term: 3, heir: 2, sender: 2);
        Assert.That((await peer.AskVoteAsync(term: 4, lastIndex: 1, lastTerm: 3)).IsGranted, Is.False);
        await peer.HandOverAsync(term: 3, heir: 2);
        Assert.That((await peer.AskVoteAsync(term: 4, lastIndex: 1, lastTerm: 3)).IsGranted, Is.True);
    }

    [Test]
    public async Task R04_A_leadership_transfer_racing_the_first_append_of_a_newer_leader_does_not_shorten_its_lease()
    {
        await using HandMadeLeader peer = await HandMadeLeader.CreateAsync();
        await peer.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        peer.Log.ShowsTermWhenDurable = true;
        peer.Log.HoldFlushes();
        int writes = peer.Log.HardStateWrites;
        Task<(Term, RaftAppendResult Result, LogIndex)> newer = peer.AppendAsync(
            term: 3, previous: 1, previousTerm: 2, commit: 0, [], sender: 2);
        await peer.Harness.WaitUntilAsync(() => peer.Log.HardStateWrites > writes, "the newer term to be on its way to the disk");

        // The transfer names this replica, which then stands for election every 10 ms. No attempt may free it to vote for others.
        await peer.HandOverAsync(term: 2, heir: 1);
        peer.Log.ReleaseFlushes();

        Assert.That((await newer).Result, Is.Not.EqualTo(RaftAppendResult.Rejected), "the newer leader counts a lease from this");
        long begun = Stopwatch.GetTimestamp();
        do
        {
            Assert.That(
                (await peer.AskVoteAsync(term: 3, lastIndex: 9, lastTerm: 3, sender: 0, kind: RaftMessageKind.PreVote)).IsGranted,
                Is.False);
            Assert.That((await peer.AskVoteAsync(term: 4, lastIndex: 9, lastTerm: 3, sender: 0)).IsGranted, Is.False);
        }
        while (Stopwatch.GetElapsedTime(begun) < TimeSpan.FromMilliseconds(50));
    }

    [Test]
    public async Task R39_A_configuration_in_the_log_takes_effect_even_if_its_sender_has_disconnected()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        leader.Log.HoldFlushes();
        RaftConfiguration grown = new(
            [.. leader.Harness.Configuration.Members, new RaftMember(RaftGroupHarness.IdOf(3), DotNextHarness.NodeOf(3))]);
        RaftAppendHead head = new() { Previous = new LogIndex(1), PreviousTerm = new Term(2) };
        using PeerBuffer message = RaftMessage.Append(
            leader.Header(RaftMessageKind.Append, 2, sender: 0), head, [new(new Term(2), RaftEntryKind.Configuration, grown.Encode())]);
        using CancellationTokenSource link = new();
        Task<PeerBuffer> answer = leader.Harness.Node(1).HandleAsync(DotNextHarness.NodeOf(0), message.Memory, link.Token).AsTask();
        await leader.Harness.WaitUntilAsync(() => leader.Log.LastIndex == new LogIndex(2), "the new members in the log");
        await link.CancelAsync();
        leader.Log.ReleaseFlushes();
        (await answer).Dispose();
        Assert.That(leader.Group.Status.Members, Has.Count.EqualTo(4));
    }

    [Test]
    public async Task An_unneeded_snapshot_is_declined()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 3, [2, 2, 2]);
        Assert.That(await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 3, indexTerm: 2), Is.EqualTo(SnapshotResult.NotNeeded));
        Assert.That(await leader.BeginSnapshotAsync(term: 1, transfer: 1, index: 9, indexTerm: 1), Is.EqualTo(SnapshotResult.Rejected));
        Assert.That(await leader.BeginSnapshotAsync(term: 2, transfer: 2, index: 4, indexTerm: 2), Is.EqualTo(SnapshotResult.Accepted));
    }

    [Test]
    public async Task A_snapshot_is_installed_as_a_new_generation()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        Assert.That(await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2), Is.EqualTo(SnapshotResult.Accepted));
        await SendStateAsync(leader, transfer: 1);
        RaftAnswer installed = await leader.InstallSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2, "10", "4 d\n7 g", "");
        Assert.That((SnapshotResult)installed.Body.Span[0], Is.EqualTo(SnapshotResult.Accepted));
        await leader.Harness.WaitForAppliedAsync(new LogIndex(10), 1);
        Assert.That(leader.Machine.Commands, Is.EqualTo(new[] { (4L, "d"), (7L, "g") }));
        Assert.That(leader.Log.Generation, Is.EqualTo(2));
        Assert.That((leader.Log.CompactedIndex, leader.Log.LastIndex), Is.EqualTo((new LogIndex(10), new LogIndex(10))));
        (_, RaftAppendResult result, _) = await leader.AppendAsync(term: 2, previous: 10, previousTerm: 2, commit: 11, [2]);
        Assert.That(result, Is.EqualTo(RaftAppendResult.ReplicatedWithLeaderTerm));
        await leader.Harness.WaitForAppliedAsync(new LogIndex(11), 1);
    }

    [Test]
    public async Task A_commit_that_overtakes_a_snapshot_during_installation_makes_it_obsolete()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [.. Enumerable.Repeat(2L, 12)]);
        Assert.That(await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2), Is.EqualTo(SnapshotResult.Accepted));
        await SendStateAsync(leader, transfer: 1);
        leader.Log.BeforeReset = () =>
        {
            // The follower has all the snapshot's entries, and a heartbeat during the transfer says that they are committed.
            shipments.ShipBeat(term: 2, sentAt: 1, commit: 12);
            SpinWait.SpinUntil(() => leader.Group.AppliedIndex == new LogIndex(12), TimeSpan.FromSeconds(20));
        };

        RaftAnswer installed = await leader.InstallSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2, "10", "4 d\n7 g", "");

        Assert.That((SnapshotResult)installed.Body.Span[0], Is.EqualTo(SnapshotResult.NotNeeded));
        Assert.That(leader.Files.DirectoryExists(leader.Machine.GetGenerationDirectory(2)), Is.False);
        (_, RaftAppendResult result, _) = await leader.AppendAsync(term: 2, previous: 12, previousTerm: 2, commit: 13, [2]);
        Assert.That(result, Is.EqualTo(RaftAppendResult.ReplicatedWithLeaderTerm));
        await leader.Harness.WaitForAppliedAsync(new LogIndex(13), 1);
        Assert.That(leader.Machine.Commands, Has.Count.EqualTo(13));
    }

    [Test]
    public async Task R34_A_snapshot_that_does_not_fit_is_refused_up_front_and_removed_if_the_disk_fills()
    {
        InMemoryFileSystem files = new();
        long room = 1_000;
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync(nodeOptions: DotNextHarness.CreateOptions() with
        {
            ElectionTimeoutLower = TimeSpan.FromMinutes(2),
            ElectionTimeoutUpper = TimeSpan.FromMinutes(5),
            FileSystem = files,
            HasRoomFor = bytes => bytes <= room,
        });
        string second = leader.Machine.GetGenerationDirectory(2);
        Assert.That(
            await leader.BeginSnapshotAsync(term: 2, transfer: 0, index: 10, indexTerm: 2, bytes: 1_001),
            Is.EqualTo(SnapshotResult.Rejected), "only asked");
        Assert.That(
            await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2, bytes: 1_001),
            Is.EqualTo(SnapshotResult.Rejected));
        Assert.That(files.DirectoryExists(second), Is.False);

        // Other writers fill the disk during the transfer.
        Assert.That(
            await leader.BeginSnapshotAsync(term: 2, transfer: 2, index: 10, indexTerm: 2, bytes: 1_000),
            Is.EqualTo(SnapshotResult.Accepted));
        await leader.SendChunkAsync(2, 2, "index", 0, "10");
        long free = files.GetFreeBytes("/");
        files.CapacityBytes -= free;
        RaftAnswer refused = await leader.SendChunkAsync(2, 2, "commands", 0, new string('x', 900));
        Assert.That((refused.Code, (SnapshotResult)refused.Body.Span[0]), Is.EqualTo((RaftAnswerCode.Ok, SnapshotResult.Rejected)));
        Assert.That(files.DirectoryExists(second), Is.False, "its room is there for others at once");
        files.CapacityBytes += free;

        // The partial snapshot of a former leader must not block the snapshot of another.
        await leader.BeginSnapshotAsync(term: 2, transfer: 3, index: 10, indexTerm: 2, bytes: 1_000);
        string third = leader.Machine.GetGenerationDirectory(3);
        Assert.That(files.DirectoryExists(third), Is.True);
        room = 0;
        Assert.That(
            await leader.BeginSnapshotAsync(term: 2, transfer: 0, index: 10, indexTerm: 2, bytes: 1_000),
            Is.EqualTo(SnapshotResult.Rejected));
        Assert.That(files.DirectoryExists(third), Is.False);
    }

    [Test]
    public async Task A_corrupt_or_out_of_order_chunk_is_rejected_and_nothing_is_installed()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2);
        Assert.That((await leader.SendChunkAsync(2, 1, "index", 0, "10", crcFlip: 4)).Code, Is.EqualTo(RaftAnswerCode.NotUnderstood));
        Assert.That((await leader.SendChunkAsync(2, 1, "index", 5, "10")).Code, Is.EqualTo(RaftAnswerCode.NotUnderstood));
        Assert.That((await leader.SendChunkAsync(2, 1, "../index", 0, "10")).Code, Is.EqualTo(RaftAnswerCode.NotUnderstood));
        Assert.That((await leader.SendChunkAsync(2, 1, "/index", 0, "10")).Code, Is.EqualTo(RaftAnswerCode.NotUnderstood));
        RaftAnswer other = await leader.SendChunkAsync(2, 99, "index", 0, "10");
        Assert.That((SnapshotResult)other.Body.Span[0], Is.EqualTo(SnapshotResult.Rejected));

        await leader.BeginSnapshotAsync(term: 2, transfer: 2, index: 10, indexTerm: 2);
        await SendStateAsync(leader, transfer: 2);
        Assert.That((await leader.InstallSnapshotAsync(2, 2, 10, 2, "10", "4 d\n7 h", "")).Code, Is.EqualTo(RaftAnswerCode.NotUnderstood));
        Assert.That(leader.Log.Generation, Is.EqualTo(1));
        Assert.That(leader.Machine.SnapshotsInstalled, Is.Zero);
    }

    [Test]
    public async Task R42_Misaddressed_and_unknown_messages_get_an_error_code()
    {
        await using HandMadeLeader peer = await HandMadeLeader.CreateAsync();
        RaftHeader header = peer.Header(RaftMessageKind.TransferLeadership, 2, sender: 0);
        async Task<RaftAnswerCode> CodeAsync(
            PeerBuffer message, int sender = 0, RaftMessageKind kind = RaftMessageKind.TransferLeadership) =>
            (await peer.TryAskAsync(sender, message, kind)).Code;

        Assert.That(
            await CodeAsync(RaftMessage.Create(header with { Target = new ReplicaId(99) }, 0)), Is.EqualTo(RaftAnswerCode.UnknownReplica));
        Assert.That(
            await CodeAsync(RaftMessage.Create(header with { Shard = new ShardId(8) }, 0)), Is.EqualTo(RaftAnswerCode.UnknownReplica));
        Assert.That(
            await CodeAsync(RaftMessage.Create(header with { Sender = new ReplicaId(99) }, 0)), Is.EqualTo(RaftAnswerCode.UnknownReplica));
        Assert.That(
            await CodeAsync(RaftMessage.Create(header, 0), sender: 2), Is.EqualTo(RaftAnswerCode.UnknownReplica),
            "a member, but from another node");
        Assert.That(await CodeAsync(RaftMessage.Create(header, 0)), Is.EqualTo(RaftAnswerCode.NotUnderstood), "no body");
        Assert.That(
            await CodeAsync(RaftMessage.Create(header with { Kind = (RaftMessageKind)77 }, 0), kind: (RaftMessageKind)77),
            Is.EqualTo(RaftAnswerCode.NotUnderstood));
        byte[] ofAnotherVersion = RaftMessage.Create(header, 0).Memory.ToArray();
        ofAnotherVersion[0] = 2;
        Assert.That(await CodeAsync(PeerBuffer.Copy(ofAnotherVersion)), Is.EqualTo(RaftAnswerCode.NotUnderstood));
        Assert.That(peer.Group.Status.Role, Is.EqualTo(RaftRole.Follower));
    }

    [Test]
    public async Task An_append_truncated_at_any_byte_is_rejected()
    {
        await using HandMadeLeader peer = await HandMadeLeader.CreateAsync();
        RaftHeader header = peer.Header(RaftMessageKind.Append, 2, sender: 0);
        using PeerBuffer whole = RaftMessage.Append(
            header, default, [new(new Term(2), RaftEntryKind.Command, new byte[5]), new(new Term(2), RaftEntryKind.Command, new byte[3])]);
        for (int length = RaftMessage.HeaderBytes; length < whole.Length; length++)
        {
            RaftAnswer answer = await peer.TryAskAsync(0, PeerBuffer.Copy(whole.Span[..length]), RaftMessageKind.Append);
            Assert.That(answer.Code, Is.EqualTo(RaftAnswerCode.NotUnderstood), $"{length} of {whole.Length} bytes");
        }

        Assert.That(peer.Log.LastIndex, Is.EqualTo(new LogIndex(0)));
    }

    [Test]
    public async Task R35_A_follower_whose_log_fails_stops_and_reports_why()
    {
        await using HandMadeLeader leader = await HandMadeLeader.CreateAsync();
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 0, [2]);
        leader.Log.Fail(new IOException("the disk is gone"));
        await leader.Harness.WaitUntilAsync(() => leader.Group.Status.Role == RaftRole.Stopped, "the replica to stop");
        Assert.That(leader.Group.Status.Fault, Is.InstanceOf<IOException>());
        RaftAnswer answer = await leader.TryAskAsync(
            0, RaftMessage.Append(leader.Header(RaftMessageKind.Append, 2, 0), default, []), RaftMessageKind.Append);
        Assert.That(answer.Code, Is.EqualTo(RaftAnswerCode.Stopped));
    }

    private static async Task SendStateAsync(HandMadeLeader leader, long transfer)
    {
        await leader.SendChunkAsync(2, transfer, "index", 0, "10");
        await leader.SendChunkAsync(2, transfer, "deep/commands", 0, "4 d\n", isLast: false);
        await leader.SendChunkAsync(2, transfer, "deep/commands", 4, "7 g");
        await leader.SendChunkAsync(2, transfer, "empty", 0, "");
    }
}
