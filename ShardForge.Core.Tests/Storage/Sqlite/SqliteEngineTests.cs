using Microsoft.Data.Sqlite;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Testing;

namespace ShardForge.Tests.Storage.Sqlite;

internal sealed class SqliteEngineTests
{
    private const int Count = 400;
    private string _root = "";

    [SetUp]
    public void CreateFolder() => _root = Directory.CreateTempSubdirectory("shardforge-sqlite-tests-").FullName;

    [TearDown]
    public void RemoveFolder() => Directory.Delete(_root, recursive: true);

    private string Folder => Path.Combine(_root, "engine");

    private string DatabasePath => Path.Combine(Folder, "data.db");

    [TestCase(10)]
    [TestCase(2000)]
    public async Task Statistics_count_bytes_to_files_and_estimate_keys(int count)
    {
        await using IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(Folder);
        StorageBatch batch = new();
        for (int number = 0; number < count; number++)
            batch.Put(BitConverter.GetBytes(number), new byte[100]);
        await engine.WriteAsync(batch);
        StorageStatistics statistics = engine.GetStatistics();
        Assert.That(statistics.DiskBytesWritten, Is.GreaterThan(count * 100));
        Assert.That(statistics.KeyCountEstimate, count < 64 ? Is.EqualTo(count) : Is.InRange(count / 2, 3 * count));
    }

    [Test]
    public async Task A_corrupt_byte_gives_the_right_answer_or_an_error_but_never_a_wrong_answer([Values(1, 2)] int seed)
    {
        TestContext.Out.WriteLine($"seed {seed}");
        await FillAsync();
        byte[] whole = await File.ReadAllBytesAsync(DatabasePath);
        Random random = new(seed);
        int reported = 0;
        for (int round = 0; round < 30; round++)
        {
            long at = random.Next(4) == 0 ? (random.Next(whole.Length / 4096) * 4096) + random.Next(120) : random.Next(whole.Length);
            byte[] damaged = [.. whole];
            damaged[at] ^= (byte)(1 << random.Next(8));
            await File.WriteAllBytesAsync(DatabasePath, damaged);
            try
            {
                await using IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(Folder);
                await AssertWholeAsync(engine, $"byte {at}");
            }
            catch (CorruptionException error)
            {
                Assert.That(error.Path, Does.EndWith("data.db"));
                reported++;
            }
            catch (ConfigurationException)
            {
                Assert.That(at, Is.LessThan(100), "only the header says whose database it is");
            }
        }

        Assert.That(reported, Is.GreaterThan(10));
    }

    [Category("Slow")]
    [Test]
    public async Task A_corrupt_row_is_detected_on_read_if_the_open_did_not_check([Values(1, 2)] int seed)
    {
        TestContext.Out.WriteLine($"seed {seed}");
        await FillAsync();
        byte[] whole = await File.ReadAllBytesAsync(DatabasePath);
        Random random = new(seed);
        int noticed = 0;
        for (int round = 0; round < 20; round++)
        {
            // This hits a row, or a stale copy of one in a page's free space. In the second case there is nothing to detect.
            byte[] damaged = [.. whole];
            int at = whole.AsSpan().IndexOf(Key(random.Next(Count))) + random.Next(8);
            damaged[at] ^= (byte)(1 << random.Next(8));
            await File.WriteAllBytesAsync(DatabasePath, damaged);
            await using IStorageEngine engine = await StorageEngines.Sqlite(new SqliteOptions { VerifyOnOpenBytesMax = 0 }).OpenAsync(Folder);
            int errors = 0;
            for (int number = 0; number < Count; number++)
            {
                try
                {
                    Assert.That(await engine.GetAsync(Key(number)), Is.EqualTo(Value(number)), $"key {number}, byte {at}");
                    Assert.That(await engine.GetAsync(Key(-number - 1)), Is.Null);
                }
                catch (CorruptionException)
                {
                    errors++;
                }
            }

            if (errors == 0)
                Assert.That(Walk(engine), Is.EqualTo(Count), $"byte {at}");
            else
                Assert.Throws<CorruptionException>(() => Walk(engine), $"byte {at}");
            noticed += Math.Min(errors, 1);
        }

        Assert.That(noticed, Is.GreaterThan(5));
    }

    [Test]
    public async Task A_missing_an_empty_and_a_foreign_file_are_reported()
    {
        await FillAsync();
        await File.WriteAllBytesAsync(DatabasePath, []);
        Assert.That((await Assert.ThrowsAsync<CorruptionException>(OpenAndCloseAsync))!.Path, Does.EndWith("data.db"));
        await File.WriteAllBytesAsync(DatabasePath, new byte[8192]);
        await Assert.ThrowsAsync<CorruptionException>(OpenAndCloseAsync);
        File.Delete(DatabasePath);
        await Assert.ThrowsAsync<CorruptionException>(OpenAndCloseAsync);
        Assert.That(File.Exists(DatabasePath), Is.False);
    }

    [Test]
    public async Task A_foreign_database_and_a_newer_format_are_refused([Values("application_id", "user_version")] string mark)
    {
        await FillAsync();
        using (SqliteConnection connection = new($"Data Source={DatabasePath};Pooling=False"))
        {
            connection.Open();
            using SqliteCommand newer = new("PRAGMA user_version = 2", connection), foreign = new("PRAGMA application_id = 7", connection);
            (mark == "user_version" ? newer : foreign).ExecuteNonQuery();
        }

        ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(OpenAndCloseAsync);
        Assert.That(error!.Setting, Is.EqualTo(mark == "user_version" ? "DataDirectory" : "StorageEngine"));
    }

    [Test]
    public async Task Buffered_writes_survive_the_end_of_the_process()
    {
        await using IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(Folder);
        for (int number = 0; number < Count; number++)
            await engine.WriteAsync(Put(number), StorageDurability.Buffered);
        string after = CopyOfOpenFolder("after");
        await using IStorageEngine reopened = await StorageEngines.Sqlite().OpenAsync(after);
        await AssertWholeAsync(reopened, "after the kill");
        Assert.That(
            new FileInfo(after + "/data.db-wal").Length, Is.Zero, "what a process left is written again: a flush of it may have failed");
    }

    [Test]
    public async Task Corruption_in_the_synced_part_of_the_WAL_file_is_reported()
    {
        await using IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(Folder);
        for (int number = 0; number < 4; number++)
            await engine.WriteAsync(Put(number), StorageDurability.Flushed);
        string whole = CopyOfOpenFolder("whole");
        long flushedBytes = new FileInfo(Path.Combine(whole, "data.db-wal")).Length;
        await engine.WriteAsync(Put(4), StorageDurability.Buffered);
        byte[] log = await File.ReadAllBytesAsync(CopyOfOpenFolder("later") + "/data.db-wal");
        Assert.That(log, Has.Length.GreaterThan(flushedBytes));
        for (long at = 0; at < log.Length; at += 379)
        {
            string after = CopyOfOpenFolder($"after-{at}");
            byte[] damaged = [.. log];
            damaged[at] ^= 0x20;
            await File.WriteAllBytesAsync(Path.Combine(after, "data.db-wal"), damaged);
            if (at < flushedBytes)
            {
                Assert.That(
                    (await Assert.ThrowsAsync<CorruptionException>(() => OpenAndCloseAsync(after), $"byte {at}"))!.Path,
                    Does.EndWith("data.db-wal"));
                continue;
            }

            await using IStorageEngine reopened = await StorageEngines.Sqlite().OpenAsync(after);
            Assert.That(await reopened.GetAsync(Key(3)), Is.EqualTo(Value(3)), $"byte {at}");
            Assert.That(await reopened.GetAsync(Key(4)), Is.Null, $"byte {at}: a torn end is dropped");
        }

        File.Delete(Path.Combine(whole, "data.db-wal"));
        await Assert.ThrowsAsync<CorruptionException>(() => OpenAndCloseAsync(whole));
    }

    [Category("Slow")]
    [Test]
    public async Task After_a_kill_at_any_point_the_durability_promise_matches_the_WAL_file()
    {
        await using IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(Folder);
        for (int round = 0; round < 40; round++)
        {
            StorageBatch batch = new();
            batch.Put(Key(round), new byte[300_000]);
            await engine.WriteAsync(batch, round % 3 == 0 ? StorageDurability.Buffered : StorageDurability.Flushed);
            if (round % 10 == 4)
                await engine.CompactAsync();
            if (round % 4 != 0)
                continue;
            string after = CopyOfOpenFolder($"after-{round}");
            for (int life = 0; life < 2; life++)
            {
                await using IStorageEngine reopened = await StorageEngines.Sqlite(new SqliteOptions { VerifyOnOpenBytesMax = 0 }).OpenAsync(after);
                Assert.That(await reopened.GetAsync(Key(round)), Has.Length.EqualTo(300_000));
            }

            Directory.Delete(after, recursive: true);
        }
    }

    [Test]
    public async Task After_a_kill_another_tool_may_read_the_database_before_the_next_open([Values] bool log)
    {
        await using IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(
            new StorageEngineContext { Directory = Folder, WriteAheadLog = log });
        for (int number = 0; number < Count; number++)
            await engine.WriteAsync(Put(number), log ? StorageDurability.Flushed : StorageDurability.Buffered);
        if (!log)
        {
            await engine.FlushAsync();
            await engine.WriteAsync(Put(0), StorageDurability.Buffered);
        }

        string after = CopyOfOpenFolder("after");
        using (SqliteConnection connection = new($"Data Source={after}/data.db;Pooling=False"))
        {
            connection.Open();
            using SqliteCommand count = new("SELECT count(*) FROM kv", connection);
            Assert.That(count.ExecuteScalar(), Is.EqualTo(Count));
        }

        Assert.That(File.Exists(after + "/data.db-wal"), Is.False, "SQLite has taken it into the database");
        await using IStorageEngine reopened = await StorageEngines.Sqlite().OpenAsync(after);
        await AssertWholeAsync(reopened, "after the look");
    }

    [Test]
    public async Task A_full_database_refuses_writes_transiently_and_recovers()
    {
        await using IStorageEngine engine = await StorageEngines.Sqlite(new SqliteOptions { DatabaseBytesMax = 1024 * 1024 }).OpenAsync(Folder);
        int written = 0;
        ShardForgeException? error = null;
        while (error is null)
        {
            StorageBatch batch = new();
            batch.Put(Key(written), new byte[50_000]);
            try
            {
                await engine.WriteAsync(batch, StorageDurability.Buffered);
                written++;
                Assert.That(written, Is.LessThan(100));
            }
            catch (ShardForgeException full)
            {
                error = full;
            }
        }

        Assert.That(error.IsTransient, Is.True, error.Message);
        Assert.That(await engine.GetAsync(Key(written)), Is.Null);
        for (int number = 0; number < written; number++)
            Assert.That(await engine.GetAsync(Key(number)), Has.Length.EqualTo(50_000));
        for (int number = 0; number < 5; number++)
            await engine.DeleteAsync(Key(number));
        await engine.PutAsync(Key(written), new byte[50_000]);
        Assert.That(await engine.GetAsync(Key(written)), Has.Length.EqualTo(50_000));
    }

    [Test]
    public async Task After_a_write_that_did_not_fit_and_a_kill_the_database_opens()
    {
        SqliteOptions options = new() { DatabaseBytesMax = 1024 * 1024, PageCacheBytes = 64 * 1024 };
        await using IStorageEngine engine = await StorageEngines.Sqlite(options).OpenAsync(Folder);
        await engine.WriteAsync(Put(0));
        StorageBatch large = new();
        for (int number = 1; number < 40; number++)
            large.Put(Key(number), new byte[50_000]);
        Assert.That((await Assert.ThrowsAsync<ShardForgeException>(async () => await engine.WriteAsync(large)))!.IsTransient, Is.True);
        for (int number = 1; number < 4; number++)
        {
            await engine.WriteAsync(Put(number));
            await using IStorageEngine reopened = await StorageEngines.Sqlite().OpenAsync(CopyOfOpenFolder($"after-{number}"));
            Assert.That(await reopened.GetAsync(Key(number)), Is.EqualTo(Value(number)));
            Assert.That(Walk(reopened), Is.EqualTo(number + 1));
        }
    }

    [Test]
    public async Task A_write_that_did_not_fit_is_no_conflict()
    {
        await using IStorageEngine engine = await StorageEngines.Sqlite(new SqliteOptions { DatabaseBytesMax = 1024 * 1024 }).OpenAsync(Folder);
        await using IStorageTransaction open = await engine.BeginTransactionAsync();
        Assert.That(
            (await Assert.ThrowsAsync<ShardForgeException>(async () =>
                await engine.PutAsync(Key(0), new byte[2 * 1024 * 1024])))!.IsTransient,
            Is.True);
        await using IStorageTransaction next = await engine.BeginTransactionAsync();
        await next.PutAsync(Key(0), Value(0));
        await next.CommitAsync();
        Assert.That(await engine.GetAsync(Key(0)), Is.EqualTo(Value(0)));
    }

    [Test]
    public async Task After_a_failed_fsync_no_flush_succeeds_and_the_WAL_file_is_left_for_the_next_open()
    {
        FaultyFileSystem files = new(PhysicalFileSystem.Instance, Path.Combine(_root, "lost"), flushInner: false);
        await using (IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(
            new StorageEngineContext { Directory = Folder, FileSystem = files }))
        {
            await engine.WriteAsync(Put(0), StorageDurability.Buffered);
            files.FailWhen(
                static operation => operation.Kind == FileOperationKind.Write
                && operation.Path.EndsWith("data.promise", StringComparison.Ordinal));
            for (int attempt = 0; attempt < 2; attempt++)
                Assert.That(
                    (await Assert.ThrowsAsync<ShardForgeException>(async () =>
                        await engine.FlushAsync(), $"attempt {attempt}"))!.IsTransient,
                    Is.False);
            await Assert.ThrowsAsync<ShardForgeException>(async () => await engine.CompactAsync());
            Assert.That(await engine.GetAsync(Key(0)), Is.EqualTo(Value(0)));
        }

        Assert.That(new FileInfo(DatabasePath + "-wal").Length, Is.GreaterThan(0));
        await using IStorageEngine reopened = await StorageEngines.Sqlite().OpenAsync(Folder);
        Assert.That(await reopened.GetAsync(Key(0)), Is.EqualTo(Value(0)));
    }

    [Test]
    public async Task A_durability_promise_needs_no_space_on_a_full_disk()
    {
        FaultyFileSystem files = new(PhysicalFileSystem.Instance, Path.Combine(_root, "lost"), flushInner: false);
        await using IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(
            new StorageEngineContext { Directory = Folder, FileSystem = files });
        files.BeforeOperation = static operation =>
        {
            if (operation.Kind == FileOperationKind.Write && operation.Offset + operation.Bytes > new FileInfo(operation.Path).Length)
                throw DiskErrors.DiskFull(operation.Path, operation.Bytes, 0);
        };
        for (int number = 0; number < 3; number++)
            await engine.WriteAsync(Put(number));
        Assert.That(await engine.GetAsync(Key(2)), Is.EqualTo(Value(2)));
    }

    [Test]
    public async Task A_reader_over_the_limit_is_refused_and_a_later_one_is_accepted()
    {
        await using IStorageEngine engine = await StorageEngines.Sqlite(new SqliteOptions { ReadersMax = 4 }).OpenAsync(Folder);
        await engine.WriteAsync(Put(1));
        List<IStorageSnapshot> snapshots = [.. Enumerable.Range(0, 4).Select(_ => engine.CreateSnapshot())];
        Assert.Throws<OverloadedException>(() => engine.CreateSnapshot().Dispose());
        snapshots[0].Dispose();
        Assert.That(await engine.GetAsync(Key(1)), Is.EqualTo(Value(1)));
        snapshots.ForEach(static snapshot => snapshot.Dispose());
    }

    [Test]
    public async Task Flushed_data_is_kept_on_a_file_system_that_SQLite_cannot_access()
    {
        InMemoryFileSystem files = new();
        StorageEngineContext context = new() { Directory = "/memory/engine", FileSystem = files, WriteAheadLog = false };
        await using (IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(context))
        {
            for (int number = 0; number < Count; number++)
                await engine.WriteAsync(Put(number), StorageDurability.Buffered);
            await engine.FlushAsync();
            await engine.CheckpointAsync("/memory/copy");
        }

        Assert.That(Directory.Exists("/memory/engine"), Is.False);
        foreach (string directory in new[] { "/memory/engine", "/memory/copy" })
        {
            await using IStorageEngine reopened = await StorageEngines.Sqlite().OpenAsync(context with { Directory = directory });
            await AssertWholeAsync(reopened, directory);
        }
    }

    [Test]
    public async Task Engines_refuse_each_others_directories()
    {
        await FillAsync();
        ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(
            async () => await StorageEngines.InMemory().OpenAsync(Folder));
        Assert.That(error!.Setting, Is.EqualTo("StorageEngine"));
        await OpenAndCloseAsync();
    }

    [Test]
    public async Task An_interrupted_creation_starts_over()
    {
        Directory.CreateDirectory(Folder);
        await File.WriteAllBytesAsync(DatabasePath, [1, 2, 3]);
        await FillAsync();
        await using IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(Folder);
        await AssertWholeAsync(engine, "after the second creation");
    }

    private Task OpenAndCloseAsync() => OpenAndCloseAsync(Folder);

    private static async Task OpenAndCloseAsync(string folder) => await (await StorageEngines.Sqlite().OpenAsync(folder)).DisposeAsync();

    /// <summary>Copies the open engine's files as the operating system sees them, which is what a kill would leave.</summary>
    private string CopyOfOpenFolder(string name)
    {
        string copy = Path.Combine(_root, name);
        Directory.CreateDirectory(copy);
        foreach (string path in Directory.GetFiles(Folder).Where(
            p => !p.EndsWith("LOCK", StringComparison.Ordinal) && !p.EndsWith("-shm", StringComparison.Ordinal)))
            File.Copy(path, Path.Combine(copy, Path.GetFileName(path)));
        return copy;
    }

    private async Task FillAsync()
    {
        await using IStorageEngine engine = await StorageEngines.Sqlite().OpenAsync(Folder);
        StorageBatch batch = new();
        for (int number = 0; number < Count; number++)
            batch.Put(Key(number), Value(number));
        await engine.WriteAsync(batch);
    }

    private static async Task AssertWholeAsync(IStorageEngine engine, string when)
    {
        for (int number = 0; number < Count; number++)
            Assert.That(await engine.GetAsync(Key(number)), Is.EqualTo(Value(number)), $"{when}: key {number}");
        Assert.That(Walk(engine), Is.EqualTo(Count), when);
    }

    private static int Walk(IStorageEngine engine)
    {
        using IStorageIterator iterator = engine.Scan(KeyRange.All);
        int count = 0;
        while (iterator.MoveNext())
            count++;
        return count;
    }

    private static StorageBatch Put(int number)
    {
        StorageBatch batch = new();
        batch.Put(Key(number), Value(number));
        return batch;
    }

    private static byte[] Key(int number) => [(byte)'k', .. BitConverter.GetBytes(number * 0x9E3779B1L)];

    private static byte[] Value(int number) => [.. Key(number), .. new byte[100], (byte)number];
}
