using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Tests.Sql.Databases;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Backup;

/// <summary>A backup has all databases, and each can be restored alone.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class DatabaseRestoreTests
{
    private const string Look = "insert into t (v) values ('new') returning id, (select min(v) from t), current_setting('work_mem')";

    private static readonly RestoreOptions s_all = new() { Chain = "c" };

    [Test]
    public async Task All_databases_are_restored_into_an_empty_cluster()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenWithDatabasesAsync(store), db = await OpenAsync();
        await db.RunAsync("create database own");
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all), Throws.InvalidOperationException.With.Message.Contains("database own"));
        await db.RunAsync("drop database own");
        await RunAsync(db, "template1", "create view own as select 1");
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all), Throws.InvalidOperationException.With.Message.Contains("template1"));
        await RunAsync(db, "template1", "drop view own");
        await db.RestoreAsync(store, s_all);
        Assert.That(await RunAsync(db, "shop", Look), Does.EndWith("|a|1MB"));
        Assert.That(await RunAsync(db, "twin", Look), Does.EndWith("|b|64MB"));
        Assert.That(await db.RunAsync("table t"), Is.EqualTo("default"));
        Assert.That((await db.Admin.CheckAsync()) is { IsConsistent: true, Tables: 3 }, Is.True);
    }

    [Test]
    public async Task One_database_or_its_tables_are_restored_beside_the_others()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenWithDatabasesAsync(store);
        RestoreOptions shop = s_all with { Database = "shop" };
        await Assert.ThatAsync(() => db.RestoreAsync(store, shop), Throws.InvalidOperationException);
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all with { Database = "none" }), Throws.TypeOf<ConfigurationException>());
        await db.RestoreAsync(store, shop with { TargetDatabase = "earlier" });
        await db.RunAsync("drop database shop");
        Assert.That(await RunAsync(db, "earlier", Look), Does.EndWith("|a|1MB"));
        Assert.That(await RunAsync(db, "earlier", "select has_table_privilege('clerk', 't', 'select')"), Is.EqualTo("t"));

        await db.RestoreAsync(store, s_all with { TargetDatabase = "old_default" });
        Assert.That(await RunAsync(db, "old_default", "table t"), Is.EqualTo("default"));
        await RunAsync(db, "twin", "drop table t");
        await db.RestoreAsync(store, shop with { Tables = ["t"], TargetDatabase = "twin" });
        Assert.That(await RunAsync(db, "twin", Look), Does.EndWith("|a|64MB"));
    }

    [Test]
    public async Task A_database_is_not_restored_where_its_roles_are_other_ones()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenWithDatabasesAsync(store), db = await OpenAsync();
        await db.RunAsync("create role stranger");
        await Assert.ThatAsync(() => db.RestoreAsync(store, s_all with { Database = "shop" }),
            Throws.InvalidOperationException.With.Message.Contains("role clerk"));
    }

    [Test]
    public async Task Databases_keep_their_homes_in_a_cluster_with_other_shards()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenWithDatabasesAsync(store);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 3 });
        await db.RestoreAsync(store, s_all);
        await db.RestoreAsync(store, s_all with { TargetDatabase = "old_default" });
        Assert.That((await db.HomeAsync("shop")).Home, Is.EqualTo((await source.HomeAsync("shop")).Home));
        Assert.That((await db.HomeAsync("old_default")).Home, Is.EqualTo((await source.HomeAsync()).Home));
        Assert.That(await RunAsync(db, "shop", Look), Does.EndWith("|a|1MB"));
        Assert.That((await db.Admin.CheckAsync()).Problems, Is.Empty);
    }

    private static Task<ShardForgeCluster> OpenAsync() => ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2 });

    private static async Task<ShardForgeCluster> OpenWithDatabasesAsync(IObjectStore store)
    {
        ShardForgeCluster db = await OpenAsync();
        await db.RunAsync("create role clerk; create table t as select 'default' as v");
        await db.RunAsync("create database shop; alter database shop set work_mem = '1MB'");
        await RunAsync(db, "shop", "create table t (id serial primary key, v text unique); insert into t (v) values ('a')");
        await RunAsync(db, "shop", "grant all on t to clerk");
        await db.RunAsync("create database twin template shop");
        await RunAsync(db, "twin", "update t set v = 'b'");
        await db.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        return db;
    }

    private static async Task<string> RunAsync(ShardForgeCluster db, string database, string text)
    {
        await using ShardForgeConnection connection = await db.Sql.ForDatabase(database).OpenConnectionAsync();
        return await connection.RunAsync(text);
    }
}
