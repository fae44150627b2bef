using ShardForge.Backup.Stores;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Cold;

/// <summary>Cold SSTables in one engine, moved by the test itself.</summary>
public sealed class ColdTableTests
{
    private const int Keys = 1_500;

    [Test]
    public async Task Every_read_is_the_same_with_a_cache_of_a_tenth_of_the_data()
    {
        await using Rig rig = await Rig.FillAsync(cacheBytes: ColdStub.ChunkBytes, new LsmOptions { TableBytes = 300_000 });
        long local = rig.Engine.GetStatistics().DiskBytes;
        await rig.MoveOutAsync();
        StorageStatistics cold = rig.Engine.GetStatistics();
        Assert.That(cold.ColdBytes, Is.GreaterThan(10 * ColdStub.ChunkBytes));
        Assert.That(cold.DiskBytes, Is.LessThan(local / 10));

        int reads = rig.Store.ReadCount;
        for (int number = 0; number < 200; number++)
            Assert.That(await rig.Engine.GetAsync((byte[])[.. KeyOf(number * 7), 0]), Is.Null);
        Assert.That(rig.Store.ReadCount - reads, Is.LessThan(20), "the filters in the stubs answer for absent keys");
        await rig.CheckAsync();
        await rig.ReopenAsync();
        await rig.CheckAsync();
        Assert.That(rig.Resources.Cold!.CacheBytes, Is.EqualTo(ColdStub.ChunkBytes));

        await rig.BringBackAsync();
        rig.Store.GoDown();
        await rig.CheckAsync();
        Assert.That(rig.Engine.GetStatistics().ColdBytes, Is.Zero);
    }

    [Test]
    public async Task Reads_go_on_while_SSTables_move_to_and_fro()
    {
        await using Rig rig = await Rig.FillAsync(cacheBytes: 4 * ColdStub.ChunkBytes);
        Task moving = Task.Run(async () =>
        {
            for (int round = 0; round < 10; round++)
            {
                await rig.MoveOutAsync();
                await rig.BringBackAsync();
            }
        });
        do
            await rig.CheckAsync();
        while (!moving.IsCompleted);
        await moving;
    }

    [Test]
    public async Task A_crash_at_any_step_of_a_move_leaves_the_SSTable_whole([Values] bool isBack, [Values] bool isPowerCut)
    {
        for (int step = 1; ; step++)
        {
            await using Rig rig = await Rig.FillAsync(cacheBytes: 0, keys: 200);
            if (isBack)
                await rig.MoveOutAsync();
            int left = step;
            rig.Files.FailWhen(operation => operation.Kind is not (FileOperationKind.Read or FileOperationKind.Look) && --left == 0,
                FileFault.PowerOff);
            Task move = isBack ? rig.BringBackAsync() : rig.MoveOutAsync();
            await move.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            rig.Files.PowerOff();
            await rig.CloseAsync();
            if (isPowerCut)
                rig.Files.PowerOn(step);
            else
                rig.Files.EndProcess();
            rig.Files.FailNothing();
            await rig.OpenAsync();
            await rig.CheckAsync();
            Assert.That(rig.Files.ListFiles(Rig.Directory).Count(ColdStore.IsTable), Is.EqualTo(1), $"step {step}");
            if (!move.IsCompletedSuccessfully)
                continue;
            Assert.That(rig.Engine.GetStatistics().ColdBytes == 0, Is.EqualTo(isBack), "a finished move is durable");
            Assert.That(step, Is.GreaterThan(5));
            return;
        }
    }

    [Test]
    public async Task An_upload_that_the_store_has_changed_is_deleted_and_the_SSTable_stays()
    {
        await using Rig rig = await Rig.FillAsync(cacheBytes: 0);
        rig.Store.Step = step =>
        {
            if (step == "done" && rig.Store.NamesAsync().Result is [string name])
                rig.Store.FlipByteAsync(name, 100_000).Wait();
        };
        await Assert.ThatAsync(rig.MoveOutAsync, Throws.InstanceOf<IOException>().With.Message.Contain("as it was uploaded"));
        Assert.That(await rig.Store.NamesAsync(), Is.Empty);
        await rig.CheckAsync();
    }

    [Test]
    public async Task A_corrupt_cache_is_only_a_miss_and_a_corrupt_object_is_reported()
    {
        await using Rig rig = await Rig.FillAsync(cacheBytes: 1 << 20);
        await rig.MoveOutAsync();
        await rig.CheckAsync();
        int reads = rig.Store.ReadCount;
        await rig.CheckAsync();
        Assert.That(rig.Store.ReadCount, Is.EqualTo(reads), "all is cached");
        using (IFile cache = rig.Files.Open(Rig.Cache, FileOpenMode.ReadWrite))
            cache.Write(new byte[300_000], 1_000);
        await rig.CheckAsync();
        Assert.That(rig.Store.ReadCount, Is.GreaterThan(reads));

        await rig.Store.FlipByteAsync((await rig.Store.NamesAsync())[0], 400_000);
        await rig.CloseAsync();
        Assert.That((await StorageEngines.VerifyAsync(rig.Context with { Resources = null })).IsIntact, "the stub is intact");
        await rig.OpenAsync();
        await Assert.ThatAsync(rig.CheckAsync, Throws.InstanceOf<CorruptionException>().With.Message.Contain("fails a checksum"));
        await rig.Engine.DisposeAsync();
        Assert.That((await StorageEngines.VerifyAsync(rig.Context)).Damage, Is.Not.Empty);
        StorageRepair repair = await StorageEngines.RepairAsync(rig.Context, Path.GetFullPath("/repaired"));
        Assert.That(repair.EntriesSaved, Is.InRange(Keys - 200, Keys - 1), "one chunk is lost");
    }

    [Test]
    public async Task A_corrupt_stub_is_found_whichever_byte_is_wrong()
    {
        await using Rig rig = await Rig.FillAsync(cacheBytes: 0, keys: 200);
        await rig.MoveOutAsync();
        await rig.Engine.DisposeAsync();
        using IFile stub = rig.Files.Open(rig.Files.ListFiles(Rig.Directory).Single(ColdStore.IsTable), FileOpenMode.ReadWrite);
        byte[] bytes = new byte[stub.Length];
        stub.Read(bytes, 0);
        for (int offset = 0; offset < bytes.Length; offset += offset < 130 ? 1 : 211)
        {
            stub.Write([(byte)(bytes[offset] ^ 0x40)], offset);
            Assert.That((await StorageEngines.VerifyAsync(rig.Context with { Resources = null })).IsIntact, Is.False, $"byte {offset}");
            stub.Write([bytes[offset]], offset);
        }
    }

    [Test]
    public async Task Writes_and_flushes_go_on_while_the_store_is_down()
    {
        await using Rig rig = await Rig.FillAsync(cacheBytes: 0, new LsmOptions { LevelZeroSlowdownTables = 7, LevelZeroStopTables = 8 });
        await rig.MoveOutAsync();
        rig.Store.GoDown();

        // Each of these SSTables overlaps the cold one, and there are more of them than level 0 may have.
        for (int round = 0; round < 30; round++)
        {
            StorageBatch batch = new();
            batch.Put(KeyOf(round), ValueOf(round));
            batch.Put(KeyOf(Keys - 1 - round), ValueOf(Keys - 1 - round));
            await rig.Engine.WriteAsync(batch, StorageDurability.Buffered).AsTask().WaitAsync(HealthWaits.Patience);
            await rig.Engine.FlushAsync();
        }

        await Assert.ThatAsync(rig.CheckAsync, Throws.InstanceOf<ObjectStoreUnavailableException>());
        foreach (KeyRange range in new[] { KeyRange.All, KeyRange.Between(KeyOf(1), KeyOf(Keys)) })
        {
            await Assert.ThatAsync(() => rig.Engine.CompactAsync(range).AsTask(),
                Throws.InstanceOf<ShardForgeException>().With.Property(nameof(ShardForgeException.IsTransient)).True);
        }

        rig.Store.Step = null;
        await HealthWaits.EventuallyAsync(async () =>
        {
            await rig.Resources.Cold!.Objects!.ProbeAsync("node/");
            return !rig.Resources.Cold.IsDown;
        }, "the store answers");
        await rig.Engine.CompactAsync();
        await rig.CheckAsync();
        Assert.That(rig.Engine.GetStatistics().ColdBytes, Is.Zero);
    }

    /// <summary>An engine without a block cache, on a simulated disk.</summary>
    private sealed class Rig(long cacheBytes, LsmOptions options, int keys) : IAsyncDisposable
    {
        public static string Directory { get; } = Path.GetFullPath("/engine");

        public static string Cache { get; } = Path.GetFullPath("/tmp/cache");

        public FaultyFileSystem Files { get; } = new();

        public FlakyStore Store { get; } = new();

        public StorageResources Resources { get; private set; } = null!;

        public LsmEngine Engine { get; private set; } = null!;

        public StorageEngineContext Context =>
            new() { Directory = Directory, FileSystem = Files, Resources = Resources, WriteAheadLog = false };

        public static async Task<Rig> FillAsync(long cacheBytes, LsmOptions? options = null, int keys = Keys)
        {
            Rig rig = new(cacheBytes, options ?? new LsmOptions(), keys);
            await rig.OpenAsync();
            StorageBatch batch = new();
            for (int number = 0; number < keys; number++)
                batch.Put(KeyOf(number), ValueOf(number));
            await rig.Engine.WriteAsync(batch, StorageDurability.Buffered);
            await rig.Engine.CompactAsync();

            // Reopening deletes the obsolete files, which would otherwise happen in the background.
            await rig.ReopenAsync();
            return rig;
        }

        public async Task OpenAsync()
        {
            ColdObjects objects = new(new ColdStore(Store), CancellationToken.None);
            Resources = new(new StorageResourceOptions { BlockCacheBytes = 0 })
            {
                Cold = new ColdTier(objects, new ColdCache(Files, Cache, cacheBytes, static () => true), TimeProvider.System),
            };
            Engine = (LsmEngine)await StorageEngines.Lsm(options).OpenAsync(Context);
        }

        public async Task CloseAsync()
        {
            await Engine.DisposeAsync();
            Resources.Dispose();
        }

        public async Task ReopenAsync()
        {
            await CloseAsync();
            await OpenAsync();
        }

        public async Task MoveOutAsync()
        {
            while (Engine.Cold.FindOld(DateTimeOffset.MaxValue) is { } table)
                await Engine.Cold.MoveOutAsync(table, $"node/{Guid.NewGuid():N}.sst", [KeyRange.All], CancellationToken.None);
        }

        public async Task BringBackAsync()
        {
            while (Engine.Cold.FindCold() is { } table)
                await Engine.Cold.BringBackAsync(table, CancellationToken.None);
        }

        public async Task CheckAsync()
        {
            int[] numbers = [.. Enumerable.Range(0, 60).Select(index => index * 7_919 % keys)];
            byte[]?[] values = await Engine.GetManyAsync([.. numbers.Select(static number => (ReadOnlyMemory<byte>)KeyOf(number))]);
            Assert.That(numbers.Zip(values).All(static pair => ValueOf(pair.First).AsSpan().SequenceEqual(pair.Second)));
            using IStorageIterator entries = Engine.Scan(KeyRange.All);
            for (int number = 0; number < keys; number++)
                Assert.That(entries.MoveNext() && entries.Value.SequenceEqual(ValueOf(number)), $"key {number}");
            Assert.That(entries.MoveNext(), Is.False);
        }

        public async ValueTask DisposeAsync() => await CloseAsync();
    }
}
