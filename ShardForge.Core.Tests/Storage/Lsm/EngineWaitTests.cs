using NUnit.Framework;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests who waits for a slow disk, and what each of them is told when the disk goes on or fails.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class EngineWaitTests : EngineBench
{
    private static readonly LsmOptions s_small = Quiet with { MemtableBytes = 4096, ImmutableMemtablesMax = 1 };
    private static readonly string s_large = new('x', 5000);

    [Test]
    public async Task A_close_refuses_the_waiting_callers_and_keeps_the_directory_locked_until_the_running_flush_ends()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged, s_small);
        using HeldFileOperation held = Hold(FileOperationKind.Flush, ".sst");
        await WriteAsync(engine, "a=1");
        Task flush = engine.FlushAsync().AsTask();
        await held.ReachedAsync();
        await WriteAsync(engine, $"b={s_large}");
        Task stalled = WriteAsync(engine, "c=1");
        await AssertPendingAsync(flush, stalled);

        Task close = engine.DisposeAsync().AsTask();
        Assert.That(await ErrorOfAsync(flush), Is.TypeOf<ObjectDisposedException>());
        Assert.That(await ErrorOfAsync(stalled), Is.TypeOf<ObjectDisposedException>());
        await AssertPendingAsync(close);
        Assert.That(await ErrorOfAsync(OpenAsync(Unlogged)), Is.TypeOf<ConfigurationException>());
        held.Release();
        await close;
        Assert.That(await DumpAsync(Unlogged), Is.AnyOf("", "a=1"));
    }

    [Test]
    public async Task A_checkpoint_that_is_stopped_between_two_SSTables_is_awaited_and_leaves_nothing([Values] bool byClose)
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        await FlushAsync(engine, "a=1", "b=2");
        using CancellationTokenSource cancel = new();
        using HeldFileOperation held = Hold(FileOperationKind.Link, ".sst");
        Task checkpoint = engine.CheckpointAsync(Copy, cancel.Token).AsTask();
        await held.ReachedAsync();
        Task stop = byClose ? engine.DisposeAsync().AsTask() : cancel.CancelAsync();
        await AssertPendingAsync(checkpoint, byClose ? stop : checkpoint);
        held.Release();
        await stop;

        Exception? error = await ErrorOfAsync(checkpoint);
        if (byClose && error is null)
        {
            Assert.That(await DumpAsync(Unlogged with { Directory = Copy }), Is.EqualTo("a=1 b=2"));
            return;
        }

        Assert.That(error, byClose ? Is.TypeOf<ObjectDisposedException>() : Is.InstanceOf<OperationCanceledException>());
        Assert.That(Files.DirectoryExists(Copy), Is.False);
    }

    [Test]
    public async Task A_checkpoint_keeps_its_SSTables_through_a_compaction_and_then_lets_them_go()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        await FlushAsync(engine, "a=1 b=1", "a=2");
        string[] before = Named(".sst");
        using HeldFileOperation held = Hold(FileOperationKind.Link, ".sst");
        Task checkpoint = engine.CheckpointAsync(Copy).AsTask();
        await held.ReachedAsync();
        await FlushAsync(engine, "b=3");
        await engine.CompactAsync();
        await AssertPendingAsync(checkpoint);
        held.Release();
        await checkpoint;

        await TestData.UntilAsync(() => !before.Any(Files.FileExists), "the compacted SSTables are deleted");
        Assert.That(await DumpAsync(Unlogged with { Directory = Copy }), Is.EqualTo("a=2 b=1"));
    }

    [Test]
    public async Task A_checkpoint_on_a_full_disk_is_refused_and_one_without_hard_links_is_durable()
    {
        await using (LsmEngine engine = await OpenAsync(Unlogged))
        {
            await FlushAsync(engine, "a=1");
            Files.FailWhen(On(FileOperationKind.Write, "MANIFEST"), FileFault.DiskFull);
            Assert.That(await ErrorOfAsync(engine.CheckpointAsync(Copy).AsTask()), IsDiskFull);
            Assert.That(Files.DirectoryExists(Copy), Is.False);
            await WriteAsync(engine, $"b={s_large}");
            Files.FailWhen(On(FileOperationKind.Link, ".sst"));
            await engine.CheckpointAsync(Copy);
        }

        Files.PowerCut(1);
        Assert.That(await DumpAsync(Unlogged with { Directory = Copy }), Is.EqualTo($"a=1 b={s_large}"));
    }

    [Test]
    public async Task Each_flush_waits_for_its_own_memtable_and_a_durable_read_for_all_immutable_ones()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        using HeldFileOperation first = Hold(FileOperationKind.Flush, ".sst");
        await WriteAsync(engine, "a=1");
        Task one = engine.FlushAsync().AsTask();
        await first.ReachedAsync();
        await WriteAsync(engine, "a=2");
        Task two = engine.FlushAsync().AsTask(), same = engine.FlushAsync().AsTask();
        await WriteAsync(engine, "a=3");
        Task<byte[]?> read = engine.GetFlushedAsync("a"u8.ToArray(), CancellationToken.None).AsTask();
        using HeldFileOperation second = Hold(FileOperationKind.Flush, ".sst");
        first.Release();
        await one;
        await AssertPendingAsync(two, same, read);
        second.Release();
        await Task.WhenAll(two, same);

        Assert.That(TestData.Text(await read), Is.EqualTo("2"));
    }

    [Test]
    public async Task A_stalled_write_still_waits_for_its_fsync_and_its_stall_is_counted()
    {
        await using LsmEngine engine = await OpenAsync(Logged, s_small);
        using HeldFileOperation flush = Hold(FileOperationKind.Flush, ".sst");
        await WriteAsync(engine, $"a={s_large}");
        await WriteAsync(engine, $"b={s_large}");
        await flush.ReachedAsync();
        using HeldFileOperation fsync = Hold(FileOperationKind.Flush, ".log");
        Task stalled = engine.PutAsync("c"u8.ToArray(), "1"u8.ToArray()).AsTask();
        await AssertPendingAsync(stalled);
        Assert.That(await engine.GetAsync("c"u8.ToArray()), Is.Null);
        flush.Release();
        await fsync.ReachedAsync();
        await AssertPendingAsync(stalled);
        fsync.Release();
        await stalled;

        Assert.That(engine.GetStatistics().WriteStallTime, Is.GreaterThan(TimeSpan.Zero));
    }

    [Test]
    public async Task A_failed_flush_fails_every_waiter_and_all_later_work_with_its_cause()
    {
        using TestLog log = new();
        await using LsmEngine engine = await OpenAsync(Unlogged with { LoggerFactory = log }, s_small);
        string table = External("z=1");
        using HeldFileOperation held = Hold(FileOperationKind.Flush, ".sst");
        await WriteAsync(engine, "a=1");
        Task flush = engine.FlushAsync().AsTask();
        await held.ReachedAsync();
        await WriteAsync(engine, $"b={s_large}");
        Task[] waiting = [flush, WriteAsync(engine, "c=1"), engine.FlushAsync().AsTask(), engine.IngestAsync([table]).AsTask()];
        await AssertPendingAsync(waiting);
        Files.FailWhen(On(FileOperationKind.Flush, Path.GetFileName(Named(".sst")[0])));
        held.Release();
        await ErrorOfAsync(flush);

        foreach (Task task in waiting.Append(engine.CheckpointAsync(Copy).AsTask()).Append(engine.IngestAsync([table]).AsTask()))
        {
            ShardForgeException? error = await ErrorOfAsync(task) as ShardForgeException;
            Assert.That(error, Has.Property("IsTransient").False.And.Message.Contains("(planned)"));
        }

        Assert.That(log.With(" 4002: "), Has.Count.EqualTo(1));
        Assert.That(Dump(engine), Is.EqualTo($"a=1 b={s_large}"));
    }

    [Test]
    public async Task A_flush_on_a_full_disk_leaves_no_SSTable_and_is_reported_once_as_is_its_end([Values(".sst", "MANIFEST")] string full)
    {
        using TestLog log = new();
        int fullCount = 0, failures = 0, successes = 0;
        using StorageResources resources = new()
        {
            DiskIsFull = () => Interlocked.Increment(ref fullCount),
            JobEnded = error => Interlocked.Increment(ref error is null ? ref successes : ref failures),
        };
        await using (LsmEngine engine = await OpenAsync(Unlogged with { LoggerFactory = log, Resources = resources }))
        {
            await WriteAsync(engine, "a=1");
            Files.FailWhen(On(FileOperationKind.Write, full), FileFault.DiskFull);
            Assert.That(await ErrorOfAsync(engine.FlushAsync().AsTask()), IsDiskFull);
            await TestData.UntilAsync(() => Named(".sst").Length == 0, "the SSTable of the failed flush is deleted");
            await HealthWaits.EventuallyAsync(async () => await ErrorOfAsync(engine.FlushAsync().AsTask()) is null, "a flush succeeds");
        }

        Assert.That((fullCount, failures, successes), Is.EqualTo((1, 1, 1)));
        Assert.That(log.With(" 4003: "), Has.Count.EqualTo(1));
        Assert.That(await DumpAsync(Unlogged), Is.EqualTo("a=1"));
    }

    [Test]
    public async Task A_write_that_arrives_during_an_fsync_needs_the_next_one([Values] bool fails)
    {
        await using LsmEngine engine = await OpenAsync(Logged);
        using HeldFileOperation first = Hold(FileOperationKind.Flush, ".log");
        Task early = Task.Run(async () => await engine.WriteAsync(Batch("a=1")));
        await first.ReachedAsync();
        Task late = engine.DeleteAsync("a"u8.ToArray()).AsTask(), flush = engine.FlushAsync().AsTask();
        using HeldFileOperation second = Hold(FileOperationKind.Flush, ".log");
        if (fails)
            Files.FailWhen(On(FileOperationKind.Flush, ".log"));
        first.Release();
        if (!fails)
        {
            await second.ReachedAsync();
            await early;
            await AssertPendingAsync(late, flush);
            second.Release();
        }

        foreach (Task task in new[] { early, late, flush })
            Assert.That(await ErrorOfAsync(task), fails ? Is.TypeOf<OutcomeUnknownException>() : Is.Null);
    }

    [Test]
    public async Task A_close_serves_the_writers_that_wait_for_an_fsync([Values("lsm", "InMemory")] string kind)
    {
        string name = kind == "lsm" ? ".log" : "redo";
        await using IStorageEngine engine = await Factory(kind).OpenAsync(Logged);
        using HeldFileOperation held = Hold(FileOperationKind.Flush, name);
        Task early = Task.Run(async () => await engine.WriteAsync(Batch("a=1")));
        await held.ReachedAsync();
        Task late = engine.WriteAsync(Batch("b=2")).AsTask(), close = Task.Run(async () => await engine.DisposeAsync());
        await AssertPendingAsync(early, late, close);
        Assert.That(Files.TryLock(Path.Combine(Root, EngineMarker.LockFileName)), Is.Null);
        held.Release();
        await Task.WhenAll(early, late, close);

        Files.PowerCut(1);
        await using IStorageEngine reopened = await Factory(kind).OpenAsync(Logged);
        Assert.That(Dump(reopened), Is.EqualTo("a=1 b=2"));
    }

    [Test]
    public async Task An_obsolete_file_that_cannot_be_deleted_is_logged_and_does_not_keep_the_others()
    {
        using TestLog log = new();
        await using (LsmEngine engine = await OpenAsync(Unlogged with { LoggerFactory = log }))
        {
            await FlushAsync(engine, "a=1", "a=2", "a=3");
            string[] before = Named(".sst");
            Files.FailWhen(On(FileOperationKind.Delete, ".sst"));
            await engine.CompactAsync();
            await TestData.UntilAsync(() => before.Count(Files.FileExists) == 1 && log.Has(" 4005: "), "two of three are deleted");
            await FlushAsync(engine, "b=1");
        }

        Assert.That(await DumpAsync(Unlogged), Is.EqualTo("a=3 b=1"));
        Assert.That(Named(".sst"), Has.Length.EqualTo(2), "the next open deletes it");
    }
}
