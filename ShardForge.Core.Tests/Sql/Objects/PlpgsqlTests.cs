using System.Data.Common;
using Npgsql;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>PL/pgSQL beside other sessions and nodes. <c>Plpgsql.txt</c> has the language itself.</summary>
public sealed class PlpgsqlTests
{
    [Test]
    public async Task A_procedure_commits_and_rolls_back_only_outside_a_transaction_block()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create table source as select generate_series(1, 5) as n;
            create table t (n int primary key);
            create procedure keep(n int) language plpgsql as
                'begin insert into t values (n); if n % 2 = 0 then rollback; else commit; end if; end';
            create procedure work() language plpgsql as $$
                declare r record;
                begin
                    for r in select n from source order by n loop
                        call keep(r.n);
                    end loop;
                    insert into t values (100);
                    raise 'the end';
                end $$
            """);

        Assert.That(await node.RunAsync("begin; call work(); commit").StateAsync(), Is.EqualTo("2D000"));
        Assert.That(await node.RunAsync("select 1; call work()").StateAsync(), Is.EqualTo("2D000"));
        Assert.That(await node.RunAsync("do 'begin call work(); exception when division_by_zero then null; end'").StateAsync(),
            Is.EqualTo("2D000"));
        Assert.That(await node.RunAsync("select count(*) from t"), Is.EqualTo("0"));
        Assert.That(await node.RunAsync("call work()").StateAsync(), Is.EqualTo("P0001"));
        Assert.That(await node.RunAsync("select n from t order by n"), Is.EqualTo("1 3 5"));
    }

    [Test]
    public async Task A_trigger_sees_the_whole_query_of_its_client([Values] bool isOverWire)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create table t (note text, query text);
            create function note_query() returns trigger language plpgsql as 'begin new.query := current_query(); return new; end';
            create trigger noted before insert on t for each row execute function note_query()
            """);
        await using DbConnection connection = isOverWire ? new NpgsqlConnection(node.ConnectionString) : node.Sql.CreateConnection();
        await connection.OpenAsync();
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = $"insert into t values ('{new string('x', 2_000)}') returning query";

        Assert.That(await command.ExecuteScalarAsync(), Is.EqualTo(command.CommandText));
    }

    [TestCase("volatile", "read committed", "0 1")]
    [TestCase("stable", "read committed", "0 0")]
    [TestCase("volatile", "repeatable read", "0 0")]
    public async Task Only_a_volatile_function_at_read_committed_sees_what_others_commit_while_it_runs(
        string volatility, string level, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection writer = await node.OpenAsync($"""
            create table t (n int);
            create function twice() returns text language plpgsql {volatility} as $$
                declare before bigint := (select count(*) from t);
                begin
                    perform pg_advisory_xact_lock(1);
                    return before || ' ' || (select count(*) from t);
                end $$;
            select pg_advisory_lock(1)
            """);
        await using ShardForgeConnection reader = await node.OpenAsync($"begin isolation level {level}");

        Task<string> reading = reader.RunAsync("select twice()");
        await SqlCalls.UntilAsync(async () => await writer.RunAsync("select count(*) from pg_locks where not granted") == "1", "the wait");
        await writer.RunAsync("insert into t values (1)");
        await writer.RunAsync("select pg_advisory_unlock(1)");

        Assert.That(await reading, Is.EqualTo(expected));
    }

    [TestCase("plpgsql", "begin perform (0.01::float8).pg_sleep; return 1; end")]
    [TestCase("sql", "select (0.01::float8).pg_sleep; select 1")]
    public async Task A_function_that_is_computed_in_place_never_waits(string language, string body)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync($"create function f() returns int immutable language {language} as '{body}'");

        Assert.That(await node.RunAsync("select f()").StateAsync(), Is.EqualTo("0A000"));
    }

    [Test]
    public async Task A_security_definer_function_runs_its_statements_and_its_DDL_as_its_owner()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create role keeper; create role guest; grant create on schema public to keeper;
            create table secrets (n int); alter table secrets owner to keeper;
            create function run(statement text) returns text language plpgsql security definer as
                'begin execute statement; return current_user || (select count(*) from secrets); end';
            alter function run owner to keeper;
            create function peek() returns bigint language plpgsql as 'begin return (select count(*) from secrets); end';
            select peek()
            """);
        await using ShardForgeConnection guest = await node.OpenAsync("set session authorization guest");

        Assert.That(await guest.RunAsync("select run('insert into secrets values (1); create table made (n int)'), current_user"),
            Is.EqualTo("keeper1|guest"));
        Assert.That(await node.RunAsync("select tableowner from pg_tables where tablename = 'made'"), Is.EqualTo("keeper"));
        foreach (string denied in (string[])["select peek()", "table made", "select run('reset role')", "select run('create role other')"])
            Assert.That(await guest.RunAsync(denied).StateAsync(), Is.EqualTo("42501"), denied);
    }

    [TestCase("create function f(n int) returns int language plpgsql as 'begin return f(n + 1); end'")]
    [TestCase("create function f(n int) returns int language plpgsql immutable as 'begin return f(n + 1); end'")]
    [TestCase("create function f(n int) returns int language plpgsql stable as 'begin return (select f(n + 1) limit 1); end'")]
    [TestCase("create function f(n int) returns int language plpgsql as $$ begin execute 'do ''begin perform f(1); end'''; end $$")]
    public async Task Runaway_recursion_ends_with_54001(string definition)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync(definition);
        Assert.That(await connection.RunAsync("select f(0)").StateAsync(), Is.EqualTo("54001"));
        Assert.That(await connection.RunAsync("select 1"), Is.EqualTo("1"));
    }

    [TestCase("volatile")]
    [TestCase("immutable")]
    public async Task A_handler_does_not_stop_a_cancellation(string volatility)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync($"""
            create function spin() returns int language plpgsql {volatility} as
                'begin loop begin raise division_by_zero; exception when others or query_canceled then null; end; end loop; end'
            """);
        await connection.RunAsync("set statement_timeout = '50ms'");
        Assert.That(await connection.RunAsync("select spin()").StateAsync(), Is.EqualTo("57014"));
    }

    [Category("Slow")]
    [TestCase("volatile", "loop end loop")]
    [TestCase("volatile", "perform pg_sleep(1000)")]
    [TestCase("volatile", "insert into t values (2); perform spin()")]
    [TestCase("volatile", "begin perform spin(); exception when others then return 'others'; end")]
    [TestCase("stable", "perform from generate_series(1, 1000000) a, generate_series(1, 1000000) b where a + b = 0")]
    public async Task A_handler_catches_the_timeout_of_a_PostgreSQL_client(string volatility, string work)
    {
        await using Wire.WireNode node = await Wire.WireNode.OpenAsync();
        await node.ExecuteAsync($"""
            create table t (n int);
            insert into t values (1);
            create function spin() returns int language plpgsql as 'begin loop end loop; end';
            create function try() returns text language plpgsql {volatility} as $$
                begin {work}; exception when query_canceled then return sqlerrm || ' ' || (select sum(n) from t); end $$
            """);
        await using NpgsqlConnection connection = await node.Clients.OpenConnectionAsync();
        await using NpgsqlCommand limit = new("set statement_timeout = '2s'", connection), call = new("select try()", connection);
        await using NpgsqlCommand afterwards =
            new("do 'begin begin null; exception when query_canceled then null; end; perform spin(); end'", connection);
        await limit.ExecuteNonQueryAsync();

        Assert.That(await call.ExecuteScalarAsync(), Is.EqualTo("canceling statement due to statement timeout 1"));
        Assert.That((await Assert.ThrowsAsync<PostgresException>(afterwards.ExecuteNonQueryAsync))!.MessageText, Does.EndWith("timeout"));
    }

    [Test]
    public async Task A_client_gets_the_fields_of_a_notice_and_the_context_of_an_error()
    {
        await using Wire.WireNode node = await Wire.WireNode.OpenAsync();
        await node.ExecuteAsync("""
            create function inner_one(n int) returns int language plpgsql as $$
            begin
                raise warning 'n is %', n using detail = 'more', hint = 'less';
                return 1 / n;
            end $$
            """);
        await using NpgsqlConnection connection = new(node.ConnectionString().ToString());
        await connection.OpenAsync();
        List<string> notices = [];
        connection.Notice += (_, each) => notices.Add($"{each.Notice.MessageText} {each.Notice.Detail} {each.Notice.Hint}");
        await using NpgsqlCommand command = new("do 'begin perform inner_one(0); end'", connection);

        PostgresException? error = await Assert.ThrowsAsync<PostgresException>(command.ExecuteNonQueryAsync);

        Assert.That(notices, Is.EqualTo(["n is 0 more less"]));
        Assert.That(error!.Where, Is.EqualTo("PL/pgSQL function inner_one(integer) line 4 at RETURN\n"
            + "SQL statement \"SELECT inner_one(0)\"\nPL/pgSQL function inline_code_block line 1 at PERFORM"));
    }

    [Test]
    public async Task A_prepared_statement_does_not_share_its_plan_with_a_security_definer_function()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create role guest; create table secrets as select 7 as n;
            create function report() returns int language plpgsql security definer as
                $$ declare n int; begin execute 'execute secret(1)' into n; return n; end $$
            """);
        await using ShardForgeConnection guest = await node.OpenAsync("set session authorization guest");
        await guest.RunAsync("prepare secret(int) as select n + $1 from secrets");

        Assert.That(await guest.RunAsync("select report()"), Is.EqualTo("8"));
        Assert.That(await guest.RunAsync("execute secret(1)").StateAsync(), Is.EqualTo("42501"));
    }

    [TestCase("select count(*) from ts_stat('select words from documents')", "2")]
    [TestCase("select numnode(ts_rewrite('a'::tsquery, 'select ''a''::tsquery, ''b | c''::tsquery from documents'))::bigint", "3")]
    public async Task An_immutable_function_can_run_the_query_of_a_text_search_function(string body, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table documents as select 'a b'::tsvector as words");
        await node.RunAsync($"create function f() returns bigint language sql immutable as $${body}$$");

        Assert.That(await node.RunAsync("select f()"), Is.EqualTo(expected));
    }

    [Test]
    public async Task A_function_that_is_computed_in_place_does_not_block_its_thread_for_a_lock()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create type item as (n int);
            create function locked(i item) returns int language plpgsql as 'begin perform pg_advisory_xact_lock(i.n); return i.n; end';
            create function f(i item) returns int language plpgsql immutable as 'begin return (i).locked; end'
            """);

        Assert.That(await node.RunAsync("select f(row(1))").StateAsync(), Is.EqualTo("0A000"));
    }

    [TestCase("with t as (select * from t) select sum(n) from t", "0A000")]
    [TestCase("with u as (select * from t), t as (select 1) select sum(n) from u", "0A000")]
    [TestCase("select sum(n) from (with t as (select 1) table t) u, t", "0A000")]
    [TestCase("with t (n) as materialized (select 3), u as (select * from (table t) v) select sum(n) from (table u) w", "done")]
    [TestCase("with recursive t (n) as (select 1 union all select n + 1 from t where n < 2) select sum(n) from t", "done")]
    public async Task An_immutable_function_tells_a_table_from_a_CTE_of_the_same_name(string body, string stateOfIndex)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table t as select 3 as n");
        await node.RunAsync($"create function f(int) returns bigint language sql immutable as '{body}'");

        Assert.That(await node.RunAsync("select f(0)"), Is.EqualTo("3"));
        Assert.That(await node.RunAsync("create index on t (f(n))").StateAsync(), Is.EqualTo(stateOfIndex));
    }

    [TestCase("close c", "open c for select f(); fetch c into n", "24000")]
    [TestCase("execute 'close all'", "open c for select f(); fetch c into n; close c", "done")]
    [TestCase("open c for select 1", "open c for insert into t values (f()) returning a; fetch c into n", "42P03")]
    public async Task The_query_of_a_cursor_cannot_close_or_open_that_cursor(string inner, string outer, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync($"""
            create table t (a int);
            create function f() returns int language plpgsql as $$ declare c refcursor := 'c'; begin {inner}; return 1; end $$
            """);

        Assert.That(await node.RunAsync($"do $$ declare c refcursor := 'c'; n int; begin {outer}; end $$").StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task A_function_does_not_keep_the_privileges_of_a_security_definer_function_that_has_called_it()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create role guest; create table secrets (n int);
            create function peek() returns bigint language plpgsql as 'begin return (select count(*) from secrets); end';
            create function report() returns bigint language plpgsql security definer as 'begin return peek(); end'
            """);
        await using ShardForgeConnection guest = await node.OpenAsync("set session authorization guest");

        Assert.That(await guest.RunAsync("select report()"), Is.EqualTo("0"));
        Assert.That(await guest.RunAsync("select peek()").StateAsync(), Is.EqualTo("42501"));
    }

    [Test]
    public async Task A_handler_releases_the_table_locks_of_its_block()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table t (n int)");
        await using ShardForgeConnection open = await node.OpenAsync(
            "begin; do 'begin lock table t; raise division_by_zero; exception when others then null; end'");

        Assert.That(await node.RunAsync("begin; lock table t nowait; commit").StateAsync(), Is.EqualTo("done"));
    }

    [Category("Slow")]
    [Test]
    public async Task On_three_nodes_an_exception_block_undoes_its_writes_and_frees_its_locks_and_plans_follow_DDL()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster[0].RunAsync("""
            create table counters (id int primary key, n int check (n < 1000));
            create function bump(k int, amount int) returns text language plpgsql as $$
                declare r counters;
                begin
                    loop
                        update counters set n = n + amount where id = k returning * into r;
                        exit when found;
                        begin
                            insert into counters values (k, amount) returning * into r;
                            exit;
                        exception when unique_violation then null;
                        end;
                    end loop;
                    return r;
                end $$;
            create function attempt() returns void language plpgsql as
                'begin perform bump(1, 1); perform bump(2, 1000); exception when check_violation then perform bump(3, 1); end'
            """);

        await Task.WhenAll(Enumerable.Range(0, 6).Select(async client =>
        {
            await using ShardForgeConnection connection = await cluster[client % 3].Sql.OpenConnectionAsync();
            for (int key = 1; key <= 10; key++)
                await connection.RunAsync($"select bump({key}, 1)");
        }));
        Assert.That(await cluster[1].RunAsync("select count(*), min(n), max(n) from counters"), Is.EqualTo("10|6|6"));

        await using (ShardForgeConnection open = await cluster[1].OpenAsync("begin; select attempt()"))
        {
            Assert.That(await cluster[2].RunAsync("select bump(1, 1), bump(2, 1)"), Is.EqualTo("(1,7)|(2,7)"));
            Assert.That(await cluster[2].RunAsync("select from counters where id = 3 for update nowait").StateAsync(), Is.EqualTo("55P03"));
            await open.RunAsync("commit");
        }

        await cluster[0].RunAsync("alter table counters add note text default 'new'");
        Assert.That(await cluster[2].RunAsync("select bump(3, 1)"), Is.EqualTo("(3,8,new)"));
    }
}
