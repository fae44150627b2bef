using System.Buffers;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>
/// Tests how compactions run: in parallel with flushes and with each other, with progress reports, and with cancellation.
/// </summary>
internal sealed class LsmCompactionTests
{
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(60);

    // The rate is so slow that a compaction is still running when the test makes its assertions.
    private const long SlowBytesPerSecond = 2000;

    [Test]
    [Category("Slow")]
    public async Task A_compaction_of_tiny_entries_ends_an_SSTable_at_a_number_of_keys()
    {
        using StorageResources resources = new(new StorageResourceOptions());
        await using IStorageEngine engine = await OpenAsync(resources, new LsmOptions());
        StorageBatch batch = new();
        for (int first = 0; first < 2_200; first++)
        {
            batch.Clear();
            for (int last = 0; last < 1_000; last++)
                batch.Put([.. Key(last), .. Key(first)], []);
            await engine.WriteAsync(batch, StorageDurability.Buffered);
        }

        await engine.CompactAsync();
        Assert.That(engine.GetStatistics().Levels.Sum(static level => level.Files), Is.GreaterThan(1));
    }

    [Test]
    public async Task Postponed_compactions_wait_until_level_zero_is_halfway_to_slowing_down_writes()
    {
        using StorageResources resources = new(new StorageResourceOptions());
        await using IStorageEngine engine = await OpenAsync(resources, TinyLsm.Options);
        ((LsmEngine)engine).PostponeCompactions(TimeSpan.FromHours(1));
        ((LsmEngine)engine).PostponeCompactions(TimeSpan.FromTicks(1));
        for (int flushes = 1; flushes <= 7; flushes++)
        {
            Assert.That(engine.GetStatistics().Levels.Skip(1).Sum(static level => level.Files), Is.Zero);
            await FillScatteredAsync(engine, flushes * 100, 10);
            await engine.FlushAsync();
        }

        await WaitUntilAsync(() => engine.GetStatistics().Levels.Skip(1).Any(static level => level.Files > 0));
    }

    [Test]
    public async Task Reads_start_a_postponed_compaction_without_another_flush()
    {
        using StorageResources resources = new(new StorageResourceOptions());
        await using IStorageEngine engine = await OpenAsync(resources, TinyLsm.Options);
        for (int flushes = 1; flushes <= 4; flushes++)
        {
            ((LsmEngine)engine).PostponeCompactions(TimeSpan.FromMilliseconds(500));
            await FillScatteredAsync(engine, flushes * 100, 10);
            await engine.FlushAsync();
        }

        ArrayBufferWriter<byte> value = new();
        await WaitUntilAsync(() =>
        {
            value.Clear();
            for (int i = 0; i < 1_000; i++)
                engine.TryGetVersion(Key(1), suffixBytes: 1, new byte[1], value);
            return engine.GetStatistics().Levels.Skip(1).Any(static level => level.Files > 0);
        });
    }

    [Test]
    public async Task A_flush_does_not_wait_behind_a_compaction_on_the_only_thread()
    {
        using StorageResources resources = new(
            new StorageResourceOptions { BackgroundJobs = 1, CompactionBytesPerSecond = SlowBytesPerSecond });
        await using IStorageEngine engine = await OpenAsync(resources, TinyLsm.Options);
        await FillScatteredAsync(engine, 0, 300);
        await WaitUntilAsync(() => engine.GetStatistics().CompactionsRunning == 1);
        for (int round = 1; round < 4; round++)
        {
            await FillScatteredAsync(engine, round * 1000, 20);
            await engine.FlushAsync().AsTask().WaitAsync(s_patience);
        }

        Assert.That(engine.GetStatistics().CompactionsRunning, Is.EqualTo(1), "the first one is still running");
    }

    [Test]
    public async Task Compactions_are_not_throttled_while_level_zero_is_backlogged_or_one_was_requested([Values] bool isAsked)
    {
        using StorageResources resources = new(new StorageResourceOptions { CompactionBytesPerSecond = SlowBytesPerSecond });
        LsmOptions neverLong = TinyLsm.Options with { LevelZeroTables = 100, LevelZeroSlowdownTables = 200, LevelZeroStopTables = 300 };
        Task asked = Task.CompletedTask;
        await using (IStorageEngine engine = await OpenAsync(resources, isAsked ? neverLong : TinyLsm.Options))
        {
            await FillScatteredAsync(engine, 0, 20);
            await engine.FlushAsync();
            Assert.That(resources.Lsm.CompactionThrottle.IsAnyBehind, Is.False);

            await FillScatteredAsync(engine, 1000, 300);
            asked = isAsked ? engine.CompactAsync().AsTask() : asked;
            for (int round = 2; !isAsked && engine.GetStatistics().Levels[0].Files < 2 * TinyLsm.Options.LevelZeroTables; round++)
            {
                await FillScatteredAsync(engine, round * 1000, 20);
                await engine.FlushAsync();
            }

            await WaitUntilAsync(() => resources.Lsm.CompactionThrottle.IsAnyBehind);
        }

        await asked.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Assert.That(resources.Lsm.CompactionThrottle.IsAnyBehind, Is.False, "an engine that is closed is not behind");
    }

    [Test]
    public async Task Compactions_that_do_not_conflict_run_in_parallel([Values] LsmCompactionStyle style)
    {
        using StorageResources resources = new(new StorageResourceOptions { BackgroundJobs = 4, CompactionBytesPerSecond = 200_000 });
        await using IStorageEngine engine = await OpenAsync(resources, TinyLsm.Options with { CompactionStyle = style });
        using CancellationTokenSource deadline = new(s_patience);
        for (int round = 0; engine.GetStatistics() is { CompactionsRunning: < 2 } now;)
        {
            deadline.Token.ThrowIfCancellationRequested();
            if (now.Levels[0].Files < 6)
                await FillScatteredAsync(engine, round++ * 100, 100);
            await Task.Yield();
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_range_compaction_reports_progress_and_rewrites_every_SSTable()
    {
        using StorageResources resources = new();
        await using ILsmEngine engine = (ILsmEngine)await OpenAsync(resources, TinyLsm.Options);
        for (int round = 0; round < 3; round++)
            await FillAsync(engine, 0, 1000);
        await engine.CompactAsync();
        Reports reports = new();
        await engine.CompactAsync(KeyRange.All, reports);
        Assert.That(reports.All, Has.Count.GreaterThan(2));
        Assert.That(reports.All.Select(report => report.BytesDone), Is.Ordered.Ascending);
        Assert.That(reports.All[^1].BytesDone, Is.EqualTo(reports.All[^1].BytesTotal).And.GreaterThan(50_000));
        Assert.That(reports.All.SkipLast(1).All(report => report.BytesTotal >= report.BytesDone));
        StorageStatistics after = engine.GetStatistics();
        Assert.That(after.Levels.Sum(level => level.Entries), Is.EqualTo(1000));
        Assert.That(after.SpaceAmplification, Is.InRange(1, 2));
        Assert.That(after.WriteAmplification, Is.GreaterThan(1));
        Assert.That(after.CompactionBytesRead, Is.GreaterThan(reports.All[^1].BytesDone));
    }

    [Test]
    public async Task A_requested_range_compaction_is_not_preceded_by_a_redundant_automatic_one()
    {
        using StorageResources resources = new();
        for (int round = 0; round < 100; round++)
        {
            await using IStorageEngine engine = await OpenAsync(resources, new());
            await FillAsync(engine, 0, 100);
            await engine.FlushAsync();
            await FillAsync(engine, 0, 100);

            // The initial flush also qualifies level 0 for an early compaction, which would rewrite all data a second time.
            await engine.CompactAsync();
            Assert.That(
                engine.GetStatistics(),
                Has.Property(nameof(StorageStatistics.Compactions)).EqualTo(1).And.Property(nameof(StorageStatistics.Flushes)).EqualTo(2),
                $"round {round}");
        }
    }

    [Test]
    public async Task A_cancelled_compaction_stops_and_the_engine_continues()
    {
        using StorageResources resources = new(
            new StorageResourceOptions { BackgroundJobs = 2, CompactionBytesPerSecond = SlowBytesPerSecond });
        await using IStorageEngine engine = await OpenAsync(resources, TinyLsm.Options);
        await FillScatteredAsync(engine, 0, 300);
        using CancellationTokenSource stop = new();
        Task compaction = engine.CompactAsync(KeyRange.All, stop.Token).AsTask();
        await WaitUntilAsync(() => engine.GetStatistics().CompactionsRunning > 0);
        await stop.CancelAsync();
        await Assert.CatchAsync<OperationCanceledException>(async () => await compaction.WaitAsync(s_patience));
        await FillAsync(engine, 3000, 50);
        Assert.That(await engine.GetAsync(Key(3020)), Is.Not.Null);
    }

    [Test]
    public async Task An_exception_from_a_progress_callback_fails_the_task_and_not_the_engine()
    {
        using StorageResources resources = new();
        await using ILsmEngine engine = (ILsmEngine)await OpenAsync(resources, TinyLsm.Options);
        await FillAsync(engine, 0, 300);
        await Assert.ThrowsAsync<NotSupportedException>(async () => await engine.CompactAsync(KeyRange.All, new Reports { Throws = true }));
        await engine.CompactAsync();
        await FillAsync(engine, 0, 300);
    }

    [Test]
    public async Task Sequential_keys_are_moved_down_a_level_without_being_rewritten([Values] LsmCompactionStyle style)
    {
        using StorageResources resources = new();
        await using IStorageEngine engine = await OpenAsync(
            resources, TinyLsm.Options with { CompactionStyle = style, TableBytes = 4096, LevelZeroTables = 4, LevelBaseBytes = 1 << 20 });
        await FillAsync(engine, 0, 3000);
        await engine.FlushAsync();
        await WaitUntilAsync(() => engine.GetStatistics() is { CompactionsRunning: 0 } now && now.Levels[0].Files < 4);
        StorageStatistics after = engine.GetStatistics();
        Assert.That(after.TableMoves, Is.GreaterThan(3));
        Assert.That(after.CompactionBytesWritten, Is.Zero);
    }

    // The proportions of 1 GiB of data with flushes of 1 MiB, which one of forty busy shards gets. The node's log adds one more.
    [Category("Slow")]
    [Test]
    public async Task Random_updates_with_small_flushes_are_written_a_few_times()
    {
        const int Keys = 40_000, KeysPerFlush = 40, Seed = 98;
        using StorageResources resources = new();
        await using IStorageEngine engine = await OpenAsync(
            resources, new() { LevelBaseBytes = 1 << 20, TableBytes = 256 << 10, Compression = LsmCompression.None });
        await FillAsync(engine, 0, Keys);
        await engine.CompactAsync();
        StorageStatistics before = engine.GetStatistics();
        Random random = new(Seed);
        long runs = 0;
        for (int flush = 0; flush < Keys / KeysPerFlush; flush++)
        {
            await FillAsync(engine, Enumerable.Range(0, KeysPerFlush).Select(_ => random.Next(Keys)));
            await engine.FlushAsync();
            await WaitUntilAsync(() => engine.GetStatistics() is { CompactionsRunning: 0, CompactionDebtBytes: 0 });
            runs += engine.GetStatistics().Levels.Count(static level => level is { Level: > 0, Files: > 0 });
        }

        StorageStatistics after = engine.GetStatistics();
        long written = after.Levels.Sum(static level => level.BytesWritten) - before.Levels.Sum(static level => level.BytesWritten);
        double amplification = (double)written / (after.Levels[0].BytesWritten - before.Levels[0].BytesWritten);
        TestContext.Out.WriteLine($"Seed {Seed}: written {amplification:0.0} times, {runs * KeysPerFlush / (double)Keys:0.0} levels in use");
        Assert.That(amplification, Is.LessThan(10));
    }

    [Category("Slow")]
    [Test]
    public async Task A_level_0_write_stall_never_lasts_forever([Values] LsmCompactionStyle style)
    {
        using StorageResources resources = new();
        LsmOptions options = TinyLsm.Options with { CompactionStyle = style, LevelZeroTables = 10, LevelZeroSlowdownTables = 11, LevelZeroStopTables = 12 };
        await using IStorageEngine engine = await OpenAsync(resources, options);
        for (int round = 0; round < 3; round++)
            await FillScatteredAsync(engine, round, 2000);
    }

    [TestCase(nameof(LsmOptions.CompactionStyle))]
    [TestCase(nameof(LsmOptions.LevelZeroTables))]
    [TestCase(nameof(LsmOptions.UniversalSizeRatioPercent))]
    [TestCase(nameof(LsmOptions.UniversalSpaceAmplificationPercent))]
    public void An_invalid_compaction_style_option_is_rejected_by_name(string name)
    {
        LsmOptions options = name switch
        {
            nameof(LsmOptions.CompactionStyle) => new() { CompactionStyle = (LsmCompactionStyle)9 },
            nameof(LsmOptions.LevelZeroTables) => new() { CompactionStyle = LsmCompactionStyle.Tiered, LevelZeroTables = 1 },
            nameof(LsmOptions.UniversalSizeRatioPercent) => new() { UniversalSizeRatioPercent = -1 },
            _ => new() { UniversalSpaceAmplificationPercent = 0 },
        };
        Assert.That(Assert.Throws<ConfigurationException>(() => StorageEngines.Lsm(options))!.Setting, Is.EqualTo($"LsmOptions.{name}"));
    }

    private static ValueTask<IStorageEngine> OpenAsync(StorageResources resources, LsmOptions options) => StorageEngines.Lsm(options)
        .OpenAsync(new StorageEngineContext { Directory = "/db", FileSystem = new InMemoryFileSystem(), Resources = resources, WriteAheadLog = false });

    private static byte[] Key(int number) => [(byte)(number >> 8), (byte)number];

    private static Task FillAsync(IStorageEngine engine, int first, int count) => FillAsync(engine, Enumerable.Range(first, count));

    /// <summary>Writes keys scattered over a range, so that every SSTable overlaps every other.</summary>
    private static Task FillScatteredAsync(IStorageEngine engine, int first, int count) =>
        FillAsync(engine, Enumerable.Range(first, count).Select(number => number * 787 % 2000));

    private static async Task FillAsync(IStorageEngine engine, IEnumerable<int> numbers)
    {
        StorageBatch batch = new();
        byte[] value = new byte[100];
        foreach (int number in numbers)
        {
            batch.Clear();
            new Random(number).NextBytes(value);
            batch.Put(Key(number), value);
            await engine.WriteAsync(batch, StorageDurability.Buffered).AsTask().WaitAsync(s_patience);
        }
    }

    private static async Task WaitUntilAsync(Func<bool> condition)
    {
        using CancellationTokenSource deadline = new(s_patience);
        while (!condition())
        {
            deadline.Token.ThrowIfCancellationRequested();
            await Task.Yield();
        }
    }

    /// <summary>Collects progress reports synchronously.</summary>
    private sealed class Reports : IProgress<StorageCompactionProgress>
    {
        public List<StorageCompactionProgress> All { get; } = [];

        public bool Throws { get; init; }

        public void Report(StorageCompactionProgress value)
        {
            if (Throws)
                throw new NotSupportedException("This one does not want to know.");
            lock (All)
                All.Add(value);
        }
    }
}
