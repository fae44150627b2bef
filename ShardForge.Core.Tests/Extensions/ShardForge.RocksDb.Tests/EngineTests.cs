using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using System.Runtime.Versioning;
using Microsoft.Extensions.Logging;
using ShardForge.RocksDb;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.RocksDbEngine;

/// <summary>Tests what the conformance suite does not: native lifetimes, failures of the disk, and shared memory.</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class EngineTests : IDisposable
{
    private static readonly TimeSpan s_limit = TimeSpan.FromMinutes(2);
    private static readonly IStorageEngineFactory s_small =
        RocksDbEngines.RocksDb(new RocksDbOptions { MemtableBytes = 64 * 1024, BlockBytes = 256 });

    private readonly TempFolder _folder = new();

    private string Database => Path.Combine(_folder, "rocksdb");

    public void Dispose() => _folder.Dispose();

    [Test]
    public async Task Version_reads_find_every_version_and_Bloom_filters_spare_absent_keys_their_blocks([Values] bool isPartitioned)
    {
        // With the smallest cache, the database soon has to stop pinning its filters, and partitions them.
        const int Keys = 3_000;
        using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = isPartitioned ? 0 : 16 * 1024 * 1024 });
        await using IStorageEngine engine = await s_small.OpenAsync(
            new StorageEngineContext { Directory = _folder, Resources = resources, VersionSuffixBytes = 8, WriteAheadLog = false });
        if (isPartitioned)
        {
            await FillAsync(engine, 100_000, 10_000);
            await engine.CompactAsync();
            await UntilAsync(() => Partitions(Database), s_limit, "the options to change");
        }

        for (int version = 10; version <= 30; version += 10)
        {
            StorageBatch batch = new();
            for (int key = 0; key < Keys; key += 2)
                batch.Put(Versioned(key, version), [(byte)version]);
            await engine.WriteAsync(batch);
            await (version == 20 ? engine.CompactAsync() : engine.FlushAsync());
        }

        for (int key = 0; key < Keys; key += 2)
            Assert.That((Read(key, 5), Read(key, 15), Read(key, 20), Read(key, 99)), Is.EqualTo((0, 10, 20, 30)), $"key {key}");

        // A read below a key's oldest version passes the filter of every sorted run, and so costs what any read would without filters.
        // An absent key costs only the filters' own blocks, and none if they are pinned.
        long unfiltered = CountBlocks(firstKey: 0, version: 5), absent = CountBlocks(firstKey: 1, version: 99);
        Assert.That(absent, Is.LessThan(isPartitioned ? unfiltered * 3 / 4 : Keys / 2));

        long CountBlocks(int firstKey, int version)
        {
            StorageStatistics before = engine.GetStatistics();
            for (int key = firstKey; key < Keys; key += 2)
                Assert.That(Read(key, version), Is.Zero);
            StorageStatistics after = engine.GetStatistics();
            return after.BlockCacheHits + after.BlockCacheMisses - before.BlockCacheHits - before.BlockCacheMisses;
        }

        int Read(int key, int version)
        {
            ArrayBufferWriter<byte> value = new();
            return engine.TryGetVersion(Versioned(key, version), 8, new byte[8], value) ? value.WrittenSpan[0] : 0;
        }

        static byte[] Versioned(int key, int version)
        {
            byte[] versioned = [.. Key(key), .. new byte[8]];
            BinaryPrimitives.WriteInt64BigEndian(versioned.AsSpan(^8), ~version);
            return versioned;
        }
    }

    [Test]
    public async Task Disposal_races_with_iterators_snapshots_compactions_and_checkpoints()
    {
        for (int round = 0; round < 12; round++)
        {
            using StorageResources resources = new();
            IStorageEngine engine = await s_small.OpenAsync(new StorageEngineContext
            { Directory = Path.Combine(_folder, "engine"), Resources = resources, VersionSuffixBytes = 2, WriteAheadLog = round % 2 == 0 });
            await FillAsync(engine, 0, 500);
            IStorageSnapshot shared = engine.CreateSnapshot();
            IStorageIterator moving = engine.Scan(KeyRange.From(Key(1)), new StorageScanOptions { Snapshot = shared });
            IStorageIterator resting = engine.Scan(KeyRange.All);
            Assert.That(resting.MoveNext());
            int calls = 0;
            Task[] callers =
            [
                Repeat(() => _ = moving.MoveNext() || moving.SeekFirst()),
                Repeat(() => engine.TryGetVersion(Key(7), 2, new byte[2], new ArrayBufferWriter<byte>(), shared)),
                Repeat(() =>
                {
                    using IStorageSnapshot snapshot = engine.CreateSnapshot();
                    using IStorageIterator iterator = engine.Scan(KeyRange.All, new StorageScanOptions { Snapshot = snapshot });
                    iterator.SeekLast();
                }),
                Repeat(() => FillAsync(engine, 0, 100).GetAwaiter().GetResult()),
                Repeat(() => engine.CompactAsync().AsTask().GetAwaiter().GetResult()),
                Repeat(() => engine.CheckpointAsync(Path.Combine(_folder, $"{Guid.NewGuid()}")).AsTask().GetAwaiter().GetResult()),
                Repeat(() => engine.GetStatistics()),
                Repeat(() => engine.Scrub(static _ => { })),
            ];
            int goal = round * 300;
            await UntilAsync(() => Volatile.Read(ref calls) >= goal, s_limit, "calls");

            // The order of these is wrong on purpose.
            resources.Dispose();
            Task disposals = Task.WhenAll(Task.Run(shared.Dispose), Task.Run(moving.Dispose));
            ReadAcrossDisposal(resting, engine);
            await disposals;

            foreach (Task caller in callers)
                Assert.That(() => caller.WaitAsync(s_limit), Throws.InstanceOf<ObjectDisposedException>(), $"round {round}");
            resting.Dispose();

            Task Repeat(Action call) => Task.Factory.StartNew(() =>
            {
                for (; ; Interlocked.Increment(ref calls))
                    call();
            }, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        }

        static void ReadAcrossDisposal(IStorageIterator iterator, IStorageEngine engine)
        {
            ReadOnlySpan<byte> value = iterator.Value;
            engine.DisposeAsync().AsTask().GetAwaiter().GetResult();
            Assert.That(value.ToArray(), Is.EqualTo(Value(0)), "a span that was taken before the disposal");
        }
    }

    [Test]
    public async Task A_cancelled_compaction_leaves_later_ones_working()
    {
        await using IStorageEngine engine = await s_small.OpenAsync(_folder);
        await FillAsync(engine, 0, 2_000);
        using CancellationTokenSource cancel = new();
        Task cancelled = engine.CompactAsync(default, cancel.Token).AsTask();
        await cancel.CancelAsync();
        await cancelled.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        StorageBatch clear = new();
        clear.DeleteRange(Key(0), Key(2_000));
        await engine.WriteAsync(clear);

        await engine.CompactAsync();

        Assert.That(engine.GetStatistics().Levels.Sum(static level => level.Files), Is.Zero);
    }

    [Test]
    [Platform("Linux")]
    public async Task A_full_disk_refuses_writes_for_now_even_if_the_logger_throws([Values] bool hasLog)
    {
        using ThrowingLog log = new();
        await using (IStorageEngine engine = await s_small.OpenAsync(
            new StorageEngineContext { Directory = _folder, WriteAheadLog = hasLog, LoggerFactory = log }))
        {
            // RocksDB opens each new SSTable by the next free number, and every write to /dev/full fails with ENOSPC. RocksDB deletes these
            // links when it cleans up, so they are renewed until a write is refused.
            int written = 0;
            OverloadedException? refusal = null;
            while (refusal is null)
            {
                Assert.That(written, Is.LessThan(100_000), "no write was refused");
                LinkToFullDevice();
                try
                {
                    await FillAsync(engine, written, 100);
                    written += 100;
                }
                catch (OverloadedException error)
                {
                    refusal = error;
                }
            }

            Assert.That((refusal.Reason, refusal.IsTransient), Is.EqualTo((OverloadReason.DiskFull, true)));
            Assert.That(await engine.GetAsync(Key(written - 1)), Is.EqualTo(Value(written - 1)));
            Assert.That(await engine.GetAsync(Key(written)), Is.Null, "the refused write");
            await UntilAsync(() => log.Calls > 0, s_limit, "the warning");

            foreach (FileInfo file in new DirectoryInfo(Database).GetFiles().Where(static file => file.LinkTarget is not null))
                file.Delete();
            await UntilAsync(() => TryWrite(engine, written), s_limit, "writes to resume");
            Assert.That(Count(engine), Is.EqualTo(written + 1));
        }

        Assert.That((await StorageEngines.VerifyAsync(_folder)).Damage, Is.Empty);

        static bool TryWrite(IStorageEngine engine, int key)
        {
            try
            {
                FillAsync(engine, key, 1).GetAwaiter().GetResult();
                engine.FlushAsync().AsTask().GetAwaiter().GetResult();
                return true;
            }
            catch (OverloadedException)
            {
                return false;
            }
        }
    }

    [Test]
    public async Task A_flipped_byte_is_found_by_verification_reads_and_compactions()
    {
        await using (IStorageEngine engine = await RocksDbEngines.RocksDb().OpenAsync(_folder))
        {
            for (int table = 0; table < 2; table++)
            {
                await FillAsync(engine, 0, 1_000);
                await engine.CompactAsync(KeyRange.Between(Key(0), Key(0)));
            }

            Assert.That(
                () => StorageEngines.VerifyAsync(_folder), Throws.InstanceOf<ConfigurationException>().With.Message.Contain("in use"));
        }

        StorageVerification intact = await StorageEngines.VerifyAsync(_folder);
        Assert.That(intact is { IsIntact: true, Files: > 3, Bytes: > 200_000 }, $"{intact}");
        string[] tables = Directory.GetFiles(Database, "*.sst");
        Assert.That(tables, Has.Length.EqualTo(2));
        Array.ForEach(tables, static table => Flip(table, 50_000));

        string before = Describe(_folder);
        IReadOnlyList<StorageDamage> damage = (await StorageEngines.VerifyAsync(_folder)).Damage;
        Assert.That(damage.Select(static found => found.Path), Is.EquivalentTo(tables));
        Assert.That(damage.Max(static found => found.Offset), Is.InRange(45_000, 50_000));
        Assert.That(
            () => StorageEngines.RepairAsync(_folder, Path.Combine(_folder, "copy")),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain("cannot be salvaged"));
        Assert.That(Describe(_folder), Is.EqualTo(before));

        await using IStorageEngine corrupt = await RocksDbEngines.RocksDb().OpenAsync(_folder);
        Assert.That(tables, Does.Contain(Assert.Throws<CorruptionException>(() => Count(corrupt))!.Path));
        Assert.Throws<CorruptionException>(() =>
        {
            for (int key = 0; key < 1_000; key++)
                corrupt.TryGet(Key(key), new ArrayBufferWriter<byte>());
        });
        Assert.That(async () => await corrupt.CompactAsync(), Throws.Exception.With.InnerException.InstanceOf<CorruptionException>());
        Assert.That(() => FillAsync(corrupt, 0, 1), Throws.InstanceOf<ShardForgeException>().With.Property("IsTransient").False);
        Assert.That(await corrupt.GetAsync(Key(0)), Is.EqualTo(Value(0)), "reads of intact data continue");
    }

    [Test]
    public async Task A_scrub_finds_a_corrupt_or_lost_file_that_no_read_needs(
        [Values("*.sst", "MANIFEST-*", "CURRENT", "ENGINE")] string pattern, [Values] bool isLost)
    {
        await using IStorageEngine engine = await RocksDbEngines.RocksDb().OpenAsync(_folder);
        await FillAsync(engine, 0, 1_000);
        await engine.CompactAsync(KeyRange.Between(Key(0), Key(0)));
        long bytes = 0;
        engine.Scrub(step => bytes += step);
        Assert.That(bytes, Is.GreaterThan(100_000));
        string file = Directory.GetFiles(_folder, pattern, SearchOption.AllDirectories).Single();

        if (isLost)
            File.Delete(file);
        else
            Flip(file, new FileInfo(file).Length - 3);

        Assert.That(Count(engine), Is.EqualTo(1_000));
        Assert.That(Assert.Throws<CorruptionException>(() => engine.Scrub(static _ => { }))!.Path, Is.EqualTo(file));
    }

    [Test]
    public async Task A_scrub_passes_over_files_that_are_replaced_meanwhile([Values] bool hasDirectory)
    {
        // The manifest has the first and last key of each SSTable, so long keys give it records that span several blocks.
        await using IStorageEngine engine = await s_small.OpenAsync(hasDirectory ? (string)_folder : null);
        for (int table = 0; table < 3; table++)
        {
            for (byte key = 0; key < 2; key++)
                await engine.PutAsync(Enumerable.Repeat(key, 8_000).ToArray(), Value(table));
            await engine.CompactAsync(KeyRange.Between(Key(0), Key(0)));
        }

        int steps = 0;
        engine.Scrub(_ =>
        {
            if (steps++ == 0)
                engine.CompactAsync().AsTask().GetAwaiter().GetResult();
        });

        Assert.That(steps, Is.GreaterThan(2));
        Assert.Throws<ObjectDisposedException>(() => engine.Scrub(_ => engine.DisposeAsync().AsTask().GetAwaiter().GetResult()));
    }

    [Test]
    [NonParallelizable]
    public async Task A_stalled_write_resumes_after_a_flush_and_is_refused_after_a_minute([Values] bool isRefused)
    {
        // While RocksDB's flush thread is held in the callback, the memtables fill up.
        using ManualResetEventSlim mayFlush = new();
        using StorageResources resources = new() { JobEnded = _ => mayFlush.Wait(s_limit) };
        StoppedTime time = new();
        await using IStorageEngine engine = await s_small.OpenAsync(
            new StorageEngineContext { Directory = _folder, Resources = resources, WriteAheadLog = false, TimeProvider = time });
        int written = 0;
        Task write;
        try
        {
            while ((write = FillAsync(engine, written, 100)).IsCompletedSuccessfully)
                Assert.That(written += 100, Is.LessThan(100_000), "no write has stalled");
            while (isRefused && write.Status != TaskStatus.Faulted)
            {
                // An early stall can end by itself, before the first flush has reached the callback.
                if (write.IsCompletedSuccessfully)
                    write = FillAsync(engine, written += 100, 100);
                Assert.That(written, Is.LessThan(100_000), "no write was refused");
                time.Advance(TimeSpan.FromSeconds(61));
                await Task.WhenAny(write, Task.Delay(10));
            }
        }
        finally
        {
            mayFlush.Set();
        }

        if (isRefused)
        {
            OverloadedException refusal = (await Assert.ThrowsAsync<OverloadedException>(() => write))!;
            Assert.That((refusal.Reason, Count(engine)), Is.EqualTo((OverloadReason.StorageEngine, written)));
            write = FillAsync(engine, written, 100);
        }

        await write.WaitAsync(s_limit);
        Assert.That(Count(engine), Is.EqualTo(written + 100));
    }

    [Test]
    public async Task A_lost_file_is_corruption_and_never_an_empty_engine([Values("*.sst", "MANIFEST-*", "CURRENT", "ENGINE")] string lost)
    {
        await using (IStorageEngine engine = await s_small.OpenAsync(_folder))
            await FillAsync(engine, 0, 10);
        string file = Directory.GetFiles(_folder, lost, SearchOption.AllDirectories).Single();
        File.Delete(file);

        Assert.That((await Assert.ThrowsAsync<CorruptionException>(async () => await s_small.OpenAsync(_folder)))!.Path, Is.EqualTo(file));
        if (lost != "ENGINE")
            Assert.That((await StorageEngines.VerifyAsync(_folder)).Damage.Single().Path, Is.EqualTo(file));
    }

    [Test]
    public async Task The_directory_of_another_engine_is_refused_by_name_and_unchanged([Values] bool isRocksDb)
    {
        (IStorageEngineFactory right, IStorageEngineFactory wrong) =
            isRocksDb ? (s_small, StorageEngines.Lsm()) : (StorageEngines.Lsm(), s_small);
        await using (IStorageEngine engine = await right.OpenAsync(_folder))
            await FillAsync(engine, 0, 10);
        string before = Describe(_folder);

        Assert.That(
            async () => await wrong.OpenAsync(_folder),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain($"written by the engine '{right.Name}'"));
        Assert.That(Describe(_folder), Is.EqualTo(before));
    }

    [Test]
    [Platform(Exclude = "Win")]
    [UnsupportedOSPlatform("windows")]
    public async Task Files_and_checkpoints_are_private()
    {
        await using (IStorageEngine engine = await s_small.OpenAsync(Path.Combine(_folder, "engine")))
        {
            await FillAsync(engine, 0, 5_000);
            await engine.CheckpointAsync(Path.Combine(_folder, "copy"));
        }

        const UnixFileMode Owner = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;
        Assert.That(
            Directory.GetFileSystemEntries(_folder, "*", SearchOption.AllDirectories)
                .Where(static path => (File.GetUnixFileMode(path) & ~Owner) != UnixFileMode.None),
            Is.Empty);
    }

    [Test]
    public async Task Engines_share_one_budget_and_a_busy_one_takes_memory_from_idle_ones()
    {
        // The indexes and filters of the data would fill the cache if they were all pinned.
        const long Budget = 4 * 1024 * 1024, Cache = 512 * 1024;
        using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = Cache, WriteBufferBytes = Budget });
        List<IStorageEngine> engines = [];
        try
        {
            for (int number = 0; number < 6; number++)
            {
                engines.Add(await RocksDbEngines.RocksDb().OpenAsync(new StorageEngineContext
                { Directory = Path.Combine(_folder, $"{number}"), Resources = resources, WriteAheadLog = false }));
            }

            // Five engines fill most of the budget and fall idle. The sixth writes ten times the budget.
            foreach (IStorageEngine idle in engines[1..])
                await FillAsync(idle, 0, 4_000);
            for (int first = 0; first < 400_000; first += 500)
            {
                await FillAsync(engines[0], first, 500);
                if (first % 10_000 == 0)
                    Assert.That(engines.Sum(static engine => engine.GetStatistics().MemtableBytes), Is.LessThan(Budget * 5 / 4));
            }

            // An open iterator keeps flushed memtables in memory. Writers must not wait for it.
            List<IStorageIterator> open = [];
            for (int step = 0; step < 12; step++)
            {
                open.Add(engines[0].Scan(KeyRange.All));
                await FillAsync(engines[0], step * 4_000, 4_000).WaitAsync(s_limit);
            }

            open.ForEach(static iterator => iterator.Dispose());
            await UntilAsync(() => Partitions(Path.Combine(_folder, "0", "rocksdb")), s_limit, "the options to change");
            await engines[0].CompactAsync();
            Assert.That(Count(engines[0]), Is.EqualTo(400_000));
            StorageStatistics busy = engines[0].GetStatistics();
            Assert.That(busy.BlockCacheBytes, Is.InRange(1, Cache * 3 / 2));
            Assert.That(busy.Flushes, Is.InRange(10, 200), "flushes of at least 256 KiB on average");
        }
        finally
        {
            foreach (IStorageEngine engine in engines)
                await engine.DisposeAsync();
        }
    }

    [Test]
    public async Task The_size_of_a_large_range_is_estimated_from_a_sample()
    {
        await using IStorageEngine engine = await RocksDbEngines.RocksDb().OpenAsync(_folder);
        await FillAsync(engine, 0, 60_000);
        await engine.CompactAsync();

        RangeEstimate estimate = ((IRangeEstimator)engine).Estimate(KeyRange.Between(Key(5_000), Key(55_000)));

        Assert.That(estimate.Entries, Is.EqualTo(50_000).Within(10).Percent);
        Assert.That(estimate.EntriesRead, Is.LessThan(15_000));
    }

    [Test]
    public void An_option_out_of_range_is_refused_by_name() => Assert.That(
        () => RocksDbEngines.RocksDb(new RocksDbOptions { MemtableBytes = 1 }),
        Throws.InstanceOf<ConfigurationException>().With.Property("Setting").EqualTo("RocksDbOptions.MemtableBytes"));

    /// <summary>Lists the files below a directory with their sizes and times.</summary>
    internal static string Describe(string directory) => string.Join('\n', new DirectoryInfo(directory)
        .GetFiles("*", SearchOption.AllDirectories).Select(static file => $"{file.FullName} {file.Length} {file.LastWriteTimeUtc:O}")
        .Order(StringComparer.Ordinal));

    internal static void Flip(string path, long offset)
    {
        using FileStream file = new(path, FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);
        file.Position = offset;
        int old = file.ReadByte();
        file.Position = offset;
        file.WriteByte((byte)~old);
    }

    private static byte[] Key(int number) => Bytes(number.ToString("D8", CultureInfo.InvariantCulture));

    /// <summary>Returns 104 bytes that do not compress.</summary>
    private static byte[] Value(int number)
    {
        byte[] value = new byte[104];
        ulong state = (ulong)number;
        for (int at = 0; at < value.Length; at += sizeof(ulong))
            BitConverter.TryWriteBytes(value.AsSpan(at), state = (state * 6364136223846793005) + 1442695040888963407);
        return value;
    }

    private static async Task FillAsync(IStorageEngine engine, int first, int count)
    {
        foreach (int[] keys in Enumerable.Range(first, count).Chunk(100))
        {
            StorageBatch batch = new();
            foreach (int key in keys)
                batch.Put(Key(key), Value(key));
            await engine.WriteAsync(batch, StorageDurability.Buffered);
        }
    }

    /// <summary>Whether a database has begun to partition its filters. RocksDB may delete an older file of options meanwhile.</summary>
    private static bool Partitions(string database)
    {
        try
        {
            return Directory.GetFiles(database, "OPTIONS-*").Any(static file =>
                Path.GetExtension(file).Length == 0 && File.ReadAllText(file).Contains("partition_filters=true", StringComparison.Ordinal));
        }
        catch (FileNotFoundException)
        {
            return false;
        }
    }

    private static int Count(IStorageEngine engine)
    {
        using IStorageIterator iterator = engine.Scan(KeyRange.All);
        int count = 0;
        while (iterator.MoveNext())
            count++;
        return count;
    }

    private void LinkToFullDevice()
    {
        int newest = Directory.GetFiles(Database).Where(static path => new FileInfo(path).LinkTarget is null)
            .Max(static path => int.TryParse(Path.GetFileNameWithoutExtension(path), out int number) ? number : 0);
        for (int number = newest + 1; number < newest + 40; number++)
        {
            try
            {
                File.CreateSymbolicLink(Path.Combine(Database, $"{number:D6}.sst"), "/dev/full");
            }
            catch (IOException)
            {
                // The link is there already.
            }
        }
    }

    private sealed class StoppedTime : TimeProvider
    {
        private long _ticks;

        public override long TimestampFrequency => TimeSpan.TicksPerSecond;

        public void Advance(TimeSpan time) => Interlocked.Add(ref _ticks, time.Ticks);

        public override long GetTimestamp() => Interlocked.Read(ref _ticks);
    }

    private sealed class ThrowingLog : ILoggerFactory, ILogger
    {
        private int _calls;

        public int Calls => Volatile.Read(ref _calls);

        public ILogger CreateLogger(string categoryName) => this;

        public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            Interlocked.Increment(ref _calls);
            throw new InvalidOperationException("The application's logger is broken.");
        }

        public void Dispose()
        {
        }
    }
}
