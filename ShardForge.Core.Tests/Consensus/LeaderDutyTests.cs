using System.Diagnostics;
using ShardForge.Consensus;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Consensus.QuietGroup;
using static ShardForge.Tests.Consensus.RaftGroupHarness;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests a leader's transfers, membership changes and catch-ups while single steps of them are held.</summary>
internal sealed class LeaderDutyTests
{
    private static readonly RaftMember s_second = new(IdOf(1), DotNextHarness.NodeOf(1));

    [Test]
    public async Task A_transfer_consults_the_state_machine_only_if_it_has_a_successor_that_is_not_far_behind()
    {
        await using DotNextHarness harness = await DotNextHarness.CreateAsync(3, options: Options(), start: false);
        List<bool> asked = [];
        HookedStateMachine machine = new(harness.Machine(0))
        {
            MayTransfer = canWait =>
            {
                asked.Add(canWait);
                return false;
            },
        };
        RaftGroup leader = await ElectAsync(harness, machine);
        TaskCompletionSource released = HoldMessagesTo(harness, 1, 2);
        Assert.That(await harness.Group(1).TransferLeadershipAsync(IdOf(2), CancellationToken.None), Is.False);
        Assert.That(await leader.TransferLeadershipAsync(IdOf(0), CancellationToken.None), Is.False);
        Assert.That(await leader.TransferLeadershipAsync(IdOf(7), CancellationToken.None), Is.False);
        for (int i = 0; i < 1_000; i++)
            Propose(leader);
        Assert.That(await leader.TransferLeadershipAsync(IdOf(1), CancellationToken.None), Is.False);
        Assert.That(await leader.TransferLeadershipNowAsync(IdOf(1), CancellationToken.None), Is.False);
        Propose(leader);
        Assert.That(await leader.TransferLeadershipAsync(IdOf(1), CancellationToken.None), Is.False);
        Assert.That(await leader.TransferLeadershipAsync(null, CancellationToken.None), Is.False);
        released.SetResult();

        Assert.That(asked, Is.EqualTo([true, false, false]));
        Assert.That(leader.Status.IsLeader);
    }

    [Test]
    public async Task A_transfer_refuses_proposals_while_the_successor_lags_and_takes_them_again_when_it_is_cancelled()
    {
        await using DotNextHarness harness = await DotNextHarness.CreateAsync(3, options: Options(), start: false);
        RaftGroup leader = await ElectAsync(harness);
        TaskCompletionSource released = HoldMessagesTo(harness, 1, 2);
        Propose(leader);
        using CancellationTokenSource givenUp = new();

        Task transfer = leader.TransferLeadershipAsync(IdOf(1), givenUp.Token).AsTask();
        await AssertPendingAsync(transfer);
        Assert.That((leader.Status.IsLeader, leader.TryPropose(leader.Status.Term, default, out _)), Is.EqualTo((true, false)));
        await givenUp.CancelAsync();

        Assert.That(await ErrorOfAsync(transfer), Is.InstanceOf<OperationCanceledException>());
        LogIndex next = Propose(leader);
        released.SetResult();
        await harness.WaitUntilAsync(() => leader.AppliedIndex >= next, "the entry after the transfer");
    }

    [Test]
    public async Task Answers_of_another_term_or_replica_or_from_the_future_commit_nothing_and_renew_no_lease()
    {
        await using DotNextHarness harness = await DotNextHarness.CreateAsync(3, options: Options(), start: false);
        RaftGroup leader = await ElectAsync(harness);
        TaskCompletionSource released = HoldMessagesTo(harness, 1, 2);
        LogIndex committed = leader.CommitIndex, last = Propose(leader);
        await Task.Delay(20);
        long now = Stopwatch.GetTimestamp();
        RaftHeader valid = leader.Members.Local.Header(RaftMessageKind.Shipment, leader.Status.Term) with { Sender = IdOf(1) };

        foreach (RaftHeader header in new[] { valid with { Term = new(valid.Term.Value - 1) }, valid with { Sender = IdOf(7) } })
        {
            leader.Sender.OnAck(header, last, hasRoom: true);
            leader.Heartbeats.OnHeartbeatAck(header, now, default);
        }

        leader.Sender.OnAck(valid, last.Next, hasRoom: true);
        leader.Heartbeats.OnHeartbeatAck(valid, now + Ticks.Of(TimeSpan.FromHours(1)), default);

        Assert.That((leader.CommitIndex, leader.MatchedBy(IdOf(1))), Is.EqualTo((committed, committed)));
        Assert.That(leader.Leader.Current!.WasAnsweredSince(now), Is.False);
        Assert.That(leader.MatchedBy(IdOf(0)) ?? leader.MatchedBy(IdOf(7)) ?? harness.Group(1).MatchedBy(IdOf(2)), Is.Null);
        released.SetResult();
    }

    [Test]
    public async Task R39_A_removal_waits_until_those_who_remain_have_the_committed_entries_and_returns_once_it_is_committed()
    {
        await using DotNextHarness harness = await DotNextHarness.CreateAsync(3, options: Options(), start: false);
        RaftGroup leader = await ElectAsync(harness);
        Term term = leader.Status.Term;
        TaskCompletionSource released = HoldMessagesTo(harness, 2);
        LogIndex written = Propose(leader);
        await harness.WaitUntilAsync(() => leader.AppliedIndex >= written, "the entry on two replicas");
        Assert.That(await leader.ChangeMemberAsync(term, s_second, MemberChange.Add, CancellationToken.None), Is.True);
        Assert.That(await leader.ChangeMemberAsync(new(term.Value - 1), s_second, MemberChange.Remove, CancellationToken.None), Is.False);

        Task<bool> removal = leader.ChangeMemberAsync(term, s_second, MemberChange.Remove, CancellationToken.None).AsTask();
        await AssertPendingAsync(removal);
        Assert.That(harness.Log(0).LastIndex, Is.EqualTo(written));
        harness.Log(0).HoldFlushes();
        released.SetResult();
        await harness.WaitUntilAsync(() => leader.Status.Members.Count == 2, "the change to take effect");
        await AssertPendingAsync(removal);
        harness.Log(0).ReleaseFlushes();

        Assert.That(await removal.WaitAsync(Patience), Is.True);
        Assert.That(await leader.ChangeMemberAsync(term, s_second, MemberChange.Remove, CancellationToken.None), Is.True);
        Assert.That(harness.Log(0).LastIndex, Is.EqualTo(written.Next));
    }

    [Test]
    public async Task R39_A_retried_change_is_not_reported_as_done_before_its_entry_is_committed()
    {
        await using DotNextHarness harness = await DotNextHarness.CreateAsync(3, options: Options(), start: false);
        RaftGroup leader = await ElectAsync(harness);
        harness.Log(0).HoldFlushes();
        using CancellationTokenSource givenUp = new();
        Task first = leader.ChangeMemberAsync(leader.Status.Term, s_second, MemberChange.Remove, givenUp.Token).AsTask();
        await harness.WaitUntilAsync(() => leader.Status.Members.Count == 2, "the change to take effect");
        await givenUp.CancelAsync();
        Assert.That(await ErrorOfAsync(first), Is.InstanceOf<OperationCanceledException>());

        Task<bool> retry = leader.ChangeMemberAsync(leader.Status.Term, s_second, MemberChange.Remove, CancellationToken.None).AsTask();
        await AssertPendingAsync(retry);
        harness.Log(0).ReleaseFlushes();

        Assert.That(await retry.WaitAsync(Patience), Is.True);
    }

    [Test]
    public async Task No_snapshot_is_written_while_it_could_not_be_read_and_a_postponed_install_is_repeated()
    {
        TestLog log = new();
        TaskCompletionSource asked = Signal(), readable = Signal();
        RaftNodeOptions options = Options(log) with { CanReadSnapshot = _ => !asked.TrySetResult() && readable.Task.IsCompleted };
        await using DotNextHarness harness = await DotNextHarness.CreateAsync(2, options: options, members: 1);
        await harness.OpenAsync(1, new RaftGroupOptions());
        await harness.WriteAsync("a");
        int installs = 0;
        harness.Hub.After = (_, _, request, answer) =>
        {
            if ((RaftMessageKind)request.Span[1] != RaftMessageKind.SnapshotInstall || ++installs > 1)
                return new(answer);
            answer.Dispose();
            return new(RaftMessage.Answer(RaftMessageKind.SnapshotInstall, default, (byte)SnapshotResult.Later));
        };
        IRaftGroup leader = harness.Group(0);
        Assert.That(await leader.CatchUpAsync(new(leader.Status.Term.Value - 1), s_second, CancellationToken.None), Is.False);

        Task<bool> catchUp = leader.CatchUpAsync(leader.Status.Term, s_second, CancellationToken.None).AsTask();
        await asked.Task.WaitAsync(Patience);
        await AssertPendingAsync(catchUp);
        Assert.That(harness.Machine(0).SnapshotsWritten, Is.Zero);
        readable.SetResult();

        Assert.That(await catchUp.WaitAsync(Patience), Is.True);
        Assert.That((harness.Machine(0).SnapshotsWritten, installs, harness.Node(0).OutgoingSnapshots.Count), Is.EqualTo((1, 2, 0)));
    }

    [Test]
    public async Task A_second_catch_up_shares_the_snapshot_in_transfer_and_a_closing_leader_deletes_it()
    {
        await using DotNextHarness harness = await DotNextHarness.CreateAsync(2, options: Options(), members: 1);
        await harness.OpenAsync(1, new RaftGroupOptions());
        await harness.WriteAsync("a");
        TaskCompletionSource entered = Signal(), released = Signal();
        harness.Hub.Before = (_, _, message) =>
            (RaftMessageKind)message.Span[1] == RaftMessageKind.SnapshotChunk && entered.TrySetResult() ? new(released.Task) : default;
        IRaftGroup leader = harness.Group(0);
        Task<bool> first = leader.CatchUpAsync(leader.Status.Term, s_second, CancellationToken.None).AsTask();
        await entered.Task.WaitAsync(Patience);
        Task<bool> second = leader.CatchUpAsync(leader.Status.Term, s_second, CancellationToken.None).AsTask();
        await AssertPendingAsync(second);
        TaskCompletionSource diskFree = Signal();
        Task busy = harness.Node(0).SnapshotFiles.RunAsync(_ => diskFree.Task.Wait(Patience));

        Task closing = leader.DisposeAsync().AsTask();
        await AssertPendingAsync(closing);
        diskFree.SetResult();
        await Task.WhenAll(busy, closing).WaitAsync(Patience);

        Assert.That(harness.Options.FileSystem.ListDirectories(harness.Options.TemporaryDirectory), Is.Empty);
        Assert.That(await Task.WhenAll(first, second).WaitAsync(Patience), Is.All.False);
        Assert.That(harness.Machine(0).SnapshotsWritten, Is.EqualTo(1));
        released.SetResult();
    }

    [Test]
    public void Only_voters_count_for_the_commit_index_the_lease_and_disk_space([Range(0, 10)] int voterCount)
    {
        Random random = new(voterCount);
        for (int round = 0; round < 30; round++)
        {
            RaftLeadership leadership = new(new(2), new(1), voterCount, CancellationToken.None);
            int[] ordinals = [.. Enumerable.Range(0, voterCount + 2)];
            Follower[] all = [.. ordinals.Select(leadership.Of)];
            foreach (Follower follower in all)
            {
                follower.OnAcknowledged(new(random.Next(10)), now: 1);
                follower.OnAnswered(random.Next(10));
                follower.SetRoom(random.Next(2) == 0);
            }

            if (round % 2 == 0)
            {
                random.Shuffle(ordinals);
                leadership.SetVoters(ordinals.AsSpan(0, voterCount));
            }

            Follower[] voters = [.. ordinals.Take(voterCount).Select(ordinal => all[ordinal])];
            bool IsMajority(Func<Follower, bool> counts) => 2 * (1 + voters.Count(counts)) > voterCount + 1;
            int own = random.Next(1, 10);
            int[] indexes = [.. Enumerable.Range(0, own + 1)];
            Assert.That(leadership.MatchedByMajority(new(own)).Value, Is.EqualTo(indexes.Last(i => IsMajority(v => v.Matched.Value >= i))));
            Assert.That(leadership.MatchedByAll(new(own)).Value, Is.EqualTo(indexes.Last(i => voters.All(v => v.Matched.Value >= i))));
            Assert.That(leadership.WasAnsweredSince(own), Is.EqualTo(IsMajority(voter => voter.AnsweredSend >= own)));
            Assert.That(leadership.MajorityHasRoom, Is.EqualTo(IsMajority(static voter => !voter.HasNoRoom)));
        }
    }

    private static LogIndex Propose(RaftGroup leader)
    {
        Assert.That(leader.TryPropose(leader.Status.Term, new byte[1], out LogIndex index));
        return index;
    }
}
