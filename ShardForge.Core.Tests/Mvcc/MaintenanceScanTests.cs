using System.Buffers.Binary;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Tests.Mvcc;

internal sealed class MaintenanceScanTests
{
    private const int KeyCount = 2_000;

    [Test]
    public async Task Walks_over_deleted_keys_leave_the_block_cache_empty()
    {
        DirectoryInfo directory = Directory.CreateTempSubdirectory("shardforge-maintenance-");
        try
        {
            await using IStorageEngine engine = await StorageEngines.Lsm().OpenAsync(directory.FullName);
            VersionHeader header = new() { IsDeleted = true };
            byte[] tombstone = new byte[header.Bytes];
            header.Write(tombstone);
            StorageBatch batch = new();
            for (int i = 0; i < KeyCount; i++)
                batch.Put(EngineKey(i), tombstone);
            await engine.WriteAsync(batch, StorageDurability.Buffered);
            await engine.FlushAsync();

            int count = 0;
            using (SpaceCursor cursor = new(engine, KeySpace.Version))
            {
                while (cursor.MoveNext())
                    count++;
            }

            VacancySurvey.Walk(engine, EngineKey(0)[..^MvccKey.SuffixBytes], end: null, new(2), KeyCount - 1, out bool isCut);
            Assert.That((count, isCut, engine.GetStatistics().BlockCacheBytes), Is.EqualTo((KeyCount, true, 0L)));
        }
        finally
        {
            directory.Delete(recursive: true);
        }
    }

    private static byte[] EngineKey(int number)
    {
        byte[] user = new byte[sizeof(int)], key = new byte[MvccKey.BytesMax(sizeof(int))];
        BinaryPrimitives.WriteInt32BigEndian(user, number);
        return key[..MvccKey.WriteVersion(key, user, new Timestamp(1))];
    }
}
