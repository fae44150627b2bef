using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Storage;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>In format 2, the memory of Bloom filters follows the lookups, and not the size of the data. Only even keys exist.</summary>
internal sealed class FilterCacheTests
{
    private const int Tables = 12, KeysPerTable = 17_000, FilterBytes = KeysPerTable * 4;

    private DirectoryInfo _directory = null!;
    private StorageResources _resources = null!;
    private IStorageEngine _engine = null!;

    private long BlockReads => _resources.CacheReads.Hits + _resources.CacheReads.Misses;

    [SetUp]
    public async Task LoadAsync()
    {
        _directory = Directory.CreateTempSubdirectory("shardforge-filters-");
        _resources = new(new StorageResourceOptions { BlockCacheBytes = 2 * 1024 * 1024 });
        LsmOptions options = new() { BloomBitsPerKey = 32, LevelZeroTables = 16 };
        _engine = await StorageEngines.Lsm(options).OpenAsync(new StorageEngineContext
        {
            Directory = _directory.FullName,
            Resources = _resources,
            WriteAheadLog = false,
            MayPartitionTables = static () => false,
            ScannedPrefix = new byte[] { 1 },
        });
        for (int table = 0; table < Tables; table++)
        {
            StorageBatch batch = new();
            for (int i = 0; i < KeysPerTable; i++)
                batch.Put(Key(table, 2 * i), "value"u8);
            await _engine.WriteAsync(batch, StorageDurability.Buffered);
            await _engine.FlushAsync();
        }
    }

    [TearDown]
    public async Task CloseAsync()
    {
        await _engine.DisposeAsync();
        _resources.Dispose();
        _directory.Delete(recursive: true);
    }

    [Test]
    public void Lookups_that_move_through_the_keys_leave_no_filters_behind_and_a_busy_table_keeps_its_own()
    {
        CountReadsOfAbsentKeys(table: 0, count: 100);
        for (int table = 1; table < Tables; table++)
        {
            for (int i = 0; i < 3; i++)
            {
                CountReadsOfAbsentKeys(table, count: 1);
                Assert.That(CountReadsOfAbsentKeys(table: 0, count: 1), Is.Zero);
            }

            Assert.That(CountReadsOfAbsentKeys(table, count: 100), Is.Zero, "the filter is loaded after a few lookups");
            Assert.That(_resources.Lsm.Cache.Filters.LargeBytes, Is.LessThan(4 * FilterBytes));
        }

        Assert.That(CountReadsOfAbsentKeys(table: 1, count: 100), Is.InRange(1, 5), "a dropped filter comes back");
    }

    [Category("Slow")]
    [Test]
    public Task Lookups_are_right_while_other_threads_load_and_drop_filters() => Task.WhenAll(Enumerable.Range(0, 4).Select(thread =>
        Task.Run(() =>
        {
            for (int i = 0; i < 10_000; i++)
            {
                int number = i * 7919 % (2 * KeysPerTable);
                Assert.That(Has(((i / 20) + (3 * thread)) % Tables, number), Is.EqualTo(number % 2 == 0));
            }
        })));

    [Test]
    public void Keys_that_are_read_in_order_have_larger_blocks() => Assert.That(CountBlocks(table: 1), Is.LessThan(CountBlocks(2) / 2));

    private long CountBlocks(byte table)
    {
        long before = BlockReads;
        using IStorageIterator entries = _engine.Scan(KeyRange.Prefix(new[] { table }));
        int count = 0;
        while (entries.MoveNext())
            count++;
        Assert.That(count, Is.EqualTo(KeysPerTable));
        return BlockReads - before;
    }

    private long CountReadsOfAbsentKeys(int table, int count)
    {
        long before = BlockReads;
        Assert.That(Enumerable.Range(0, count).Where(i => Has(table, (200 * i) + 1)), Is.Empty);
        return BlockReads - before;
    }

    private bool Has(int table, int number) => _engine.TryGet(Key(table, number), new ArrayBufferWriter<byte>());

    private static byte[] Key(int table, int number)
    {
        byte[] key = [(byte)table, 0, 0, 0, 0];
        BinaryPrimitives.WriteInt32BigEndian(key.AsSpan(1), number);
        return key;
    }
}
