using System.Data.Common;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>On a full disk a statement that writes fails with 53100 and leaves nothing. It works again when there is room.</summary>
[Spread]
public sealed class SqlFullDiskTests
{
    private static readonly string[] s_writes =
    [
        "insert into t values (2, 'b')",
        "insert into t select g, 'b' from generate_series(10, 300) g",
        "insert into t values (1, 'c') on conflict (id) do update set v = 'c'",
        "update t set v = 'd' where id = 1",
        "merge into t using (select 3 as id) s on t.id = s.id when not matched then insert values (3, 'e')",
        "begin; insert into t values (4, 'f'); commit",
        "begin isolation level serializable; update t set v = v || 'g'; commit",
        "do $$ begin insert into t values (5, 'h'); end $$",
        "select nextval('s')",
        "create table u (id serial primary key)",
        "create table copied as table t",
        "create index on t (v)",
        "alter table t add n int default 1",
        "alter table t alter v type varchar(10)",
        "refresh materialized view m",
        "create role r",
        "select pg_advisory_lock(1)",
        "create temporary table scratch (a int)",
        "begin; truncate emptied; insert into emptied values (2); commit",
        "begin; update t set v = 'i'; drop table dropped; commit",
        "begin; drop view shown; create view shown as select 2; commit",
    ];

    [Category("Slow")]
    [Test]
    public async Task Every_write_statement_fails_with_53100_until_disk_space_is_freed([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions
        {
            Nodes = nodes,
            Durable = false,
            ShardCount = 2,
            StorageEngine = StorageEngines.Lsm(new LsmOptions { MemtableBytes = 256 * 1024 }),
        });
        FaultyFileSystem[] disks = [.. Enumerable.Range(0, nodes).Select(cluster.FilesOf)];
        await using DbConnection connection = await cluster[0].Sql.OpenConnectionAsync();
        await connection.AskAsync("""
            create table t (id int primary key, v text); insert into t values (1, 'a'); create sequence s;
            create table emptied as select 1 as a; create table dropped (a int); create view shown as select 1;
            create materialized view m as select 1 as a; create table ballast (v text)
            """);
        foreach (FaultyFileSystem disk in disks)
            disk.CapacityBytes -= disk.GetFreeBytes("/");
        string? state = null;
        for (int i = 0; i < 2_000 && state is null; i++)
            state = await RunAsync(connection, "insert into ballast select repeat(g::text, 8000) from generate_series(1, 8) g");
        Assert.That(state, Is.EqualTo("53100"));

        foreach (string write in s_writes)
            Assert.That(await RunAsync(connection, write), Is.EqualTo("53100"), write);
        Assert.That(await connection.AskAsync("select string_agg(t::text, '') from t"), Is.EqualTo("(1,a)"));
        Assert.That(await connection.AskAsync("begin; select count(*) from t join emptied on a = id; commit"), Is.EqualTo(1));

        foreach (FaultyFileSystem disk in disks)
            disk.CapacityBytes = long.MaxValue;
        foreach (string write in s_writes)
        {
            using CancellationTokenSource limit = new(Connections.Patience);
            while ((state = await RunAsync(connection, write)) == "53100")
                await Task.Delay(50, limit.Token);
            Assert.That(state, Is.Null, write);
        }

        Assert.That(await connection.AskAsync("select count(*) from copied"), Is.EqualTo(296));
    }

    [Category("Slow")]
    [Test]
    public async Task Rows_with_a_vector_index_can_be_deleted_on_a_full_disk([Values(100, 30_000)] int rows)
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, Durable = false, ShardCount = 2 });
        await using DbConnection connection = await cluster[0].Sql.OpenConnectionAsync();
        await connection.AskAsync($"""
            create extension vector; create table t (id int primary key, v vector(2)); create table ballast (v text);
            insert into t select i, array[i % 200, i / 200] from generate_series(1, {rows + 10}) i;
            create index on t using hnsw (v vector_l2_ops)
            """);
        FaultyFileSystem disk = cluster.FilesOf(0);
        disk.CapacityBytes -= disk.GetFreeBytes("/");

        // A flush or a compaction after the load may make room again after the first refusal.
        const string Incompressible = "insert into ballast select string_agg(md5(random()::text), '') from generate_series(1, 2000)";
        string? state = null;
        for (int i = 0; i < 2_000 && state is null; i++)
        {
            if (await RunAsync(connection, Incompressible) is not null)
                state = await RunAsync(connection, $"insert into t values ({-i}, '[0,0]')");
        }

        Assert.That(state, Is.EqualTo("53100"));
        Assert.That(await RunAsync(connection, $"delete from t where id <= {rows}"), Is.Null);
        Assert.That(await connection.AskAsync("select count(*) from (select from t order by v <-> '[0,0]' limit 20) n"), Is.EqualTo(10));
    }

    private static async Task<string?> RunAsync(DbConnection connection, string text)
    {
        string? state = await connection.AskAsync(text).StateAsync();
        await connection.AskAsync("rollback");
        return state;
    }
}
