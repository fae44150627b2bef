using NUnit.Framework;
using ShardForge.Storage;
using ShardForge.Testing;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>
/// Tests a standalone engine on volumes where its log must not be memory-mapped: copy-on-write volumes, and those of Windows and macOS.
/// </summary>
public sealed class LsmVolumeTests
{
    private static readonly byte[] s_value = new byte[1000];

    [Test]
    public async Task A_full_copy_on_write_disk_refuses_writes_and_no_refused_write_reappears(
        [Values] bool isFlushed, [Values] bool endsProcess)
    {
        FaultyFileSystem files = new() { IsCopyOnWrite = true };
        StorageDurability durability = isFlushed ? StorageDurability.Flushed : StorageDurability.Buffered;
        HashSet<int> written = [], refused = [];
        IStorageEngine engine = await OpenAsync(files);
        for (int i = 0; i < 20; i++)
            await WriteAsync(engine, i, durability, written, refused);
        files.CapacityBytes -= files.GetFreeBytes("/") - 3_500;
        for (int i = 20; i < 40; i++)
            await WriteAsync(engine, i, durability, written, refused);
        files.CapacityBytes -= files.GetFreeBytes("/") - 500;
        for (int i = 40; i < 60; i++)
            await WriteAsync(engine, i, durability, written, refused);
        Assert.That(refused, Has.Count.GreaterThanOrEqualTo(20));
        Assert.That(await engine.GetAsync(Key(3)), Is.Not.Null, "reads go on");
        files.CapacityBytes = long.MaxValue;
        if (endsProcess)
        {
            files.EndProcess();
            engine = await OpenAsync(files);
        }

        await WriteAsync(engine, 100, durability, written, refused);
        Assert.That(written, Does.Contain(100), "it goes on");
        for (int i = 0; i <= 100; i++)
            Assert.That(await engine.GetAsync(Key(i)) is not null, Is.EqualTo(written.Contains(i)), $"key {i}");
        await engine.DisposeAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task Without_memory_mapping_flushed_writes_survive_power_cuts([Values("MacOS", "Windows")] string platform)
    {
        for (int seed = 1; seed <= 10; seed++)
        {
            FaultyFileSystem files = new() { Platform = Enum.Parse<SimulatedPlatform>(platform) };
            bool wasMapped = false;
            files.BeforeOperation = operation => wasMapped |= operation.Kind == FileOperationKind.Map;
            HashSet<int> written = [];
            for (int life = 0; life < 4; life++)
            {
                IStorageEngine engine = await OpenAsync(files);
                foreach (int key in written)
                    Assert.That(await engine.GetAsync(Key(key)), Is.Not.Null, $"seed {seed}, life {life}, key {key}");
                for (int i = 0; i < 40; i++)
                    await WriteAsync(
                        engine, (life * 100) + i, i % 3 == 0 ? StorageDurability.Flushed : StorageDurability.Buffered, written, []);
                await WriteAsync(engine, (life * 100) + 40, StorageDurability.Flushed, written, []);
                if (life == 2)
                    await engine.DisposeAsync();
                files.PowerCut(seed + life);
            }

            Assert.That(wasMapped, Is.False);
        }
    }

    private static ValueTask<IStorageEngine> OpenAsync(FaultyFileSystem files) =>
        StorageEngines.Lsm(new LsmOptions { MemtableBytes = 64 * 1024 }).OpenAsync(
        new StorageEngineContext { Directory = "/engine", FileSystem = files });

    private static async Task WriteAsync(
        IStorageEngine engine, int key, StorageDurability durability, HashSet<int> written, HashSet<int> refused)
    {
        StorageBatch batch = new();
        batch.Put(Key(key), s_value);
        try
        {
            await engine.WriteAsync(batch, durability);
            written.Add(key);
        }
        catch (OverloadedException)
        {
            refused.Add(key);
        }
    }

    private static byte[] Key(int number) => [(byte)(number >> 8), (byte)number];
}
