using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Checks recovery after a power cut or a failed file operation at each point of a short workload.</summary>
/// <remarks>SHARDFORGE_LONG=1 tries every operation with several seeds. By default only a sample is tried.</remarks>
[Parallelizable(ParallelScope.Children)]
internal sealed class LsmCrashTests
{
    private static bool IsLong => Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1";

    [Category("Slow")]
    [Test]
    public async Task A_power_cut_leaves_a_prefix_that_includes_all_flushed_writes([Values] bool log, [Values] LsmCompactionStyle style)
    {
        using StorageResources resources = new(new StorageResourceOptions { BackgroundJobs = 1, BlockCacheBytes = 1 << 20 });
        long operations = await CountAsync(resources, log, style);
        for (long at = IsLong ? 1 : 1 + (int)style; at <= operations; at += IsLong ? 1 : 5)
        {
            for (int seed = 0; seed < (IsLong ? 4 : 1); seed++)
            {
                FaultyFileSystem files = new();
                files.FailAt(at, FileFault.PowerOff);
                LsmScript script = new(files, resources, log, style);
                await script.RunAsync();
                files.PowerOn(seed + (int)at);
                await CheckAsync(script, $"log={log} style={style} at={at} seed={seed + at}");
            }
        }
    }

    [Category("Slow")]
    [Test]
    public async Task So_it_does_with_encryption([Values(FileFault.PowerOff, FileFault.Error, FileFault.DiskFull)] FileFault fault)
    {
        using StorageResources resources = new(new StorageResourceOptions { BackgroundJobs = 1, BlockCacheBytes = 1 << 20 });
        FaultyFileSystem counted = new();
        await new LsmScript(SealedFileSystem.Temporary(counted), resources, log: false).RunAsync();
        for (long at = 1; at <= counted.OperationCount; at += IsLong ? 1 : 3)
        {
            FaultyFileSystem files = new();
            files.FailAt(at, fault);
            LsmScript script = new(SealedFileSystem.Temporary(files), resources, log: false);
            await script.RunAsync();
            if (fault == FileFault.PowerOff)
                files.PowerOn((int)at);
            else if (at % 2 == 0)
                files.PowerCut((int)at);
            files.FailNothing();
            await CheckAsync(script, $"fault={fault} at={at}");
        }
    }

    [Test]
    public async Task A_power_cut_after_a_close_loses_nothing([Values(0, 1, 3)] int writes)
    {
        for (int seed = 0; seed < 60; seed++)
        {
            FaultyFileSystem files = new();
            StorageEngineContext context = new() { Directory = "/db", FileSystem = files };
            for (byte round = 0; round < 4; round++)
            {
                await using (IStorageEngine engine = await TinyLsm.Factory.OpenAsync(context))
                {
                    for (byte number = 0; number < writes * round; number++)
                    {
                        StorageBatch batch = new();
                        batch.Put([round, number], [number]);
                        await engine.WriteAsync(batch, StorageDurability.Buffered);
                    }
                }

                files.PowerCut(seed);
            }

            await using IStorageEngine left = await TinyLsm.Factory.OpenAsync(context);
            using IStorageIterator iterator = left.Scan(KeyRange.All);
            int found = 0;
            while (iterator.MoveNext())
                found++;
            Assert.That(found, Is.EqualTo(writes * (0 + 1 + 2 + 3)), $"seed {seed}");
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_failed_operation_and_a_power_cut_leave_a_prefix_of_the_writes(
        [Values] bool log, [Values(FileFault.Error, FileFault.DiskFull)] FileFault fault)
    {
        using StorageResources resources = new(new StorageResourceOptions { BackgroundJobs = 1, BlockCacheBytes = 1 << 20 });
        long operations = await CountAsync(resources, log, LsmCompactionStyle.Leveled);
        for (long at = 1; at <= operations; at += IsLong ? 1 : 5)
        {
            FaultyFileSystem files = new();
            files.FailAt(at, fault);
            LsmScript script = new(files, resources, log);
            await script.RunAsync();
            if (at % 2 == 0)
                files.PowerCut((int)at);
            files.FailNothing();
            await CheckAsync(script, $"log={log} fault={fault} at={at}");
        }
    }

    [Test]
    public async Task A_full_disk_refuses_writes_serves_reads_and_recovers_when_space_is_freed([Values] bool log)
    {
        FaultyFileSystem files = new();
        using StorageResources resources = new(new StorageResourceOptions { BackgroundJobs = 1, BlockCacheBytes = 1 << 20 });
        await using IStorageEngine engine = await TinyLsm.Factory.OpenAsync(
            new StorageEngineContext { Directory = "/db", FileSystem = files, Resources = resources, WriteAheadLog = log });
        await engine.PutAsync("first"u8.ToArray(), new byte[100]);
        await engine.FlushAsync();
        files.CapacityBytes = 20_000;
        Assert.That(await WriteUntilRefusedAsync(engine, 0), Is.True, "a full disk never refused a write");
        Assert.That(await engine.GetAsync("first"u8.ToArray()), Is.Not.Null);
        files.CapacityBytes = long.MaxValue;
        using CancellationTokenSource deadline = new(TimeSpan.FromSeconds(30));
        for (byte round = 1; await WriteUntilRefusedAsync(engine, round); round++)
            deadline.Token.ThrowIfCancellationRequested();
        await engine.FlushAsync(deadline.Token);
    }

    [Test]
    public async Task A_write_that_did_not_fit_in_the_log_does_not_reappear()
    {
        // The half-written record looks complete, because both the value and the file continue with zeros.
        FaultyFileSystem files = new();
        StorageEngineContext context = new() { Directory = "/db", FileSystem = files };
        await using IStorageEngine engine = await TinyLsm.Factory.OpenAsync(context);
        await engine.PutAsync("a"u8.ToArray(), new byte[200]);
        files.FailWhen(
            static operation => operation.Kind == FileOperationKind.Write && operation.Path.EndsWith(".log", StringComparison.Ordinal),
            FileFault.DiskFull);
        await Assert.ThrowsAsync<OverloadedException>(async () => await engine.PutAsync("b"u8.ToArray(), new byte[200]));
        files.EndProcess();
        await using IStorageEngine reopened = await TinyLsm.Factory.OpenAsync(context);
        Assert.That(await reopened.GetAsync("a"u8.ToArray()), Is.Not.Null);
        Assert.That(await reopened.GetAsync("b"u8.ToArray()), Is.Null);
    }

    [Test]
    public async Task Data_recovered_after_a_failed_fsync_survives_a_power_cut([Range(1, 10)] int seed)
    {
        FaultyFileSystem files = new();
        StorageEngineContext context = new() { Directory = "/db", FileSystem = files, WriteAheadLog = false };
        await using (IStorageEngine engine = await TinyLsm.Factory.OpenAsync(context))
        {
            await engine.PutAsync("a"u8.ToArray(), "1"u8.ToArray());
            await engine.FlushAsync();
            await engine.PutAsync("b"u8.ToArray(), "2"u8.ToArray());
            files.FailWhen(
                static operation => operation.Kind == FileOperationKind.Flush
                && operation.Path.Contains("MANIFEST", StringComparison.Ordinal));
            await Assert.ThrowsAsync<ShardForgeException>(async () => await engine.FlushAsync());
        }

        byte[]? found;
        await using (IStorageEngine engine = await TinyLsm.Factory.OpenAsync(context))
            found = await engine.GetAsync("b"u8.ToArray());
        files.PowerCut(seed);
        await using IStorageEngine reopened = await TinyLsm.Factory.OpenAsync(context);
        Assert.That(await reopened.GetAsync("a"u8.ToArray()), Is.EqualTo("1"u8.ToArray()));
        Assert.That(await reopened.GetAsync("b"u8.ToArray()), Is.EqualTo(found));
    }

    [Test]
    public async Task Failing_to_create_a_log_file_rejects_one_write_with_a_reason()
    {
        FaultyFileSystem files = new();
        await using IStorageEngine engine = await TinyLsm.Factory.OpenAsync(
            new StorageEngineContext { Directory = "/db", FileSystem = files });
        int refused = 0;
        files.BeforeOperation = static operation =>
        {
            if (operation.Kind == FileOperationKind.Open && operation.Path.EndsWith(".log", StringComparison.Ordinal))
                throw new IOException("no new file");
        };
        for (byte number = 0; number < 200 && refused == 0; number++)
        {
            StorageBatch batch = new();
            batch.Put([number], new byte[100]);
            try
            {
                await engine.WriteAsync(batch, StorageDurability.Buffered);
            }
            catch (ShardForgeException error)
            {
                Assert.That(error.Message, Does.Contain("no new file"));
                refused++;
            }
        }

        Assert.That(refused, Is.EqualTo(1));
    }

    [Test]
    public async Task After_a_failed_fsync_the_engine_refuses_writes_with_a_reason_and_still_serves_reads()
    {
        FaultyFileSystem files = new();
        await using IStorageEngine engine = await TinyLsm.Factory.OpenAsync(
            new StorageEngineContext { Directory = "/db", FileSystem = files });
        await engine.PutAsync("a"u8.ToArray(), "1"u8.ToArray());
        files.FailWhen(static operation => operation.Kind == FileOperationKind.Flush);
        await Assert.ThrowsAsync<OutcomeUnknownException>(async () => await engine.PutAsync("b"u8.ToArray(), "2"u8.ToArray()));
        ShardForgeException? refused = await Assert.ThrowsAsync<ShardForgeException>(
            async () => await engine.PutAsync("c"u8.ToArray(), "3"u8.ToArray()));
        Assert.That(refused!.IsTransient, Is.False);
        Assert.That(refused.Message, Does.Contain("fails (planned)"));
        Assert.That(await engine.GetAsync("a"u8.ToArray()), Is.EqualTo("1"u8.ToArray()));
    }

    [Test]
    public async Task R32_A_memtable_flush_and_the_ingestion_after_it_become_durable_together(
        [Values] bool log, [Values(FileFault.PowerOff, FileFault.Error, FileFault.DiskFull)] FileFault fault)
    {
        (_, long operations) = await IngestAsync(log, fault: null, failAt: 0);
        Assert.That(operations, Is.GreaterThan(8));
        for (long at = 1; at <= operations; at++)
        {
            (FaultyFileSystem files, _) = await IngestAsync(log, fault, at);
            if (fault == FileFault.PowerOff)
                files.PowerOn((int)at);
            else
                files.PowerCut((int)at);
            files.FailNothing();
            await using IStorageEngine engine = await TinyLsm.Factory.OpenAsync(
                new StorageEngineContext { Directory = "/db", FileSystem = files, WriteAheadLog = log });
            byte[]? written = await engine.GetAsync("written"u8.ToArray()), both = await engine.GetAsync("both"u8.ToArray()),
                taken = await engine.GetAsync("taken"u8.ToArray());

            // The write was not synced, so it may be lost, but then nothing written after it may be present.
            Assert.That(
                both, Is.EqualTo(taken is not null ? "new"u8.ToArray() : written is not null ? "old"u8.ToArray() : null),
                $"log={log} fault={fault} at={at}");
            if (taken is not null || (!log && fault == FileFault.PowerOff))
                Assert.That(taken is not null, Is.EqualTo(written is not null), $"log={log} fault={fault} at={at}");
        }
    }

    [Test]
    public async Task An_ingested_SSTable_is_durable_even_if_its_source_file_was_not()
    {
        for (int seed = 0; seed < 20; seed++)
        {
            FaultyFileSystem files = new();
            using (LsmTableWriter writer = new("/made.sst", TinyLsm.Options, files))
            {
                for (byte number = 0; number < 100; number++)
                    writer.Put([number], new byte[100]);
                writer.Finish();
            }

            // Copy the file without an fsync.
            using (IFile from = files.Open("/made.sst", FileOpenMode.Read))
            using (IFile to = files.Open("/in.sst", FileOpenMode.CreateNew))
            {
                byte[] bytes = new byte[from.Length];
                from.Read(bytes, 0);
                to.Write(bytes, 0);
            }

            StorageEngineContext context = new() { Directory = "/db", FileSystem = files };
            ILsmEngine engine = (ILsmEngine)await TinyLsm.Factory.OpenAsync(context);
            await engine.IngestAsync(["/in.sst"]);
            files.PowerOff();
            await engine.DisposeAsync();
            files.PowerOn(seed);
            await using IStorageEngine left = await TinyLsm.Factory.OpenAsync(context);
            for (byte number = 0; number < 100; number++)
                Assert.That(await left.GetAsync(new[] { number }), Has.Length.EqualTo(100), $"seed {seed}");
        }
    }

    [Test]
    public async Task Failures_of_optional_file_operations_are_tolerated(
        [Values("promise", "closed", "trim")] string what, [Values(FileFault.Error, FileFault.Denied)] FileFault fault)
    {
        FaultyFileSystem files = new();
        StorageEngineContext context = new() { Directory = "/db", FileSystem = files };
        IStorageEngine engine = await TinyLsm.Factory.OpenAsync(context);
        bool hasFailed = false, isClosing = false;
        files.FailWhen(next => hasFailed = what switch
        {
            "promise" => next is { Kind: FileOperationKind.Write, Bytes: 17 } && next.Path.Contains("MANIFEST-", StringComparison.Ordinal),
            "closed" => next.Kind == FileOperationKind.Open && next.Path.EndsWith("CLOSED", StringComparison.Ordinal),
            _ => isClosing && next.Kind == FileOperationKind.Resize,
        }, fault);
        await engine.PutAsync("a"u8.ToArray(), "1"u8.ToArray());
        await engine.CompactAsync();
        isClosing = true;
        await engine.DisposeAsync();
        Assert.That(hasFailed);
        await using IStorageEngine left = await TinyLsm.Factory.OpenAsync(context);
        Assert.That(await left.GetAsync("a"u8.ToArray()), Is.EqualTo("1"u8.ToArray()));
    }

    [Category("Slow")]
    [Test]
    [NonParallelizable]
    public async Task A_failed_flush_whose_caller_has_left_causes_no_unobserved_exception()
    {
        ConcurrentQueue<Exception> unobserved = [];
        void Keep(object? sender, UnobservedTaskExceptionEventArgs error) => unobserved.Enqueue(error.Exception);
        TaskScheduler.UnobservedTaskException += Keep;
        try
        {
            WeakReference closed = await LeaveAsync();
            await TestData.UntilAsync(() => Collect() && !closed.IsAlive, "the memory of a closed engine is free");
            Collect();
        }
        finally
        {
            TaskScheduler.UnobservedTaskException -= Keep;
        }

        // Consider only exceptions of this engine, because earlier tests may have left others.
        Assert.That(unobserved.Where(static error => error.ToString().Contains("left alone", StringComparison.Ordinal)), Is.Empty);

        [MethodImpl(MethodImplOptions.NoInlining)]
        static async Task<WeakReference> LeaveAsync()
        {
            FaultyFileSystem files = new();
            using ManualResetEventSlim hasLeft = new();
            await using IStorageEngine engine = await TinyLsm.Factory.OpenAsync(
                new StorageEngineContext { Directory = "/db", FileSystem = files, WriteAheadLog = false });
            await engine.PutAsync("a"u8.ToArray(), "1"u8.ToArray());
            files.BeforeOperation = _ =>
            {
                hasLeft.Wait();
                throw new IOException("The disk was left alone.");
            };
            using CancellationTokenSource caller = new();
            Task flush = engine.FlushAsync(caller.Token).AsTask();
            await caller.CancelAsync();
            Assert.That(async () => await flush, Throws.InstanceOf<OperationCanceledException>());
            hasLeft.Set();
            Assert.That(
                async () =>
                {
                    while (true)
                        await engine.PutAsync("b"u8.ToArray(), "1"u8.ToArray());
                },
                Throws.InstanceOf<ShardForgeException>());
            return new WeakReference(engine);
        }

        static bool Collect()
        {
            GC.Collect();
            GC.WaitForPendingFinalizers();
            return true;
        }
    }

    [Test]
    public void A_manifest_edit_is_in_doubt_only_after_it_has_failed()
    {
        // A concurrent compaction that hits a full disk checks whether an edit is in doubt.
        FaultyFileSystem files = new();
        using ManifestWriter manifest = ManifestWriter.Create(files, "/MANIFEST-000001", 1, new VersionEdit { LastSequence = 1 });
        List<bool> seen = [];
        files.BeforeOperation = _ => seen.Add(manifest.IsInDoubt);
        manifest.Append(new VersionEdit { LastSequence = 2 });
        Assert.That(seen, Has.Count.GreaterThan(1).And.All.False);
        files.FailWhen(static next => next.Kind == FileOperationKind.Write, FileFault.DiskFull);
        Assert.Throws<IOException>(() => manifest.Append(new VersionEdit { LastSequence = 3 }));
        Assert.That(manifest.IsInDoubt, Is.False);
        files.FailWhen(static next => next.Kind == FileOperationKind.Flush, FileFault.DiskFull);
        Assert.Throws<IOException>(() => manifest.Append(new VersionEdit { LastSequence = 3 }));
        Assert.That(manifest.IsInDoubt);
    }

    [Test]
    public async Task Nothing_is_written_after_a_manifest_whose_durability_is_unknown(
        [Values(FileFault.Error, FileFault.DiskFull)] FileFault fault)
    {
        FaultyFileSystem files = new();
        StorageEngineContext context = new() { Directory = "/db", FileSystem = files };
        IStorageEngine engine = await TinyLsm.Factory.OpenAsync(context);
        bool isNamed = false;
        files.FailWhen(next =>
        {
            if (isNamed)
                return next.Kind == FileOperationKind.FlushDirectory;
            isNamed = next.Kind == FileOperationKind.Rename && Path.GetFileName(next.NewPath) == "CURRENT";
            return false;
        }, fault);
        files.BeforeOperation = next =>
        {
            // The disk stays full for the next attempt.
            if (isNamed && next.Kind == FileOperationKind.Open
                && Path.GetFileName(next.Path).StartsWith("MANIFEST-", StringComparison.Ordinal))
                throw DiskErrors.DiskFull(next.Path, 1, 0);
        };

        // The manifest stores two keys for each SSTable. With keys this long it soon grows enough to be rotated.
        int written = 0;
        using CancellationTokenSource deadline = new(TimeSpan.FromSeconds(30));
        try
        {
            while (written < 120)
            {
                try
                {
                    await engine.PutAsync(LongKey(written), new byte[] { 1 }, deadline.Token);
                    written++;
                }
                catch (OverloadedException)
                {
                    await Task.Yield();
                }
            }
        }
        catch (ShardForgeException error)
        {
            Assert.That(isNamed, error.ToString());
        }

        Assert.That(isNamed, "no new manifest was begun");
        await engine.DisposeAsync();
        files.BeforeOperation = null;
        await using IStorageEngine left = await TinyLsm.Factory.OpenAsync(context);
        for (int number = 0; number < written; number++)
            Assert.That(await left.GetAsync(LongKey(number)), Is.Not.Null, $"{number} of {written}");

        static byte[] LongKey(int number) => [(byte)number, .. new byte[60_000]];
    }

    /// <returns>The file system, and the number of file operations that the ingestion made.</returns>
    private static async Task<(FaultyFileSystem Files, long Operations)> IngestAsync(bool log, FileFault? fault, long failAt)
    {
        FaultyFileSystem files = new();
        files.CreateDirectory("/db");
        using (LsmTableWriter writer = new("/in.sst", TinyLsm.Options, files))
        {
            writer.Put("both"u8, "new"u8);
            writer.Put("taken"u8, "new"u8);
            writer.Finish();
        }

        files.FlushDirectory("/");
        ILsmEngine engine = (ILsmEngine)await TinyLsm.Factory.OpenAsync(
            new StorageEngineContext { Directory = "/db", FileSystem = files, WriteAheadLog = log });
        StorageBatch batch = new();
        batch.Put("both"u8, "old"u8);
        batch.Put("written"u8, "old"u8);
        await engine.WriteAsync(batch, StorageDurability.Buffered);
        long first = files.OperationCount;
        if (fault is { } planned)
            files.FailAt(failAt, planned);
        try
        {
            await engine.IngestAsync(["/in.sst"]);
        }
        catch (Exception error) when (error is IOException or ShardForgeException or UnauthorizedAccessException)
        {
            Assert.That(fault, Is.Not.Null, error.ToString());
        }

        long end = files.OperationCount;
        if (fault is null)
            Assert.That(await engine.GetAsync("both"u8.ToArray()), Is.EqualTo("new"u8.ToArray()));

        // Cut the power while the engine is open, so that disposing it writes nothing.
        files.PowerOff();
        await engine.DisposeAsync();
        return (files, end - first);
    }

    private static async Task<bool> WriteUntilRefusedAsync(IStorageEngine engine, byte round, int count = 200)
    {
        StorageBatch batch = new();
        byte[] value = new byte[500];
        for (int number = 0; number < count; number++)
        {
            batch.Clear();
            for (int at = 0; at < value.Length; at++)
                value[at] = (byte)((at * at * 31) + (at * number) + (at >> 3));
            batch.Put([round, (byte)number], value);
            try
            {
                await engine.WriteAsync(batch, StorageDurability.Buffered);
            }
            catch (OverloadedException)
            {
                return true;
            }
        }

        return false;
    }

    private static async Task<long> CountAsync(StorageResources resources, bool log, LsmCompactionStyle style)
    {
        FaultyFileSystem files = new();
        LsmScript script = new(files, resources, log, style);
        await script.RunAsync();
        long operations = files.OperationCount;
        await CheckAsync(script, "without a fault");
        return operations;
    }

    private static async Task CheckAsync(LsmScript script, string where)
    {
        try
        {
            await script.CheckAsync(where).WaitAsync(TimeSpan.FromSeconds(60));
        }
        catch (Exception error)
        {
            Assert.Fail($"{where}: {error}");
        }
    }
}
