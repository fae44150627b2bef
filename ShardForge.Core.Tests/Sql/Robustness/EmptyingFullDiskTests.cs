using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Backup.Schedule;
using ShardForge.Common;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Sql.LargeTransactions;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>Every way to delete data frees a disk that stays full meanwhile, and no background job fills one.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class EmptyingFullDiskTests
{
    private const int Rows = 3_000, KiB = 1024, MiB = 1024 * KiB;

    private const string Tables = """
        create table big (id int primary key, body text); create table kept (id int primary key, body text); create table probe (a int)
        """;

    private static readonly ShardForgeTestClusterOptions s_options = new()
    {
        Durable = false,
        ShardCount = 1,
        OperationTimeout = TimeSpan.FromSeconds(30),
        ReadyTimeout = SqlCalls.Limit,
        ElectionTimeout = TimeSpan.FromSeconds(2),
        StorageEngine = StorageEngines.Lsm(new LsmOptions { MemtableBytes = 512 * KiB, TableBytes = 512 * KiB }),
    };

    [TestCase(1, "delete from big")]
    [TestCase(3, "delete from big where id % 10 > 0")]
    [TestCase(1, "drop schema public cascade")]
    public async Task A_statement_frees_a_full_disk_after_a_restart(int nodes, string statement)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = nodes });
        await cluster[0].RunAsync(Load("big"));
        await cluster[0].UntilPublishedAsync();
        await SqlCalls.UntilAsync(() => Task.FromResult(Enumerable.Range(0, nodes).All(node => StoredBytes(cluster[node]) < 8 * MiB)),
            "the staged rows are gone");
        await UntilWritesAreRefusedAsync(cluster);
        await cluster.PowerCutAsync(0);
        await cluster.RestartAsync(0);
        await UntilWritesAreRefusedAsync(cluster);

        await RunOnFullDiskAsync(cluster, statement);

        await UntilStoredAsync(cluster, bytesMax: 2 * MiB);
    }

    [TestCase(1, "select 1")]
    [TestCase(3, "select 1")]
    [TestCase(1, "create publication p for table big")]
    [TestCase(1, "alter database postgres colocation false")]
    public async Task A_delete_that_is_staged_frees_a_full_disk(int nodes, string before)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = nodes, ShardCount = 2 });
        await cluster[0].RunAsync(before);
        await cluster[0].RunAsync(Load("big"));
        await cluster[0].UntilPublishedAsync();
        await cluster[0].Admin.CompactAsync();
        cluster[0].Staging().BufferBytes = 0;
        await UntilWritesAreRefusedAsync(cluster);

        await RunOnFullDiskAsync(cluster, "delete from big");

        Assert.That(await cluster[0].RunAsync("select count(*) from big"), Is.EqualTo("0"));
    }

    [Test]
    public async Task A_delete_frees_a_disk_that_fills_at_once_while_the_memtable_exceeds_the_reserve()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 1, StorageEngine = StorageEngines.Lsm() });
        await cluster[0].RunAsync(Load("big"));
        await cluster[0].UntilPublishedAsync();
        await cluster[0].Admin.CompactAsync();
        await cluster[0].RunAsync(Load("kept", Rows / 2));
        await cluster[0].UntilPublishedAsync();
        await SqlCalls.UntilAsync(() => Task.FromResult(ReserveBytes(cluster) > MemtableBytes()), "the reserve covers the memtable");
        Assert.That(MemtableBytes(), Is.GreaterThan(2 * MiB));
        cluster.FilesOf(0).CapacityBytes -= cluster.FilesOf(0).GetFreeBytes("/");

        await UntilDoneAsync("delete from big");

        await UntilDoneAsync("insert into probe values (1)");
        await SqlCalls.UntilAsync(() => Task.FromResult(!HasProblem(cluster[0], HealthProblemKinds.DiskFull)), "the disk has room");

        long MemtableBytes() => cluster[0].Node.Replicas.Sum(static replica => replica.EngineStatistics!.MemtableBytes);
        Task UntilDoneAsync(string statement) =>
            UntilAsync(cluster, isKeptFull: false, async () => await cluster[0].RunAsync(statement).StateAsync() == "done", statement);
    }

    [Test]
    public async Task The_reserve_shrinks_after_a_flush()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 1, StorageEngine = StorageEngines.Lsm() });
        await cluster[0].RunAsync(Load("big"));
        await cluster[0].UntilPublishedAsync();
        await SqlCalls.UntilAsync(() => Task.FromResult(ReserveBytes(cluster) > 5 * MiB), "the reserve grows");

        await cluster[0].Admin.CompactAsync();

        await SqlCalls.UntilAsync(() => Task.FromResult(ReserveBytes(cluster) == MiB), "the reserve shrinks");
    }

    [Test]
    public async Task A_chain_can_be_claimed_on_a_full_disk()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 1 });
        await UntilWritesAreRefusedAsync(cluster);
        KeepFull(cluster, node: 0);
        ChainClaims claims = new(cluster[0].Node.Client, static () => "cluster");
        ScheduleRecord record = new("store", "main", DateTimeOffset.UnixEpoch);

        ChainStanding standing = await claims.ClaimAsync(new MemoryStore(), record, ClaimReason.Look, CancellationToken.None);

        Assert.That(standing, Is.EqualTo(ChainStanding.Owner));
    }

    [Test]
    public async Task A_delete_frees_a_disk_that_fills_only_after_it_and_a_restart()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 1 });
        await cluster[0].RunAsync(Load("big"));
        await cluster[0].UntilPublishedAsync();
        await cluster[0].RunAsync("delete from big");
        await cluster[0].Admin.CompactAsync();
        await cluster.PowerCutAsync(0);
        await cluster.RestartAsync(0);

        await UntilStoredAsync(cluster, bytesMax: 2 * MiB);
    }

    [TestCase("drop index wide")]
    [TestCase("drop index concurrently wide")]
    public async Task Dropping_an_index_frees_a_full_disk(string statement)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 1 });
        await cluster[0].RunAsync($"create index wide on big (body); {Load("big")}");
        await cluster[0].UntilPublishedAsync();
        await UntilWritesAreRefusedAsync(cluster);

        await RunOnFullDiskAsync(cluster, statement);

        await UntilStoredAsync(cluster, bytesMax: 8 * MiB);
    }

    [Test]
    public async Task Dropping_a_database_frees_a_full_disk()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 1 });
        await cluster[0].RunAsync("create database tenant");
        await using (ShardForgeConnection tenant = await cluster[0].Sql.OpenConnectionAsync())
        {
            await tenant.ChangeDatabaseAsync("tenant");
            await tenant.RunAsync($"{Tables}; {Load("big")}");
        }

        await UntilWritesAreRefusedAsync(cluster);

        await RunOnFullDiskAsync(cluster, "drop database tenant with (force)");

        await UntilStoredAsync(cluster, bytesMax: 2 * MiB);
    }

    [Test]
    public async Task Deleting_a_range_of_keys_frees_a_full_disk()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 1 });
        Random random = new(1);
        for (int i = 0; i < 100; i++)
            await cluster[0].PutAsync($"big/{i}", random.GetHexString(64 * KiB));
        await UntilWritesAreRefusedAsync(cluster);

        await cluster[0].DeleteRangeAsync("big/", "big0");

        await UntilStoredAsync(cluster, bytesMax: 2 * MiB);
    }

    [TestCase(1, "drop table big")]
    [TestCase(3, "truncate big")]
    [TestCase(1, "delete from big")]
    public async Task A_load_that_is_not_published_does_not_keep_a_disk_full(int nodes, string statement)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = nodes });
        bool isOwnLoad = !statement.StartsWith("delete", StringComparison.Ordinal);
        if (!isOwnLoad)
            await cluster[0].RunAsync(Load("big"));
        await cluster[0].UntilPublishedAsync();
        cluster[0].Staging().BufferBytes = 0;
        ForAll(cluster, static node => node.PausePublishing());
        await cluster[0].RunAsync($"begin; {Load("kept", 100)}; {(isOwnLoad ? Load("big") : "")}; commit");
        cluster[0].Staging().BufferBytes = 8 * MiB;
        await UntilWritesAreRefusedAsync(cluster);

        await RunOnFullDiskAsync(cluster, "delete from kept where id = 1");
        await RunOnFullDiskAsync(cluster, statement);

        await UntilStoredAsync(cluster, bytesMax: 2 * MiB);
        Assert.That(await cluster[0].RunAsync("select count(*) from kept"), Is.EqualTo("99"), "while the rows are staged");
        for (int node = 0; node < nodes; node++)
            cluster.FilesOf(node).CapacityBytes = long.MaxValue;
        ForAll(cluster, static node => node.PausePublishing(isPaused: false));
        await cluster[0].UntilPublishedAsync();
        Assert.That(await cluster[0].RunAsync("select count(*) from kept"), Is.EqualTo("99"));
        Assert.That(StoredBytes(cluster[0]), Is.LessThan(3 * MiB), "publishing has not brought the dropped rows back");
    }

    [Test]
    public async Task A_full_disk_keeps_its_history_while_nobody_deletes()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 1 });
        Timestamp before = await cluster[0].Node.Client.TakeTimestampAsync(CancellationToken.None);
        await UntilWritesAreRefusedAsync(cluster);

        for (int rises = 0; rises < 4; rises++)
        {
            Timestamp limit = cluster[0].Node.Replicas.Single().HistoryLimit;
            await UntilAsync(cluster, isKeptFull: true,
                () => Task.FromResult(cluster[0].Node.Replicas.Single().HistoryLimit > limit), "the limit rises");
        }

        Assert.That(cluster[0].Node.Replicas.Single().HistoryLimit, Is.LessThan(before));
    }

    [Test]
    public async Task Writes_are_refused_when_one_node_is_down_and_a_follower_is_full()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 3 });
        await cluster.KillAsync(2);

        await SqlCalls.UntilAsync(async () =>
        {
            KeepFull(cluster, node: 1);
            return await cluster[0].RunAsync("insert into probe values (1)").StateAsync() == "53100";
        }, "writes are refused");

        Assert.That(await cluster[0].RunAsync("select count(*) from big"), Is.EqualTo("0"));
    }

    [Test]
    public async Task A_returning_node_says_that_its_snapshot_does_not_fit()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 3, HistoryWindow = TimeSpan.FromSeconds(1) });
        await cluster[0].RunAsync($"{Load("big")}; {Load("kept")}");
        await SqlCalls.UntilAsync(() => Task.FromResult(StoredBytes(cluster[2]) > 10 * MiB), "the third node has the rows");
        await cluster.StopAsync(2);
        await SqlCalls.UntilAsync(async () => await cluster[0].RunAsync("update big set body = reverse(body)").StateAsync() == "done"
            && HasProblem(cluster[0], HealthProblemKinds.SnapshotNeeded), "the third node needs a snapshot");
        FaultyFileSystem disk = cluster.FilesOf(2);
        disk.CapacityBytes -= disk.GetFreeBytes("/") - (2 * MiB);

        await cluster.RestartAsync(2);

        await SqlCalls.UntilAsync(() =>
        {
            // Another program takes what the node's log frees.
            disk.CapacityBytes -= Math.Max(0, disk.GetFreeBytes("/") - (2 * MiB));
            return Task.FromResult(
                HasProblem(cluster[2], HealthProblemKinds.DiskLow) || HasProblem(cluster[2], HealthProblemKinds.DiskFull));
        }, "the third node says that it lacks room");
        disk.CapacityBytes += 500 * MiB;
        await SqlCalls.UntilAsync(() => Task.FromResult(!HasProblem(cluster[0], HealthProblemKinds.SnapshotNeeded)), "it has caught up");
        Assert.That((await cluster[2].Admin.VerifyAsync()).IsIntact);
    }

    [Test]
    public async Task A_purge_waits_for_room_and_fails_no_writer()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with
        {
            Nodes = 1,
            HistoryWindow = TimeSpan.FromSeconds(1),
            StorageEngine = StorageEngines.Lsm(),
        });
        await cluster[0].RunAsync(Load("big"));
        await cluster[0].UntilPublishedAsync();
        await cluster[0].Admin.CompactAsync();
        FaultyFileSystem disk = cluster.FilesOf(0);
        await SqlCalls.UntilAsync(() => Task.FromResult(ReserveBytes(cluster) == MiB), "the reserve has shrunk");
        disk.CapacityBytes -= disk.GetFreeBytes("/") - (4 * MiB);

        await cluster[0].Admin.StartPurgeAsync();

        await SqlCalls.UntilAsync(async () =>
        {
            disk.CapacityBytes -= Math.Max(0, disk.GetFreeBytes("/") - (4 * MiB));
            Assert.That(await cluster[0].RunAsync("insert into probe values (1)").StateAsync(), Is.EqualTo("done"));
            return (await cluster[0].Admin.GetPurgeAsync()).Obstacles.Any(static each => each.Contains("room", StringComparison.Ordinal));
        }, "the purge waits");
        Assert.That(cluster[0].GetStatus().Problems, Has.Some.Contains("waits for room"));
        Assert.That(HasReserve(cluster, node: 0), "the disk has never been full");
        disk.CapacityBytes = long.MaxValue;
        await SqlCalls.UntilAsync(async () => (await cluster[0].Admin.GetPurgeAsync()).State == PurgeState.Done, "the purge ends");
    }

    [Test]
    public async Task A_backup_chain_does_not_keep_journals()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(s_options with { Nodes = 1, HistoryWindow = TimeSpan.FromSeconds(1) });
        await cluster[0].RunAsync($"create publication p for table big; {Load("big", 500)}");
        await cluster[0].BackupAsync(new MemoryStore(), new BackupOptions { Chain = "main" });
        for (int i = 0; i < 5; i++)
            await cluster[0].RunAsync("update big set body = reverse(body)");

        await SqlCalls.UntilAsync(async () =>
        {
            await cluster[0].Admin.CompactAsync();
            return StoredBytes(cluster[0]) < 2 * MiB;
        }, "only the rows are left");
    }

    // Each row has 2,000 bytes that cannot be compressed, so that all take 6 MB.
    private static string Load(string table, int rows = Rows) => $"""
        insert into {table} select g, (select string_agg(md5(g || '/' || i), '') from generate_series(1, 62) i)
        from generate_series(1, {rows}) g
        """;

    private static async Task<ShardForgeTestCluster> StartAsync(ShardForgeTestClusterOptions options)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(options);
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        await cluster[0].RunAsync(Tables);
        return cluster;
    }

    private static void ForAll(ShardForgeTestCluster cluster, Action<ShardForgeCluster> act)
    {
        for (int node = 0; node < cluster.Count; node++)
            act(cluster[node]);
    }

    private static bool HasProblem(ShardForgeCluster node, string kind) =>
        node.GetStatus().ProblemDetails.Any(problem => problem.Kind == kind);

    private static bool HasReserve(ShardForgeTestCluster cluster, int node) =>
        cluster.FilesOf(node).FileExists(Path.Combine(cluster[node].Node.Config.DataDirectory!, "reserve"));

    private static long ReserveBytes(ShardForgeTestCluster cluster)
    {
        if (!HasReserve(cluster, node: 0))
            return 0;
        using IFile file = cluster.FilesOf(0).Open(Path.Combine(cluster[0].Node.Config.DataDirectory!, "reserve"), FileOpenMode.Read);
        return file.Length;
    }

    // Another program takes whatever would let the node admit puts again, which is 2 MiB with the reserve.
    private static void KeepFull(ShardForgeTestCluster cluster, int node)
    {
        FaultyFileSystem disk = cluster.FilesOf(node);
        bool isReleased = !HasReserve(cluster, node);
        disk.CapacityBytes -= Math.Max(0, disk.GetFreeBytes("/") - (isReleased ? 1_900 * KiB : 400 * KiB));
    }

    private static async Task UntilAsync(ShardForgeTestCluster cluster, bool isKeptFull, Func<Task<bool>> holds, string what)
    {
        bool isDone = false;
        try
        {
            await SqlCalls.UntilAsync(() =>
            {
                for (int node = 0; isKeptFull && node < cluster.Count; node++)
                    KeepFull(cluster, node);
                return holds();
            }, what);
            isDone = true;
        }
        finally
        {
            for (int node = 0; !isDone && node < cluster.Count; node++)
            {
                await TestContext.Out.WriteLineAsync($"Node {node} stores {StoredBytes(cluster[node]):N0} bytes, and has "
                    + $"{cluster.FilesOf(node).GetFreeBytes("/"):N0} free. {string.Join(' ', cluster[node].GetStatus().Problems)}");
            }
        }
    }

    private static async Task UntilWritesAreRefusedAsync(ShardForgeTestCluster cluster)
    {
        await SqlCalls.UntilAsync(() => Task.FromResult(Enumerable.Range(0, cluster.Count)
            .All(node => HasReserve(cluster, node) || HasProblem(cluster[node], HealthProblemKinds.DiskFull))), "the reserves exist");
        await UntilAsync(cluster, isKeptFull: true,
            async () => await cluster[0].RunAsync("insert into probe values (1)").StateAsync() == "53100", "writes are refused");
    }

    private static Task RunOnFullDiskAsync(ShardForgeTestCluster cluster, string statement) =>
        UntilAsync(cluster, isKeptFull: true, async () => await cluster[0].RunAsync(statement).StateAsync() == "done", statement);

    private static Task UntilStoredAsync(ShardForgeTestCluster cluster, long bytesMax) => UntilAsync(cluster, isKeptFull: true,
        () => Task.FromResult(Enumerable.Range(0, cluster.Count).All(node => StoredBytes(cluster[node]) < bytesMax)), "the space is back");

    private static long StoredBytes(ShardForgeCluster node) =>
        node.Node.Replicas.Sum(static replica => replica.EngineStatistics is { } engine ? engine.DiskBytes + engine.MemtableBytes : 0);
}
