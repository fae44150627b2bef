using System.Collections.Concurrent;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Cold;

/// <summary>What a node asks of its object store: which objects it deletes, and how many requests it makes.</summary>
public sealed class ColdRequestTests
{
    private const int Keys = 300;

    [Test]
    public async Task A_snapshot_of_a_running_node_deletes_nothing_that_the_original_needs([Values] bool uploads)
    {
        using TempFolder original = new(), snapshot = new();
        FlakyStore store = new();
        SkippingTime time = new();
        await using (ShardForgeCluster db = await OpenAsync(ConfigOf(original, store)))
        {
            await db.FillAsync(Keys);
            await db.CoolAsync();
            await db.Node.Replicas.Single().Engine.FlushAsync();
            await db.SettleAsync();
            CopyLive(original, snapshot);
            if (uploads)
            {
                await db.FillAsync(2 * Keys);
                await db.CoolAsync();

                // A killed node tells the store nothing more.
                store.GoDown();
            }
        }

        store.Step = null;
        string[] needed = await store.NamesAsync(".sst");
        await using ShardForgeCluster copy = await OpenAsync(ConfigOf(snapshot, store) with { TimeProvider = time });
        await copy.FillAsync(Keys);
        await copy.CoolAsync();
        await copy.Admin.AdoptAsync();
        for (int day = 0; day < 3; day++)
        {
            time.Skip(SecondsPerDay);
            await copy.SettleAsync();
        }

        Assert.That(await store.NamesAsync(), Is.SupersetOf(needed));

        // The problem ends when the operator deletes the marker.
        HealthProblem problem = await copy.UntilProblemAsync(HealthProblemKinds.ColdStorage, static _ => true);
        await store.DeleteAsync((await store.NamesAsync()).Single(name => problem.Remedy!.Contains(name, StringComparison.Ordinal)));
        await TestData.UntilAsync(() => copy.FindProblem(HealthProblemKinds.ColdStorage) is null, HealthWaits.Patience, "it is healthy");
    }

    [Test]
    public async Task R268_A_purge_on_a_copy_deletes_no_object_until_the_marker_of_the_original_is_deleted([Values] bool originalRuns)
    {
        using TempFolder original = new(), snapshot = new();
        FlakyStore store = new();
        await using ShardForgeCluster db = await OpenAsync(ConfigOf(original, store));
        await db.FillAsync(Keys);
        await db.CoolAsync();
        string[] needed = db.NamedObjects();
        if (!originalRuns)
            await db.DisposeAsync();
        CopyLive(original, snapshot);
        string marker = (await store.NamesAsync()).Single(static name => name.Contains("/owner-", StringComparison.Ordinal));

        await using ShardForgeCluster copy = await OpenAsync(ConfigOf(snapshot, store));
        await copy.FillAsync(Keys);
        await copy.CoolAsync();
        await copy.Admin.AdoptAsync();
        Task purge = copy.Node.Cold!.PurgeAsync(default);
        await copy.UntilProblemAsync(HealthProblemKinds.ColdStorage, static _ => true);
        await copy.SettleAsync();
        Assert.That(await store.NamesAsync(), Is.SupersetOf(needed).And.Contain(marker));

        await db.DisposeAsync();
        await store.DeleteAsync((await store.NamesAsync()).Single(name => name.StartsWith(marker[..^32], StringComparison.Ordinal)));
        await purge.WaitAsync(HealthWaits.Patience);
        Assert.That(await store.NamesAsync(".sst"), Is.EquivalentTo(copy.NamedObjects()));
    }

    [Test]
    public async Task An_idle_node_does_not_list_its_objects([Values] bool hasForeignMarker)
    {
        using TempFolder folder = new();
        FlakyStore store = new();
        SkippingTime time = new();
        await using ShardForgeCluster db = await OpenAsync(ConfigOf(folder, store) with { TimeProvider = time });
        await db.FillAsync(Keys);
        await db.CoolAsync();
        string prefix = db.NamedObjects()[0][..^36], saved = $"{prefix}saved/{Guid.Empty:N}.sst";
        await store.PutAsync(hasForeignMarker ? $"{prefix}owner-other" : saved, new MemoryStream([1]));
        for (int day = 0; day < 2; day++)
        {
            time.Skip(SecondsPerDay + 1);
            await db.SettleAsync();
        }

        ConcurrentQueue<string> requests = new();
        store.Step = requests.Enqueue;
        await TestData.UntilAsync(() => requests.Count >= 3, HealthWaits.Patience, "the node probes the store");
        Assert.That(requests, Has.All.EqualTo("read"));
        Assert.That((await store.NamesAsync()).Contains(saved), Is.Not.EqualTo(hasForeignMarker));
    }

    [Test]
    public async Task A_scan_fetches_each_chunk_about_once_in_few_requests([Values(0, 100_000_000)] long cacheBytes, [Values] bool reverse)
    {
        const int Count = 5_000;
        using TempFolder folder = new();
        FlakyStore store = new();
        ShardForgeConfig config = ConfigOf(folder, store);
        await using ShardForgeCluster db = await OpenAsync(
            config with { ColdStorage = config.ColdStorage! with { CacheBytes = cacheBytes } },
            Quick with { ColdRound = TimeSpan.FromMilliseconds(50) });
        await db.FillAsync(Count);
        await db.CoolAsync();
        ColdObjects objects = db.Node.Replicas.Single().Options.Resources!.Cold!.Objects!;
        (int reads, long fetched) = (store.ReadCount, objects.FetchedBytes);
        Assert.That(await db.ScanAsync(KeyRange.All, new ScanOptions { Reverse = reverse }).CountAsync(), Is.EqualTo(Count));

        long bytes = objects.FetchedBytes - fetched, chunks = db.Statistics().ColdBytes / ColdStub.ChunkBytes;
        await TestContext.Out.WriteLineAsync($"{store.ReadCount - reads} requests for {bytes} bytes of {chunks} chunks");
        Assert.That(bytes, Is.LessThan(1.2 * db.Statistics().ColdBytes));
        Assert.That(store.ReadCount - reads, Is.LessThan(chunks / 3));
    }

    [Test]
    [Category("Slow")]
    public async Task A_scan_outlasts_the_timeouts_if_the_store_is_slow()
    {
        using TempFolder folder = new();
        SlowStore slow = new(new MemoryStore());
        await using ShardForgeCluster db = await OpenAsync(
            ConfigOf(folder, new FlakyStore(slow)), Quick with { ColdReadTimeout = TimeSpan.FromSeconds(5) });
        await using System.Data.Common.DbCommand command = db.Sql.CreateCommand("create table t (id int primary key, v text);"
            + "insert into t select g, (select string_agg(md5((g * 8 + i)::text), '') from generate_series(1, 8) i) "
            + "from generate_series(1, 6000) g");
        await command.ExecuteNonQueryAsync();
        await db.CoolAsync();
        await db.Settings.SetAsync("operation.timeout", "6s");
        slow.PausePerChunk = TimeSpan.FromMilliseconds(400);
        (command.CommandText, command.CommandTimeout) = ("select count(v) from t", 0);
        Assert.That(await command.ExecuteScalarAsync(), Is.EqualTo(6000));
    }

    // The node is idle, so reading its files one by one gives what a snapshot of the volume would have.
    private static void CopyLive(string from, string to)
    {
        foreach (string path in Directory.GetFiles(from, "*", SearchOption.AllDirectories)
            .Where(static path => Path.GetFileName(path) != "LOCK"))
        {
            string target = Path.Combine(to, Path.GetRelativePath(from, path));
            Directory.CreateDirectory(Path.GetDirectoryName(target)!);
            ShardForge.Storage.StorageFiles.Copy(PhysicalFileSystem.Instance, path, target, CancellationToken.None);
        }
    }

    /// <summary>A store behind a narrow link.</summary>
    private sealed class SlowStore(IObjectStore inner) : IObjectStore
    {
        public TimeSpan PausePerChunk { get; set; }

        public Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default) =>
            inner.PutAsync(name, content, onlyIfAbsent, cancellationToken);

        public async Task<Stream> OpenReadAsync(
            string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
        {
            SlowStream slow = new(PausePerChunk);
            await using Stream content = await inner.OpenReadAsync(name, offset, length, cancellationToken);
            await content.CopyToAsync(slow, cancellationToken);
            slow.Position = 0;
            return slow;
        }

        public IAsyncEnumerable<StoredObject> ListAsync(string prefix = "", CancellationToken cancellationToken = default) =>
            inner.ListAsync(prefix, cancellationToken);

        public Task DeleteAsync(string name, CancellationToken cancellationToken = default) => inner.DeleteAsync(name, cancellationToken);
    }

    private sealed class SlowStream(TimeSpan pause) : MemoryStream
    {
        public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
        {
            await Task.Delay(pause, cancellationToken);
            return await base.ReadAsync(buffer[..Math.Min(buffer.Length, ColdStub.ChunkBytes)], cancellationToken);
        }
    }
}
