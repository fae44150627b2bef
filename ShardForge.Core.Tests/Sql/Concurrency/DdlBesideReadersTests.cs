using Npgsql;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>DDL does not wait for a snapshot or a running routine, and must not make either skip a row or store a wrong value.</summary>
public sealed class DdlBesideReadersTests() : SchemaPerTestFixture("""
    create table p (id int primary key, n int default 0) partition by list (id);
    create table p1 partition of p for values in (1); create table p2 partition of p for values in (2); insert into p values (1), (2);
    drop schema if exists away cascade; create schema away;
    create domain d as int; create table t (id int primary key, a int, v d); insert into t values (1, 7, 1), (2, 7, 2);
    create table base as select 1 as id; create table heir () inherits (base); insert into heir values (2); create view v as table base
    """)
{
    private static readonly string[][] s_replacements =
    [
        ["p", "drop table p2"],
        ["p", "alter table p detach partition p2; create table p3 partition of p default; insert into p table p2"],
        ["t", "create table u as table t; drop table t; alter table u rename to t"],
        ["t", "create table u as table t; alter table t rename to former; alter table u rename to t"],
        ["base", "alter table heir no inherit base"],
        ["base", "drop table heir"],
        ["v", "create table u as table v; create or replace view v as table u"],
        ["v", "create table u as table v; drop view v; create view v as table u"],
        ["v", "create or replace view v as select * from base where id = 1"],
        ["t", "create table u as table t; alter table t set schema away; alter table u rename to t"],
    ];

    [TestCase("table named", "alter domain d rename to e", "named")]
    [TestCase("table named", "alter function f rename to g", "named")]
    [TestCase("table named", "alter function f set schema away", "named")]
    [TestCase("select from only base", "alter table heir no inherit base", "base")]
    [TestCase("insert into base values (3)", "drop table heir", "base")]
    [TestCase("select from p where id = 1", "alter table mid detach partition p9", "p")]
    [TestCase("savepoint s; table p; rollback to s", "drop table p2", "p")]
    [TestCase("do 'begin perform from p; raise division_by_zero; exception when others then end'", "truncate p2", "p")]
    public async Task A_snapshot_can_write_after_DDL_that_would_not_have_waited_for_it(string read, string change, string table)
    {
        await using ShardForgeConnection migration = await OpenAsync(2, """
            create function f() returns int return 1; create view named as select id, f()::d from t;
            create table mid partition of p default partition by list (id); create table p9 partition of mid default
            """);
        await using ShardForgeConnection reader = await OpenAsync(1, $"begin isolation level repeatable read; {read}");
        await migration.RunAsync(change);

        Assert.That(await reader.RunAsync($"delete from {table} where id + 0 = 1 returning id"), Is.EqualTo("1"));
        Assert.That(await reader.RunAsync($"delete from {table}; commit").StateAsync(), Is.EqualTo("done"));
    }

    [TestCase("select counted()", "alter table t alter a type numeric", "delete from t")]
    [TestCase("select listed()", "drop table p2", "delete from p")]
    [TestCase("table t", "truncate t", "insert into base values (counted())")]
    [TestCase("select from p where id = 8", "drop table p9", "delete from p")]
    [TestCase("table named", "alter function f rename to g; create function f() returns int return 2; "
        + "create or replace view named as select id from t where id = f()", "delete from named")]
    public async Task A_snapshot_remembers_what_it_has_read_indirectly(string read, string change, string write)
    {
        await using ShardForgeConnection migration = await OpenAsync(2, """
            create function counted() returns bigint stable language sql as 'select count(*) from t';
            create function listed() returns bigint stable language plpgsql as 'begin return (select count(*) from p); end';
            create function f() returns int return 1; create view named as select id from t where id = f();
            create table mid partition of p default partition by list (id); create table p9 partition of mid for values in (9)
            """);
        await using ShardForgeConnection reader = await OpenAsync(1, "begin isolation level repeatable read");
        string first = await reader.RunAsync(read);
        await migration.RunAsync(change);

        Assert.That(await reader.RunAsync(read), Is.EqualTo(first));
        Assert.That(await reader.RunAsync(write).StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task A_snapshot_cannot_write_to_a_newer_view_that_was_replaced_after_it_was_read()
    {
        await using ShardForgeConnection reader = await OpenAsync(1, "begin isolation level repeatable read; select 1");
        await using ShardForgeConnection migration = await OpenAsync(2, "create view w as table t");
        await reader.RunAsync("table w");
        await migration.RunAsync("create table u as table t; create or replace view w as table u");

        Assert.That(await reader.RunAsync("delete from w").StateAsync(), Is.EqualTo("40001"));
    }

    [TestCaseSource(nameof(s_replacements))]
    public async Task A_snapshot_with_DDL_of_its_own_cannot_write_to_a_replaced_table(string table, string change)
    {
        await using ShardForgeConnection reader =
            await OpenAsync(1, $"begin isolation level repeatable read; create temp table own (); table {table}");
        await using ShardForgeConnection migration = await OpenAsync(2, change);

        Assert.That(await reader.RunAsync($"lock {table}; delete from {table} where id = 2").StateAsync(), Is.EqualTo("40001"));
    }

    [TestCaseSource(nameof(s_replacements))]
    public async Task A_snapshot_can_write_to_a_table_that_it_has_replaced_itself(string table, string change)
    {
        await using ShardForgeConnection session = await OpenAsync(1, $"begin isolation level repeatable read; table {table}; {change}");

        Assert.That(await session.RunAsync($"delete from {table} where id = 1 returning id; commit"), Is.EqualTo("1"));
    }

    [TestCaseSource(nameof(s_replacements))]
    public async Task A_snapshot_keeps_the_rows_of_a_replaced_table_and_cannot_write_to_it(string table, string change)
    {
        await using ShardForgeConnection reader =
            await OpenAsync(1, $"begin isolation level repeatable read; select from {table} where id = 1");
        await using ShardForgeConnection migration = await OpenAsync(2, change);

        Assert.That(await reader.RunAsync($"select id from {table} order by id"), Is.EqualTo("1 2"));
        Assert.That(await reader.RunAsync($"delete from {table} where id = 2").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task A_snapshot_that_keeps_its_schema_has_to_retry_for_a_newer_table()
    {
        await using ShardForgeConnection reader = await OpenAsync(1, "begin isolation level repeatable read; table p");
        await using ShardForgeConnection migration = await OpenAsync(2, "drop table p2; create table newer ()");

        Assert.That(await reader.RunAsync("table newer").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task A_snapshot_describes_a_query_with_the_columns_that_it_will_return()
    {
        await using NpgsqlConnection reader = new(Cluster[1].ConnectionString + $";Pooling=false;Search Path={Schema}");
        await reader.OpenAsync();
        await using NpgsqlCommand first = new("begin isolation level repeatable read; select id from t", reader);
        await first.ExecuteNonQueryAsync();
        await using ShardForgeConnection migration = await OpenAsync(2, "alter table t add z int");

        await using NpgsqlCommand second = new("select * from t", reader);
        await second.PrepareAsync();
        await using NpgsqlDataReader rows = await second.ExecuteReaderAsync();

        Assert.That(rows.FieldCount, Is.EqualTo(3));
    }

    [TestCase("add check (value > 0)", "x := -1; insert into t (id, v) values (3, x)", "23514")]
    [TestCase("add check (value > 0)", "x := -1; execute 'update t set v = $1' using x", "23514")]
    [TestCase("add check (value > 0)", "r := row(3, 3, -1); insert into t select r.*", "23514")]
    [TestCase("add check (value > 0)", "x := -1; create table own (); update t set v = x", "23514")]
    [TestCase("set not null", "x := null; update t set v = x", "23502")]
    [TestCase("set not null", "x := 5; update t set v = x", "done")]
    public async Task A_running_routine_obeys_a_new_constraint_of_a_domain(string change, string steps, string state)
    {
        await using ShardForgeConnection migration =
            await OpenAsync(1, $"begin; select pg_advisory_xact_lock(1); alter domain d {change}");
        string block = $"do $$ declare x d; r t; begin perform pg_advisory_xact_lock(1); {steps}; end $$";

        Assert.That(await RunAfterAsync(migration, block).StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task A_loop_keeps_its_columns_apart_when_another_node_drops_one()
    {
        await using ShardForgeConnection migration = await OpenAsync(1, "begin; select pg_advisory_xact_lock(1); alter table t drop a");

        await RunAfterAsync(migration, """
            do $$ declare r t%rowtype; begin
                for r in select * from t order by id loop
                    perform pg_advisory_xact_lock(1);
                    update p set n = r.v where id = r.id;
                end loop;
            end $$
            """);

        Assert.That(await migration.RunAsync("select n from p order by id"), Is.EqualTo("1 2"));
    }

    private Task<string> RunAfterAsync(ShardForgeConnection holder, string block) =>
        Cluster[2].RunAfterCommitOfAsync(holder, $"set search_path = {Schema}; {block}");
}
