using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests how the engine of a replica frees the space of a deleted range.</summary>
public sealed class DeletedRangePurgeTests
{
    private const int Keys = 400;

    [Test]
    public async Task A_purge_frees_a_range_on_a_full_disk_and_keeps_everything_else([Values] LsmCompactionStyle style)
    {
        FaultyFileSystem files = new();
        StorageEngineContext context = new() { Directory = "/db", FileSystem = files, WriteAheadLog = false };
        IStorageEngineFactory factory = StorageEngines.Lsm(
            new LsmOptions { MemtableBytes = 128 * 1024, TableBytes = 32 * 1024, LevelBaseBytes = 128 * 1024, CompactionStyle = style });
        Dictionary<byte[], byte[]> expected = new(ByteOrder.Instance);
        await using (IStorageEngine engine = await factory.OpenAsync(context))
        {
            Random random = new(1);
            for (int i = 0; i < 3 * Keys; i++)
            {
                // The large values are in range 1, between the small ones of ranges 0 and 2.
                byte[] key = [(byte)(i % 3), (byte)random.Next(2), (byte)random.Next(256)], value = new byte[i % 3 == 1 ? 2_000 : 8];
                random.NextBytes(value);
                StorageBatch put = new();
                put.Put(key, value);
                await engine.WriteAsync(put, StorageDurability.Buffered);
                if (key[0] != 1)
                    expected[key] = value;

                // The rest fits in a memtable. A flush that ended later could take the room that the purge needs for one SSTable.
                if (i == (3 * Keys) - 90)
                    await engine.FlushAsync();
            }

            using (IStorageSnapshot snapshot = engine.CreateSnapshot())
            {
                StorageBatch delete = new();
                delete.DeleteRange([1], [2]);
                await engine.WriteAsync(delete, StorageDurability.Buffered);
                Assert.That(await ((LsmEngine)engine).PurgeDeletedRangesAsync(default), Is.False, "the snapshot sees the range");
                using IStorageIterator seen =
                    engine.Scan(KeyRange.Prefix(new byte[] { 1 }), new StorageScanOptions { Snapshot = snapshot });
                Assert.That(seen.MoveNext());
            }

            files.CapacityBytes -= files.GetFreeBytes("/") - (24 * 1024);
            await SqlCalls.UntilAsync(async () =>
            {
                try
                {
                    return !await ((LsmEngine)engine).PurgeDeletedRangesAsync(default);
                }
                catch (OverloadedException)
                {
                    return false;
                }
            }, "no range tombstone is left");
            await TestData.UntilAsync(() => engine.GetStatistics().DiskBytes < 64 * 1024, "the files are small");
            AssertContent(engine, expected);
        }

        await using IStorageEngine again = await factory.OpenAsync(context);
        AssertContent(again, expected);
    }

    [Test]
    public async Task A_replica_whose_memtables_cannot_be_flushed_still_takes_the_delete_of_a_range()
    {
        FaultyFileSystem files = new();
        using StorageResources resources = new() { DiskMarginBytes = 256 * 1024, NeedsSpace = static () => true };
        await using IStorageEngine engine = await StorageEngines.Lsm(new LsmOptions { MemtableBytes = 16 * 1024 })
            .OpenAsync(new StorageEngineContext { Directory = "/db", FileSystem = files, WriteAheadLog = false, Resources = resources });
        files.CapacityBytes -= files.GetFreeBytes("/");
        for (int i = 0; i < 200; i++)
        {
            StorageBatch put = new();
            put.Put([1, (byte)i], new byte[2_000]);
            await engine.WriteAsync(put, StorageDurability.Buffered);
        }

        StorageBatch delete = new();
        delete.DeleteRange([1], [2]);
        await engine.WriteAsync(delete, StorageDurability.Buffered);

        AssertContent(engine, []);
    }

    private static void AssertContent(IStorageEngine engine, Dictionary<byte[], byte[]> expected)
    {
        int count = 0;
        using IStorageIterator entries = engine.Scan(KeyRange.All);
        for (; entries.MoveNext(); count++)
            Assert.That(entries.Value.ToArray(), Is.EqualTo(expected.GetValueOrDefault(entries.Key.ToArray())));
        Assert.That(count, Is.EqualTo(expected.Count));
    }
}
