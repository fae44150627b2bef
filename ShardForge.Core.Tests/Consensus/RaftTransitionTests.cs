using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.Snapshots;
using static ShardForge.Tests.Consensus.DotNextHarness;
using static ShardForge.Tests.Consensus.QuietGroup;
using static ShardForge.Tests.Consensus.RaftGroupHarness;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests changes of members, votes, installs and timer restarts that have to wait for each other.</summary>
internal sealed class RaftTransitionTests
{
    private static readonly byte[] s_fourMembers =
        new RaftConfiguration([.. Enumerable.Range(0, 4).Select(static each => new RaftMember(IdOf(each), NodeOf(each)))]).Encode();

    [Test]
    public async Task R39_New_members_are_acknowledged_only_once_they_are_in_effect_after_the_vote_of_a_stranger([Values] bool bySnapshot)
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = (RaftGroup)leader.Group;
        if (bySnapshot)
        {
            await AddFourthAsync(leader);
            await SendSnapshotAsync(leader);
        }

        TaskCompletionSource entered = Signal(), released = Signal();
        Task vote = AskAsStrangerAsync(group, bySnapshot ? 7 : 3, entered, released.Task);
        await entered.Task.WaitAsync(Patience);

        Task<RaftAnswer> change = bySnapshot ? leader.InstallSnapshotAsync(2, 1, 10, 2, "10", "", "") : AddFourthAsync(leader);
        await leader.Harness.WaitUntilAsync(() => leader.Log.LastIndex.Value == (bySnapshot ? 10 : 1), "the members in the log");
        await AssertPendingAsync(change);
        Assert.That(group.Members.View.Members, Has.Count.EqualTo(bySnapshot ? 4 : 3));
        released.SetResult();

        Assert.That((await change.WaitAsync(Patience)).Code, Is.EqualTo(RaftAnswerCode.Ok));
        Assert.That(group.Members.View.Members, Has.Count.EqualTo(bySnapshot ? 3 : 4));
        await vote.WaitAsync(Patience);
    }

    [Test]
    public async Task Strangers_are_answered_one_at_a_time_and_are_registered_for_the_whole_of_their_call()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = (RaftGroup)leader.Group;
        TaskCompletionSource first = Signal(), second = Signal(), answered = Signal();
        TaskCompletionSource transition = await HoldTransitionsAsync(group);
        Task vote = AskAsStrangerAsync(group, 7, first, answered.Task);
        await AssertPendingAsync(first.Task);
        transition.SetResult();
        await first.Task.WaitAsync(Patience);

        Task next = AskAsStrangerAsync(group, 8, second, Task.CompletedTask);
        await AssertPendingAsync(second.Task);
        transition = await HoldTransitionsAsync(group);
        answered.SetResult();
        await AssertPendingAsync(Task.WhenAny(vote, second.Task));
        transition.SetResult();

        await Task.WhenAll(vote, next, second.Task).WaitAsync(Patience);
        Assert.That(group.Status.Members, Is.EqualTo(leader.Harness.Configuration.Members));
    }

    [Test]
    public async Task R39_A_change_of_members_is_reported_only_once_the_leader_counts_by_it()
    {
        await using DotNextHarness harness = await CreateAsync(3, options: Options(), start: false);
        RaftGroup leader = await ElectAsync(harness);
        LogIndex before = harness.Log(0).LastIndex;
        TaskCompletionSource transition = await HoldTransitionsAsync(leader);

        Task<bool> removal = leader.ChangeMemberAsync(leader.Status.Term, new(IdOf(1), NodeOf(1)), MemberChange.Remove, default).AsTask();
        await harness.WaitUntilAsync(() => harness.Log(0).LastIndex > before, "the entry of the change");
        await AssertPendingAsync(removal);
        transition.SetResult();

        Assert.That(await removal.WaitAsync(Patience), Is.True);
        await harness.WaitUntilAsync(() => leader.Status.Members.Count == 2, "the status to show the change");
    }

    [Test]
    public async Task A_leader_takes_no_proposal_from_the_moment_of_its_fault()
    {
        await using DotNextHarness harness = await CreateAsync(3, options: Options(), start: false);
        RaftGroup leader = await ElectAsync(harness);
        (Term term, LogIndex last) = (leader.Status.Term, harness.Log(0).LastIndex);
        TaskCompletionSource transition = await HoldTransitionsAsync(leader);

        leader.Stop(new IOException("The disk failed."));
        bool isTaken = leader.TryPropose(term, new byte[1], out _);
        transition.SetResult();

        Assert.That((isTaken, harness.Log(0).LastIndex), Is.EqualTo((false, last)));
    }

    [Test]
    public async Task R242_An_install_that_a_newer_term_overtakes_is_postponed_and_then_needs_no_new_transfer()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = (RaftGroup)leader.Group;
        await SendSnapshotAsync(leader);
        TaskCompletionSource transition = await HoldTransitionsAsync(group), diskFree = Signal();
        Task<RaftAnswer> install = leader.InstallSnapshotAsync(0, 1, 10, 2, "10", "", "");
        await AssertPendingAsync(install);
        Task busy = group.Node.SnapshotFiles.RunAsync(_ => diskFree.Task.Wait(Patience));

        await leader.Log.SetHardStateAsync(new(3), default);
        transition.SetResult();
        await AssertPendingAsync(install);
        diskFree.SetResult();
        await Task.WhenAll(busy, install).WaitAsync(Patience);
        Assert.That((ResultOf(await install), leader.Log.Generation), Is.EqualTo((SnapshotResult.Later, 1L)));

        await leader.AppendAsync(term: 3, previous: 0, previousTerm: 0, commit: 0, [], sender: 2);
        Assert.That(ResultOf(await leader.InstallSnapshotAsync(0, 1, 10, 2, "10", "", "")), Is.EqualTo(SnapshotResult.Accepted));
        await leader.Harness.WaitForAppliedAsync(new(10), 1);
    }

    [Test]
    public async Task R34_A_snapshot_that_a_full_log_cannot_record_is_removed_before_the_answer_and_stops_nothing()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = (RaftGroup)leader.Group;
        await SendSnapshotAsync(leader);
        TaskCompletionSource refused = Signal(), diskFree = Signal();
        leader.Log.BeforeReset = () =>
        {
            _ = group.Node.SnapshotFiles.RunAsync(_ => diskFree.Task.Wait(Patience));
            refused.SetResult();
            throw new OverloadedException("The disk is full.");
        };

        Task install = leader.InstallSnapshotAsync(2, 1, 10, 2, "10", "", "");
        await refused.Task.WaitAsync(Patience);
        await AssertPendingAsync(install);
        diskFree.SetResult();
        await ErrorOfAsync(install);
        Assert.That(leader.Files.DirectoryExists(leader.Machine.GetGenerationDirectory(2)), Is.False);
        Assert.That((group.IsStopped, leader.Log.Generation), Is.EqualTo((false, 1L)));

        leader.Log.BeforeReset = null;
        await SendSnapshotAsync(leader);
        Assert.That(ResultOf(await leader.InstallSnapshotAsync(2, 1, 10, 2, "10", "", "")), Is.EqualTo(SnapshotResult.Accepted));
    }

    [Test]
    public async Task Timer_restarts_run_in_their_order_and_a_replica_closes_only_after_them()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = (RaftGroup)leader.Group;
        TaskCompletionSource first = Signal(), entered = Signal(), second = Signal();
        group.Candidacy.ChangeTimer(() => first.Task.WaitAsync(Patience));
        group.Candidacy.ChangeTimer(() =>
        {
            entered.SetResult();
            return second.Task.WaitAsync(Patience);
        });
        await AssertPendingAsync(entered.Task);

        Task closing = group.DisposeAsync().AsTask();
        first.SetCanceled();
        await entered.Task.WaitAsync(Patience);
        await AssertPendingAsync(closing);
        second.SetResult();
        await closing.WaitAsync(Patience);
    }

    [Test]
    public async Task R34_A_replica_with_a_full_disk_asks_nobody_for_a_vote([Values] bool hasRoom)
    {
        await using HandMadeLeader leader = await FollowAsync();
        await leader.Harness.OpenAsync(0, new() { IsNew = true });
        await leader.Harness.OpenAsync(2, new() { IsNew = true });
        leader.Log.HasRoomForElections = hasRoom;
        TaskCompletionSource asked = Signal();
        leader.Harness.Hub.Before = (_, _, request) =>
        {
            if ((RaftMessageKind)request.Span[1] is RaftMessageKind.PreVote or RaftMessageKind.Vote)
                asked.TrySetResult();
            return default;
        };

        await ReopenAsync(leader.Harness, 1, leader.Machine, campaigns: true);

        await (hasRoom ? asked.Task.WaitAsync(Patience) : AssertPendingAsync(asked.Task));
    }

    private static SnapshotResult ResultOf(RaftAnswer answer) => (SnapshotResult)answer.Body.Span[0];

    // Holds the lock under which a replica changes its role or its members, until the result is completed.
    private static async Task<TaskCompletionSource> HoldTransitionsAsync(RaftGroup group)
    {
        TaskCompletionSource entered = Signal(), released = Signal();
        _ = Task.Run(() => group.Election.SwitchMembersAsync(Hold, CancellationToken.None));
        await entered.Task.WaitAsync(Patience);
        return released;

        (IReadOnlyList<RaftPeer>, IReadOnlyList<RaftPeer>) Hold()
        {
            entered.SetResult();
            released.Task.Wait(Patience);
            return ([], []);
        }
    }

    private static async Task AskAsStrangerAsync(RaftGroup group, int stranger, TaskCompletionSource entered, Task answered) =>
        await group.Members.AskAsMemberAsync(IdOf(stranger), async () =>
        {
            entered.SetResult();
            await answered.WaitAsync(Patience);
            return true;
        }, CancellationToken.None);

    private static Task<RaftAnswer> AddFourthAsync(HandMadeLeader leader)
    {
        ReplicaLogEntry[] entries = [new(new(2), RaftEntryKind.Configuration, s_fourMembers)];
        RaftHeader header = leader.Header(RaftMessageKind.Append, 2, 0);
        return leader.TryAskAsync(0, RaftMessage.Append(header, default, entries), header.Kind);
    }

    private static async Task SendSnapshotAsync(HandMadeLeader leader)
    {
        await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2);
        foreach ((string name, string text) in new[] { ("index", "10"), ("deep/commands", ""), ("empty", "") })
            Assert.That(ResultOf(await leader.SendChunkAsync(2, 1, name, 0, text)), Is.EqualTo(SnapshotResult.Accepted));
    }
}
