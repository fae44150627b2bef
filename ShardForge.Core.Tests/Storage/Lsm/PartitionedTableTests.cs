using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Node;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Table;
using ShardForge.Testing;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>SSTables of format 3: what they read, what they keep in memory, and who writes them. Only even keys exist.</summary>
internal sealed class PartitionedTableTests
{
    private const int Keys = 20_000, ValueBytes = 200;

    private static readonly string s_directory = Path.GetFullPath("/tables");

    private FaultyFileSystem _files = null!;
    private long _bytesRead;

    [SetUp]
    public void CreateFiles() => _files = new FaultyFileSystem
    {
        BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.Read && operation.Path.EndsWith(".sst", StringComparison.Ordinal))
                Interlocked.Add(ref _bytesRead, operation.Bytes);
        },
    };

    [Test]
    public async Task The_first_read_of_an_SSTable_reads_only_parts_of_its_index_and_filter()
    {
        await (await FillAsync(resources: null, new LsmOptions { BlockBytes = 512 })).DisposeAsync();
        await using IStorageEngine engine = await OpenAsync();
        Assert.That(BytesReadBy(() => Assert.That(Has(engine, 2 * 777))), Is.LessThan(engine.GetStatistics().DiskBytes / 200));
    }

    [Test]
    public async Task Indexes_and_filters_stay_within_the_cache([Values(0, 40_000, 300_000)] int cacheBytes)
    {
        using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = cacheBytes });
        await using IStorageEngine engine = await FillAsync(resources, new LsmOptions { BlockBytes = 256, BloomBitsPerKey = 32 });
        Parallel.For(0, 4_000, i => Assert.That(Has(engine, i * 7_919 % (2 * Keys)), Is.EqualTo(i % 2 == 0)));

        // The whole index has more than a megabyte. Even the smallest cache has 128 KiB for partitions and pages.
        Assert.That(resources.Lsm.Cache.UsedBytes, Is.LessThan(Math.Max(cacheBytes, 140_000)));
    }

    [Test]
    public async Task Closing_an_SSTable_frees_its_partitions_and_their_blocks()
    {
        using StorageResources resources = new(new StorageResourceOptions { BlockCacheBytes = 8 << 20 });
        await using (IStorageEngine engine = await FillAsync(resources))
            Assert.That(Enumerable.Range(0, 1_000).Count(i => Has(engine, 37 * i)), Is.EqualTo(500));
        Assert.That(() => resources.Lsm.Cache.UsedBytes, Is.Zero.After(30_000, 5));
    }

    [Test]
    public async Task Lookups_of_absent_keys_load_the_filter_and_then_read_no_blocks()
    {
        await using IStorageEngine engine = await FillAsync(resources: null);
        Assert.That(Enumerable.Range(0, 200).Count(i => Has(engine, 100 * i)), Is.EqualTo(200));
        long blocks = engine.GetStatistics().BlockCacheHits + engine.GetStatistics().BlockCacheMisses;
        Assert.That(Enumerable.Range(0, 1_000).Count(i => Has(engine, (40 * i) + 1)), Is.Zero);
        Assert.That(engine.GetStatistics().BlockCacheHits + engine.GetStatistics().BlockCacheMisses - blocks, Is.LessThan(50));
    }

    [Test]
    public async Task A_scan_for_timestamps_reads_only_their_blocks_also_after_a_compaction([Values] bool compacts)
    {
        await using IStorageEngine engine = await FillAsync(resources: null);
        int[] changed = [.. Enumerable.Range(0, 10).Select(static i => 3_998 * i)];
        StorageBatch batch = new();
        Array.ForEach(changed, number => batch.Put(Key(number, timestamp: 20), "new"u8));
        await engine.WriteAsync(batch, StorageDurability.Buffered);
        await (compacts ? engine.CompactAsync() : engine.FlushAsync());
        Assert.That(BytesReadBy(() => Assert.That(Find(engine, KeyRange.All, 11, 20), Is.EqualTo(changed))),
            Is.LessThan(engine.GetStatistics().DiskBytes / 40));
        Assert.That(BytesReadBy(() => Assert.That(Find(engine, KeyRange.All, 21, 99), Is.Empty)), Is.Zero);
        Assert.That(BytesReadBy(() => Assert.That(Find(engine, KeyRange.All, 11, 19), Is.Empty)), Is.Zero, "between old and new");
    }

    [Test]
    public async Task A_scan_for_timestamps_finds_what_an_ordinary_scan_finds()
    {
        int seed = Environment.TickCount;
        TestContext.Out.WriteLine($"seed {seed}");
        Random random = new(seed);
        await using IStorageEngine engine = await OpenAsync(TinyLsm.Options with { TableBytes = 4096 });
        List<byte[]> written = [];
        for (ulong now = 1; now <= 60; now++)
        {
            StorageBatch batch = new();
            for (int i = 0, near = random.Next(500); i < 20; i++)
            {
                written.Add(Key(near + random.Next(40), now));
                batch.Put(written[^1], new byte[random.Next(40)]);
                if (random.Next(4) == 0)
                    batch.Delete(written[random.Next(written.Count)]);
            }

            if (random.Next(10) == 0 && random.Next(500) is var erased)
                batch.DeleteRange(Key(erased, ulong.MaxValue), Key(erased + 10, ulong.MaxValue));
            await engine.WriteAsync(batch, StorageDurability.Buffered);
            (int start, ulong oldest) = (random.Next(300), (ulong)random.Next((int)now));
            KeyRange range = KeyRange.Between(Key(start, 0), Key(start + 1 + random.Next(400), 0));
            ulong newest = oldest + (ulong)random.Next(5);
            Assert.That(Find(engine, range, oldest, newest), Is.EqualTo(Find(engine, range, oldest, newest, skips: false)));
        }
    }

    [Test]
    public async Task A_replica_writes_the_new_format_only_once_its_node_allows_it()
    {
        bool isAllowed = false;
        await using IStorageEngine engine = await OpenAsync(new LsmOptions { UpgradeFormat = true }, mayPartition: () => isAllowed);
        Assert.That(await FlushAndListFormatsAsync(engine), Is.EqualTo(new[] { 2 }));
        isAllowed = true;
        Assert.That(await FlushAndListFormatsAsync(engine), Is.EqualTo(new[] { 2, 3 }));
        Assert.That(EngineMarker.FindVersion(_files, s_directory), Is.EqualTo(1));
    }

    [Test]
    public async Task A_standalone_engine_keeps_the_format_of_an_older_directory_until_it_is_told_to_upgrade()
    {
        await (await OpenAsync(mayPartition: static () => false)).DisposeAsync();
        await using (IStorageEngine engine = await OpenAsync())
        {
            Assert.That(await FlushAndListFormatsAsync(engine), Is.EqualTo(new[] { 2 }));
            await engine.CheckpointAsync(Path.GetFullPath("/copy"));
            Assert.That(EngineMarker.FindVersion(_files, Path.GetFullPath("/copy")), Is.EqualTo(1));
        }

        await (await OpenAsync(new LsmOptions { UpgradeFormat = true })).DisposeAsync();
        await using IStorageEngine upgraded = await OpenAsync();
        Assert.That(await FlushAndListFormatsAsync(upgraded), Is.EqualTo(new[] { 2, 3 }));
        Assert.That(EngineMarker.FindVersion(_files, s_directory), Is.EqualTo(2));
    }

    [TestCase(0, false)]
    [TestCase(1, false)]
    [TestCase(0, true)]
    public async Task A_compaction_does_not_read_an_SSTable_that_is_deleted_for_every_reader(int keysLeft, bool hasSnapshot)
    {
        await using IStorageEngine engine = await FillAsync(resources: null);
        (long size, long before) = (engine.GetStatistics().DiskBytes, Interlocked.Read(ref _bytesRead));
        using IStorageSnapshot? snapshot = hasSnapshot ? engine.CreateSnapshot() : null;
        StorageBatch batch = new();
        batch.DeleteRange(Key(0, ulong.MaxValue), keysLeft == 0 ? Key(2 * Keys, ulong.MaxValue) : Key(2 * (Keys - 1), timestamp: 10));
        batch.Put(Key(7, timestamp: 20), "newer"u8);
        await engine.WriteAsync(batch, StorageDurability.Buffered);
        await engine.CompactAsync();

        Assert.That(Interlocked.Read(ref _bytesRead) - before, keysLeft > 0 || hasSnapshot ? Is.AtLeast(size / 2) : Is.AtMost(size / 20));
        Assert.That(Find(engine, KeyRange.All, 0, 99).Count, Is.EqualTo(1 + keysLeft));
        Assert.That(engine.TryGet(Key(2 * 777, timestamp: 10), new ArrayBufferWriter<byte>(), snapshot), Is.EqualTo(hasSnapshot));
    }

    private static byte[] Key(int number, ulong timestamp)
    {
        byte[] key = new byte[sizeof(int) + sizeof(ulong)];
        BinaryPrimitives.WriteInt32BigEndian(key, number);
        BinaryPrimitives.WriteUInt64BigEndian(key.AsSpan(sizeof(int)), ~timestamp);
        return key;
    }

    private static bool Has(IStorageEngine engine, int number) =>
        engine.TryGetVersion(Key(number, ulong.MaxValue), sizeof(ulong), new byte[sizeof(ulong)], new ArrayBufferWriter<byte>());

    private static List<int> Find(IStorageEngine engine, KeyRange range, ulong oldest, ulong newest, bool skips = true)
    {
        TimestampWindow window = new(oldest, newest);
        using IStorageIterator entries = engine.Scan(range, new StorageScanOptions { Timestamps = skips ? window : null });
        List<int> found = [];
        while (entries.MoveNext())
        {
            if (window.Contains(TimestampBounds.Of(entries.Key, sizeof(ulong)).Newest))
                found.Add(BinaryPrimitives.ReadInt32BigEndian(entries.Key));
        }

        return found;
    }

    private long BytesReadBy(Action read)
    {
        long before = Interlocked.Read(ref _bytesRead);
        read();
        return Interlocked.Read(ref _bytesRead) - before;
    }

    private async Task<int[]> FlushAndListFormatsAsync(IStorageEngine engine)
    {
        await engine.PutAsync(Key(1, 1), "value"u8.ToArray());
        await engine.FlushAsync();
        return ListFormats(s_directory);
    }

    private int[] ListFormats(string directory) => [.. _files.ListFiles(directory)
        .Where(static path => path.EndsWith(".sst", StringComparison.Ordinal)).Order(StringComparer.Ordinal).Select(path =>
        {
            try
            {
                using IFile file = _files.Open(path, FileOpenMode.Read);
                return TableFormat.ReadFooter(file, file.Length).IsPartitioned ? 3 : 2;
            }
            catch (Exception error) when (error is FileNotFoundException or CorruptionException)
            {
                // A background job is writing or deleting the file.
                return 0;
            }
        })];

    private ValueTask<IStorageEngine> OpenAsync(
        LsmOptions? options = null, StorageResources? resources = null, Func<bool>? mayPartition = null) =>
        StorageEngines.Lsm(options).OpenAsync(new StorageEngineContext
        {
            Directory = s_directory,
            FileSystem = _files,
            Resources = resources,
            WriteAheadLog = false,
            VersionSuffixBytes = sizeof(ulong),
            MayPartitionTables = mayPartition,
        });

    private async Task<IStorageEngine> FillAsync(StorageResources? resources, LsmOptions? options = null)
    {
        IStorageEngine engine = await OpenAsync(options, resources);
        StorageBatch batch = new();
        Random random = new(1);
        byte[] value = new byte[ValueBytes];
        for (int i = 0; i < Keys; i++)
        {
            random.NextBytes(value);
            batch.Put(Key(2 * i, timestamp: 10), value);
        }

        await engine.WriteAsync(batch, StorageDurability.Buffered);
        await engine.FlushAsync();
        return engine;
    }
}
