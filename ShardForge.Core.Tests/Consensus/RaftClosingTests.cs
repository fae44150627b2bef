using ShardForge.Consensus;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.Snapshots;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Consensus.QuietGroup;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests what a replica waits for when it closes, and how it reports a fault.</summary>
internal sealed class RaftClosingTests
{
    [Test]
    public async Task A_node_closes_only_after_the_running_apply_has_ended_and_then_opens_nothing()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftNode node = leader.Harness.Node(1);
        IRaftGroup other = await node.OpenGroupAsync(new(8), leader.Harness.Log(2), leader.Harness.Machine(2), new());
        TaskCompletionSource entered = Signal(), released = Signal();
        leader.Machine.OnApply = _ =>
        {
            entered.TrySetResult();
            return new(released.Task.WaitAsync(Patience));
        };
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2]);
        await entered.Task.WaitAsync(Patience);

        Task closing = node.DisposeAsync().AsTask();
        await AssertPendingAsync(closing);
        Assert.That(leader.Group.AppliedIndex.Value, Is.Zero);
        released.SetResult();
        await closing.WaitAsync(Patience);

        Assert.That((leader.Group.Status.Role, leader.Group.Status.Fault), Is.EqualTo((RaftRole.Stopped, (Exception?)null)));
        Assert.That(other.Status.Role, Is.EqualTo(RaftRole.Stopped));
        Assert.That(node.Groups, Is.Empty);
        Assert.That(
            await ErrorOfAsync(node.OpenGroupAsync(DotNextHarness.Shard, leader.Log, leader.Machine, new()).AsTask()),
            Is.InstanceOf<ObjectDisposedException>());
    }

    [Test]
    public async Task A_replica_closes_only_after_its_jobs_and_those_that_they_have_started()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftGroup group = (RaftGroup)leader.Group;
        TaskCompletionSource first = Signal(), second = Signal(), late = Signal();
        group.Jobs.Add(first.Task.WaitAsync(Patience));
        group.Jobs.Add(second.Task.WaitAsync(Patience));

        Task closing = group.DisposeAsync().AsTask();
        second.SetResult();
        await AssertPendingAsync(closing);
        group.Jobs.Add(late.Task.WaitAsync(Patience));
        first.SetResult();
        await AssertPendingAsync(closing);
        late.SetResult();
        await closing.WaitAsync(Patience);
    }

    [Test]
    public async Task Only_a_broken_invariant_in_a_job_stops_the_replica_and_the_first_fault_is_kept()
    {
        TestLog log = new();
        await using HandMadeLeader leader = await FollowAsync(Options(log));
        RaftGroup group = (RaftGroup)leader.Group;
        IRaftGroup other = await group.Node.OpenGroupAsync(new(8), leader.Harness.Log(2), leader.Harness.Machine(2), new());
        group.Jobs.Add(Task.FromException(new IOException("The link broke.")));
        await group.Jobs.WaitAsync();
        Assert.That(group.Status.Role, Is.EqualTo(RaftRole.Follower));

        Exception broken = new InvariantViolatedException("Broken."), failed = new IOException("The disk failed.");
        group.Jobs.Add(Task.FromException(broken));
        await group.Jobs.WaitAsync();
        group.Node.FailAll(failed);

        Assert.That((group.Status.Fault, other.Status.Fault), Is.EqualTo((broken, failed)));
        Assert.That(log.With(" 3001: "), Has.Count.EqualTo(2));
        Assert.That((await AskAsync(leader, RaftMessageKind.PinLog, 0, 0, 1, 0)).Code, Is.EqualTo(RaftAnswerCode.Stopped));
    }

    [Test]
    public async Task A_replica_closes_only_after_its_partial_snapshot_is_deleted()
    {
        await using HandMadeLeader leader = await FollowAsync();
        await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2);
        await leader.SendChunkAsync(2, 1, "index", 0, "1", isLast: false);
        TaskCompletionSource released = Signal();
        Task busy = leader.Harness.Node(1).SnapshotFiles.RunAsync(_ => released.Task.Wait(Patience));

        Task closing = leader.Group.DisposeAsync().AsTask();
        await AssertPendingAsync(closing);
        released.SetResult();
        await Task.WhenAll(busy, closing).WaitAsync(Patience);

        Assert.That(leader.Files.DirectoryExists(leader.Machine.GetGenerationDirectory(2)), Is.False);
    }

    [Test]
    public async Task A_refused_second_open_of_a_replica_leaves_the_first_one_running()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RaftNode node = leader.Harness.Node(1);
        MemoryReplicaLog twin = new(leader.Log.Replica, leader.Harness.Configuration);

        Exception? error = await ErrorOfAsync(node.OpenGroupAsync(DotNextHarness.Shard, twin, leader.Harness.Machine(2), new()).AsTask());

        Assert.That(error, Is.InstanceOf<InvalidOperationException>());
        Assert.That(leader.Harness.Machine(2).Statuses[^1].Role, Is.EqualTo(RaftRole.Stopped));
        Assert.That(node.Groups.Single(), Is.SameAs(leader.Group));
    }

    [Test]
    public async Task A_status_that_arises_during_a_notification_is_delivered_after_it_and_only_once()
    {
        await using HandMadeLeader leader = await FollowAsync();
        RecordingStateMachine seen = leader.Harness.Machine(2);
        HookedStateMachine machine = new(seen);
        RaftGroup group = await ReopenAsync(leader.Harness, 1, machine);
        ReplicaId first = RaftGroupHarness.IdOf(0);
        machine.OnStatus = status =>
        {
            if (status.Leader == first)
                group.Feed.OnLeaderLost();
        };

        group.Feed.OnLeaderHeard(first, new Term(1));
        group.Feed.Publish();
        Assert.That(seen.Statuses.Select(static status => status.Leader), Is.EqualTo(new ReplicaId?[] { first, null }));

        InvalidOperationException error = new("The state machine is broken.");
        machine.OnStatus = _ => throw error;
        group.Feed.OnLeaderHeard(first, new Term(1));
        Assert.That(group.Status.Fault, Is.SameAs(error));
    }

    [Test]
    public async Task The_snapshot_thread_bounds_its_queue_and_ends_only_after_the_queued_work()
    {
        SnapshotFileThread thread = new(new FaultyFileSystem());
        TaskCompletionSource entered = Signal(), released = Signal();
        List<int> done = [];
        Task held = thread.RunAsync(_ => entered.TrySetResult() && released.Task.Wait(Patience));
        await entered.Task.WaitAsync(Patience);
        Task failing = thread.RunAsync<int>(static _ => throw new IOException("The disk failed."));
        Task[] queued = [.. Enumerable.Range(0, 1023).Select(i => thread.RunAsync(_ => done.Add(i)))];
        Assert.That(() => thread.RunAsync(_ => done.Add(-1)).IsCompleted, Throws.InstanceOf<OverloadedException>());

        Task closing = Task.Run(thread.Dispose);
        await AssertPendingAsync(closing);
        released.SetResult();
        await closing.WaitAsync(Patience);

        Assert.That(done, Is.EqualTo(Enumerable.Range(0, 1023)));
        await Task.WhenAll([held, .. queued]);
        Assert.That(await ErrorOfAsync(failing), Is.InstanceOf<IOException>());
        Assert.That(() => thread.RunAsync(_ => done.Add(-1)).IsCompleted, Throws.InstanceOf<ObjectDisposedException>());
    }
}
