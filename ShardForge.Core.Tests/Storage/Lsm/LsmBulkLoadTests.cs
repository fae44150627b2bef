using System.Buffers;
using System.Buffers.Binary;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Testing;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Keys that are written in order reach their level without being rewritten, whatever else is written beside them.</summary>
[Parallelizable(ParallelScope.Children)]
internal sealed class LsmBulkLoadTests
{
    private const byte State = 1, Rows = 2, Index = 3;
    private const int SuffixBytes = 8;

    private static readonly LsmOptions s_options = TinyLsm.Options with { MemtableBytes = 8192, TableBytes = 16 * 1024 };

    [TestCase(0, 1.4)]
    [TestCase(2, 1.8)]
    public async Task Rows_that_arrive_in_order_beside_a_random_index_are_written_about_once(int disorder, double writesMax)
    {
        const int RowsAtOnce = 4, BatchCount = 2_000;
        LsmOptions options = new() { MemtableBytes = 256 * 1024, TableBytes = 1024 * 1024, LevelBaseBytes = 2 * 1024 * 1024 };
        await using IStorageEngine engine = await OpenAsync(new FaultyFileSystem(), options, resources: null);
        Random random = new(1);
        int[] order = [.. Enumerable.Range(0, BatchCount).OrderBy(number => number + (random.NextDouble() * (1 + disorder)))];
        byte[] value = new byte[1_000];
        foreach (int number in order)
        {
            StorageBatch batch = new();
            for (int row = 0; row < RowsAtOnce; row++)
            {
                random.NextBytes(value);
                batch.Put(Key(Rows, (number * RowsAtOnce) + row, version: 1), value);
                batch.Put(Key(Index, random.Next(), version: 1), []);
            }

            batch.Put(Key(State, 0, version: 0), value.AsSpan(0, 8));
            await engine.WriteAsync(batch, StorageDurability.Buffered);
        }

        await engine.FlushAsync();
        await UntilCompactedAsync(engine);
        StorageStatistics statistics = engine.GetStatistics();
        Assert.That(statistics.Levels.Skip(1).Sum(static level => level.Bytes), Is.GreaterThan(statistics.UserBytesWritten * 0.8));
        Assert.That(statistics.WriteAmplification, Is.LessThan(writesMax));
        Assert.That(Read(engine, snapshot: null).Count(static entry => entry.StartsWith("02", StringComparison.Ordinal)),
            Is.EqualTo(RowsAtOnce * BatchCount));
    }

    [Category("Slow")]
    [TestCase(256, 1.15)]
    [TestCase(1_024, 1.8)]
    public async Task Rows_in_order_are_rewritten_at_most_once_in_an_engine_of_more_than_a_thousand_flushes(int tableKiB, double writesMax)
    {
        const int FlushCount = 1_300, RowsPerFlush = 40;
        LsmOptions options = new() { TableBytes = tableKiB * 1024, LevelBaseBytes = 1024 * 1024, MemtableBytes = 128 * 1024 };
        await using IStorageEngine engine = await OpenAsync(new InMemoryFileSystem(), options, resources: null);
        Random random = new(1);
        byte[] value = new byte[1_000];
        for (int flush = 0; flush < FlushCount; flush++)
        {
            StorageBatch batch = new();
            for (int row = 0; row < RowsPerFlush; row++)
            {
                random.NextBytes(value);
                batch.Put(Key(Rows, (flush * RowsPerFlush) + row, version: 1), value);
            }

            batch.Put(Key(State, 0, version: 0), value.AsSpan(0, 8));
            await engine.WriteAsync(batch, StorageDurability.Buffered);
            await engine.FlushAsync();
            await UntilCompactedAsync(engine);
        }

        StorageStatistics statistics = engine.GetStatistics();
        Assert.That(statistics.WriteAmplification, Is.LessThan(writesMax));
        Assert.That(statistics.Levels.Sum(static level => level.Files), Is.LessThan(tableKiB == 256 ? 2 * FlushCount : FlushCount / 2));
        Assert.That(Read(engine, snapshot: null), Has.Count.EqualTo((FlushCount * RowsPerFlush) + 1));
    }

    [Test]
    public async Task Appends_among_overwrites_deletes_and_snapshots_agree_with_a_model([Range(1, 6)] int seed)
    {
        FaultyFileSystem files = new();
        Load load = new(seed);
        await using (IStorageEngine engine = await OpenAsync(files, s_options, resources: null))
        {
            for (int round = 0; round < 6; round++)
            {
                using IStorageSnapshot? snapshot = round % 2 == 0 ? null : engine.CreateSnapshot();
                string[] before = load.Entries;
                for (int step = 0; step < 40; step++)
                    await engine.WriteAsync(load.Next(), StorageDurability.Buffered);
                await UntilCompactedAsync(engine);
                Assert.That(Read(engine, snapshot), Is.EqualTo(snapshot is null ? load.Entries : before), $"seed {seed}");
            }

            await engine.FlushAsync();
        }

        await using IStorageEngine reopened = await OpenAsync(files, s_options, resources: null);
        Assert.That(Read(reopened, snapshot: null), Is.EqualTo(load.Entries), $"seed {seed}");
    }

    [Category("Slow")]
    [Test]
    public async Task A_fault_at_any_point_of_a_load_leaves_a_prefix_with_all_flushed_writes([Values] FileFault fault)
    {
        using StorageResources resources = new(new StorageResourceOptions { BackgroundJobs = 1, BlockCacheBytes = 1 << 20 });
        for (int at = 1; ; at++)
        {
            FaultyFileSystem files = new();
            files.FailAt(at, fault);
            List<string[]> allowed = await LoadAsync(files, resources);
            bool hasStruck = files.OperationCount >= at;
            files.PowerCut(at);
            files.FailNothing();
            await using IStorageEngine engine = await OpenAsync(files, s_options, resources);
            List<string> found = Read(engine, snapshot: null);
            Assert.That(allowed.Exists(found.SequenceEqual), $"{fault} at {at}");
            if (!hasStruck)
                return;
        }
    }

    [Test]
    public async Task Short_lived_keys_are_not_rewritten_by_the_compactions_of_other_keys()
    {
        await using IStorageEngine engine = await OpenAsync(new FaultyFileSystem(), new LsmOptions(), resources: null, shortLived: Rows);
        Random random = new(1);
        byte[] value = new byte[1_000];
        for (int flush = 1; flush <= 13; flush++)
        {
            // Five flushes stage, four publish, and the rest come after the end.
            StorageBatch batch = new();
            for (int i = 0; i < (flush <= 5 ? 200 : 20); i++)
            {
                random.NextBytes(value);
                batch.Put(Key(flush <= 5 ? Rows : Index, random.Next(), flush), value);
            }

            if (flush is > 5 and <= 9)
                batch.DeleteRange(Key(Rows, 0, version: -1), Key(Rows, flush < 9 ? flush : int.MaxValue, version: -1));
            batch.Put(Key(State, 0, version: 0), []);
            await engine.WriteAsync(batch, StorageDurability.Buffered);
            await engine.FlushAsync();
            await UntilCompactedAsync(engine);
        }

        StorageStatistics statistics = engine.GetStatistics();
        Assert.That(statistics.Levels.Sum(static level => level.Bytes), Is.InRange(160_000, 200_000), "only the others are left");
        Assert.That(statistics.CompactionBytesWritten, Is.LessThan(400_000), "the short-lived keys have a million bytes");
    }

    [Test]
    public async Task Short_lived_keys_with_range_deletes_agree_with_a_model([Range(1, 3)] int seed)
    {
        Load load = new(seed);
        await using IStorageEngine engine = await OpenAsync(new FaultyFileSystem(), s_options, resources: null, shortLived: Rows);
        Random random = new(seed);
        for (int step = 1; step <= 150; step++)
        {
            await engine.WriteAsync(random.Next(2) == 0 ? load.Next() : load.NextEntries(), StorageDurability.Buffered);
            if (random.Next(3) > 0)
                continue;
            await engine.FlushAsync();
            await UntilCompactedAsync(engine);
            Assert.That(Read(engine, snapshot: null).SequenceEqual(load.Entries), $"seed {seed}, step {step}");
        }
    }

    /// <returns>The states from the last flush on.</returns>
    private static async Task<List<string[]>> LoadAsync(FaultyFileSystem files, StorageResources resources)
    {
        Load load = new(seed: 1);
        List<string[]> allowed = [[]];
        try
        {
            await using IStorageEngine engine = await OpenAsync(files, s_options, resources);
            for (int step = 1; step <= 40; step++)
            {
                StorageBatch batch = load.Next();
                allowed.Add(load.Entries);
                await engine.WriteAsync(batch, StorageDurability.Buffered);
                if (step % 5 != 0)
                    continue;
                await engine.FlushAsync();
                allowed = [allowed[^1]];
            }

            Assert.That(engine.GetStatistics() is var now && now.Levels.Sum(static level => level.Files) > now.Flushes, "no file was kept");
        }
        catch (Exception error) when (error is IOException or ShardForgeException or UnauthorizedAccessException)
        {
            // The fault has ended the load.
        }

        return allowed;
    }

    private static ValueTask<IStorageEngine> OpenAsync(
        IFileSystem files, LsmOptions options, StorageResources? resources, byte? shortLived = null) =>
        StorageEngines.Lsm(options).OpenAsync(new StorageEngineContext
        {
            Directory = "/db",
            FileSystem = files,
            Resources = resources,
            WriteAheadLog = false,
            VersionSuffixBytes = SuffixBytes,
            ScannedPrefix = shortLived is { } space ? new[] { space } : Array.Empty<byte>(),
        });

    private static async Task UntilCompactedAsync(IStorageEngine engine)
    {
        using CancellationTokenSource deadline = new(TimeSpan.FromSeconds(60));
        while (engine.GetStatistics() is not { CompactionsRunning: 0, CompactionDebtBytes: 0 })
            await Task.Delay(1, deadline.Token);
    }

    private static byte[] Key(byte space, int number, long version)
    {
        byte[] key = new byte[1 + sizeof(int) + SuffixBytes];
        key[0] = space;
        BinaryPrimitives.WriteInt32BigEndian(key.AsSpan(1), number);
        BinaryPrimitives.WriteInt64BigEndian(key.AsSpan(1 + sizeof(int)), ~version);
        return key;
    }

    private static string Show(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        $"{Convert.ToHexString(key)}={Convert.ToHexString(value[..Math.Min(value.Length, 4)])}";

    // Also checks that a point read finds the newest version of each key, which it would miss if an older one lay above it (R26).
    private static List<string> Read(IStorageEngine engine, IStorageSnapshot? snapshot)
    {
        List<string> entries = [];
        byte[] group = [], suffix = new byte[SuffixBytes];
        using IStorageIterator iterator = engine.Scan(KeyRange.All, new StorageScanOptions { Snapshot = snapshot });
        while (iterator.MoveNext())
        {
            entries.Add(Show(iterator.Key, iterator.Value));
            if (iterator.Key[..^SuffixBytes].SequenceEqual(group))
                continue;
            group = iterator.Key[..^SuffixBytes].ToArray();
            ArrayBufferWriter<byte> value = new();
            engine.TryGetVersion([.. group, .. new byte[SuffixBytes]], SuffixBytes, suffix, value, snapshot);
            if (Show([.. group, .. suffix], value.WrittenSpan) != entries[^1])
                Assert.Fail($"A point read misses {entries[^1]}.");
        }

        return entries;
    }

    /// <summary>Batches that append rows, and now and then change or delete earlier ones.</summary>
    private sealed class Load(int seed)
    {
        private readonly Random _random = new(seed);
        private readonly SortedDictionary<byte[], string> _model = new(ByteOrder.Instance);
        private int _rowCount, _version;

        public string[] Entries => [.. _model.Values];

        public StorageBatch Next()
        {
            StorageBatch batch = new();
            _version++;
            for (int row = 0; row < 8; row++)
                Put(batch, Key(Rows, _rowCount++, _version), bytes: 100);
            Put(batch, Key(Index, _random.Next(50), _version), bytes: 4);
            Put(batch, Key(State, 0, version: 0), bytes: 4);
            int earlier = _random.Next(_rowCount);
            switch (_random.Next(20))
            {
                case 0:
                    Put(batch, Key(Rows, earlier, _version), bytes: 100);
                    break;
                case 1:
                    byte[] key = _model.Keys.ElementAt(_random.Next(_model.Count));
                    batch.Delete(key);
                    _model.Remove(key);
                    break;
                case 2:
                    KeyRange range = KeyRange.Between(Key(Rows, earlier, version: -1), Key(Rows, earlier + _random.Next(1, 90), -1));
                    batch.DeleteRange(range.Start.Span, range.End.Span);
                    _model.Keys.Where(each => range.Contains(each)).ToList().ForEach(each => _model.Remove(each));
                    break;
            }

            return batch;
        }

        public StorageBatch NextEntries()
        {
            StorageBatch batch = new();
            _version++;
            for (int entry = 0; entry < 8; entry++)
                Put(batch, Key(Index, _random.Next(50), _version), bytes: 150);
            Put(batch, Key(State, 0, version: 0), bytes: 4);
            return batch;
        }

        private void Put(StorageBatch batch, byte[] key, int bytes)
        {
            byte[] value = new byte[bytes];
            _random.NextBytes(value);
            batch.Put(key, value);
            _model[key] = Show(key, value);
        }
    }
}
