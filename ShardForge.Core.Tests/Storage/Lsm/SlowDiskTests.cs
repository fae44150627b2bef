using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests how purges, reads and repairs wait for a file operation, or learn of its failure.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class SlowDiskTests : EngineBench
{
    [Test]
    public async Task A_purge_waits_for_the_flush_of_its_tombstone_and_then_removes_it()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        await FlushAsync(engine, "b=1 c=1");
        await WriteAsync(engine, "a..d e=1");
        using HeldFileOperation held = Hold(FileOperationKind.Flush, ".sst");
        Task<bool> purge = engine.PurgeDeletedRangesAsync(default);
        await held.ReachedAsync();
        await AssertPendingAsync(purge);
        held.Release();

        Assert.That(await purge);
        Assert.That((engine.GetStatistics().RangeDeletes, Dump(engine)), Is.EqualTo((0L, "e=1")));
    }

    [Test]
    public async Task A_close_keeps_the_directory_locked_until_a_purge_has_ended_its_write()
    {
        await using LsmEngine engine = await OpenAsync(Unlogged);
        await FlushAsync(engine, "a=1 b=1 c=1", "b..c");
        using HeldFileOperation held = Hold(FileOperationKind.Flush, ".sst");
        Task purge = engine.PurgeDeletedRangesAsync(default);
        await held.ReachedAsync();
        Task close = engine.DisposeAsync().AsTask();
        await AssertPendingAsync(close);
        Assert.That(await ErrorOfAsync(OpenAsync(Unlogged)), Is.TypeOf<ConfigurationException>());
        held.Release();
        await close;
        await ErrorOfAsync(purge);

        Assert.That(await DumpAsync(Unlogged), Is.EqualTo("a=1 c=1"));
    }

    [Test]
    public async Task A_cancelled_read_keeps_its_SSTable_until_the_disk_has_answered()
    {
        using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = 0 });
        await using LsmEngine engine = await OpenAsync(Unlogged with { Resources = resources });
        await FlushAsync(engine, "a=1 z=1");
        string table = Named(".sst").Single();
        await engine.GetAsync("a"u8.ToArray());
        using CancellationTokenSource cancel = new();
        using HeldFileOperation held = Hold(FileOperationKind.Read, ".sst");
        Task read = engine.GetAsync("z"u8.ToArray(), cancel.Token).AsTask();
        await held.ReachedAsync();
        await cancel.CancelAsync();
        Assert.That(await ErrorOfAsync(read), Is.InstanceOf<OperationCanceledException>());

        await FlushAsync(engine, "a=2 z=2");
        await engine.CompactAsync();
        await Task.Delay(30);
        Assert.That(Files.FileExists(table));
        held.Release();
        await TestData.UntilAsync(() => !Files.FileExists(table), "the compacted SSTable is deleted");
    }

    [Test]
    public async Task A_repair_of_which_any_one_fsync_fails_reports_that_or_has_a_whole_and_durable_copy()
    {
        await using (LsmEngine engine = await OpenAsync(Logged))
        {
            await FlushAsync(engine, "a=1");
            await engine.WriteAsync(Batch("b=2"));
        }

        for (int step = 1, left = 0; left <= 0; step++)
        {
            string target = $"{Copy}{step}";
            left = step;
            Files.BeforeOperation = operation =>
            {
                if (operation.Kind == FileOperationKind.Flush && Interlocked.Decrement(ref left) == 0)
                    throw new IOException("The disk has failed.");
            };
            Exception? error = await ErrorOfAsync(StorageEngines.RepairAsync(Logged, target));
            Files.BeforeOperation = null;
            if (error is not null)
            {
                Assert.That((left <= 0, Files.DirectoryExists(target)), Is.EqualTo((true, false)), $"step {step}: {error}");
                continue;
            }

            Files.PowerCut(step);
            Assert.That(await DumpAsync(Logged with { Directory = target }), Is.EqualTo("a=1 b=2"), $"step {step}");
        }
    }
}
