using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Tests.Mvcc;

/// <summary>
/// Compares long scans of the LSM engine, which reads ahead, with those of the in-memory engine, which steps one entry at a time.
/// </summary>
internal sealed class VersionReadAheadTests
{
    private const int KeyCount = 600, TimestampMax = 12;

    private DirectoryInfo _folder = null!;

    [SetUp]
    public void CreateFolder() => _folder = Directory.CreateTempSubdirectory("shardforge-ahead-");

    [TearDown]
    public void DeleteFolder() => _folder.Delete(recursive: true);

    [Category("Slow")]
    [Test]
    public async Task A_scan_returns_the_same_rows_however_versions_are_laid_out_in_blocks_and_SSTables([Range(1, 24)] int seed)
    {
        Random random = new(seed);
        await using IStorageEngine tables = await OpenAsync(StorageEngines.Lsm(
            new LsmOptions { BlockBytes = 1_024 << random.Next(6), RestartInterval = 1 + random.Next(16), LevelZeroTables = 16 }));
        await using IStorageEngine model = await OpenAsync(StorageEngines.InMemory(), isOnDisk: false);
        byte[][] keys = CreateKeys(random);
        List<(IStorageSnapshot? OfTables, IStorageSnapshot? OfModel)> snapshots = [default];

        // A scan of changes makes point reads, which rely on a key's versions being written in order. Other scans do not.
        bool isInOrder = seed % 2 == 0;
        for (int round = 0; round < 6; round++)
        {
            (int oldest, int newest) = !isInOrder ? (1, TimestampMax - 1) : round == 0 ? (1, 6) : (5 + round, 6 + round);
            StorageBatch batch = CreateBatch(random, keys, count: round == 0 ? 3 * KeyCount : 4 << random.Next(7), oldest, newest);
            if (round == 4 && seed % 4 == 0)
                batch.DeleteRange(EngineKey(keys[200], 1), EngineKey(keys[230], 1));
            await tables.WriteAsync(batch, StorageDurability.Buffered);
            await model.WriteAsync(batch, StorageDurability.Buffered);

            // A snapshot keeps replaced and deleted entries in the same SSTable as their successors.
            snapshots.Add((tables.CreateSnapshot(), model.CreateSnapshot()));
            if (random.Next(3) > 0)
                await tables.FlushAsync();
            foreach ((IStorageSnapshot? ofTables, IStorageSnapshot? ofModel) in snapshots)
            {
                KeyRange range = KeyRange.Between(keys[random.Next(100)], keys[^random.Next(1, 100)]);
                Timestamp readAt = new((ulong)random.Next(1, TimestampMax + 2));
                Timestamp? after = isInOrder && random.Next(2) == 0 ? new(readAt.Value / 2) : null;
                using MvccCursor ahead = new(tables, range, readAt, reverse: false, ofTables, after: after);
                using MvccCursor steps = new(model, range, readAt, reverse: false, ofModel, after: after);
                using MvccCursor back = new(tables, range, readAt, reverse: true, ofTables, after: after);
                string expected = string.Concat(Show(steps));
                Assert.That(string.Concat(Show(ahead)), Is.EqualTo(expected), $"round {round}");
                Assert.That(string.Concat(Show(back).Reverse()), Is.EqualTo(expected), $"round {round}, in reverse");
            }
        }

        snapshots.SelectMany(static pair => new[] { pair.OfTables, pair.OfModel }).ToList().ForEach(static each => each?.Dispose());
    }

    [Test]
    public async Task A_vacant_range_is_skipped_from_the_middle_of_a_read_ahead_batch([Values(20, 70, 400)] int deletedCount)
    {
        await using IStorageEngine engine = await OpenAsync(StorageEngines.Lsm());
        byte[][] keys = [.. Enumerable.Range(0, KeyCount).Select(static i => new[] { (byte)(i >> 8), (byte)i })];
        StorageBatch batch = new();
        for (int i = 0; i < KeyCount; i++)
            Put(batch, EngineKey(keys[i], 1), new VersionHeader { IsDeleted = i >= 40 && i < 40 + deletedCount }, []);
        await engine.WriteAsync(batch, StorageDurability.Buffered);
        await engine.FlushAsync();
        VacantRange vacant = VacancySurvey.Walk(engine, EngineKey(keys[40], 1)[..^MvccKey.SuffixBytes], null, new(1), KeyCount, out _);

        using MvccCursor skips = new(engine, KeyRange.All, new(1), reverse: false, snapshot: null, [vacant]);
        List<byte[]> seen = [];
        while (skips.MoveNext())
            seen.Add(skips.Key.ToArray());

        Assert.That(seen, Is.EqualTo(keys[..40].Concat(keys[(40 + deletedCount)..])));
        Assert.That(skips.UnknownVacancy, Is.Null);
    }

    // Returns sorted keys that share a long prefix, a long suffix or neither. A few are far longer than the others.
    private static byte[][] CreateKeys(Random random)
    {
        byte[] head = new byte[random.Next(3) * 9], tail = new byte[random.Next(3) * 9];
        return [.. Enumerable.Range(0, KeyCount).Select(
            i => (byte[])[.. head, (byte)(i >> 4), (byte)i, .. tail, .. new byte[random.Next(60) == 0 ? random.Next(4_000) : 0]])];
    }

    private static StorageBatch CreateBatch(Random random, byte[][] keys, int count, int oldest, int newest)
    {
        StorageBatch batch = new();
        for (int i = 0; i < count; i++)
        {
            int kind = random.Next(20), timestamp = random.Next(kind == 0 ? 1 : oldest, newest + 1);
            byte[] key = EngineKey(keys[random.Next(KeyCount)], timestamp), value = new byte[1 << random.Next(8)];
            random.NextBytes(value);
            if (kind == 0)
                batch.Delete(key);
            else
                Put(batch, key, new VersionHeader { IsDeleted = kind == 1, Expiry = new(kind == 2 ? 7UL : 0) }, kind == 1 ? [] : value);
        }

        return batch;
    }

    private static void Put(StorageBatch batch, byte[] key, VersionHeader header, byte[] value)
    {
        byte[] version = [.. new byte[header.Bytes], .. value];
        header.Write(version);
        batch.Put(key, version);
    }

    private static byte[] EngineKey(byte[] userKey, int timestamp)
    {
        byte[] key = new byte[MvccKey.BytesMax(userKey.Length)];
        return key[..MvccKey.WriteVersion(key, userKey, new((ulong)timestamp))];
    }

    private static IEnumerable<string> Show(MvccCursor at)
    {
        while (at.MoveNext())
            yield return $"{Convert.ToHexString(at.Key)} {at.Timestamp.Value} {at.IsDeleted} {Convert.ToHexString(at.Value)}\n";
    }

    private async Task<IStorageEngine> OpenAsync(IStorageEngineFactory factory, bool isOnDisk = true) =>
        await factory.OpenAsync(new StorageEngineContext
        {
            Directory = isOnDisk ? _folder.FullName : null,
            VersionSuffixBytes = MvccKey.SuffixBytes,
            WriteAheadLog = false,
        });
}
