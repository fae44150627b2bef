using System.Buffers;
using System.Text;
using ShardForge.Consensus;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;
using ShardForge.Tests.Consensus.NodeLog;
using static ShardForge.Tests.Consensus.DotNextHarness;
using static ShardForge.Tests.Consensus.QuietGroup;
using static ShardForge.Tests.Consensus.RaftGroupHarness;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests a leader with logs of every shape, transfers that fail at every step, and the start and end of its term.</summary>
internal sealed class LeaderHistoryTests
{
    private static readonly RaftMember s_second = new(IdOf(1), NodeOf(1));

    public enum Mishap
    {
        LostRequest,
        LostAnswer,
        Duplicate,
        ReceiverRestarts,
    }

    [Category("Slow")]
    [Test]
    public async Task A_follower_with_any_tail_gets_the_leader_s_log_and_a_snapshot_only_if_they_part_before_its_start(
        [Values(0, 5, 12)] int compacted, [Values(0, 2, 20)] int stale)
    {
        foreach ((int common, int ownCompacted) in new[] { (0, 0), (4, 0), (5, 0), (5, 5), (6, 2), (9, 9) })
        {
            await using DotNextHarness harness = await CreateAsync(3, options: Options() with { AppendBytesMax = 10 }, start: false);
            long[] terms = [.. Enumerable.Repeat(1L, common), .. Enumerable.Repeat(3L, 12 - common)];
            await FillAsync(harness, 0, terms, compacted);
            await FillAsync(harness, 1, [.. terms[..common], .. Enumerable.Repeat(2L, stale)], ownCompacted);
            await FillAsync(harness, 2, terms, compacted: 0);

            RaftGroup leader = await ElectAsync(harness);
            await harness.WaitUntilAsync(() => harness.Machine(1).AppliedIndex >= leader.CommitIndex, "the follower to apply everything");

            string shape = $"{common} common entries, {ownCompacted} compacted";
            Assert.That(harness.Machine(1).Commands, Is.EqualTo(terms.Select(static (term, at) => (at + 1L, $"{at + 1}@{term}"))), shape);
            Assert.That(harness.Log(1).LastIndex, Is.EqualTo(harness.Log(0).LastIndex), shape);
            Assert.That(harness.Log(1).Generation > 1, Is.EqualTo(common < compacted), shape);
        }
    }

    [Category("Slow")]
    [Test]
    public async Task R242_A_learner_gets_the_whole_state_whichever_request_of_its_catch_up_goes_wrong([Values] Mishap mishap)
    {
        int step = 1;
        while (await CatchUpAsync(mishap, step, chunkBytes: 8))
            step++;
        Assert.That(step, Is.GreaterThan(8));
    }

    [Test]
    public async Task A_snapshot_arrives_whole_wherever_its_chunks_end([Values(1, 7, 13, 14, 15)] int chunkBytes) =>
        await CatchUpAsync(default, step: 0, chunkBytes);

    [Test]
    public async Task R39_Until_its_first_entry_is_committed_a_leader_makes_reads_wait_for_it_and_changes_no_member()
    {
        await using DotNextHarness harness = await CreateAsync(3, options: Options(), start: false);
        for (int replica = 0; replica < 3; replica++)
            await FillAsync(harness, replica, [2, 2, 3], compacted: 0);

        // The followers answer as they do while the leader's first entry is not durable.
        harness.Hub.After = (_, _, request, answer) =>
        {
            if ((RaftMessageKind)request.Span[1] != RaftMessageKind.Append)
                return new(answer);
            answer.Dispose();
            return new(RaftMessage.AppendAnswer(new(4), RaftAppendResult.Replicated, default, hasRoom: true, default));
        };
        for (int replica = 2; replica >= 0; replica--)
            await harness.OpenAsync(replica, new() { IsNew = true, IsPreferredFirstLeader = replica == 0 });
        IRaftGroup leader = harness.Group(0);
        await harness.WaitUntilAsync(() => leader.Status.IsLeader, "the election");

        Task<bool> removal = leader.ChangeMemberAsync(leader.Status.Term, s_second, MemberChange.Remove, default).AsTask();
        Assert.That(await leader.ConfirmLeadershipAsync(leader.Status.Term, default), Is.EqualTo(new LogIndex(4)));
        await AssertPendingAsync(removal);
        Assert.That((leader.CommitIndex.Value, harness.Log(0).LastIndex.Value), Is.EqualTo((0L, 4L)));
        harness.Hub.After = null;
        Assert.That(await removal.WaitAsync(Patience), Is.True);
    }

    [Test]
    public async Task R39_A_change_that_the_next_leader_replaces_is_undone_and_not_reported_as_made()
    {
        await using DotNextHarness harness = await CreateAsync(3, options: Options(), start: false);
        RaftGroup leader = await ElectAsync(harness);
        (Term term, LogIndex last) = (leader.Status.Term, leader.CommitIndex);
        TaskCompletionSource released = HoldMessagesTo(harness, 1, 2);
        Task<bool> removal = leader.ChangeMemberAsync(term, s_second, MemberChange.Remove, default).AsTask();
        await harness.WaitUntilAsync(() => leader.Status.Members.Count == 2, "the change to take effect");
        Task<LogIndex?> read = leader.ConfirmLeadershipAsync(term, default).AsTask();

        // The next leader is the very member that this replica has removed.
        Term next = new(term.Value + 1);
        RaftHeader header = leader.Members.Local.Header(RaftMessageKind.Append, next) with { Sender = IdOf(1) };
        RaftAppendHead head = new() { Previous = last, PreviousTerm = term, Commit = last.Next };
        using PeerBuffer answer = await harness.Hub.DeliverAsync(
            NodeOf(1), NodeOf(0), RaftMessage.Append(header, head, [new(next, RaftEntryKind.NoOp, default)]));

        Assert.That((await removal.WaitAsync(Patience), await read.WaitAsync(Patience)), Is.EqualTo((false, (LogIndex?)null)));
        Assert.That(leader.Status.Members, Is.EqualTo(harness.Configuration.Members));
        Assert.That(new[] { term, next }.Any(each => leader.HasLease(each) || leader.TryPropose(each, default, out _)), Is.False);
        released.SetResult();
    }

    [Test]
    public async Task R39_A_sole_leader_needs_its_new_member_for_commits_and_reads_and_not_once_that_is_removed()
    {
        await using DotNextHarness harness = await CreateAsync(2, options: Options(), members: 1);
        await harness.OpenAsync(1, new());
        IRaftGroup leader = harness.Group(0);
        Term term = leader.Status.Term;
        Assert.That(await leader.ChangeMemberAsync(term, s_second, MemberChange.Add, default), Is.True);
        TaskCompletionSource released = HoldMessagesTo(harness, 1);

        Assert.That(leader.TryPropose(term, new byte[1], out LogIndex index));
        Task read = leader.ConfirmLeadershipAsync(term, default).AsTask();
        await AssertPendingAsync(Task.WhenAny(read, leader.WaitUntilAppliedAsync(index, default).AsTask()));

        Assert.That(await leader.ChangeMemberAsync(term, s_second, MemberChange.Remove, default).AsTask().WaitAsync(Patience), Is.True);
        Assert.That(leader.AppliedIndex, Is.GreaterThan(index));
        released.SetResult();
        await read.WaitAsync(Patience);
    }

    [Test]
    public async Task A_transfer_without_a_target_goes_to_the_member_that_has_all_entries([Values(1, 2)] int behind)
    {
        await using DotNextHarness harness = await CreateAsync(3, options: Options(), start: false);
        RaftGroup leader = await ElectAsync(harness);
        harness.Cut(0, behind);
        Assert.That(leader.TryPropose(leader.Status.Term, new byte[1], out LogIndex written));
        await harness.WaitUntilAsync(() => leader.AppliedIndex >= written, "the entry on two replicas");

        Assert.That(await leader.TransferLeadershipAsync(null, default).AsTask().WaitAsync(Patience), Is.True);
        Assert.That(leader.Status.Leader, Is.EqualTo(IdOf(3 - behind)));
        await harness.WaitForAppliedAsync(written, 1, 2);
    }

    [Test]
    public async Task R57_An_atomic_proposal_gives_each_group_its_own_entry_or_appends_nothing([Values(2, 4, 5, 7)] int count)
    {
        await using LogFixture fixture = new();
        await using RaftNode node = new(new RaftLinkHub().CreateLink("n0"), Options());
        RecordingStateMachine[] machines = new RecordingStateMachine[count];
        AtomicProposalEntry[] entries = new AtomicProposalEntry[count];
        for (int i = 0; i < count; i++)
        {
            IReplicaLog log = await fixture.Log.CreateReplicaAsync(IdOf(i), default, new RaftConfiguration([new(IdOf(i), "n0")]).Encode());
            await log.SetHardStateAsync(new(i + 1), default);
            IRaftGroup group = await node.OpenGroupAsync(new(i + 1), log, machines[i] = new(node.Options.FileSystem, $"/{i}"), new());
            for (int filler = 0; filler < i; filler++)
                Assert.That(group.TryPropose(log.Term, default, out _));
            entries[i] = new(group, log.Term, Encoding.UTF8.GetBytes($"part {i}"));
        }

        for (int i = 0; i < count; i++)
        {
            AtomicProposalEntry[] stale = [.. entries];
            stale[i] = stale[i] with { Term = new(stale[i].Term.Value - 1) };
            Assert.That(AtomicProposal.TryPropose(stale), Is.False);
        }

        Assert.That(AtomicProposal.TryPropose(entries), Is.True);
        await Task.WhenAll(entries.Select(static entry => entry.Group.WaitUntilAppliedAsync(entry.Index, default).AsTask()));
        await entries[^1].Group.DisposeAsync();
        Assert.That(AtomicProposal.TryPropose(entries), Is.False);
        for (int i = 0; i < count; i++)
        {
            Assert.That((entries[i].Index.Value, fixture.Replica(IdOf(i).Value).LastIndex.Value), Is.EqualTo((i + 2L, i + 2L)));
            Assert.That(machines[i].Commands[^1], Is.EqualTo((i + 2L, $"part {i}")));
        }
    }

    // Returns whether the catch-up had as many requests as the step.
    private static async Task<bool> CatchUpAsync(Mishap mishap, int step, int chunkBytes)
    {
        await using DotNextHarness harness = await CreateAsync(2, options: Options() with { SnapshotChunkBytes = chunkBytes }, members: 1);
        await harness.OpenAsync(1, new());
        await harness.WriteAsync("before 12345");
        int requests = 0;
        RaftMessageKind hit = default;
        harness.Hub.Before = async (from, to, request) =>
        {
            if ((RaftMessageKind)request.Span[1] is RaftMessageKind.Shipment || Interlocked.Increment(ref requests) != step)
                return;
            hit = (RaftMessageKind)request.Span[1];

            // After a lost answer to a begin, the leader would wait for the silent transfer for ten of the long election timeouts.
            if (mishap == Mishap.Duplicate || (mishap == Mishap.LostAnswer && hit != RaftMessageKind.SnapshotBegin))
            {
                PeerBuffer copy = new(request.Length);
                copy.Write(request.Span);
                (await harness.Hub.DeliverAsync(from, to, copy)).Dispose();
            }

            await harness.WriteAsync("meanwhile");
            if (mishap is Mishap.LostRequest or Mishap.LostAnswer)
                throw new PeerUnavailableException(PeerFailure.TimedOut, mayHaveLeft: true, "The link has broken.");
            if (mishap == Mishap.ReceiverRestarts)
            {
                await harness.KillAsync(1);
                await harness.RestartAsync(1);
            }
        };

        IRaftGroup leader = harness.Group(0);
        Assert.That(await leader.CatchUpAsync(leader.Status.Term, s_second, default).AsTask().WaitAsync(Patience), Is.True);
        harness.Hub.Before = null;
        Assert.That(harness.Log(1).LastIndex, Is.GreaterThanOrEqualTo(new LogIndex(2)));
        Assert.That(await leader.ChangeMemberAsync(leader.Status.Term, s_second, MemberChange.Add, default), Is.True);
        await harness.WaitForAppliedAsync(await harness.WriteAsync("after"));

        Assert.That(harness.Machine(1).Commands, Is.EqualTo(harness.Machine(0).Commands), $"{hit} at step {step}");
        if (mishap != Mishap.ReceiverRestarts && hit != RaftMessageKind.SnapshotBegin)
            Assert.That(harness.Machine(0).SnapshotsWritten, Is.EqualTo(1), $"{hit} at step {step}");
        return hit != default;
    }

    // Gives a closed replica its entries, and a durable state that covers the compacted ones.
    private static async Task FillAsync(DotNextHarness harness, int replica, long[] terms, int compacted)
    {
        CommittedEntry[] entries = [.. terms.Select(static (term, at) =>
            new CommittedEntry(new(at + 1), new(term), RaftEntryKind.Command, Encoding.UTF8.GetBytes($"{at + 1}@{term}")))];
        MemoryReplicaLog log = harness.Log(replica);
        await log.SetHardStateAsync(new(3), default);
        await log.AppendAsync(
            new(1), entries.Select(static each => new ReplicaLogEntry(each.Term, each.Kind, each.Payload)).ToArray(), default);
        await harness.Machine(replica).ApplyAsync(entries.AsMemory(0, compacted), default);
        log.Compact(harness.Machine(replica).MakeDurable());
        harness.Machine(replica).Recover(log.Generation);
    }
}
