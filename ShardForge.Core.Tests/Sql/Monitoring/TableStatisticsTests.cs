using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Monitoring.MonitoringCalls;

namespace ShardForge.Tests.Sql.Monitoring;

/// <summary>Tests the sizes of tables and indexes, and the counts of their use.</summary>
public sealed class TableStatisticsTests
{
    [TestCase("lsm")]
    [TestCase("compacted lsm")]
    [TestCase("memory")]
    public async Task Sizes_and_row_counts_are_close_to_the_data(string engine)
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenNodeAsync(config =>
            engine == "memory" ? config with { StorageEngine = StorageEngines.InMemory() } : config with { DataDirectory = data });
        await db.RunAsync("""
            create table narrow (id int primary key); create table wide (id int primary key, n int, body bytea);
            create table tiny (id int primary key); create table empty (id int); create index wide_n on wide (n);
            insert into narrow select generate_series(1, 8000);
            insert into wide select i, i, sha512(i::text::bytea) || sha512((-i)::text::bytea) from generate_series(1, 4000) i;
            insert into tiny values (1), (2), (3)
            """);
        await db.RunAsync("delete from tiny where id = 3");
        if (engine == "compacted lsm")
            await db.Admin.CompactAsync();

        Dictionary<string, TableOverview> tables = [];
        await SqlCalls.UntilAsync(async () => (tables = (await db.Admin.GetTablesAsync()).ToDictionary(static table => table.Name))
            ["tiny"].Rows == 2 && tables["narrow"].Rows > 7_000 && tables["wide"].Rows > 3_500, "the commits to reach the engines");
        Assert.That(tables["narrow"].Rows, Is.EqualTo(8_000).Within(25).Percent);
        Assert.That(tables["wide"].Rows, Is.EqualTo(4_000).Within(25).Percent);
        (long? primary, long? secondary) = (tables["wide"].Indexes[0].Bytes, tables["wide"].Indexes[1].Bytes);
        Assert.That(tables["wide"].Bytes + primary, Is.InRange(4_000 * 120, 4_000 * 300), "128 bytes of each row cannot be compressed");
        Assert.That(primary, Is.InRange(4_000 * 4, 4_000 * 100));
        Assert.That(secondary, Is.InRange(4_000 * 4, 4_000 * 100));
        Assert.That(tables["wide"].IndexBytes, Is.EqualTo(primary + secondary));
        Assert.That((tables["empty"].Bytes, tables["empty"].Rows), Is.EqualTo((0, 0)));
        Assert.That(await db.RunAsync("select relname from pg_stat_user_tables order by pg_total_relation_size(relid) desc"),
            Is.EqualTo("wide narrow tiny empty"));
        Assert.That(await db.RunAsync("""
            select pg_total_relation_size('wide') = pg_table_size('wide') + pg_indexes_size('wide'),
                pg_relation_size('wide_n') + pg_relation_size('wide_pkey') = pg_indexes_size('wide'),
                pg_relation_size('wide', 'vm'), pg_relation_size(1),
                pg_table_size(null), pg_database_size(current_database()) = sum(pg_total_relation_size(oid)),
                pg_tablespace_size('pg_global')
            from pg_class where relkind = 'r'
            """), Is.EqualTo("t|t|0|||t|0"));
        Assert.That(await db.RunAsync("select pg_database_size('nowhere')").StateAsync(), Is.EqualTo("3D000"));
        Assert.That(await db.RunAsync("select pg_relation_size('wide', 'x')").StateAsync(), Is.EqualTo("22023"));
        await db.RunAsync("truncate wide");
        Assert.That(await db.RunAsync("select pg_total_relation_size('wide')"), Is.EqualTo("0"));
    }

    [Test, Category("Slow")]
    public async Task The_shards_of_a_silent_node_are_measured_on_other_replicas()
    {
        await using ShardForge.Testing.ShardForgeTestCluster cluster = await ShardForge.Testing.ShardForgeTestCluster.StartAsync(new());
        await cluster[0].RunAsync("create table t as select generate_series(1, 100) as id");
        const string Sizes = "select pg_relation_size(relid) is null, n_live_tup is null from pg_stat_user_tables";
        foreach (int paused in (int[])[1, 2])
        {
            await cluster.PauseAsync(paused);
            Assert.That(await cluster[0].RunAsync(Sizes), Is.EqualTo("f|f"));
            await cluster.ResumeAsync(paused);
        }
    }

    [Test]
    public async Task Scans_and_writes_are_counted_for_each_table_and_index()
    {
        await using ShardForgeCluster db = await OpenNodeAsync();
        await using ShardForgeConnection session = await db.OpenAsync("create table t (id int primary key, a int unique, b int unique)");
        await session.RunAsync("insert into t select i, i, i from generate_series(1, 500) i");
        await session.RunAsync("select count(*) from t where id + a = 2");
        await session.RunAsync("select * from t where a = 7; select * from t where a = 0");
        await session.RunAsync("begin; update t set b = -b where id = 1; delete from t where id in (2, 3); commit; analyze t");

        Assert.That(await session.RunAsync("""
            select seq_scan, seq_tup_read, idx_scan, idx_tup_fetch, n_tup_ins, n_tup_upd, n_tup_del, last_seq_scan is null,
                last_analyze is null
            from pg_stat_user_tables
            """), Is.EqualTo("1|500|4|4|500|1|2|f|f"));
        Assert.That(await session.RunAsync("""
            select indexrelname, idx_scan, idx_tup_read, last_idx_scan is null from pg_stat_user_indexes order by 1
            """), Is.EqualTo("t_a_key|2|1|f t_b_key|0|0|t t_pkey|2|3|f"));
    }
}
