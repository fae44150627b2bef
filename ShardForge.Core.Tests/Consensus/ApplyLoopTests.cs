using ShardForge.Consensus;
using ShardForge.Consensus.Apply;
using static ShardForge.Tests.Consensus.QuietGroup;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests a replica whose state machine is slow to apply, install or write a snapshot, or fails to.</summary>
internal sealed class ApplyLoopTests
{
    [Test]
    public async Task A_call_that_waited_for_the_gate_ends_with_the_call_of_the_state_machine([Values] bool installs)
    {
        HeldMachine machine = new();
        StateMachineGate gate = new(machine);
        using CancellationTokenSource closed = new();
        Task abandoned = CallAsync(closed.Token), call = CallAsync(CancellationToken.None);
        await closed.CancelAsync();
        Assert.That(await ErrorOfAsync(abandoned), Is.InstanceOf<OperationCanceledException>());
        await AssertPendingAsync(Task.WhenAny(call, machine.Entered.Task));

        gate.Open();
        await machine.Entered.Task.WaitAsync(Patience);
        await AssertPendingAsync(call);
        IOException failure = new("The disk failed.");
        machine.Released.SetException(failure);

        Assert.That((await ErrorOfAsync(call), machine.Calls), Is.EqualTo((failure, 1)));

        Task CallAsync(CancellationToken token) =>
            (installs ? gate.InstallSnapshotAsync(2, new(10), token) : gate.ApplyAsync(default, token)).AsTask();
    }

    [Test]
    public async Task R33_A_snapshot_counts_as_applied_and_is_followed_by_entries_only_once_it_is_installed([Values] bool fails)
    {
        await using HandMadeLeader leader = await FollowAsync();
        HeldMachine machine = new();
        RaftGroup group = await ReopenAsync(leader.Harness, 1, machine);
        Task covered = group.WaitUntilAppliedAsync(new(10), CancellationToken.None).AsTask();
        await leader.BeginSnapshotAsync(term: 2, transfer: 1, index: 10, indexTerm: 2);
        await leader.SendChunkAsync(2, 1, "index", 0, "10");
        await leader.InstallSnapshotAsync(2, 1, 10, 2, "10");
        await machine.Entered.Task.WaitAsync(Patience);
        await leader.AppendAsync(term: 2, previous: 10, previousTerm: 2, commit: 11, [2]);

        await AssertPendingAsync(covered);
        Assert.That((group.AppliedIndex.Value, machine.Calls), Is.EqualTo((0L, 1)));

        IOException? failure = fails ? new("The disk failed.") : null;
        if (failure is null)
        {
            machine.Released.SetResult();
            await Task.WhenAll(covered, group.WaitUntilAppliedAsync(new(11), CancellationToken.None).AsTask()).WaitAsync(Patience);
        }
        else
        {
            machine.Released.SetException(failure);
            await group.Applying.Ended.WaitAsync(Patience);
        }

        Assert.That(group.Fault, Is.SameAs(failure));
        Assert.That((group.AppliedIndex.Value, machine.Calls), Is.EqualTo(fails ? (0L, 1) : (11L, 2)));
    }

    [Test]
    public async Task A_replica_that_has_stopped_refuses_the_queued_and_the_later_requests_for_a_snapshot()
    {
        await using HandMadeLeader leader = await FollowAsync();
        HeldMachine machine = new();
        RaftGroup group = await ReopenAsync(leader.Harness, 1, machine);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2]);
        await machine.Entered.Task.WaitAsync(Patience);
        Task queued = group.SnapshotCreator.CopyAsync(CancellationToken.None).AsTask();

        machine.Released.SetException(new IOException("The disk failed."));
        Assert.That(await ErrorOfAsync(queued), Is.InstanceOf<OperationCanceledException>());
        await group.Applying.Ended.WaitAsync(Patience);
        Task late = group.SnapshotCreator.CopyAsync(CancellationToken.None).AsTask();

        Assert.That(await ErrorOfAsync(late), Is.InstanceOf<OperationCanceledException>());
        Assert.That((group.Node.OutgoingSnapshots.Count, machine.Calls), Is.EqualTo((0, 1)));
    }

    [Test]
    public async Task A_replica_closes_only_after_an_abandoned_snapshot_is_removed([Values] bool isBeingWritten)
    {
        await using HandMadeLeader leader = await FollowAsync();
        HeldMachine machine = new();
        RaftGroup group = await ReopenAsync(leader.Harness, 1, machine);
        if (!isBeingWritten)
        {
            await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 1, [2]);
            await machine.Entered.Task.WaitAsync(Patience);
        }

        using CancellationTokenSource givenUp = new();
        Task copy = group.SnapshotCreator.CopyAsync(givenUp.Token).AsTask();
        await machine.Entered.Task.WaitAsync(Patience);
        await givenUp.CancelAsync();
        Assert.That(await ErrorOfAsync(copy), Is.InstanceOf<OperationCanceledException>());
        TaskCompletionSource diskFree = Signal();
        Task busy = group.Node.SnapshotFiles.RunAsync(_ => diskFree.Task.Wait(Patience));

        Task closing = group.DisposeAsync().AsTask();
        machine.Released.SetResult();
        await AssertPendingAsync(closing);
        diskFree.SetResult();
        await Task.WhenAll(busy, closing).WaitAsync(Patience);

        Assert.That((group.Node.OutgoingSnapshots.Count, machine.Calls), Is.EqualTo((0, 1)));
    }

    [Test]
    public async Task R34_A_snapshot_that_could_not_be_written_is_removed_before_its_error_is_reported()
    {
        await using HandMadeLeader leader = await FollowAsync();
        HeldMachine machine = new();
        RaftGroup group = await ReopenAsync(leader.Harness, 1, machine);
        TaskCompletionSource diskFree = Signal();
        Task busy = group.Node.SnapshotFiles.RunAsync(_ => diskFree.Task.Wait(Patience));
        Task copy = group.SnapshotCreator.CopyAsync(CancellationToken.None).AsTask();
        await machine.Entered.Task.WaitAsync(Patience);
        leader.Files.CreateDirectory(machine.Written);

        IOException full = new("The disk is full.");
        machine.Released.SetException(full);
        await AssertPendingAsync(copy);
        diskFree.SetResult();

        Assert.That(await ErrorOfAsync(Task.WhenAll(busy, copy)), Is.SameAs(full));
        Assert.That((leader.Files.DirectoryExists(machine.Written), group.IsStopped), Is.EqualTo((false, false)));
    }

    [Test]
    public async Task R30_A_follower_withholds_its_acknowledgements_until_its_backlog_is_within_the_limit()
    {
        await using HandMadeLeader leader = await FollowAsync(Options() with { UnappliedBytesMax = 16, ApplyBytesMax = 1 });
        RaftGroup group = (RaftGroup)leader.Group;
        TaskCompletionSource first = Signal(), second = Signal(), rest = Signal();
        leader.Machine.OnApply = entries =>
        {
            bool isFirst = entries.Span[0].Index.Value == 1;
            if (!isFirst)
                second.TrySetResult();
            return new((isFirst ? first : rest).Task.WaitAsync(Patience));
        };
        ShipmentRecorder shipments = new(leader);
        await leader.AppendAsync(term: 2, previous: 0, previousTerm: 0, commit: 30, [.. Enumerable.Repeat(2L, 30)]);
        shipments.ShipEntries(term: 2, previous: 30, previousTerm: 2, commit: 30, 2);
        await leader.Harness.WaitUntilAsync(() => group.Backlog.IsWithholding, "the follower to notice its backlog");

        first.SetResult();
        await second.Task.WaitAsync(Patience);
        Assert.That(group.Backlog.IsWithholding);
        rest.SetResult();

        await leader.Harness.WaitUntilAsync(() => !group.Backlog.IsWithholding && shipments.Taken.Contains(31), "the acknowledgement");
    }

    /// <summary>A state machine whose calls all wait until the test ends them.</summary>
    private sealed class HeldMachine : IRaftStateMachine
    {
        private int _calls;

        public TaskCompletionSource Entered { get; } = Signal();

        public TaskCompletionSource Released { get; } = Signal();

        public int Calls => Volatile.Read(ref _calls);

        public string Written { get; private set; } = "";

        public LogIndex RecoveredIndex => default;

        public ValueTask ApplyAsync(ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken) => new(HoldAsync());

        public ValueTask InstallSnapshotAsync(long generation, LogIndex index, CancellationToken cancellationToken) => new(HoldAsync());

        public async ValueTask<LogIndex> WriteSnapshotAsync(string directory, CancellationToken cancellationToken)
        {
            Written = directory;
            await HoldAsync();
            return default;
        }

        public string GetGenerationDirectory(long generation) => $"/held/{generation}";

        public void OnStatusChanged(RaftStatus status)
        {
        }

        private Task HoldAsync()
        {
            Interlocked.Increment(ref _calls);
            Entered.TrySetResult();
            return Released.Task.WaitAsync(Patience);
        }
    }
}
