using ShardForge.Sql;
using ShardForge.Tests.Sql.Wire;
using static ShardForge.Tests.Sql.Robustness.GeneratedSql;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>Recursion ends with 54001. An overflow of the stack would end the process that runs these tests.</summary>
public sealed class StackDepthTests
{
    private const int SmallStackBytes = 256 * 1024;

    [Category("Slow")]
    [TestCase("create domain d as int; alter domain d add check (value::d > 0)", "select 5::d")]
    [TestCase("create domain d as int; create domain e as d; alter domain d add check (value::e > 0)", "select 5::d")]
    [TestCase("create domain d as int; alter domain d add check (array[value]::d[] is not null)", "select 5::d")]
    [TestCase("create domain d as int; create type c as (a d); alter domain d add check (row(value)::c is not null)", "select 5::d")]
    [TestCase("create domain d as int; create table t (a d); alter domain d add check (value::d > 0)", "insert into t values (1)")]
    [TestCase("create domain d as int; create function f(n int) returns int language sql as 'select n::d';"
        + "alter domain d add check (f(value) > 0)", "select 5::d")]
    [TestCase("create function f(n int default 1) returns int language sql as 'select 1';"
        + "create or replace function f(n int default f()) returns int language sql as 'select 1'", "select f()")]
    [TestCase("create table t (a int); create function f() returns int language sql as 'insert into t default values returning 1';"
        + "alter table t alter a set default f()", "select f()")]
    [TestCase("create view v as select 1 as a; create function f() returns int language sql as 'table v';"
        + "create or replace view v as select f() as a", "table v")]
    public async Task A_self_referencing_schema_object_fails_with_54001(string definitions, string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await connection.AskAsync(definitions);
        Assert.That(await connection.AskAsync(statement).StateAsync(), Is.EqualTo("54001"));
    }

    [Test]
    public async Task A_domain_check_may_be_recursive_if_the_recursion_terminates()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await connection.AskAsync(
            "create domain even as int; alter domain even add check (case when value > 1 then (value - 2)::even >= 0 else value = 0 end)");
        Assert.That(await connection.AskAsync("select 6::even"), Is.EqualTo(6));
        Assert.That(await connection.AskAsync("select 7::even").StateAsync(), Is.EqualTo("23514"));
    }

    [Test]
    public async Task A_parameter_that_contains_itself_fails_with_54001()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        List<object> list = [];
        list.Add(list);
        await using ShardForgeCommand command = new("select $1", connection);
        command.Parameters.Add(new ShardForgeParameter { Value = list });
        Assert.That(await command.ExecuteScalarAsync().StateAsync(), Is.EqualTo("54001"));
    }

    /// <summary>The last run finds a cached plan, so it reaches the executor without the checks of the planner.</summary>
    [Category("Slow")]
    [TestCase("select a‖ + a‖ from t", 900)]
    [TestCase("select ‖coalesce(‖a‖, 1)‖ from t where ‖not ‖a > 0", 400)]
    [TestCase("select a from t‖ union all table t‖", 400)]
    [TestCase("select count(*) from t t0‖ left join t t# on t#.a = t§.a‖", 120)]
    [TestCase("select count(*) from t‖, (select) s#‖", 400)]
    [TestCase("with c0 as (table t)‖, c# as materialized (table c§)‖ table c#", 400)]
    [TestCase("with recursive ‖c§ as (table c#), ‖c# as (table t) table c0", 400)]
    [TestCase("select 0‖, sum(a) over (order by a + #)‖ from t", 200)]
    [TestCase("select '‖[‖‖]‖'::jsonb @> jsonb_strip_nulls(('‖[‖' || a || '‖]‖')::jsonb) from t", 990)]
    [TestCase("select jsonb_pretty(j), j = j, j::text, jsonb_path_exists(j, '$.**.a') from documents", 0)]
    [TestCase("select jsonb_path_query(to_jsonb(a), '‖-‖$‖ + 1‖') from t", 300)]
    [TestCase("select a::text ~ '‖(‖1‖)‖' from t", 300)]
    [TestCase("do $$ ‖begin ‖‖end; ‖ $$", 95)]
    public async Task A_deeply_nested_statement_on_a_small_stack_succeeds_or_fails_with_54001(string pattern, int levels)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await connection.AskAsync("create table t (a int primary key); insert into t values (1);"
            + Expand("create table documents as select '‖{\"a\":‖1‖}‖'::jsonb as j", 990));
        string text = Expand(pattern, levels);
        Assert.That(await RunOnSmallThreadAsync(connection, text), Is.Null.Or.EqualTo("54001"));
        Assert.That(await connection.AskAsync(text).StateAsync(), Is.Null.Or.EqualTo("54001"));
        Assert.That(await RunOnSmallThreadAsync(connection, text), Is.Null.Or.EqualTo("54001"));
    }

    private static Task<string?> RunOnSmallThreadAsync(ShardForgeConnection connection, string text)
    {
        TaskCompletionSource<Task> started = new(TaskCreationOptions.RunContinuationsAsynchronously);
        new Thread(() => started.SetResult(connection.AskAsync(text)), SmallStackBytes).Start();
        return started.Task.Unwrap().StateAsync();
    }
}
