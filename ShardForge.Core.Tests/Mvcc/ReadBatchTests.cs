using System.Buffers;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Storage;
using ShardForge.Tests.Storage.Lsm;

namespace ShardForge.Tests.Mvcc;

/// <summary>Compares batched reads with a model of key histories.</summary>
internal sealed class ReadBatchTests
{
    private const int KeyCount = 400;

    [Test]
    public async Task A_batched_read_returns_the_values_of_the_key_histories(
        [Values("tiny blocks", "large blocks", "in memory")] string kind, [Values(1, 2)] int seed)
    {
        Random random = new(seed);
        await using IStorageEngine engine = await OpenAsync(kind switch
        {
            "tiny blocks" => TinyLsm.Factory,
            "large blocks" => StorageEngines.Lsm(TinyLsm.Options with { BlockBytes = 2048, TableBytes = 8192, RestartInterval = 8 }),
            _ => StorageEngines.InMemory(),
        });
        List<(ulong At, byte[]? Value)>[] histories = [.. Enumerable.Range(0, KeyCount).Select(static _ => new List<(ulong, byte[]?)>())];
        for (ulong now = 1; now <= 2_500; now++)
        {
            // At times all writes go to one narrow key range, so that whole SSTables lie outside the keys that are read.
            int key = now / 500 % 2 == 1 ? ((int)now / 500 * 70) + random.Next(30) : random.Next(KeyCount);
            StorageBatch write = new();
            Change(write, key, histories[key], now, random, mayDeleteRange: seed == 2 && now > 2_000);
            await engine.WriteAsync(write);
            if (now % 5 != 0)
                continue;

            int spread = random.Next(2) == 0 ? KeyCount : random.Next(1, 40), lowest = random.Next(KeyCount - spread + 1);
            int[] keys = [.. Enumerable.Range(0, random.Next(1, 70)).Select(_ => lowest + random.Next(spread))];
            ulong readAt = random.Next(2) == 0 ? now : (ulong)random.NextInt64(1, (long)now);
            string[] expected = Array.ConvertAll(keys, each => Show(histories[each].FindLast(version => version.At <= readAt).Value));
            Assert.That(Read(engine, keys, readAt), Is.EqualTo(expected), $"at {readAt} of {now}");
        }
    }

    [Test]
    public async Task Expiring_values_and_values_beyond_one_mebibyte_are_left_unanswered([Values] bool isLsm)
    {
        await using IStorageEngine engine = await OpenAsync(isLsm ? StorageEngines.Lsm() : StorageEngines.InMemory());
        StorageBatch write = new();
        Put(write, 0, 1, new VersionHeader { Expiry = new(5) }, []);
        for (int key = 1; key <= 40; key++)
            Put(write, key, 1, default, new byte[IMultiVersionGet.ValueBytesMax / 3]);
        await engine.WriteAsync(write);
        string[] read = Read(engine, [.. Enumerable.Range(0, 41)], readAt: 2);
        Assert.That(read.Select(static value => value == "unknown"), Is.EqualTo(Enumerable.Range(0, 41).Select(static key => key is 0 or > 3)));
    }

    [Test]
    public async Task Only_keys_with_versions_in_a_deleted_range_need_a_merging_read([Values] bool isFlushed)
    {
        await using IStorageEngine engine = await OpenAsync(StorageEngines.Lsm());
        StorageBatch write = new(), delete = new();
        for (int key = 0; key < 8; key++)
            Put(write, 8 * key, 5, default, [(byte)key]);
        await engine.WriteAsync(write);

        // The range begins among the versions of the third key, and ends among those of the fifth.
        delete.DeleteRange(EngineKeyOf(16, 7), EngineKeyOf(32, 3));
        using IStorageSnapshot keepsTombstone = engine.CreateSnapshot();
        await engine.WriteAsync(delete);
        if (isFlushed)
            await engine.FlushAsync();
        Assert.That(Enumerable.Range(0, 8).Select(NeedsMerge), Is.EqualTo(Enumerable.Range(0, 8).Select(static key => key is 2 or 3 or 4)));
        Assert.That(string.Join(' ', Read(engine, [0, 8, 16, 24, 32, 40, 48], readAt: 9)), Is.EqualTo("00 01 absent absent absent 05 06"));

        bool NeedsMerge(int key)
        {
            (ByteList keys, int[] found) = (new(), new int[1]);
            keys.Write(EngineKeyOf(8 * key, 9));
            keys.EndItem();
            ((IMultiVersionGet)engine).GetVersions(keys, MvccKey.SuffixBytes, new ByteList(), found);
            return found[0] == IMultiVersionGet.Unknown;
        }
    }

    private static void Change(StorageBatch write, int key, List<(ulong At, byte[]? Value)> history, ulong now, Random random, bool mayDeleteRange)
    {
        int choice = random.Next(20);
        if (choice == 0 && history.Count > 1)
        {
            write.Delete(EngineKeyOf(key, history[0].At));
            history.RemoveAt(0);
        }
        else if (choice == 1 && mayDeleteRange)
        {
            write.DeleteRange(EngineKeyOf(key, now), EngineKeyOf(key, 0));
            history.Clear();
        }
        else
        {
            byte[]? value = choice == 2 ? null : random.GetItems<byte>([0, 1, 7], random.Next(40));
            Put(write, key, now, new VersionHeader { IsDeleted = value is null, Operation = choice < 5 ? default : new(1, now) }, value);
            history.Add((now, value));
        }
    }

    private static string[] Read(IStorageEngine engine, int[] keys, ulong readAt)
    {
        using ReadBatch batch = ReadBatch.Rent();
        foreach (byte[] key in keys.Select(UserKeyOf))
            key.CopyTo(batch.AddBlank(key.Length));
        batch.Read(engine, [.. Enumerable.Range(0, keys.Length)], new(readAt));
        return [.. Enumerable.Range(0, keys.Length).Select(
            place => batch.IsKnown(place) ? Show(batch.TryGetValue(place, out ReadOnlySpan<byte> value) ? value.ToArray() : null) : "unknown")];
    }

    private static ValueTask<IStorageEngine> OpenAsync(IStorageEngineFactory factory) => factory.OpenAsync(new StorageEngineContext
    {
        Directory = "/db",
        FileSystem = new InMemoryFileSystem(),
        VersionSuffixBytes = MvccKey.SuffixBytes,
        WriteAheadLog = false,
    });

    private static void Put(StorageBatch write, int key, ulong at, VersionHeader header, ReadOnlySpan<byte> value)
    {
        Span<byte> version = write.PutBlank(EngineKeyOf(key, at), header.Bytes + value.Length);
        value.CopyTo(version[header.Write(version)..]);
    }

    // The keys have several lengths, contain zeros, and some are prefixes of others.
    private static byte[] UserKeyOf(int key) => [(byte)(key / 8), .. new byte[key % 8 * 3]];

    private static byte[] EngineKeyOf(int key, ulong at)
    {
        byte[] bytes = new byte[MvccKey.BytesMax(UserKeyOf(key).Length)];
        return bytes[..MvccKey.WriteVersion(bytes, UserKeyOf(key), new(at))];
    }

    private static string Show(byte[]? value) => value is null ? "absent" : Convert.ToHexString(value);
}
