using NUnit.Framework;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Metadata.Formats;
using ShardForge.Node.Purge;
using ShardForge.Node.Repair;
using ShardForge.Replication;
using ShardForge.Replication.Upkeep;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cold;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Encryption;

[Category("Slow")]
public sealed class PurgeTests
{
    private const int Keys = 1_000;
    private const string Gone = "zqxgone", Kept = "zqxkept";

    private static readonly ShardForgeTestClusterOptions s_options = HealthWaits.Mortal with
    {
        Durable = true,
        ShardCount = 2,
        HistoryWindow = TimeSpan.FromSeconds(1),
        StorageEngine = StoredBytes.Engine,
    };

    [Test]
    public async Task No_file_or_cold_object_has_a_dropped_tenant_after_a_purge([Values(3_000, 40_000)] int rows)
    {
        using TempFolder objects = new(), backups = new();
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(s_options with { ColdStorage = new() { Folder = objects, After = TimeSpan.Zero } });
        string home = HomeOf(cluster);
        await cluster[0].RunAsync("create database tenant");
        await cluster[0].RunAsync($"create table kept as select '{Kept}' || n as id, repeat('k', 200) from generate_series(1, 3000) n");
        await using (ShardForgeConnection tenant = await cluster[0].OpenAsync("select 1"))
        {
            await tenant.ChangeDatabaseAsync("tenant");
            await tenant.RunAsync("create table users (mail text primary key, name text); create index on users (name)");
            await tenant.RunAsync("create table files (mail text primary key, content text)");
            for (int first = 0; first < rows; first += 1_000)
            {
                await tenant.RunAsync(
                    $"insert into users select '{Gone}' || n, repeat('{Gone}', 40) || n from generate_series({first}, {first + 999}) n");
            }

            await tenant.RunAsync($"insert into files values ('{Gone}', repeat('{Gone}', 10000))");
            await tenant.RunAsync($"update users set mail = mail || 'moved' where mail = '{Gone}1'; analyze");
            await cluster[0].CoolAsync();
            await tenant.RunAsync("select count(name) from users");

            // The others retain their logs for the node that is down.
            await cluster.KillAsync(2);
            await tenant.RunAsync($"update users set name = name || 'x' where mail < '{Gone}11'");
            foreach (ShardForge.Replication.ShardReplica replica in cluster[0].Node.Replicas)
                await replica.ReleaseLogAsync(CancellationToken.None);
        }

        FolderObjectStore store = new(backups);
        await cluster[0].BackupAsync(store, new() { Chain = "nightly" });
        await cluster[1].RunAsync("drop database tenant with (force)");
        Task<PurgeStatus> purge = cluster[1].Admin.PurgeAsync();
        await UntilObstacleAsync(cluster[0], "Node node-3 does not answer");
        await UntilObstacleAsync(cluster[0], "nightly");
        await cluster.RestartAsync(2);
        foreach (string kind in (string[])[".seg", ".sst", "MANIFEST", objects])
            Assert.That(StoredBytes.Find(Gone, home, objects), Has.Some.Contain(kind));

        await UntilDoneAsync(cluster[0], async status =>
        {
            if (status.Obstacles.Any(static each => each.Contains("nightly", StringComparison.Ordinal)))
                await cluster[0].BackupAsync(store, new() { Chain = "nightly" });
        });
        Assert.That((await purge).Nodes.Select(static node => node.IsDone), Has.Exactly(3).True);
        Assert.That(StoredBytes.Find(Gone, home, objects), Is.Empty);
        Assert.That(StoredBytes.Find(Kept, objects), Is.Not.Empty, "cold data has gone back to the store");
        Assert.That(await cluster[2].RunAsync("select count(distinct id) from kept"), Is.EqualTo("3000"));
    }

    [Test]
    public async Task Deleted_rows_and_keys_are_erased_in_every_engine([Values("lsm", "memory", "sqlite")] string engine)
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(Config(folder) with
        {
            StorageEngine = engine == "lsm" ? StoredBytes.Engine : engine == "memory" ? StorageEngines.InMemory() : StorageEngines.Sqlite(),
        });
        await db.RunAsync("create table users (mail text primary key, name text)");
        await db.RunAsync($"insert into users select m || n, m from generate_series(1, 500) n, unnest(array['{Gone}', '{Kept}']) m");
        await db.PutAsync(Gone, Gone);
        await db.CompactAsync();
        await db.RunAsync($"delete from users where name = '{Gone}'");
        await db.DeleteAsync(Gone);
        await PurgeAsync(db);
        Assert.That(StoredBytes.Find(Gone, folder), Is.Empty);
        Assert.That(StoredBytes.Find(Kept, folder), Is.Not.Empty);
    }

    [TestCase("delete from users where id = 1")]
    [TestCase("delete from users")]
    [TestCase("select pg_notify('erased', mail) from users where id = 1; delete from users where id = 1")]
    [TestCase("alter table users drop column mail")]
    public async Task A_purge_erases_the_copies_in_a_table_that_stays(string deletion)
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(Config(folder));
        string key = deletion.StartsWith("alter", StringComparison.Ordinal) ? "id" : "mail";
        await db.RunAsync($"create extension vector; create table users (id int, mail text, face vector(2), primary key ({key}))");
        await db.RunAsync(
            $"insert into users select n, case n when 1 then '{Gone}' else 'zz' || n end, array[n, 1] from generate_series(1, 100) n");
        await db.RunAsync("create index near on users using hnsw (face vector_l2_ops)");
        foreach (string statement in (string[])["create index on users (lower(mail))", "analyze users", deletion])
            await db.RunAsync(statement);
        Assert.That(StoredBytes.Find(Gone, folder), Is.Not.Empty);
        await PurgeAsync(db);
        Assert.That(StoredBytes.Find(Gone, folder), Is.Empty);
    }

    [Test]
    public async Task A_purge_renews_the_statistics_of_every_database_and_names_its_materialized_views()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options);
        await cluster[0].RunAsync("create database shop");
        await using ShardForgeConnection shop = await cluster[1].Sql.ForDatabase("shop").OpenConnectionAsync();
        string[] statements =
        [
            "create table users (id int, mail text) partition by range (id); create table low partition of users default",
            $"insert into users select n, case n when 1 then '{Gone}' else '{Kept}' || n end from generate_series(1, 50) n",
            "create materialized view counted as select count(*) from users", "analyze users", "delete from users where id = 1",
        ];
        foreach (string statement in statements)
            await shop.RunAsync(statement);
        const string Samples = "select histogram_bounds::text from pg_stats where attname = 'mail'";
        Assert.That(await shop.RunAsync(Samples), Does.Contain(Gone));

        Assert.That((await PurgeAsync(cluster[2])).MaterializedViews, Is.EqualTo(["shop.public.counted"]));
        Assert.That(await shop.RunAsync(Samples), Does.Contain(Kept).And.Not.Contain(Gone));
        Assert.That(StoredBytes.Find(Gone, HomeOf(cluster)), Is.Empty);
    }

    [Test]
    public async Task A_purge_names_a_transaction_that_keeps_it_from_rewriting_a_table()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(Config(folder));
        await db.RunAsync("create table users (id int, mail text)");
        await db.RunAsync($"insert into users values (1, '{Gone}')");
        await db.RunAsync("alter table users drop mail");
        await using (ShardForgeConnection writer = await db.OpenAsync("begin; insert into users values (2)"))
        {
            await db.Admin.StartPurgeAsync();
            await UntilObstacleAsync(db, "public.users is locked");
            await writer.RunAsync("commit");
        }

        await UntilDoneAsync(db, static _ => Task.CompletedTask);
        Assert.That(StoredBytes.Find(Gone, folder), Is.Empty);
    }

    [Test]
    public async Task Existing_data_is_encrypted_node_by_node_and_its_keys_are_rotated_while_clients_write()
    {
        using TempFolder objects = new();
        EncryptionOptions?[] keys = new EncryptionOptions?[3];
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with
        {
            ColdStorage = new() { Folder = objects, After = TimeSpan.Zero },
            Configure = (node, config) => config with { Encryption = keys.ElementAtOrDefault(node) },
        });
        await cluster[0].RunAsync($"create table {Kept} as select '{Kept}' || n as id, repeat('k', 200) from generate_series(1, 3000) n");
        await cluster[0].CoolAsync();
        ShardForgeCluster client = cluster[await cluster.AddClientNodeAsync()];
        using CancellationTokenSource stop = new();
        int written = 0;
        Task writing = Task.Run(async () =>
        {
            for (; !stop.IsCancellationRequested; written++)
            {
                await TestData.UntilServedAsync(async () => await client.PutAsync($"{Kept}-{written}", Kept));
                await Task.Delay(10);
            }
        });
        for (int node = 0; node < 3; node++)
            await RestartAsync(node, TestKey.Options($"key-{node}"));
        Assert.That(KeysOf(await client.Admin.GetPurgeAsync()), Has.Exactly(3).EqualTo("plain"));
        string[] first = KeysOf(await PurgeAsync(client));
        Assert.That(first, Has.Length.EqualTo(3).And.Unique.And.No.Member("plain"));
        Assert.That(StoredBytes.Find(Kept, HomeOf(cluster), objects), Is.Empty);

        for (int node = 0; node < 3; node++)
            await RestartAsync(node, TestKey.Options("next", $"key-{node}"));
        string[] second = KeysOf(await PurgeAsync(client));
        Assert.That(second.Except(first, StringComparer.Ordinal).ToArray(), Has.Length.EqualTo(second.Length).And.Length.EqualTo(3));
        await stop.CancelAsync();
        await writing;
        for (int node = 0; node < 3; node++)
        {
            await cluster.PowerCutAsync(node);
            await RestartAsync(node, TestKey.Options("next"));
            Assert.That((await cluster[node].Admin.VerifyAsync()).Damage, Is.Empty);
        }

        Assert.That(await TestData.ScanAsync(client, KeyRange.Prefix(TestData.Bytes(Kept))), Has.Count.EqualTo(written));
        Assert.That(await client.RunAsync($"select count(distinct id) from {Kept}"), Is.EqualTo("3000"));

        async Task RestartAsync(int node, EncryptionOptions key)
        {
            await cluster.StopAsync(node);
            keys[node] = key;
            await cluster.RestartAsync(node);
        }

        static string[] KeysOf(PurgeStatus status) => [.. status.Nodes.SelectMany(static node => node.BytesByKey.Keys)];
    }

    [Test]
    public async Task A_purge_goes_on_after_power_cuts()
    {
        int seed = TestContext.CurrentContext.Random.Next();
        await TestContext.Out.WriteLineAsync($"seed {seed}");
        Random random = new(seed);
        bool hasKey = false;
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with
        {
            Nodes = 1,
            Seed = seed,
            Configure = (_, config) => config with { Encryption = hasKey ? TestKey.Options("a") : null },
        });
        await cluster[0].PutAsync(Kept, Kept);
        await cluster[0].FillAsync(Keys);
        await cluster.StopAsync(0);
        hasKey = true;
        await cluster.RestartAsync(0);
        await cluster[0].Admin.StartPurgeAsync();

        // Each run gets further, until the purge ends before the power is cut.
        for (int changes = 3; ; changes += random.Next(5, 20))
        {
            int left = changes;
            FaultyFileSystem files = cluster.FilesOf(0);
            files.FailWhen(
                operation => operation.Kind is FileOperationKind.Rename or FileOperationKind.Delete or FileOperationKind.FlushDirectory
                    && Interlocked.Decrement(ref left) == 0,
                FileFault.PowerOff);
            await TestData.UntilAsync(() => Volatile.Read(ref left) <= 0 || !PurgeOrder.Of(cluster[0].Node.ClusterState)!.IsRunning,
                HealthWaits.Patience, "the power is cut or the purge ends");
            bool isDone = Volatile.Read(ref left) > 0;
            await cluster.PowerCutAsync(0);
            files.FailNothing();
            await cluster.RestartAsync(0);
            await cluster[0].CheckAsync(Keys);
            if (isDone)
                break;
        }

        Assert.That((await cluster[0].Admin.WaitForPurgeAsync()).Nodes[0].BytesByKey, Has.Count.EqualTo(1));
        Assert.That(StoredBytes.Find(Kept, cluster[0].Node.Location.Path), Is.Empty);
    }

    [Test]
    public async Task A_purge_names_the_snapshot_the_slot_and_the_key_service_that_are_in_its_way()
    {
        using TempFolder folder = new();
        TestKey key = new("a");
        await using ShardForgeCluster db = await OpenAsync(Config(folder) with { Encryption = new() { KeyWrapper = key } });
        await db.RunAsync("create table t (id int primary key); create publication p for table t");
        await db.RunAsync("select pg_create_logical_replication_slot('orders', 'pgoutput')");
        await using ShardForgeConnection reader = await db.OpenAsync("begin isolation level repeatable read; select * from t");
        key.IsDown = true;
        await db.Admin.StartPurgeAsync();
        await UntilObstacleAsync(db, "The service of the key 'a' has failed: Connection refused");
        key.IsDown = false;
        await UntilObstacleAsync(db, "A snapshot of");
        await UntilObstacleAsync(db, "orders");
        await reader.RunAsync("commit");
        Assert.That((await db.Admin.CancelPurgeAsync()).IsDone);
        await Assert.ThatAsync(() => db.Admin.WaitForPurgeAsync(), Throws.InvalidOperationException);
        await db.RunAsync("select pg_drop_replication_slot('orders')");
        Assert.That((await PurgeAsync(db)).Nodes[0].BytesByKey, Has.Count.EqualTo(1));
        Assert.That(await db.Admin.GetSettingHistoryAsync(), Is.Empty);
    }

    [Test]
    public async Task A_purge_waits_for_the_commit_records_that_name_a_deleted_key([Values] bool isRow)
    {
        using TempFolder folder = new();
        SkippingTime time = new();
        await using ShardForgeCluster db = (await OpenAsync(Config(folder) with { ShardCount = 4, TimeProvider = time })).WithLocks();
        WriteBatch puts = new(), deletes = new();
        for (int i = 0; i < 20; i++)
        {
            puts.Put($"{Gone}{i}", "x");
            deletes.Delete($"{Gone}{i}");
        }

        if (isRow)
        {
            await db.RunAsync("alter database shardforge colocation false");
            await db.RunAsync($"create table t (id text primary key); insert into t select '{Gone}' || generate_series(1, 20)");
            await db.RunAsync("delete from t");
        }
        else
        {
            await db.WriteAsync(puts);
            await db.WriteAsync(deletes);
        }

        Task<PurgeStatus> purge = db.Admin.PurgeAsync();
        await UntilObstacleAsync(db, "records of recent transactions");
        time.Skip(11 * 60);
        await purge.WaitAsync(HealthWaits.Patience);
        Assert.That(StoredBytes.Find(Gone, folder), Is.Empty);
    }

    // A commit is acknowledged before its record is written, so a purge can begin between the two.
    [Test]
    public async Task A_commit_record_counts_for_a_purge_from_its_commit_on_however_late_it_was_written()
    {
        await using ShardForgeCluster db = (await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 4 })).WithLocks();
        WriteBatch deletes = new();
        for (int i = 0; i < 20; i++)
            deletes.Delete($"{Gone}{i}");
        await db.WriteAsync(deletes);
        List<ExpiredOperation> records = [];
        ShardReplica? primary = null;
        await TestData.UntilAsync(() => (primary = db.Node.Replicas.FirstOrDefault(HasRecord)) is not null, "the record is written");

        Timestamp commit = records[0].Commit;
        Assert.That(await DeletedKeyRecords.AnyAsync(primary!, db.Node.Client, commit.Previous, default), Is.False);
        Assert.That(await DeletedKeyRecords.AnyAsync(primary!, db.Node.Client, commit, default), Is.True);

        bool HasRecord(ShardReplica replica)
        {
            replica.FindExpiredOperations(Timestamp.Max, after: null, int.MaxValue, records);
            return records.Count > 0;
        }
    }

    [Test]
    public async Task A_background_comparison_gives_way_to_a_purge_and_a_copy_ends_with_its_reader([Values] bool isCopy)
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(Config(folder));
        await db.FillAsync(Keys);
        await db.CompactAsync();
        ShardId shard = db.Node.Replicas.Single().Shard;
        using CancellationTokenSource link = new();
        long session = new MetadataReader(await AskAsync(isCopy ? new(CopyRequestKind.BeginCopy, shard.Value)
            : new(CopyRequestKind.BeginLocalHash, shard.Value, new(db.Node.FindGroup(shard)!.CommitIndex.Value + 100)))).Int64();
        if (!isCopy)
            Assert.That(await AskAsync(new(CopyRequestKind.Reach, session)), Is.EqualTo(new byte[] { 1 }));
        await db.Admin.StartPurgeAsync();
        if (isCopy)
        {
            await UntilObstacleAsync(db, "A reader still uses");
            await link.CancelAsync();
            db.Node.Repair.EndReads();
            CopyRequest next = new(CopyRequestKind.Next, session);
            Assert.That(await db.Node.Repair.Reads.AskAsync(db.NodeId, next, CancellationToken.None), Is.Null);
        }

        // The reader goes on asking, so its session is never idle.
        await UntilDoneAsync(db, _ => AskAsync(new(CopyRequestKind.Next, session)));

        Task<byte[]?> AskAsync(CopyRequest request) => db.Node.Repair.Reads.AskAsync(db.NodeId, request, link.Token);
    }

    [Test]
    public async Task A_purge_names_a_file_that_cannot_be_deleted_and_ends_once_it_can()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { Nodes = 1 });
        await cluster[0].PutAsync(Gone, Gone);
        await cluster[0].FillAsync(Keys);
        await cluster[0].CompactAsync();
        await cluster[0].DeleteAsync(Gone);
        cluster.FilesOf(0).BeforeOperation = static operation =>
        {
            if (operation.Kind == FileOperationKind.Delete && operation.Path.EndsWith(".sst", StringComparison.Ordinal))
                throw new IOException("Another process has the file open.");
        };
        await cluster[0].Admin.StartPurgeAsync();
        await UntilObstacleAsync(cluster[0], "cannot be deleted: Another process has the file open.");
        cluster.FilesOf(0).BeforeOperation = null;
        await UntilDoneAsync(cluster[0], static _ => Task.CompletedTask);
        Assert.That(StoredBytes.Find(Gone, cluster[0].Node.Location.Path), Is.Empty);
    }

    [Test]
    public async Task The_command_purges_at_a_rate_and_shows_its_progress()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(Config(folder));
        await db.FillAsync(Keys);
        await ToolRun.ReadAsync("purge", "--bytes-per-second", "1", "--no-wait", "--data", folder);
        await HealthWaits.EventuallyAsync(async () => (await db.Admin.GetPurgeAsync()).Nodes[0].RewrittenBytes > 0, "a range is rewritten");
        Assert.That(await ToolRun.ReadAsync("purge", "status", "--json", "--data", folder), Does.Contain("\"running\""));
        Assert.That(await ToolRun.ReadAsync("purge", "--data", folder), Does.Contain("yes"));
        await db.CheckAsync(Keys);
    }

    [Test]
    public async Task The_keys_of_a_small_dropped_table_do_not_wait_for_the_next_backup()
    {
        using TempFolder folder = new(), backups = new();
        SkippingTime time = new();
        await using ShardForgeCluster db = await OpenAsync(Config(folder) with { TimeProvider = time });
        await db.RunAsync($"create table users (mail text primary key); insert into users values ('{Gone}')");
        await db.BackupAsync(new FolderObjectStore(backups), new() { Chain = "nightly" });
        await db.RunAsync("drop table users");
        await db.Node.Sql.SchemaChanges.Dropped.SweepAllAsync(CancellationToken.None);
        time.Skip(61 * 60);
        await HealthWaits.EventuallyAsync(async () =>
        {
            await db.Node.Sql.SchemaChanges.Dropped.EraseAsync(CancellationToken.None);
            await db.CompactAsync();
            return !StoredBytes.Find(Gone, folder).Any(static path => path.EndsWith(".sst", StringComparison.Ordinal));
        }, "the tombstone is erased");
    }

    private static ShardForgeConfig Config(string folder) => new()
    {
        DataDirectory = folder,
        ShardCount = 1,
        HistoryWindow = TimeSpan.FromSeconds(1),
        OperationTimeout = HealthWaits.Patience,
        StorageEngine = StoredBytes.Engine,
    };

    private static string HomeOf(ShardForgeTestCluster cluster) => Path.GetDirectoryName(cluster[0].Node.Location.Path)!;

    private static async Task<PurgeStatus> PurgeAsync(ShardForgeCluster node)
    {
        await node.Admin.StartPurgeAsync();
        return await UntilDoneAsync(node, static _ => Task.CompletedTask);
    }

    private static async Task<PurgeStatus> UntilDoneAsync(ShardForgeCluster node, Func<PurgeStatus, Task> meanwhile)
    {
        using CancellationTokenSource limit = new(HealthWaits.Patience);
        PurgeStatus status;
        while ((status = await node.Admin.GetPurgeAsync()).State != PurgeState.Done)
        {
            if (limit.IsCancellationRequested)
                Assert.Fail($"The purge does not end: {string.Join(' ', status.Obstacles)}");
            await meanwhile(status);
            await Task.Delay(100);
        }

        return status;
    }

    private static Task UntilObstacleAsync(ShardForgeCluster node, string text) => HealthWaits.EventuallyAsync(
        async () => (await node.Admin.GetPurgeAsync()).Obstacles.Any(each => each.Contains(text, StringComparison.Ordinal)),
        $"the purge names {text}");
}
