using ShardForge.Backup;
using ShardForge.Node;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Backup;

/// <summary>Tests faults in the middle of a restore or backup. The store's hooks inject each fault between two SSTables.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class RestoreFaultTests
{
    private const int KeyCount = 200;
    private static readonly BackupOptions s_small = new() { Chain = "c", TableBytesMax = 2_000, BytesPerSecond = 0 };
    private static readonly RestoreOptions s_all = new() { Chain = "c" };

    [Test]
    public async Task A_restore_survives_a_dead_node_a_split_and_a_new_node()
    {
        (MemoryStore store, List<string> saved) = await BackUpAsync(valueBytes: 100);
        await using ShardForgeTestCluster cluster = await StartAsync();
        int reads = 0;
        store.Reading = name => (IsTable(name) ? Interlocked.Increment(ref reads) : 0) switch
        {
            3 => cluster.PowerCutAsync(1),
            5 => UntilServedAsync(() => cluster[0].SplitShardAsync(cluster[0].GetStatus().Shards[0].ShardId)),
            7 => cluster.RestartAsync(1),
            9 => cluster.AddNodeAsync(),
            _ => Task.CompletedTask,
        };
        await UntilServedAsync(() => cluster[0].RestoreAsync(store, s_all));
        Assert.That(await ScanAsync(cluster[3], KeyRange.All), Is.EqualTo(saved));
    }

    [Category("Slow")]
    [Test]
    public async Task Other_nodes_report_and_resume_a_restore_whose_node_has_died()
    {
        (MemoryStore store, List<string> saved) = await BackUpAsync(valueBytes: 100);
        await using ShardForgeTestCluster cluster = await StartAsync();
        int reads = 0;
        store.Reading = name => IsTable(name) && Interlocked.Increment(ref reads) == 5 ? cluster.KillAsync(0) : Task.CompletedTask;
        await Assert.ThatAsync(() => cluster[0].RestoreAsync(store, s_all), Throws.Exception);
        await UntilAsync(() => IsRestoring(cluster[1]), "another node tells");
        RestoreInfo rest = await cluster[1].RestoreAsync(store, s_all);
        Assert.That(rest.Keys, Is.InRange(1, KeyCount - 1));
        Assert.That(rest.TotalKeys, Is.EqualTo(KeyCount));
        Assert.That(IsRestoring(cluster[1]), Is.False);
        Assert.That(await ScanAsync(cluster[2], KeyRange.All), Is.EqualTo(saved));
    }

    [Category("Slow")]
    [Test]
    public async Task A_restore_that_fills_the_disk_reports_it_and_resumes_when_space_is_freed()
    {
        (MemoryStore store, List<string> saved) = await BackUpAsync(valueBytes: 20_000);
        FaultyFileSystem files = new();
        NodeEnvironment environment = new() { FileSystem = files, LogSegmentBytes = 1024 * 1024, DiskReserveBytes = 2 * 1024 * 1024 };
        await using ShardForgeCluster db = await ShardForgeCluster.OpenWithoutWaitAsync(
            new ShardForgeConfig { DataDirectory = "/data", ShardCount = 2 }, environment, CancellationToken.None);
        await db.WaitUntilReadyAsync();
        await UntilAsync(() => files.FileExists("/data/reserve"), "the reserve is there");
        long capacity = files.CapacityBytes;
        int reads = 0;
        store.Reading = name =>
        {
            if (IsTable(name) && Interlocked.Increment(ref reads) == 1)
                files.CapacityBytes -= files.GetFreeBytes("/");
            return Task.CompletedTask;
        };
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all),
            Throws.TypeOf<OverloadedException>().With.Property(nameof(OverloadedException.Reason)).EqualTo(OverloadReason.DiskFull));
        Assert.That(IsRestoring(db), Is.True);
        files.CapacityBytes = capacity;
        await UntilServedAsync(() => db.RestoreAsync(store, s_all));
        Assert.That(await ScanAsync(db, KeyRange.All), Is.EqualTo(saved));
    }

    [Test]
    public async Task A_range_that_was_cleared_after_an_interruption_is_restored_from_its_beginning()
    {
        (MemoryStore store, List<string> saved) = await BackUpAsync(valueBytes: 100);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        int reads = 0;
        store.Reading = name => IsTable(name) && Interlocked.Increment(ref reads) == 5 ? throw new IOException() : Task.CompletedTask;
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all), Throws.TypeOf<IOException>());
        Assert.That(db.GetStatus().Health, Is.EqualTo(ClusterHealth.Degraded));
        Assert.That(await db.DeleteRangeAsync(KeyRange.All), Is.Positive);
        await db.RestoreAsync(store, s_all);
        Assert.That(await ScanAsync(db, KeyRange.All), Is.EqualTo(saved));
        Assert.That(db.GetStatus().Problems, Is.Empty);
    }

    [Category("Slow")]
    [Test]
    public async Task A_backup_is_complete_although_a_shard_moves_and_the_store_fills_up()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = 2,
            ShardCount = 2,
            ReplicationFactor = 1,
            Durable = false,
            Limits = Limits.Default with { ScanPageBytesMax = 4_096 },
        });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        List<string> saved = await FillAsync(cluster[0], valueBytes: 400);
        MemoryStore store = new();
        int writes = 0;
        store.Writing = async (name, bytes) =>
        {
            int table = IsTable(name) ? Interlocked.Increment(ref writes) : 0;
            if (table == 2)
                await cluster[0].RemoveNodeAsync(cluster[1].GetStatus().NodeId);
            return table == 30 ? throw new IOException("No space left on device") : bytes;
        };
        await Assert.ThatAsync(() => cluster[0].BackupAsync(store, s_small), Throws.TypeOf<IOException>());
        Assert.That(await Backups.ListAsync(store).CountAsync(), Is.Zero);
        await cluster[0].BackupAsync(store, s_small);
        await cluster[0].DeleteRangeAsync(KeyRange.All);
        await cluster[0].RestoreAsync(store, s_all);
        Assert.That(await ScanAsync(cluster[0], KeyRange.All), Is.EqualTo(saved));
    }

    private static bool IsTable(string name) => name.EndsWith(".sst", StringComparison.Ordinal);

    private static bool IsRestoring(ShardForgeCluster db) =>
        db.GetStatus().Problems.Any(static problem => problem.StartsWith("A restore from", StringComparison.Ordinal));

    private static async Task<ShardForgeTestCluster> StartAsync()
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 3, Durable = false });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        return cluster;
    }

    private static async Task<(MemoryStore Store, List<string> Saved)> BackUpAsync(int valueBytes)
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        List<string> saved = await FillAsync(db, valueBytes);
        await db.BackupAsync(store, s_small with { TableBytesMax = 15 * valueBytes });
        return (store, saved);
    }

    private static async Task<List<string>> FillAsync(ShardForgeCluster db, int valueBytes)
    {
        Random random = new(valueBytes);
        WriteBatch batch = new();
        for (int i = 0; i < KeyCount; i++)
            batch.Put(Bytes($"k{i:D3}"), Bytes(random.GetHexString(valueBytes)));
        await db.WriteAsync(batch);
        return await ScanAsync(db, KeyRange.All);
    }
}
