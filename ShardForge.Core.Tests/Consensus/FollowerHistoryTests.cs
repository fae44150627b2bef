using System.Text;
using ShardForge.Consensus;
using ShardForge.Consensus.Apply;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using static ShardForge.Tests.Consensus.QuietGroup;
using static ShardForge.Tests.Consensus.RaftGroupHarness;

namespace ShardForge.Tests.Consensus;

/// <summary>Takes one follower through changes of leader, members, snapshots and restarts, and compares it with Raft's rules.</summary>
internal sealed class FollowerHistoryTests
{
    [Test]
    public async Task Log_commit_index_and_members_follow_from_appends_of_many_leaders_in_any_order([Range(1, 6)] int seed)
    {
        await using HandMadeLeader leader = await FollowAsync();
        Random random = new(seed);
        List<(long Term, List<ReplicaLogEntry> Log, int Commit)> leaders = [(2, [], 0)];
        List<ReplicaLogEntry> own = [];
        (long term, long heardIn, int commit) = (1, 0, 0);
        for (int step = 0; step < 150; step++)
        {
            (long sent, List<ReplicaLogEntry> log, int told) = leaders[^1];
            if (random.Next(8) == 0)
                leaders.Add((++sent, log = log[..random.Next(told, log.Count + 1)], told));
            log.Add(random.Next(5) == 0 ? Members(sent, 0, 2, random.Next(2) == 0 ? 1 : 3, 10 + step)
                : new(new(sent), RaftEntryKind.Command, Encoding.UTF8.GetBytes($"step {step}")));
            leaders[^1] = (sent, log, random.Next(12) == 0 ? random.Next(told, log.Count + 1) : told);

            (sent, log, told) = leaders[^(random.Next(5) == 0 ? Math.Min(2, leaders.Count) : 1)];
            int previous = Math.Clamp(random.Next(3) == 0 ? commit : own.Count + random.Next(-3, 2), 0, log.Count);
            List<ReplicaLogEntry> entries = log[previous..random.Next(previous, log.Count + 1)];
            Term previousTerm = previous == 0 ? default : log[previous - 1].Term;
            RaftAppendHead head = new() { Previous = new(previous), PreviousTerm = previousTerm, Commit = new(told) };
            bool isTaken = sent >= term && previous <= own.Count && (previous == 0 || own[previous - 1].Term == previousTerm);
            int same = entries.Zip(own.Skip(previous)).TakeWhile(static pair => pair.First.Term == pair.Second.Term).Count();
            int sender = (int)(sent % 2) * 2;
            if (random.Next(2) == 0)
            {
                RaftHeader header = leader.Header(RaftMessageKind.Shipment, sent, sender);
                ((RaftGroup)leader.Group).Receiver.OnPipelinedEntries(header, DotNextHarness.NodeOf(sender), head, entries.ToArray(), 1);
                isTaken &= heardIn == sent && (same == entries.Count || previous + same == own.Count)
                    && entries.TrueForAll(static entry => entry.Kind == RaftEntryKind.Command);
            }
            else
            {
                RaftAnswer answer = await AppendAsync(leader, sent, head, [.. entries], sender);
                Assert.That(answer.Body.Span[0] != (byte)RaftAppendResult.Rejected, Is.EqualTo(isTaken), $"step {step}");
                if (isTaken)
                    Assert.That(BitConverter.ToInt64(answer.Body.Span[1..]), Is.EqualTo(previous + entries.Count), $"step {step}");
                (term, heardIn) = sent >= term ? (sent, sent) : (term, heardIn);
            }

            own = isTaken && same < entries.Count ? log[..(previous + entries.Count)] : own;
            commit = isTaken ? Math.Max(commit, Math.Min(told, previous + entries.Count)) : commit;
            Assert.That((leader.Log.Term.Value, leader.Log.LastIndex.Value, leader.Group.CommitIndex.Value),
                Is.EqualTo((term, (long)own.Count, (long)commit)), $"step {step}");
            ReplicaLogEntry last = own.LastOrDefault(static entry => entry.Kind == RaftEntryKind.Configuration, Members(1, 0, 1, 2));
            IReadOnlyList<RaftMember> members = RaftConfiguration.Decode(last.Payload.Span).Members;
            Assert.That(leader.Group.Status.Members, Is.EqualTo(members), $"step {step}");
            Assert.That(((RaftGroup)leader.Group).Members.MayCampaign, Is.EqualTo(members.Any(static each => each.Replica == IdOf(1))));
        }

        await leader.Harness.WaitForAppliedAsync(new(commit), 1);
        Assert.That(leader.Machine.Applied.Select(static entry => (entry.Term, entry.Kind, Convert.ToHexString(entry.Payload.Span))),
            Is.EqualTo(own[..commit].Select(static entry => (entry.Term, entry.Kind, Convert.ToHexString(entry.Payload.Span)))));
    }

    [Test]
    public async Task A_vote_goes_only_to_a_log_that_is_as_new_as_the_own_or_as_its_snapshot([Values] bool isCompacted)
    {
        foreach ((long lastIndex, long lastTerm, bool isGranted) in new[]
            { (9L, 2L, false), (2, 3, false), (3, 3, true), (4, 3, true), (1, 4, true) })
        {
            await using HandMadeLeader leader = await FollowAsync();
            await leader.AppendAsync(term: 3, previous: 0, previousTerm: 0, commit: 3, [2, 3, 3]);
            await leader.Harness.WaitForAppliedAsync(new(3), 1);
            leader.Machine.MakeDurable();
            leader.Log.Compact(new(isCompacted ? 3 : 0));
            await RestartAsync(leader);

            foreach (RaftMessageKind kind in new[] { RaftMessageKind.PreVote, RaftMessageKind.Vote })
            {
                (_, bool answer) = await leader.AskVoteAsync(5, lastIndex, lastTerm, kind: kind);
                Assert.That(answer, Is.EqualTo(isGranted), $"{kind} for entry {lastIndex} of term {lastTerm}");
            }
        }
    }

    [Test]
    public async Task A_vote_is_kept_across_appends_of_its_term_and_restarts_and_also_if_it_went_to_a_stranger([Values(2, 7)] int winner)
    {
        await using HandMadeLeader leader = await FollowAsync();
        Assert.That((await leader.AskVoteAsync(3, 0, 0, winner)).IsGranted, Is.True);
        await leader.AppendAsync(term: 3, previous: 0, previousTerm: 0, commit: 0, [3], winner);
        await RestartAsync(leader);

        Assert.That((await leader.AskVoteAsync(3, 9, 3, sender: 0)).IsGranted, Is.False);
        Assert.That((await leader.AskVoteAsync(3, 9, 3, sender: 8)).IsGranted, Is.False);
        Assert.That((leader.Log.Term.Value, leader.Log.VotedFor), Is.EqualTo((3L, IdOf(winner))));
    }

    [TestCase(1, 2, 4)]
    [TestCase(1, 3, 3)]
    [TestCase(2, 2, 3)]
    [TestCase(5, 3, 3)]
    public async Task R39_The_members_of_a_snapshot_replace_those_of_the_log_unless_their_entry_stays(long index, long term, int members)
    {
        await using HandMadeLeader leader = await FollowAsync();
        await AppendAsync(leader, 2, default, [new(new(2), RaftEntryKind.NoOp, default), Members(2, 0, 1, 2, 3)], sender: 0);
        Assert.That(leader.Group.Status.Members, Has.Count.EqualTo(4));

        await InstallAsync(leader, 3, index, term);
        Assert.That((leader.Group.Status.Members.Count, leader.Group.CommitIndex.Value), Is.EqualTo((members, index)));
    }

    [Test]
    public async Task R33_Snapshots_and_entries_that_arrive_during_an_apply_are_applied_from_the_last_snapshot_on()
    {
        await using HandMadeLeader leader = await FollowAsync();
        TaskCompletionSource entered = Signal(), released = Signal();
        leader.Machine.OnApply = _ => entered.TrySetResult() ? new(released.Task.WaitAsync(Patience)) : default;
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2, 2]);
        await entered.Task.WaitAsync(Patience);
        foreach (long index in new[] { 4, 8 })
        {
            await InstallAsync(leader, 2, index, 2);
            await leader.AppendAsync(term: 2, previous: index, previousTerm: 2, commit: index + 1, [2]);
        }

        Assert.That(leader.Group.AppliedIndex.Value, Is.Zero);
        released.SetResult();
        await leader.Harness.WaitForAppliedAsync(new(9), 1);
        Assert.That(leader.Machine.Commands, Is.EqualTo([(8L, "snapshot"), (9L, "9@2")]));
    }

    [Test]
    public async Task R240_Every_entry_since_the_last_snapshot_can_be_sent_after_any_compactions_and_restarts([Range(1, 3)] int seed)
    {
        RaftNodeOptions options = Options() with { AppendBytesMax = 12 };
        options.FileSystem.CreateDirectory("/retained");
        RaftGroupOptions openedAs = new() { IsNew = true, RetainedLogDirectory = "/retained" };
        await using HandMadeLeader leader = await FollowAsync(options, openedAs);
        leader.Log.GivenUpIndex = new(long.MaxValue);
        Random random = new(seed);
        List<long> terms = [0];
        int first = 0;
        for (long term = 2; term < 20; term++)
        {
            long previous = terms.Count - 1;
            long[] added = [.. Enumerable.Repeat(term, random.Next(1, 6))];
            terms.AddRange(added);
            if (random.Next(5) == 0)
                await InstallAsync(leader, term, first = terms.Count - 1, term);
            else
                await leader.AppendAsync(term, previous, terms[(int)previous], commit: terms.Count - 1, added);
            await leader.Harness.WaitForAppliedAsync(new(terms.Count - 1), 1);
            LogIndex released = new(Math.Max(0, leader.Machine.MakeDurable().Value - random.Next(3)));
            if (random.Next(4) == 0)
                await RestartAsync(leader, openedAs);
            RaftGroup group = (RaftGroup)leader.Group;
            group.ReleaseLog(released);
            await group.Jobs.WaitAsync();

            Assert.That(leader.Log.CompactedIndex, Is.GreaterThanOrEqualTo(released));
            Assert.That(group.Retention.First.Value, Is.EqualTo(first));
            for (int after = 0; after < terms.Count - 1; after++)
            {
                EntryBatch? batch = await group.Retention.ReadAfterAsync(new(after));
                Assert.That(batch?.PreviousTerm.Value, Is.EqualTo(after < first ? null : terms[after]));
                if (batch is not null)
                    Assert.That(Encoding.UTF8.GetString(batch.Entries.Span[0].Payload.Span), Is.EqualTo($"{after + 1}@{terms[after + 1]}"));
            }
        }
    }

    [Test]
    public async Task A_waiter_for_a_term_succeeds_only_if_its_own_entry_is_seen_to_have_that_term()
    {
        AppliedWaiters waiters = new(new(10));
        (long Index, long? Term, bool Succeeds)[] cases =
            [(13, 3, true), (11, 2, true), (12, 3, false), (12, 2, true), (13, 2, false), (14, 3, false), (15, null, true)];
        Task[] waits =
            [.. cases.Select(each => waiters.WaitAsync(new(each.Index), each.Term is { } term ? new(term) : null, default).AsTask())];
        Task later = waiters.WaitAsync(new(16), null, default).AsTask();

        waiters.Advance(new(11), [Entry(11, 2), Entry(12, 2), Entry(13, 3)]);
        waiters.Advance(new(15));

        for (int i = 0; i < cases.Length; i++)
            Assert.That(await ErrorOfAsync(waits[i]) is null, Is.EqualTo(cases[i].Succeeds), $"{cases[i]}");
        await AssertPendingAsync(later);

        static CommittedEntry Entry(long index, long term) => new(new(index), new(term), RaftEntryKind.NoOp, default);
    }

    private static ReplicaLogEntry Members(long term, params int[] replicas) => new(new(term), RaftEntryKind.Configuration,
        new RaftConfiguration([.. replicas.Select(static each => new RaftMember(IdOf(each), DotNextHarness.NodeOf(each)))]).Encode());

    private static Task<RaftAnswer> AppendAsync(
        HandMadeLeader leader, long term, RaftAppendHead head, ReplicaLogEntry[] entries, int sender) => leader.TryAskAsync(
            sender, RaftMessage.Append(leader.Header(RaftMessageKind.Append, term, sender), head, entries), RaftMessageKind.Append);

    // A replica that is opened as new votes at once.
    private static async Task RestartAsync(HandMadeLeader leader, RaftGroupOptions? openedAs = null)
    {
        await leader.Harness.KillAsync(1);
        await leader.Harness.OpenAsync(1, openedAs ?? new() { IsNew = true });
    }

    private static async Task InstallAsync(HandMadeLeader leader, long term, long index, long indexTerm)
    {
        long generation = leader.Log.Generation;
        string[] contents = [$"{index}", $"{index} snapshot", ""];
        await leader.BeginSnapshotAsync(term, transfer: index, index, indexTerm);
        foreach ((string name, string text) in ((string[])["index", "deep/commands", "empty"]).Zip(contents))
            await leader.SendChunkAsync(term, transfer: index, name, 0, text);
        RaftAnswer answer = await leader.InstallSnapshotAsync(term, transfer: index, index, indexTerm, contents);
        Assert.That((SnapshotResult)answer.Body.Span[0], Is.EqualTo(SnapshotResult.Accepted));
        Assert.That(leader.Log.Generation, Is.GreaterThan(generation));
    }
}
