using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Backup;
using ShardForge.Backup.Produce;
using ShardForge.Backup.Schedule;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.History;

namespace ShardForge.Tests.Backup;

/// <summary>Tests how the backup schedule waits for a store that does not answer, and that ignores cancellation.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class SchedulerWaitTests
{
    private static readonly BackupSchedule s_daily = new("main", "c", TimeSpan.FromDays(1), TimeSpan.FromDays(7), null, IsArchiving: false);

    private readonly MemoryStore _store = new();
    private readonly TaskCompletionSource _reached = new(TaskCreationOptions.RunContinuationsAsynchronously),
        _released = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private ShardForgeCluster _db = null!;
    private int _held;

    [SetUp]
    public async Task OpenAsync() => _db = await ShardForgeCluster.OpenAsync(
        new() { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });

    [TearDown]
    public async Task CloseAsync()
    {
        _released.TrySetResult();
        await _db.DisposeAsync();
    }

    [Test]
    public async Task The_loop_of_a_stopped_node_ends_only_after_its_backup_has_left_the_store()
    {
        HoldWrites();
        Task running = SchedulerOf(s_daily).RunAsync();
        await _reached.Task.WaitAsync(SqlCalls.Limit);
        await StopAndReleaseAsync(running);
    }

    [Test, Category("Slow")]
    public async Task The_loop_of_a_stopped_node_ends_only_after_its_archive_has_left_the_store()
    {
        BackupScheduler scheduler = SchedulerOf(s_daily with { IsArchiving = true });
        await scheduler.BackUpNowAsync(scheduler.Schedule, isFull: true, default);
        Task running = scheduler.RunAsync();
        await UntilArchivingAsync();
        await _db.PutAsync("a", "1");
        HoldWrites();
        Task flushed = scheduler.FlushArchiveAsync();
        await Task.WhenAny(_reached.Task, flushed).WaitAsync(SqlCalls.Limit);

        // On a loaded machine, the time for the last segment may be over before it is written.
        if (_reached.Task.IsCompleted)
            await StopAndReleaseAsync(running);
    }

    [Test]
    public async Task A_round_waits_for_the_start_of_the_archive_so_that_no_second_sender_starts()
    {
        BackupScheduler scheduler = SchedulerOf(s_daily with { IsArchiving = true });
        await scheduler.BackUpNowAsync(scheduler.Schedule, isFull: true, default);
        _store.Listing = HoldAsync;
        Task running = scheduler.RunAsync();
        await _reached.Task.WaitAsync(SqlCalls.Limit);
        for (int i = 0; i < 3; i++)
        {
            scheduler.Wake();
            await Task.Delay(20);
        }

        Assert.That(Volatile.Read(ref _held), Is.EqualTo(1));
        await StopAndReleaseAsync(running);
    }

    [Test, Category("Slow")]
    public async Task An_archive_that_is_turned_off_keeps_its_hold_until_its_last_segment_has_ended_and_then_has_none()
    {
        await SchedulerOf(s_daily).BackUpNowAsync(s_daily, isFull: true, default);
        ScheduledArchive archive = new(_db.Node.Client, static () => DateTimeOffset.UtcNow, NullLogger.Instance);
        ScheduleRecord record = await ScheduleRecord.ReadAsync(_db.Node.Client, s_daily, default);
        await archive.UpdateAsync(new(_store, null), record, WrittenChain.Ours, obstacle: null, default);
        await UntilArchivingAsync();
        await _db.PutAsync("a", "1");
        HoldWrites();
        Task turnedOff = archive.UpdateAsync(null, null, "", obstacle: null, default);
        await Task.WhenAny(_reached.Task, turnedOff).WaitAsync(SqlCalls.Limit);
        bool isWriting = _reached.Task.IsCompleted;
        await Task.Delay(300);
        Assert.That((!turnedOff.IsCompleted, _reached.Task.IsCompleted), Is.EqualTo((isWriting, isWriting)));
        Assert.That(!isWriting || HasArchiveHold());
        _released.SetResult();
        await turnedOff.WaitAsync(SqlCalls.Limit);
        await TestData.UntilAsync(() => !HasArchiveHold(), SqlCalls.Limit, "the hold is gone");
    }

    [Test]
    public async Task A_backup_returns_after_its_pruning_whose_failure_is_a_problem_until_the_next_one_succeeds()
    {
        BackupSchedule schedule = s_daily with { Retention = TimeSpan.FromDays(30) };
        BackupScheduler scheduler = SchedulerOf(schedule);
        _store.Listing = async () =>
        {
            if ((await ScheduleRecord.ReadAsync(_db.Node.Client, schedule, default)).LastBackup is null)
                return;
            await HoldAsync();
            throw new UnauthorizedAccessException("Access is denied.");
        };
        Task<BackupInfo> first = scheduler.BackUpNowAsync(schedule, isFull: true, default);
        await ReleaseAwaitedByAsync(first);
        Assert.That(scheduler.FindProblems().Single().Text, Does.Contain("could not remove old backups").And.Contain("Access is denied."));
        Assert.That((await scheduler.ReadAsync(schedule, default)).LastPruned, Is.Null);

        _store.Listing = null;
        await SqlCalls.UntilAsync(
            async () => (await _db.Node.Client.TakeTimestampAsync(default)).Time > (await first).Timestamp.Time, "the clock has moved");
        BackupInfo second = await scheduler.BackUpNowAsync(schedule, isFull: false, default);
        Assert.That(scheduler.FindProblems(), Is.Empty);
        Assert.That((await scheduler.ReadAsync(schedule, default)).LastPruned, Is.EqualTo(second.Timestamp.Time));
    }

    private BackupScheduler SchedulerOf(BackupSchedule schedule) => new(
        _db.Node.Client, "n", new Dictionary<string, NamedStore> { ["main"] = new(_store, null) }, () => schedule,
        static () => new BackupSource(WrittenChain.Ours, $"{PartitionRule.WholeKey}", 1), static () => DateTimeOffset.UtcNow,
        NullLogger.Instance);

    private bool HasArchiveHold() => new HistoryHolds(_db.Node.Client).All.Any(static hold => hold.Name == "archive/c");

    private Task UntilArchivingAsync() => TestData.UntilAsync(HasArchiveHold, SqlCalls.Limit, "the archive holds its history");

    private Task HoldAsync()
    {
        Interlocked.Increment(ref _held);
        _reached.TrySetResult();
        return _released.Task;
    }

    private void HoldWrites() => _store.Writing = async (_, bytes) =>
    {
        await HoldAsync();
        return bytes;
    };

    private async Task StopAndReleaseAsync(Task running)
    {
        CancellationToken stopping = _db.Node.Client.Context.Stopping;
        Task closed = _db.DisposeAsync().AsTask();
        await TestData.UntilAsync(() => stopping.IsCancellationRequested, SqlCalls.Limit, "the node stops");
        await ReleaseAwaitedByAsync(running);
        await closed;
    }

    private async Task ReleaseAwaitedByAsync(Task task)
    {
        await _reached.Task.WaitAsync(SqlCalls.Limit);
        await Task.Delay(50);
        Assert.That(task.IsCompleted, Is.False);
        _released.SetResult();
        await task.WaitAsync(SqlCalls.Limit);
    }
}
