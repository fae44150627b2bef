using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Holds an fsync of the node log, to see what callers wait for and what they can see meanwhile.</summary>
public sealed class ReplicaLogWaitTests
{
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(30);

    [Test]
    public async Task A_repeated_vote_and_repeated_entries_wait_for_the_fsync_of_the_first_call()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        using HeldFileOperation fsync = new(fixture.Files, FileOperationKind.Flush);

        Task[] calls =
        [
            log.SetHardStateAsync(new(2), new(5)).AsTask(), log.SetHardStateAsync(new(2), new(5)).AsTask(),
            log.SetHardStateAsync(new(2), default).AsTask(), log.AppendAsync(new(1), LogFixture.Entries((2, 1), (2, 2)), default).AsTask(),
            log.AppendAsync(new(1), LogFixture.Entries((2, 1)), default).AsTask(),
            log.AppendAsync(new(1), LogFixture.Entries((2, 1), (2, 2)), committed: new(2)).AsTask(),
        ];
        await fsync.ReachedAsync();

        Assert.That((log.Term.Value, log.VotedFor.Value, log.DurableIndex.Value), Is.EqualTo((1L, 0UL, 0L)));
        await fsync.ReleaseAwaitedByAsync(calls);
        Assert.That((log.Term.Value, log.VotedFor.Value, log.DurableIndex.Value), Is.EqualTo((2L, 5UL, 2L)));
    }

    [Test]
    public async Task R33_nothing_is_acknowledged_before_the_snapshot_beneath_it_is_durable([Values] bool keepsTail)
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        await log.AppendAsync(new(1), LogFixture.Entries((1, 1), (1, 2), (1, 3)), default);
        using HeldFileOperation fsync = new(fixture.Files, FileOperationKind.Flush);

        Task[] calls =
        [
            log.ResetToSnapshotAsync(new(keepsTail ? 2 : 9), new(1), default, generation: 2).AsTask(),
            log.AppendAsync(log.LastIndex.Next, default, default).AsTask(), log.WaitDurableAsync(log.LastIndex).AsTask(),
            log.AppendAsync(new(1), LogFixture.Entries((1, 1)), default).AsTask(),
        ];

        Assert.That(log.Generation, Is.EqualTo(1));
        await fsync.ReleaseAwaitedByAsync(calls);
        Assert.That((log.Generation, log.DurableIndex.Value), Is.EqualTo((2L, keepsTail ? 3L : 9L)));
    }

    [Test]
    public async Task R40_creation_and_removal_wait_for_their_fsync_and_a_replica_is_listed_only_between_them()
    {
        await using LogFixture fixture = new();
        IReplicaLog leaving = await fixture.CreateAsync(1);
        await leaving.AppendAsync(new(1), LogFixture.Entries((1, 1)), default);
        using HeldFileOperation fsync = new(fixture.Files, FileOperationKind.Flush);

        Task[] calls =
        [
            fixture.Log.RemoveReplicaAsync(new(1)).AsTask(), fixture.CreateAsync(2),
            fixture.Log.CreateReplicaAsync(new(3), default, default, new LogIndex(4), new Term(2)).AsTask(),
        ];

        Assert.That(fixture.Log.Replicas, Is.Empty);
        Assert.That(() => fixture.Log.GetDescriptor(new(1)), Throws.InvalidOperationException);
        Assert.That(() => leaving.TryAppend(new(1), RaftEntryKind.NoOp, default, out _), Throws.InvalidOperationException);
        Assert.That(() => leaving.TryAppendNext(new(1), new(1), new(1), default), Throws.InvalidOperationException);
        Assert.That(() => leaving.Compact(new(1)), Throws.InvalidOperationException);
        Assert.That(() => leaving.Read(new(1), new(1), 1), Throws.InvalidOperationException);
        Assert.That(async () => await leaving.SetHardStateAsync(new(1), default), Throws.InvalidOperationException);
        Assert.That(async () => await leaving.AppendAsync(new(2), default, default), Throws.InvalidOperationException);
        Assert.That(async () => await leaving.ResetToSnapshotAsync(new(1), new(1), default, 2, static () => new LogIndex(1)),
            Throws.InvalidOperationException);
        await fsync.ReleaseAwaitedByAsync(calls);
        Assert.That(fixture.Log.Replicas.Select(static log => log.Replica.Value), Is.EquivalentTo(new ulong[] { 2, 3 }));
        Assert.That((fixture.Log.ReplicaCount, fixture.Log.CachedBytes), Is.EqualTo((2, 0L)));
    }

    [Test]
    public async Task Entries_that_are_replaced_before_their_fsync_never_count_as_durable_and_leave_the_cache()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        using HeldFileOperation first = new(fixture.Files, FileOperationKind.Flush);
        Task replaced = log.AppendAsync(new(1), LogFixture.Entries((1, 1), (1, 2), (1, 3)), default).AsTask();
        await first.ReachedAsync();
        using HeldFileOperation second = new(fixture.Files, FileOperationKind.Flush);
        Task[] calls =
        [
            log.SetHardStateAsync(new(2), default).AsTask(), log.AppendAsync(new(2), LogFixture.Entries((2, 9)), default).AsTask(),
        ];

        await first.ReleaseAwaitedByAsync(replaced);
        log.EvictPayloads(new(2));
        Assert.That((log.DurableIndex.Value, log.EntryBytes, fixture.Log.CachedBytes), Is.EqualTo((1L, 2L, 1L)));
        await second.ReleaseAwaitedByAsync(calls);
        Assert.That(LogFixture.Describe(log), Is.EqualTo("1:1 2:9"));
    }

    [Test]
    public async Task A_close_writes_the_queued_records_and_a_kill_fails_their_waiters([Values] bool kills)
    {
        await using LogFixture fixture = new();
        IReplicaLog[] logs = [await fixture.CreateAsync(1), await fixture.CreateAsync(2)];
        using HeldFileOperation fsync = new(fixture.Files, FileOperationKind.Flush);
        Task written = logs[0].SetHardStateAsync(new(2), default).AsTask();
        await fsync.ReachedAsync();
        Task[] queued = [.. logs.Select(static log => log.SetHardStateAsync(new(3), default).AsTask())];

        // The close that follows must not turn a kill into a clean shutdown.
        Task stopping = kills ? fixture.Log.KillAsync().AsTask() : fixture.Log.DisposeAsync().AsTask();
        Task closing = kills ? fixture.Log.DisposeAsync().AsTask() : stopping;
        Assert.That(() => logs[0].TryAppend(new(3), RaftEntryKind.NoOp, default, out _), Throws.TypeOf<ObjectDisposedException>());
        Assert.That(logs[0].LastIndex.Value, Is.Zero);
        await fsync.ReleaseAwaitedByAsync(written, stopping, closing);

        Assert.That(queued.Select(static task => task.Status), Is.All.EqualTo(kills ? TaskStatus.Faulted : TaskStatus.RanToCompletion));
        Assert.That(LogEndFile.Exists(fixture.Files, LogFixture.Directory), Is.EqualTo(!kills));
        fixture.Reopen();
        Assert.That((fixture.Replica(1).Term.Value, fixture.Replica(2).Term.Value), Is.EqualTo(kills ? (2L, 1L) : (3L, 3L)));
    }

    [Test]
    public async Task R35_a_failed_fsync_fails_every_waiter_of_every_replica_and_a_cancelled_wait_ends_before_it()
    {
        await using LogFixture fixture = new();
        IReplicaLog[] logs = [await fixture.CreateAsync(1), await fixture.CreateAsync(2)];
        using HeldFileOperation fsync = new(fixture.Files, FileOperationKind.Flush);
        Task[] calls = [.. logs.Concat(logs).Select(static log => log.AppendAsync(new(1), LogFixture.Entries((1, 1)), default).AsTask())];
        using CancellationTokenSource cancel = new();
        Task cancelled = logs[0].WaitDurableAsync(new(1), cancel.Token).AsTask();
        await fsync.ReachedAsync();
        await cancel.CancelAsync();
        Assert.That(() => cancelled.WaitAsync(s_patience), Throws.InstanceOf<OperationCanceledException>());

        fixture.Files.FailWhen(static operation => operation.Kind == FileOperationKind.Flush);
        fsync.Release();

        foreach (Task call in calls)
            Assert.That(() => call.WaitAsync(s_patience), Throws.InstanceOf<IOException>());
        Assert.That(() => logs[1].WaitDurableAsync(new(1)).AsTask().WaitAsync(s_patience), Throws.InstanceOf<IOException>());
    }

    [Test]
    public async Task The_durability_callback_runs_once_for_each_batch_with_records_of_its_replica()
    {
        await using LogFixture fixture = new();
        IReplicaLog idle = await fixture.CreateAsync(1), busy = await fixture.CreateAsync(2);
        await fixture.ReopenAsync();
        (idle, busy) = (fixture.Replica(1), fixture.Replica(2));
        List<long> told = [];
        idle.DurableAdvanced = () => told.Add(-1);
        busy.DurableAdvanced = () => told.Add(busy.DurableIndex.Value);

        await busy.AppendAsync(new(1), LogFixture.Entries((1, 1), (1, 2), (1, 3)), default);
        await busy.AppendAsync(new(4), LogFixture.Entries((1, 4), (1, 5)), default);
        busy.Compact(default);
        await busy.SetHardStateAsync(new(1), default);
        await fixture.Log.DisposeAsync();

        Assert.That(told, Is.EqualTo(new long[] { 3, 5 }));
        Assert.That(fixture.Log.FlushCount, Is.EqualTo(2), "calls that change nothing write nothing");
    }
}
