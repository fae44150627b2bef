using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Testing;

namespace ShardForge.Tests.Storage.Memory;

/// <summary>Tests what the in-memory engine recovers after a power cut, a kill, a failed file operation or corruption.</summary>
internal sealed class MemoryEngineTests
{
    private const string Folder = "/data/engine";
    private static readonly string[] s_files = ["image", "redo"];

    [Test]
    public async Task A_power_cut_leaves_a_prefix_that_includes_every_flushed_write([Range(1, 40)] int seed, [Values] bool log)
    {
        TestContext.Out.WriteLine($"seed {seed}");
        Random random = new(seed);
        FaultyFileSystem files = new();
        int written = 0, durable = 0;
        for (int life = 0; life < 4; life++)
        {
            IStorageEngine engine = await OpenAsync(files, log, redoBytesMax: 40_000);
            int found = await CountAsync(engine);
            Assert.That(found, Is.InRange(durable, written), $"life {life}");
            written = durable = found;
            for (int step = random.Next(30); step > 0; step--)
            {
                StorageDurability durability = random.Next(2) == 0 ? StorageDurability.Flushed : StorageDurability.Buffered;
                await engine.WriteAsync(Next(written++), durability);
                if (log && durability == StorageDurability.Flushed)
                    durable = written;
                if (random.Next(12) == 0)
                {
                    await engine.FlushAsync();
                    durable = written;
                }
            }

            files.PowerOff();
            await engine.DisposeAsync();
            files.PowerOn(random.Next());
        }
    }

    [Test]
    public async Task A_power_cut_after_a_restart_causes_no_corruption([Range(1, 20)] int seed)
    {
        FaultyFileSystem files = new();
        IStorageEngine first = await OpenAsync(files, log: true);
        await first.WriteAsync(Next(0), StorageDurability.Buffered);
        await first.DisposeAsync();
        IStorageEngine second = await OpenAsync(files, log: true);
        await second.WriteAsync(Next(1), StorageDurability.Buffered);
        files.PowerOff();
        await second.DisposeAsync();
        files.PowerOn(seed);
        await using IStorageEngine third = await OpenAsync(files, log: true);
        Assert.That(await CountAsync(third), Is.InRange(0, 2));
    }

    [Test]
    public async Task Data_recovered_after_a_failed_fsync_survives_a_power_cut([Range(1, 10)] int seed)
    {
        FaultyFileSystem files = new();
        await using (IStorageEngine engine = await OpenAsync(files, log: true))
        {
            await engine.WriteAsync(Next(0));
            files.FailWhen(static operation => operation.Kind == FileOperationKind.Flush);
            await Assert.ThrowsAsync<OutcomeUnknownException>(async () => await engine.WriteAsync(Next(1)));
        }

        int found;
        await using (IStorageEngine engine = await OpenAsync(files, log: true))
            found = await CountAsync(engine);
        files.PowerCut(seed);
        await using IStorageEngine reopened = await OpenAsync(files, log: true);
        Assert.That(await CountAsync(reopened), Is.EqualTo(found));
    }

    [Test]
    public async Task After_an_open_fails_at_any_point_the_next_open_loses_nothing([Range(1, 8)] int seed)
    {
        for (int n = 1; ; n++)
        {
            FaultyFileSystem files = new();
            files.FailAt(n);
            try
            {
                await (await OpenAsync(files, log: true)).DisposeAsync();
            }
            catch (IOException)
            {
            }

            bool wasReached = files.OperationCount >= n;
            files.FailNothing();
            await using (IStorageEngine engine = await OpenAsync(files, log: true))
                await engine.WriteAsync(Next(0));
            files.PowerCut(seed);
            await using IStorageEngine reopened = await OpenAsync(files, log: true);
            Assert.That(await CountAsync(reopened), Is.EqualTo(1), $"operation {n}");
            if (!wasReached)
                return;
        }
    }

    [Test]
    public async Task Any_failed_file_operation_loses_nothing_acknowledged_and_stops_writes_with_a_reason([Values] bool log)
    {
        for (int n = 1; ; n++)
        {
            FaultyFileSystem files = new();
            int acknowledged = 0;
            files.FailAt(n);
            bool failed = false;
            try
            {
                await using IStorageEngine engine = await OpenAsync(files, log, redoBytesMax: 20_000);
                for (int number = 0; number < 10; number++)
                {
                    try
                    {
                        await engine.WriteAsync(Next(number), number % 3 == 0 ? StorageDurability.Buffered : StorageDurability.Flushed);
                        Assert.That(failed, Is.False, $"operation {n}: write {number} was taken after a failed one");
                        if (log && number % 3 != 0)
                            acknowledged = number + 1;
                        if (number == 5)
                        {
                            await engine.FlushAsync();
                            acknowledged = number + 1;
                        }
                    }
                    catch (ShardForgeException error)
                    {
                        Assert.That(error.IsTransient, Is.False);
                        failed = true;
                    }

                    Assert.That(
                        await CountAsync(engine), Is.GreaterThanOrEqualTo(acknowledged), $"operation {n}: reads after write {number}");
                }
            }
            catch (IOException)
            {
                failed = true;
            }

            bool wasReached = files.OperationCount >= n;
            files.FailNothing();
            files.PowerCut(n);
            await using IStorageEngine reopened = await OpenAsync(files, log, redoBytesMax: 20_000);
            Assert.That(await CountAsync(reopened), Is.GreaterThanOrEqualTo(acknowledged), $"operation {n}: after the power cut");
            if (!wasReached)
            {
                Assert.That(n, Is.GreaterThan(20));
                return;
            }
        }
    }

    [Test]
    public async Task Buffered_writes_survive_the_end_of_the_process()
    {
        InMemoryFileSystem files = new();
        await using IStorageEngine engine = await OpenAsync(files, log: true);
        for (int number = 0; number < 20; number++)
            await engine.WriteAsync(Next(number), StorageDurability.Buffered);
        InMemoryFileSystem after = Copy(files);
        await using IStorageEngine reopened = await OpenAsync(after, log: true);
        Assert.That(await CountAsync(reopened), Is.EqualTo(20));
    }

    [Test]
    public async Task A_torn_record_at_the_tail_is_dropped_and_the_log_continues_after_the_previous_one()
    {
        InMemoryFileSystem files = new();
        long whole;
        await using (IStorageEngine engine = await OpenAsync(files, log: true))
        {
            await engine.WriteAsync(Next(0), StorageDurability.Flushed);
            whole = Length(files, "redo");
            await engine.WriteAsync(Next(1), StorageDurability.Buffered);
        }

        long full = Length(files, "redo");
        for (long length = whole; length < full; length++)
        {
            InMemoryFileSystem torn = Copy(files);
            using (IFile file = torn.Open($"{Folder}/redo", FileOpenMode.ReadWrite))
                file.SetLength(length);
            await using (IStorageEngine engine = await OpenAsync(torn, log: true))
            {
                Assert.That(await CountAsync(engine), Is.EqualTo(1), $"cut at {length}");
                await engine.WriteAsync(Next(1), StorageDurability.Flushed);
            }

            await using IStorageEngine reopened = await OpenAsync(torn, log: true);
            Assert.That(await CountAsync(reopened), Is.EqualTo(2), $"cut at {length}, after another write");
        }
    }

    [Test]
    public async Task Every_corrupt_byte_of_durable_data_is_reported()
    {
        InMemoryFileSystem files = new();
        long promised = 0;
        await using (IStorageEngine engine = await OpenAsync(files, log: true))
        {
            await engine.WriteAsync(Next(0), StorageDurability.Flushed);
            await engine.FlushAsync();
            for (int number = 1; number < 4; number++)
            {
                long before = Length(files, "redo");
                await engine.WriteAsync(Next(number), StorageDurability.Flushed);
                promised = number < 3 ? Length(files, "redo") : before;
            }
        }

        foreach (string name in s_files)
        {
            long bytes = name == "redo" ? promised : Length(files, name);
            for (long at = 0; at < bytes; at += at % 4096 < 120 ? 1 : 131)     // behind the records are zeros
            {
                InMemoryFileSystem damaged = Copy(files);
                Flip(damaged, name, at);
                CorruptionException? error = await Assert.ThrowsAsync<CorruptionException>(
                    async () => await (await OpenAsync(damaged, log: true)).DisposeAsync(), $"{name}, byte {at}");
                Assert.That(error!.Path, Does.EndWith(name));
            }
        }
    }

    [Test]
    public async Task A_missing_file_is_reported([Values("image", "redo")] string name)
    {
        InMemoryFileSystem files = new();
        await using (IStorageEngine engine = await OpenAsync(files, log: true))
            await engine.WriteAsync(Next(0), StorageDurability.Flushed);
        files.Delete($"{Folder}/{name}");
        await Assert.ThrowsAsync<CorruptionException>(async () => await (await OpenAsync(files, log: true)).DisposeAsync());
    }

    [Test]
    public async Task Durable_data_survives_opening_alternately_standalone_and_inside_a_node()
    {
        InMemoryFileSystem files = new();
        int written = 0;
        for (int round = 0; round < 6; round++)
        {
            bool log = round % 2 == 0;
            await using IStorageEngine engine = await OpenAsync(files, log);
            Assert.That(await CountAsync(engine), Is.EqualTo(written), $"round {round}");
            await engine.WriteAsync(Next(written++), StorageDurability.Flushed);
            if (!log)
                await engine.FlushAsync();
            if (!log && round == 3)
                await engine.WriteAsync(Next(written), StorageDurability.Flushed);
        }
    }

    [Test]
    public async Task A_checkpoint_cancelled_midway_leaves_no_files()
    {
        FaultyFileSystem files = new();
        await using IStorageEngine engine = await OpenAsync(files, log: true);
        await engine.WriteAsync(Next(0));
        using CancellationTokenSource stop = new();
        files.BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.Write && operation.Path.StartsWith("/copy", StringComparison.Ordinal))
                stop.Cancel();
        };
        await Assert.CatchAsync<OperationCanceledException>(async () => await engine.CheckpointAsync("/copy", stop.Token));
        files.BeforeOperation = null;
        Assert.That(files.DirectoryExists("/copy"), Is.False);
        await engine.CheckpointAsync("/copy");
    }

    [Test]
    public async Task A_full_disk_fails_a_flush_transiently_and_writes_continue()
    {
        FaultyFileSystem files = new();
        await using (IStorageEngine engine = await OpenAsync(files, log: false))
        {
            for (int number = 0; number < 400; number++)
                await engine.WriteAsync(Next(number));
            files.CapacityBytes = 12_000;
            Assert.That((await Assert.ThrowsAsync<OverloadedException>(async () => await engine.FlushAsync()))!.IsTransient, Is.True);
            Assert.That(files.ListFiles(Folder).Select(Path.GetFileName), Does.Not.Contain("image.new"), "what is half-done takes room");
            await engine.WriteAsync(Next(400));
            files.CapacityBytes = long.MaxValue;
            await engine.FlushAsync();
        }

        await using IStorageEngine reopened = await OpenAsync(files, log: false);
        Assert.That(await CountAsync(reopened), Is.EqualTo(401));
    }

    [Test]
    public async Task A_long_log_is_replaced_by_an_image()
    {
        InMemoryFileSystem files = new();
        await using (IStorageEngine engine = await OpenAsync(files, log: true, redoBytesMax: 6000))
        {
            for (int number = 0; number < 200; number++)
                await engine.WriteAsync(Next(number), StorageDurability.Buffered);
            Assert.That(Length(files, "redo"), Is.LessThan(20_000));
            Assert.That(engine.GetStatistics().Flushes, Is.GreaterThan(0));
        }

        await using IStorageEngine reopened = await OpenAsync(files, log: true);
        Assert.That(await CountAsync(reopened), Is.EqualTo(200));
    }

    [TestCase(31)]
    [TestCase(34)]
    public async Task A_log_of_two_gibibytes_opens_again(int count)
    {
        if (Environment.GetEnvironmentVariable("SHARDFORGE_LONG") != "1")
            Assert.Ignore("SHARDFORGE_LONG=1 runs it; it writes more than 2 GiB.");
        string directory = Directory.CreateTempSubdirectory("shardforge-memory-").FullName;
        try
        {
            IStorageEngineFactory factory = StorageEngines.InMemory(new MemoryOptions { RedoLogBytesMax = long.MaxValue });
            await using (IStorageEngine engine = await factory.OpenAsync(directory))
            {
                for (int number = 0; number < count; number++)
                {
                    StorageBatch batch = new();
                    batch.Put([1], new byte[(64 * 1024 * 1024) - number]);
                    await engine.WriteAsync(batch, StorageDurability.Buffered);
                }
            }

            await using IStorageEngine reopened = await factory.OpenAsync(directory);
            Assert.That(await reopened.GetAsync(new byte[] { 1 }), Has.Length.EqualTo((64 * 1024 * 1024) - count + 1));
        }
        finally
        {
            Directory.Delete(directory, recursive: true);
        }
    }

    private static async Task<IStorageEngine> OpenAsync(IFileSystem files, bool log, long redoBytesMax = 1 << 20) =>
        await StorageEngines.InMemory(new MemoryOptions { RedoLogBytesMax = redoBytesMax })
            .OpenAsync(new StorageEngineContext { Directory = Folder, FileSystem = files, WriteAheadLog = log });

    /// <summary>Write n puts key n, so a state that is not a prefix of the writes has a hole.</summary>
    private static StorageBatch Next(int number)
    {
        StorageBatch batch = new();
        batch.Put(BitConverter.GetBytes(number), new byte[30]);
        return batch;
    }

    /// <summary>Counts the writes that are present, and asserts that they are the first ones.</summary>
    private static async Task<int> CountAsync(IStorageEngine engine)
    {
        int count = 0;
        while (await engine.GetAsync(BitConverter.GetBytes(count)) is not null)
            count++;
        Assert.That(engine.GetStatistics().KeyCountEstimate, Is.EqualTo(count), "a write is there without one before it");
        return count;
    }

    private static long Length(IFileSystem files, string name)
    {
        using IFile file = files.Open($"{Folder}/{name}", FileOpenMode.Read);
        return file.Length;
    }

    private static void Flip(IFileSystem files, string name, long at)
    {
        using IFile file = files.Open($"{Folder}/{name}", FileOpenMode.ReadWrite);
        byte[] one = new byte[1];
        file.Read(one, at);
        one[0] ^= 0x04;
        file.Write(one, at);
    }

    private static InMemoryFileSystem Copy(IFileSystem files)
    {
        InMemoryFileSystem copy = new();
        copy.CreateDirectory(Folder);
        foreach (string path in files.ListFiles(Folder))
        {
            using IFile source = files.Open(path, FileOpenMode.Read), target = copy.Open(path, FileOpenMode.CreateNew);
            byte[] bytes = new byte[source.Length];
            source.Read(bytes, 0);
            target.Write(bytes, 0);
        }

        return copy;
    }
}
