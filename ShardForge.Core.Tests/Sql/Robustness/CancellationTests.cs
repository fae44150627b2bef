using System.Data.Common;
using Npgsql;
using ShardForge.Tests.Sql.Wire;
using static ShardForge.Tests.Sql.Robustness.GeneratedSql;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>Statements that would take minutes or years to plan or run must stop at their timeout or on a cancel request.</summary>
[Spread]
public sealed class CancellationTests
{
    private const string Table = "create table t (a int primary key); insert into t values (1), (2)";

    // Ordering this many joins outlasts every test.
    private static readonly string s_endlessPlanning = Expand("select 1 from t‖, t t#‖", 30_000);

    private static readonly string s_functions = Expand(
        "create function f0(x int) returns int immutable strict language sql as 'select x';"
        + "‖create function f#(x int) returns int immutable strict language sql as 'select f§(x) - f§(x)';‖", 40);

    [Category("Slow")]
    [TestCase("select f40(a) from t", 0)]
    [TestCase("select f40(1)", 0)]
    [TestCase("create index on t (f40(a))", 0)]
    [TestCase("create unique index on t (a) where f40(a) = 0", 0)]
    [TestCase("alter table t add check (f40(a) = 0)", 0)]
    [TestCase("alter table t add b int default f40(1)", 0)]
    [TestCase("insert into indexed values (1)", 0)]
    [TestCase("insert into generated values (1)", 0)]
    [TestCase("insert into checked values (1)", 0)]
    [TestCase("select 1::slow", 0)]
    [TestCase("select * from json_to_record('{\"a\": 1}') r (a slow)", 0)]
    [TestCase("do $$ declare n int := f40(1); begin end $$", 0)]
    [TestCase("prepare p (int) as select $1; execute p (f40(1))", 0)]
    [TestCase("declare c cursor for select f40(a) from t; fetch c", 0)]
    [TestCase("explain select 1 from t‖, t t#‖", 30_000)]
    [TestCase("create table w (a int‖, check (a <> #)‖)", 30_000)]
    [TestCase("select repeat('a', 4000000) like '%' || repeat('a', 2000000) || 'b'", 0)]
    [TestCase("select repeat('a', 4000000) like any (array['%' || repeat('a', 2000000) || 'b'])", 0)]
    [TestCase("select string_to_table(repeat('ab', 8000000), repeat('ab', 2000000) || 'aa' || repeat('ab', 2000000))", 0)]
    [TestCase("select strpos(repeat('ab', 8000000), repeat('ab', 2000000) || 'aa' || repeat('ab', 2000000))", 0)]
    [TestCase("select to_char(now(), repeat('x', 50000000))", 0)]
    [TestCase("select ('[' || repeat('\"a\",', 200000) || '1]')::jsonb ?| array_fill('b'::text, array[200000])", 0)]
    [TestCase("select count(*) from generate_series(('0.' || repeat('9', 16000))::numeric, repeat('9', 100000)::numeric)", 0)]
    [TestCase("do $$ declare ‖v# int := 0; ‖begin loop end loop; end $$", 60_000)]
    [TestCase("select to_char(1, repeat('9', 50000000))", 0)]
    [TestCase("select jsonb_path_exists('‖[‖‖]‖', '$.**.**.**.**.**.** ? (@ == 1)')", 200)]
    public async Task A_statement_is_cancelled_by_statement_timeout(string pattern, int rounds)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        await connection.AskAsync(Table);
        if (rounds == 0)
        {
            await connection.AskAsync(s_functions + """
                create table indexed (a int); create index on indexed (f40(a));
                create table generated (a int, b int generated always as (f40(a)) stored);
                create table checked (a int check (f40(a) = 0)); create domain slow as int check (f40(value) = 0)
                """);
        }

        await connection.AskAsync("set statement_timeout = '150ms'");
        Assert.That(await StateAsync(() => connection.AskAsync(Expand(pattern, rounds))), Is.EqualTo("57014"));
        await connection.AskAsync("reset statement_timeout");
        Assert.That(await connection.AskAsync("select count(*) from t"), Is.EqualTo(2));
    }

    [Test]
    public async Task Planning_for_a_Parse_message_is_cancelled_by_statement_timeout()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync(Table);
        await using NpgsqlConnection connection = await node.Cluster.ConnectAsync();
        // The timeout is set after connecting, so that it does not apply to Npgsql's own first queries.
        await connection.AskAsync("set statement_timeout = 150");
        await using NpgsqlCommand command = new(s_endlessPlanning, connection);
        Assert.That(await StateAsync(() => command.PrepareAsync()), Is.EqualTo("57014"));
    }

    [Category("Slow")]
    [Test]
    public async Task Planning_is_stopped_by_a_cancel_request()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync(Table);
        await using NpgsqlConnection connection = await node.Cluster.ConnectAsync(), other = await node.Cluster.ConnectAsync();
        int process = connection.ProcessID;
        Task<string?> planning = StateAsync(() => connection.AskAsync(s_endlessPlanning));
        while (!planning.IsCompleted)
        {
            await other.AskAsync($"select pg_cancel_backend({process})");
            await Task.WhenAny(planning, Task.Delay(50));
        }

        Assert.That(await planning, Is.EqualTo("57014"));
    }

    /// <summary>In a naive planner, the time for each of these would double with each level.</summary>
    [Category("Slow")]
    [TestCase("‖select a + a - a as a from (‖select a from t‖) s where a > 1‖", 40, 2)]
    [TestCase("with c0 as (table t)‖, c# as (table c§ union table c§)‖ select a from c# where a = 2", 40, 2)]
    [TestCase("with c0 as (table t)‖, c# as (select a from c§ x join c§ y using (a))‖ select max(a) from c#", 40, 2)]
    [TestCase("with c0 (a) as (select 0)‖, c# as (select a + 1 as a from c§)‖ table c#", 1_000, 1_000)]
    public async Task Deeply_nested_subqueries_and_CTEs_are_planned_and_executed(string pattern, int layers, int expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        await connection.AskAsync(Table);
        Assert.That(await connection.AskAsync(Expand(pattern, layers)), Is.EqualTo(expected));
    }

    // In-process statements run on their caller's thread, which would otherwise never get to wait.
    private static Task<string?> StateAsync(Func<Task> work) => Task.Run(work).WaitAsync(Connections.Patience).StateAsync();
}
