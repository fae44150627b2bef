using System.Globalization;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests partitioned tables beside sessions on other nodes, also when their locks are lost.</summary>
public sealed class PartitionTests
{
    private const string Attach = "alter table t attach partition loose for values from (100) to (200)";
    private const string Places = "select string_agg(tableoid::regclass || ':' || id, ' ' order by id) from t";

    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync() => _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public Task CreateTablesAsync() => _cluster[0].RunAsync("""
        drop schema public cascade; create schema public;
        create table t (id int primary key, n int default 0) partition by range (id);
        create table low partition of t for values from (0) to (100); create table rest partition of t default;
        create table loose (n int, id int primary key); insert into t values (1)
        """);

    [TestCase("insert into t values (150)")]
    [TestCase("update t set id = 150")]
    [TestCase("insert into loose (id) values (250)")]
    public async Task Attach_waits_for_a_writer_and_finds_its_row(string write)
    {
        await using ShardForgeConnection writer = await _cluster[1].OpenAsync($"begin; {write}");

        Assert.That(await _cluster[2].RunAfterCommitOfAsync(writer, Attach).StateAsync(), Is.EqualTo("23514"));
    }

    [TestCase("only t", "done")]
    [TestCase("only t, t", "55P03")]
    [TestCase("only t, everything", "55P03")]
    public async Task Lock_table_skips_the_partitions_only_if_nothing_in_its_list_reaches_them(string list, string state)
    {
        await _cluster[0].RunAsync("create view everything as table t");
        await using ShardForgeConnection holder = await _cluster[1].OpenAsync($"begin; lock table {list}");

        Assert.That(await _cluster[2].RunAsync("begin; lock table low nowait; commit").StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task A_writer_that_waits_for_attach_is_routed_by_the_new_bounds()
    {
        await using ShardForgeConnection migration = await _cluster[1].OpenAsync($"begin; {Attach}");
        await _cluster[2].RunAfterCommitOfAsync(migration, "begin; insert into t values (2), (150), (250); commit");

        Assert.That(await _cluster[0].RunAsync(Places), Is.EqualTo("low:1 low:2 loose:150 rest:250"));
    }

    [TestCase("alter table t detach partition low")]
    [TestCase("drop table low")]
    public async Task A_writer_that_waits_for_the_removal_of_a_partition_does_not_write_to_it(string removal)
    {
        await using ShardForgeConnection migration = await _cluster[1].OpenAsync($"begin; {removal}");
        await _cluster[2].RunAfterCommitOfAsync(migration, "insert into t values (2)");

        Assert.That(await _cluster[0].RunAsync(Places), Is.EqualTo("rest:2"));
    }

    [TestCase("read committed", "create unique index on rest (n)", "23505")]
    [TestCase("repeatable read", "create unique index on rest (n)", "23505")]
    [TestCase("read committed", "alter table rest add check (n > 0)", "23514")]
    [TestCase("read committed", Attach, "low:1 low:2 loose:150 rest:250")]
    [TestCase("repeatable read", "create table unrelated (n int)", "low:1 low:2 rest:150 rest:250")]
    public async Task A_writer_obeys_DDL_that_commits_on_a_later_partition_while_its_trigger_runs(string level, string ddl, string outcome)
    {
        await _cluster[0].RunAsync("""
            create table gate (id int primary key); insert into gate values (1);
            create function pass() returns trigger language plpgsql as $$
            begin perform from gate for update; delete from gate where id = 2; return new; end $$;
            create trigger passing before insert on low for each row execute function pass()
            """);
        await using ShardForgeConnection migration = await _cluster[1].OpenAsync($"begin; select from gate for update; {ddl}");

        string state =
            await _cluster[2].RunAfterCommitOfAsync(
                migration, $"begin isolation level {level}; insert into t values (2), (150), (250); commit").StateAsync();

        Assert.That(state == "done" ? await _cluster[0].RunAsync(Places) : state, Is.EqualTo(outcome));
    }

    [Test]
    public async Task A_trigger_cannot_alter_a_partition_that_its_statement_writes_later()
    {
        await _cluster[0].RunAsync("""
            create function add_index() returns trigger language plpgsql as 'begin create unique index on rest (n); return new; end';
            create trigger indexing before insert on low for each row execute function add_index()
            """);

        Assert.That(await _cluster[0].RunAsync("insert into t values (2), (150), (250)").StateAsync(), Is.EqualTo("55006"));
    }

    [Test]
    public async Task Attach_does_not_block_the_writers_of_other_partitions()
    {
        await using ShardForgeConnection migration = await _cluster[1].OpenAsync($"begin; {Attach}");

        Assert.That(await _cluster[2].RunAsync("insert into t values (2) returning id"), Is.EqualTo("2"));
    }

    [Test]
    public async Task A_writer_that_has_lost_its_locks_leaves_no_row_in_a_wrong_partition([Values] bool commitsFirst,
        [Values("insert into t values (150)", "insert into rest values (150)", "insert into loose (id) values (250)")] string write)
    {
        await using ShardForgeConnection writer = await _cluster[1].OpenAsync($"begin; {write}");
        await writer.LoseLocksAsync();
        await using ShardForgeConnection migration = await _cluster[2].OpenAsync($"begin; {Attach}");

        await (commitsFirst ? writer : migration).RunAsync("commit");
        Assert.That(await (commitsFirst ? migration : writer).RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    [TestCase("alter table t detach partition low")]
    [TestCase("drop table low")]
    public async Task A_writer_that_has_lost_its_locks_cannot_commit_to_a_removed_partition(string removal)
    {
        await using ShardForgeConnection writer = await _cluster[1].OpenAsync("begin; insert into t values (2)");
        await writer.LoseLocksAsync();
        await _cluster[2].RunAsync(removal);

        Assert.That(await writer.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    [TestCase("update t set n = 1 where id = 1")]
    [TestCase("delete from t")]
    [TestCase("select id from t for update")]
    public async Task A_statement_that_waits_for_a_moved_row_fails(string statement)
    {
        await using ShardForgeConnection mover = await _cluster[1].OpenAsync("begin; update t set id = 150");

        Assert.That(await _cluster[2].RunAfterCommitOfAsync(mover, $"begin; {statement}").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task A_move_that_waits_for_an_update_takes_the_new_version_along()
    {
        await using ShardForgeConnection writer = await _cluster[1].OpenAsync("begin; update t set n = 5");

        Assert.That(await _cluster[2].RunAfterCommitOfAsync(writer, "update t set id = 150 + n returning id + n"), Is.EqualTo("160"));
    }

    [Test]
    public async Task Detach_waits_for_a_child_row_and_refuses_to_orphan_it()
    {
        await _cluster[0].RunAsync("create table child (id int references t)");
        await using ShardForgeConnection writer = await _cluster[1].OpenAsync("begin; insert into child values (1)");

        Assert.That(await _cluster[2].RunAfterCommitOfAsync(writer, "alter table t detach partition low").StateAsync(),
            Is.EqualTo("23503"));
    }

    [Test]
    public async Task Rows_stay_in_their_partitions_while_those_are_detached_and_attached()
    {
        await _cluster[0].RunAsync($"drop table rest; {Attach}");
        Task<int>[] writers = [WriteAsync(_cluster[1], first: 2), WriteAsync(_cluster[2], first: 3)];
        do
        {
            await _cluster[0].RunAsync("alter table t detach partition loose concurrently");
            await _cluster[0].RunAsync(Attach);
        }
        while (!Array.TrueForAll(writers, static writer => writer.IsCompleted));

        int written = 1 + (await Task.WhenAll(writers)).Sum();
        Assert.That(await _cluster[0].RunAsync("select (select count(*) from low where id < 100) + count(*) from loose where id >= 100"),
            Is.EqualTo(written.ToString(CultureInfo.InvariantCulture)));

        static async Task<int> WriteAsync(ShardForgeCluster node, int first)
        {
            int count = 0;
            for (int id = first; id < 40; id += 2)
            {
                try
                {
                    await node.RunAsync(string.Create(CultureInfo.InvariantCulture, $"insert into t values ({id}), ({100 + id})"));
                    count += 2;
                }
                catch (ShardForgeSqlException error) when (error.SqlState == "23514")
                {
                    // The partition is detached, and neither row is written.
                }
            }

            return count;
        }
    }

    [Test]
    public async Task Pruning_by_two_columns_loses_no_row()
    {
        string[] conditions =
        [
            "a = x", "a < x", "a <= x", "a > x and a <= y", "a = x and b = y", "a = x and b < y", "a = x and b >= y",
            "a = x and b > y and b <= y + 1", "a = x and b is null", "a = any (array[x, y]) or a is null",
        ];
        await _cluster[0].RunAsync("""
            create table m (a int, b int) partition by range (a, b); create table m0 partition of m default;
            create table m1 partition of m for values from (minvalue, minvalue) to (1, 2);
            create table m2 partition of m for values from (1, 2) to (2, minvalue);
            create table m3 partition of m for values from (2, 1) to (2, 3);
            create table m4 partition of m for values from (2, 3) to (2, maxvalue);
            insert into m select nullif(a, 4), nullif(b, 4) from generate_series(0, 4) a, generate_series(0, 4) b
            """);
        foreach (string condition in conditions)
        {
            Assert.That(await _cluster[0].RunAsync($"""
                with flat as materialized (select * from m) select count(*) from generate_series(0, 3) x, generate_series(0, 3) y
                where (select count(*) from m where {condition}) <> (select count(*) from flat where {condition})
                """), Is.EqualTo("0"), condition);
        }
    }

    [Test]
    public async Task A_scan_reads_only_the_partitions_that_its_conditions_allow()
    {
        Assert.That(await _cluster[0].RunAsync("explain select * from t where id between 5 and 9"), Does.Not.Contain("rest"));
        Assert.That(await _cluster[0].RunAsync("prepare q as select * from t where id = $1; explain analyze execute q (500)"),
            Does.Match(@"on low [^>]*never executed"));
    }
}
