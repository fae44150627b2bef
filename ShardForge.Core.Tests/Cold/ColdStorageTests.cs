using System.Data.Common;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Hosting;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Cold;

/// <summary>Cold storage on whole nodes.</summary>
public sealed class ColdStorageTests
{
    private const int Keys = 1_000;

    [Test]
    public async Task An_existing_directory_takes_the_option_on_and_gives_it_up_again()
    {
        using TempFolder folder = new();
        FlakyStore store = new();
        SkippingTime time = new();
        ShardForgeConfig config = ConfigOf(folder, store) with { TimeProvider = time }, plain = config with { ColdStorage = null };
        await using (ShardForgeCluster db = await OpenAsync(plain))
        {
            await db.FillAsync(Keys);
            await db.CompactAsync();
        }

        await using (ShardForgeCluster db = await OpenAsync(config with { ColdStorage = new() { Store = store } }))
        {
            await db.SettleAsync();
            Assert.That(await store.NamesAsync(), Is.Empty, "nothing is old enough");
            time.Skip(8 * SecondsPerDay);
            await TestData.UntilAsync(() => db.Statistics().ColdBytes > 0, HealthWaits.Patience, "the SSTable is cold");
            await db.CheckAsync(Keys);
            ClusterOverview overview = await db.Admin.GetStatusAsync();
            Assert.That(overview.Nodes[0].Statistics, Has.Property(nameof(NodeStatistics.ColdBytes)).GreaterThan(Keys * ValueBytes));
            Assert.That(await store.NamesAsync(".sst"), Has.All.StartWith($"{db.Node.ClusterState.ClusterId}/"));
        }

        await AssertRefusedAsync(plain, "BringBack");
        await AssertRefusedAsync(ConfigOf(folder, new FlakyStore()), "none of this node's objects");
        FlakyStore denying = new() { Step = static _ => throw new UnauthorizedAccessException("Denied.") };
        await AssertRefusedAsync(ConfigOf(folder, denying), "Denied.");
        await using (ShardForgeCluster db = await OpenAsync(config with { ColdStorage = config.ColdStorage! with { BringBack = true } }))
        {
            await TestData.UntilAsync(() => db.Statistics().ColdBytes == 0, HealthWaits.Patience, "all is back");
            await HealthWaits.EventuallyAsync(async () =>
            {
                time.Skip(SecondsPerDay);
                await db.SettleAsync();
                return await store.NamesAsync() is [];
            }, "no object stays behind");
        }

        await using (ShardForgeCluster db = await OpenAsync(plain))
            await db.CheckAsync(Keys);
    }

    [Test]
    public async Task A_store_that_refuses_any_request_is_an_error_at_the_first_start([Values("put", "read", "list", "delete")] string step)
    {
        using TempFolder folder = new();
        FlakyStore store = new() { Step = each => _ = each == step ? throw new IOException("Not allowed.") : 0 };
        await AssertRefusedAsync(ConfigOf(folder, store), "Not allowed.");
    }

    [Test]
    public async Task Settings_are_read_from_a_file_and_checked()
    {
        FlakyStore store = new();
        ShardForgeConfig read = new ConfigurationBuilder().AddCommandLine(
        [
            "--ShardForge:ColdStorage:Address=s3://bucket/cold", "--ShardForge:ColdStorage:After=2.00:00:00",
            "--ShardForge:ColdStorage:CacheBytes=1000", "--ShardForge:StorageResources:DirectReads=true",
        ]).Build().GetShardForgeConfig();
        Assert.That(read.StorageResources.DirectReads);
        Assert.That(read.OpenColdStore(_ => store).ColdStorage, Is.EqualTo(
            new ColdStorageOptions { Address = "s3://bucket/cold", Store = store, After = TimeSpan.FromDays(2), CacheBytes = 1000 }));

        using TempFolder folder = new();
        ShardForgeConfig config = ConfigOf(folder, store);
        await AssertRefusedAsync(config with { ColdStorage = read.ColdStorage }, "OpenColdStore");
        await AssertRefusedAsync(config with { ColdStorage = new() }, "either Folder or Store");
        await AssertRefusedAsync(config with { ColdStorage = new() { Store = store, CacheBytes = -1 } }, "CacheBytes");
        await AssertRefusedAsync(config with { StorageEngine = StorageEngines.Sqlite() }, "'lsm'");
        await Assert.ThatAsync(() => OpenAsync(config with { DataDirectory = null, Durable = false }),
            Throws.InstanceOf<ConfigurationException>());
    }

    [Test]
    public async Task A_refused_start_leaves_no_folder_for_cold_storage()
    {
        using TempFolder data = new(), parent = new();
        ShardForgeConfig config = new() { DataDirectory = data, ShardCount = 1 };
        await using ShardForgeCluster holder = await ShardForgeCluster.OpenAsync(config);
        Directory.CreateDirectory(parent);

        config = config with { ColdStorage = new() { Folder = Path.Combine(parent, "cold", "orders") } };
        await Assert.ThatAsync(() => ShardForgeCluster.OpenAsync(config), Throws.InstanceOf<ConfigurationException>());
        Assert.That(Directory.GetFileSystemEntries(parent), Is.Empty);
    }

    [Test]
    public async Task A_refused_start_keeps_the_empty_folders_beside_its_cold_storage()
    {
        using TempFolder data = new(), parent = new();
        ShardForgeConfig config = new() { DataDirectory = data, ShardCount = 1 };
        await using ShardForgeCluster holder = await ShardForgeCluster.OpenAsync(config);
        string other = Path.Combine(parent, "new", "node-2", "shards");

        // The start is refused at the data directory's lock, which it takes after it has created the network's logger.
        config = config with { ColdStorage = new() { Folder = Path.Combine(parent, "new", "cold") } };
        using NetworkLoggerHook loggers = new(() => Directory.CreateDirectory(other));
        config = config with { LoggerFactory = loggers };
        await Assert.ThatAsync(() => ShardForgeCluster.OpenAsync(config), Throws.InstanceOf<ConfigurationException>());
        Assert.That((Directory.Exists(other), Directory.Exists(config.ColdStorage.Folder)), Is.EqualTo((true, false)));
    }

    private sealed class NetworkLoggerHook(Action onCreate) : ILoggerFactory
    {
        public ILogger CreateLogger(string categoryName)
        {
            if (categoryName == "ShardForge.Network")
                onCreate();
            return NullLogger.Instance;
        }

        public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

        public void Dispose()
        {
        }
    }

    [Category("Slow")]
    [Test]
    public async Task The_rows_and_indexes_of_tables_become_cold()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(ConfigOf(folder, new FlakyStore()));
        await ExecuteAsync(db, "create table t (id int primary key, tag int, pad text); create index on t (tag);"
            + "insert into t select n, n % 300, md5(n::text) || md5((-n)::text) from generate_series(1, 3000) n");
        await db.CoolAsync();
        Assert.That(db.Statistics().DiskBytes, Is.LessThan(db.Statistics().ColdBytes / 3));
        Assert.That(await ExecuteAsync(db, "select count(*) from t where pad = md5(id::text) || md5((-id)::text)"), Is.EqualTo(3000));
        Assert.That(await ExecuteAsync(db, "update t set tag = 0 where tag = 7; select count(pad) from t where tag = 0"), Is.EqualTo(20));
    }

    [Category("Slow")]
    [Test]
    public async Task While_the_store_is_down_only_reads_of_cold_data_fail()
    {
        using TempFolder folder = new();
        FlakyStore store = new();
        ShardForgeConfig config = ConfigOf(folder, store);
        await using (ShardForgeCluster first = await OpenAsync(config))
        {
            await first.FillAsync(Keys);
            await ExecuteAsync(first, "create table old (id int primary key, pad text); create table hot (id int primary key);"
                + "insert into old select n, repeat(md5(n::text), 4) from generate_series(1, 2000) n");
            await first.CoolAsync();
        }

        store.GoDown();
        await using ShardForgeCluster db = await OpenAsync(config);
        await db.UntilProblemAsync(
            HealthProblemKinds.ColdStorage, static problem => problem.Text.Contains("refused", StringComparison.Ordinal));
        await db.PutAsync("new", "1");
        Assert.That(await db.GetStringAsync("new"), Is.EqualTo("1"));
        Assert.That(await ExecuteAsync(db, "insert into hot values (1); select count(*) from hot"), Is.EqualTo(1));
        await db.SplitShardAsync(db.GetStatus().Shards[0].ShardId);
        await db.WaitUntilReadyAsync();

        // These wait for the store, as calls wait for a leader.
        Task<byte[]?> get = db.GetAsync(KeyOf(500)).AsTask();
        Task<bool> change = db.CompareAndSetAsync(KeyOf(600), ValueOf(600), ValueOf(600)).AsTask();
        Task<object?> query = Task.Run(() => ExecuteAsync(db, "select sum(length(pad)) from old"));
        await db.Settings.SetAsync("operation.timeout", "1s");
        await Assert.ThatAsync(() => db.GetAsync(KeyOf(400)).AsTask(),
            Throws.InstanceOf<ShardForgeException>().With.Property(nameof(ShardForgeException.IsTransient)).True);
        Assert.That(db.GetStatus().ProblemDetails.Select(static problem => problem.Kind),
            Has.None.AnyOf(HealthProblemKinds.ReplicaStopped, HealthProblemKinds.DiskFailing));
        Assert.That(get.IsCompleted || change.IsCompleted, Is.False);

        store.Step = null;
        Assert.That(await get, Is.EqualTo(ValueOf(500)));
        Assert.That(await change, Is.True);
        await ((Task)query).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Assert.That(query.Exception?.InnerException, Is.Null.Or.InstanceOf<DbException>());
        await TestData.UntilAsync(() => db.FindProblem(HealthProblemKinds.ColdStorage) is null, HealthWaits.Patience, "the store is back");
    }

    [Test]
    public async Task An_object_is_deleted_a_day_after_its_last_stub_even_in_a_checkpoint()
    {
        using TempFolder folder = new();
        FlakyStore store = new();
        SkippingTime time = new();
        await using ShardForgeCluster db = await OpenAsync(ConfigOf(folder, store) with { TimeProvider = time });
        await db.FillAsync(Keys);
        await db.CoolAsync();
        string name = db.NamedObjects().Single(), checkpoint = Path.Combine(folder, "tmp", "checkpoint");
        await db.Node.Replicas.Single().Engine.CheckpointAsync(checkpoint);
        await db.FillAsync(Keys);
        await db.CoolAsync();
        await SkipAsync(db, time, days: 3);
        Assert.That(await store.NamesAsync(), Does.Contain(name));

        Directory.Delete(checkpoint, recursive: true);
        await HealthWaits.EventuallyAsync(async () =>
        {
            await SkipAsync(db, time, days: 1);
            return (await store.NamesAsync(".sst")).SequenceEqual(db.NamedObjects());
        }, "only the named objects stay");
        Assert.That(await store.NamesAsync(), Does.Not.Contain(name));
        await db.CheckAsync(Keys);
    }

    [Test]
    public async Task An_object_without_a_stub_stays_for_a_day_over_restarts()
    {
        using TempFolder folder = new();
        FlakyStore store = new();
        SkippingTime time = new();
        ShardForgeConfig config = ConfigOf(folder, store) with { TimeProvider = time };
        string orphan;
        await using (ShardForgeCluster db = await OpenAsync(config))
        {
            await db.FillAsync(Keys);
            await db.CoolAsync();
            orphan = $"{db.NamedObjects()[0][..^4]}0.sst";
            await store.PutAsync(orphan, new MemoryStream([1]));
        }

        foreach ((int hours, bool stays) in new[] { (0, true), (22, true), (3, false) })
        {
            time.Skip(hours * 60 * 60);
            await using ShardForgeCluster db = await OpenAsync(config);
            await db.SettleAsync();
            Assert.That((await store.NamesAsync()).Contains(orphan), Is.EqualTo(stays), $"after {hours} more hours");
        }
    }

    [Test]
    public async Task Two_copies_of_a_data_directory_delete_nothing_that_the_other_needs()
    {
        using TempFolder original = new(), copy = new();
        FlakyStore store = new();
        SkippingTime time = new();
        await using (ShardForgeCluster db = await OpenAsync(ConfigOf(original, store)))
        {
            await db.FillAsync(Keys);
            await db.CoolAsync();
        }

        foreach (string path in Directory.EnumerateFiles(original, "*", SearchOption.AllDirectories))
        {
            string target = Path.Combine(copy, Path.GetRelativePath(original, path));
            Directory.CreateDirectory(Path.GetDirectoryName(target)!);
            File.Copy(path, target);
        }

        await using (ShardForgeCluster db = await OpenAsync(ConfigOf(original, store)))
            await db.SettleAsync();
        await using (ShardForgeCluster db = await OpenAsync(ConfigOf(copy, store) with { TimeProvider = time }))
        {
            await db.FillAsync(Keys);
            await db.CoolAsync();
            await SkipAsync(db, time, days: 3);
            await db.UntilProblemAsync(
                HealthProblemKinds.ColdStorage, static problem => problem.Text.StartsWith("Another copy", StringComparison.Ordinal));
        }

        await using (ShardForgeCluster db = await OpenAsync(ConfigOf(original, store)))
            await db.CheckAsync(Keys);
    }

    [Test]
    public async Task A_lost_object_is_a_health_problem()
    {
        using TempFolder folder = new();
        FlakyStore store = new();
        ShardForgeConfig config = ConfigOf(folder, store) with { StorageEngine = StorageEngines.Lsm(new LsmOptions { TableBytes = 150_000 }) };
        await using (ShardForgeCluster first = await OpenAsync(config))
        {
            await first.FillAsync(Keys);
            await first.CoolAsync();
            Assert.That(first.NamedObjects(), Has.Length.GreaterThan(1));
            await store.DeleteAsync(first.NamedObjects()[0]);
        }

        await using ShardForgeCluster db = await OpenAsync(config);
        await db.UntilProblemAsync(
            HealthProblemKinds.ColdStorage, static problem => problem.Text.Contains("lost 1", StringComparison.Ordinal));
        Assert.That((await db.Admin.VerifyAsync()).Damage, Has.One.Items);
    }

    [Category("Slow")]
    [Test]
    public async Task A_snapshot_carries_the_real_bytes()
    {
        FlakyStore store = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(HealthWaits.Calm with
        {
            Durable = true,
            Nodes = 1,
            ShardCount = 1,
            ColdStorage = new ColdStorageOptions { Store = store, After = TimeSpan.Zero },
        });
        await cluster[0].FillAsync(Keys);

        // The child of a split has no log from the beginning, so a new replica of it needs a snapshot.
        await cluster[0].SplitShardAsync(cluster[0].GetStatus().Shards[0].ShardId);
        await TestData.UntilAsync(() => cluster[0].Node.Replicas is { Count: 2 } all && all.All(static replica => !replica.NeedsCleaning),
            HealthWaits.Patience, "the split is cleaned up");
        await cluster[0].CoolAsync();
        string[] ofFirst = await store.NamesAsync();
        ShardForgeCluster second = cluster[await cluster.AddNodeAsync()];
        await cluster[0].RemoveNodeAsync(cluster[0].NodeId).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await TestData.UntilAsync(() => second.Node.Replicas.Count(static replica => replica.IsServing) == 2, HealthWaits.Patience,
            "the second node leads");
        await second.SettleAsync();
        Assert.That(second.NamedObjects(), Is.Not.Empty.And.None.AnyOf(ofFirst));
        foreach (string name in ofFirst)
            await store.DeleteAsync(name);
        await second.CheckAsync(Keys);
    }

    [Test]
    public async Task Offline_tools_use_the_store_if_they_are_given_it()
    {
        using TempFolder folder = new(), objects = new(), work = new();
        await using (ShardForgeCluster db = await OpenAsync(ConfigOf(folder, new FlakyStore(new FolderObjectStore(objects)))))
        {
            await db.FillAsync(Keys);
            await db.CoolAsync();
        }

        await using (StoppedNode node = StoppedNode.Open(folder))
        {
            Assert.That((await node.InspectAsync()).Replicas[0].Bytes, Is.GreaterThan(Keys * ValueBytes));
            DataVerification found = await node.VerifyAsync();
            Assert.That(found.IsIntact);
            Assert.That(found.Skipped, Has.One.Contain("cold storage"));
            await Assert.ThatAsync(() => node.GetAsync(KeyOf(500)), Throws.InstanceOf<ConfigurationException>());
        }

        await using (StoppedNode node = StoppedNode.Open(folder))
        {
            node.ColdStore = new FolderObjectStore(objects);
            Assert.That(await node.VerifyAsync() is { IsIntact: true, Skipped: [] });
            Assert.That(await node.GetAsync(KeyOf(500)), Is.EqualTo(ValueOf(500)));
        }

        string recovered = Path.Combine(work, "recovered");
        await ToolRun.ReadAsync("sql", "select 1", "--data", folder, "--cold-store", objects);
        await ToolRun.ReadAsync("recover", recovered, "--cluster", "shardforge", "--data", folder, "--cold-store", objects);
        await using StoppedNode made = StoppedNode.Open(recovered);
        Assert.That(await made.GetAsync(KeyOf(500)), Is.EqualTo(ValueOf(500)));
    }

    private static async Task SkipAsync(ShardForgeCluster node, SkippingTime time, int days)
    {
        for (int day = 0; day < days; day++)
        {
            time.Skip(SecondsPerDay);
            await node.SettleAsync();
        }
    }

    private static async Task<object?> ExecuteAsync(ShardForgeCluster node, string sql)
    {
        await using DbCommand command = node.Sql.CreateCommand(sql);
        command.CommandTimeout = 0;
        return await command.ExecuteScalarAsync();
    }

    private static async Task AssertRefusedAsync(ShardForgeConfig config, string text)
    {
        string[] before = Describe();
        await Assert.ThatAsync(() => OpenAsync(config), Throws.InstanceOf<ConfigurationException>().With.Message.Contain(text)
            .And.Property(nameof(ConfigurationException.Setting)).EqualTo(nameof(ShardForgeConfig.ColdStorage)));
        Assert.That(Describe(), Is.EquivalentTo(before), "nothing was changed");

        string[] Describe() => [.. new DirectoryInfo(config.DataDirectory!).EnumerateFileSystemInfos("*", SearchOption.AllDirectories)
            .Select(static file => $"{file.FullName} {file.LastWriteTimeUtc.Ticks}")];
    }
}
