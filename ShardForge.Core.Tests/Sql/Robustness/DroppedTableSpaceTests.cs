using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.History;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>DROP and TRUNCATE give the space of a large table back, also on a full disk.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class DroppedTableSpaceTests
{
    private const int Rows = 320, RowBytes = 64 * 1024, LeftBytesMax = 2 * 1024 * 1024;
    private const string Count = "select count(*) from big", Kept = "select count(*), sum(id) from kept where id > 0";

    private static readonly ShardForgeTestClusterOptions s_options = new()
    {
        Durable = false,
        ShardCount = 2,
        OperationTimeout = SqlCalls.Limit,
        ReadyTimeout = SqlCalls.Limit,
        ElectionTimeout = TimeSpan.FromSeconds(2),
        StorageEngine = StorageEngines.Lsm(new LsmOptions { MemtableBytes = 1024 * 1024, TableBytes = 512 * 1024 }),
    };

    [TestCase(1, "truncate big restart identity")]
    [TestCase(1, "begin; drop view shown; drop table big; commit")]
    [TestCase(3, "drop table big cascade")]
    public async Task A_full_disk_takes_writes_again_after_a_drop(int nodes, string drop)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { Nodes = nodes });
        await FillAsync(cluster);
        FaultyFileSystem[] disks = [.. Enumerable.Range(0, nodes).Select(cluster.FilesOf)];
        await UntilWritesAreRefusedAsync(cluster);
        long[] capacities = [.. disks.Select(static disk => disk.CapacityBytes)];

        await using ShardForgeConnection reader = await cluster[0].OpenAsync($"begin isolation level repeatable read; {Count}");
        Timestamp beforeDrop = await cluster[0].Node.Client.TakeTimestampAsync(CancellationToken.None);
        await SqlCalls.UntilAsync(async () =>
        {
            KeepFull(cluster);
            return await cluster[nodes - 1].RunAsync(drop).StateAsync() is "done" or "42P01";
        }, drop);
        await CleanUpUntilWatchesHavePassedAsync(cluster);
        Assert.That(await reader.RunAsync(Count), Is.EqualTo($"{Rows}"), "an open snapshot keeps the rows");
        await reader.RunAsync("commit");

        // Truncating the log frees some space too. Another program takes that, until the history window has given way.
        await UntilHistoryIsGoneAsync(cluster, beforeDrop);
        foreach ((FaultyFileSystem disk, long capacity) in disks.Zip(capacities))
            disk.CapacityBytes = capacity;
        await UntilFreedAsync(cluster);
        await SqlCalls.UntilAsync(
            async () => await cluster[0].RunAsync("insert into kept values (0) on conflict do nothing").StateAsync() == "done", "a write");

        await cluster.PowerCutAsync(0);
        await cluster.RestartAsync(0);
        await SqlCalls.UntilAsync(async () => await cluster[0].RunAsync(Kept).StateAsync() == "done", "the restart");
        Assert.That(await cluster[0].RunAsync(Kept), Is.EqualTo($"{Rows}|{Rows * (Rows + 1) / 2}"));
    }

    [Test]
    public async Task A_drop_on_a_full_disk_leaves_history_for_a_watch_that_keeps_up()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { Nodes = 1 });
        ShardForgeCluster db = cluster[0];
        await FillAsync(cluster);
        await UntilWritesAreRefusedAsync(cluster);
        FeedPosition beforeDrop = await db.GetFeedPositionAsync();
        await db.RunAsync("drop table big cascade");
        await UntilHistoryIsGoneAsync(cluster, beforeDrop.Timestamp);
        Timestamp limit = db.Node.Replicas.Max(static replica => replica.HistoryLimit);
        Assert.That((await db.Node.Client.TakeTimestampAsync(CancellationToken.None)).Milliseconds - limit.Milliseconds,
            Is.GreaterThanOrEqualTo(HistoryLimits.WatchLagMilliseconds));
    }

    [Test]
    public async Task A_drop_on_a_full_disk_leaves_the_archive_whole_and_fails_a_stale_watch()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { Nodes = 1 });
        ShardForgeCluster db = cluster[0];
        await FillAsync(cluster);
        await db.PutAsync("deleted", "1");
        MemoryStore store = new();
        await db.BackupAsync(store, new BackupOptions { Chain = "main" });
        await using BackupArchive archive = await db.StartArchiveAsync(store, new ArchiveOptions { Chain = "main" });
        await SqlCalls.UntilAsync(() => Task.FromResult(!archive.RestorableUntil.IsZero), "the archive runs");
        FeedPosition stale = await db.GetFeedPositionAsync();
        await db.PutAsync("added", "2");
        await db.DeleteAsync("deleted");
        await UntilWritesAreRefusedAsync(cluster);
        await db.RunAsync("drop table big cascade");
        await CleanUpUntilWatchesHavePassedAsync(cluster);
        Assert.That(db.Node.Replicas.Max(static replica => replica.HistoryLimit), Is.LessThanOrEqualTo(archive.RestorableUntil));

        // Stopping sends the next segment at once, which needs the lease.
        FeedPosition current = await db.GetFeedPositionAsync();
        KeepFull(cluster);
        await archive.DisposeAsync();
        Assert.That(archive.RestorableUntil, Is.GreaterThanOrEqualTo(current.Timestamp), archive.Problem);
        await UntilHistoryIsGoneAsync(cluster, stale.Timestamp);
        await Assert.ThrowsAsync<HistoryGoneException>(async () => await db.WatchAsync(KeyRange.All, stale).FirstAsync());

        await using ShardForgeCluster restored = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
        await restored.RestoreAsync(store, new RestoreOptions { Chain = "main" });
        Assert.That((await restored.GetStringAsync("added"), await restored.GetStringAsync("deleted")), Is.EqualTo(("2", (string?)null)));
        Assert.That(await restored.RunAsync(Kept), Is.EqualTo($"{Rows}|{Rows * (Rows + 1) / 2}"));
        Assert.That(await restored.RunAsync(Count).StateAsync(), Is.EqualTo("42P01"));
    }

    [Test]
    public async Task With_room_on_the_disk_a_dropped_table_stays_for_the_history_window()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            s_options with { Nodes = 1, HistoryWindow = TimeSpan.FromHours(1) });
        await FillAsync(cluster);
        await cluster[0].RunAsync("drop table big cascade");
        await SqlCalls.UntilAsync(() => TryRoundAsync(cluster), "a round of the cleanup");
        Assert.That(StoredBytes(cluster[0]), Is.GreaterThan(Rows * RowBytes));
        Assert.That(await cluster[0].Node.Client.ScanAsync(AllTables, new ScanOptions(), default)
            .CountAsync(static entry => entry.Value.Length >= RowBytes), Is.EqualTo(Rows), "no tombstones were written");

        await cluster[0].Settings.SetAsync("history.window", "1s");
        await UntilFreedAsync(cluster);
        Assert.That(await cluster[0].RunAsync(Kept), Is.EqualTo($"{Rows}|{Rows * (Rows + 1) / 2}"));
    }

    [TestCase(5_000, false)]
    [TestCase(70_000, true)]
    public async Task A_table_of_many_narrow_rows_is_erased_although_it_has_few_bytes(int rows, bool isErased)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { Nodes = 1 });
        await cluster[0].RunAsync($"create table narrow as select i from generate_series(1, {rows}) i");
        await cluster[0].RunAsync("drop table narrow");

        await cluster[0].Changes().Dropped.SweepAllAsync(CancellationToken.None);
        Timestamp now = await cluster[0].Node.Client.TakeTimestampAsync(CancellationToken.None);
        Assert.That(await cluster[0].Changes().Dropped.TryEraseUpToAsync(now, CancellationToken.None), Is.Not.EqualTo(isErased),
            "an erasure waits for the history window");
    }

    private static PlacedRange AllTables => new(NamespaceKey.Prefix(KeyNamespace.Tables, []), SlotRange.All);

    // Less than the margin stays free, so the node refuses puts and still has its reserve.
    private static void KeepFull(ShardForgeTestCluster cluster)
    {
        for (int node = 0; node < cluster.Count; node++)
        {
            FaultyFileSystem disk = cluster.FilesOf(node);
            if (cluster[node].GetStatus() is var status && !status.ProblemDetails.Any(
                problem => problem.Kind == HealthProblemKinds.DiskFull && problem.Node == status.NodeId))
                disk.CapacityBytes -= Math.Max(0, disk.GetFreeBytes("/") - (256 * 1024));
        }
    }

    private static Task UntilWritesAreRefusedAsync(ShardForgeTestCluster cluster) => SqlCalls.UntilAsync(async () =>
    {
        KeepFull(cluster);
        return await cluster[0].RunAsync("update kept set note = note || 'x' where id = 1").StateAsync() == "53100";
    }, "writes are refused");

    private static Task UntilHistoryIsGoneAsync(ShardForgeTestCluster cluster, Timestamp beforeDrop) => SqlCalls.UntilAsync(async () =>
    {
        KeepFull(cluster);
        return await TryRoundAsync(cluster) && cluster[0].Node.Replicas.All(replica => replica.HistoryLimit > beforeDrop);
    }, "the history limit passes the drop");

    // History is given up only some seconds after the sweep. The last round here is later than that.
    private static async Task CleanUpUntilWatchesHavePassedAsync(ShardForgeTestCluster cluster)
    {
        await SqlCalls.UntilAsync(() => TryRoundAsync(cluster), "a round of the cleanup");
        long swept = await NowAsync();
        await SqlCalls.UntilAsync(async () =>
        {
            KeepFull(cluster);
            return await NowAsync() >= swept + HistoryLimits.WatchLagMilliseconds && await TryRoundAsync(cluster);
        }, "a later round of the cleanup");

        async Task<long> NowAsync() => (await cluster[0].Node.Client.TakeTimestampAsync(CancellationToken.None)).Milliseconds;
    }

    // The rows of the two tables alternate, so that they share memtables and SSTables.
    private static async Task FillAsync(ShardForgeTestCluster cluster)
    {
        await using ShardForgeConnection session = await cluster[0].OpenAsync("""
            create table big (id serial primary key, body bytea); create view shown as select id from big;
            create table kept (id int primary key, note text default '')
            """);
        Random random = new(1);
        for (int id = 1; id <= Rows; id += 8)
        {
            byte[] body = new byte[RowBytes];
            random.NextBytes(body);
            await using ShardForgeCommand insert = new($"""
                with added as (insert into kept select generate_series({id}, {id + 7}) on conflict do nothing)
                insert into big select g, $1 from generate_series({id}, {id + 7}) g on conflict do nothing
                """, session);
            insert.Parameters.Add(new ShardForgeParameter { Value = body });
            await SqlCalls.UntilAsync(async () => await insert.ExecuteNonQueryAsync().StateAsync() == "done", "the insert");
        }

        await TestData.UntilAsync(() => Enumerable.Range(0, cluster.Count).All(node =>
        {
            string reserve = Path.Combine(cluster[node].Node.Config.DataDirectory!, "reserve");
            return StoredBytes(cluster[node]) > Rows * RowBytes && cluster.FilesOf(node).FileExists(reserve);
        }), SqlCalls.Limit, "every node has the rows and its reserve");
    }

    private static Task UntilFreedAsync(ShardForgeTestCluster cluster) => SqlCalls.UntilAsync(
        async () => await TryRoundAsync(cluster)
            && Enumerable.Range(0, cluster.Count).All(node => StoredBytes(cluster[node]) < LeftBytesMax),
        "the space is back");

    private static long StoredBytes(ShardForgeCluster node) =>
        node.Node.Replicas.Sum(static replica => replica.EngineStatistics is { } engine ? engine.DiskBytes + engine.MemtableBytes : 0);

    // Does what the background loops do within some seconds: every node reports its snapshots, and sweeps.
    private static async Task<bool> TryRoundAsync(ShardForgeTestCluster cluster)
    {
        try
        {
            foreach (ShardForgeCluster node in Enumerable.Range(0, cluster.Count).Select(node => cluster[node]))
            {
                Timestamp now = await node.Node.Client.TakeTimestampAsync(CancellationToken.None);
                await node.Changes().Dropped.SweepAsync(now.Milliseconds, CancellationToken.None);
                await node.Changes().Dropped.EraseAsync(CancellationToken.None);
            }

            return true;
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            return false;
        }
    }
}
