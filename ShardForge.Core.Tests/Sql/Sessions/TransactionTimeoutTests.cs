using System.Data.Common;
using Npgsql;
using ShardForge.Sql;
using ShardForge.Tests.Cluster.Chaos;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary><c>transaction_timeout</c> ends a running statement, in process and over the wire.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class TransactionTimeoutTests
{
    [Test]
    public async Task A_statement_ends_when_its_transaction_has_no_time_left(
        [Values("select pg_sleep(600)", "begin; select pg_sleep(600)", "update t set n = 2", "do 'begin loop end loop; end'",
            "do 'begin loop begin perform pg_sleep(1); exception when query_canceled then null; end; end loop; end'",
            "do 'begin loop begin update t set n = 2; exception when query_canceled or others then null; end; end loop; end'")] string text,
        [Values] bool isOverWire)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (n int); insert into t values (0)");
        await using ShardForgeConnection holder = await node.Cluster.OpenAsync("begin; update t set n = 1");
        await using DbConnection connection =
            isOverWire ? new NpgsqlConnection(node.ConnectionString().ConnectionString) : node.Cluster.Sql.CreateConnection();
        await connection.OpenAsync();
        await RunAsync("set transaction_timeout = 200");
        await Assert.ThatAsync(() => RunAsync(text), Throws.InstanceOf<DbException>().With.Property("SqlState").EqualTo("25P04"));
        await RunAsync("rollback");

        async Task RunAsync(string statement)
        {
            await using DbCommand command = connection.CreateCommand();
            command.CommandText = statement;
            await command.ExecuteNonQueryAsync();
        }
    }

    [Test]
    public async Task A_transaction_whose_time_has_run_out_between_statements_can_only_end()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("begin; set local transaction_timeout = 50");
        await SqlCalls.UntilAsync(async () => await SqlCalls.StateAsync(connection.RunAsync("select 1")) == "25P04", "the timeout");
        await connection.RunAsync("rollback");
        Assert.That(await connection.RunAsync("select 1 from pg_sleep(0.1)"), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_cached_lookup_fails_after_the_timeout()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("create table t (id int primary key); insert into t values (1)");
        await connection.RunAsync("begin; select from t; set local transaction_timeout = 500");
        await using DbCommand lookup = connection.CreateCommand();
        lookup.CommandText = "select id from t where id = 1";
        await SqlCalls.UntilAsync(async () => await SqlCalls.StateAsync(lookup.ExecuteScalarAsync()) == "25P04", "the timeout");
    }

    [Test]
    public async Task The_timeout_does_not_explain_the_cancellation_of_a_later_command()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("set transaction_timeout = 50");
        Assert.That(await SqlCalls.StateAsync(connection.RunAsync("select pg_sleep(600)")), Is.EqualTo("25P04"));
        connection.Session.Outcome.BeginBatch();
        Assert.That(connection.Session.Outcome.Explain(new OperationCanceledException())!.SqlState, Is.EqualTo("57014"));
    }

    [TestCase("begin; insert into t values (1); set local transaction_timeout = 0", "done")]
    [TestCase("begin; lock t; set transaction_timeout = 0; set transaction_timeout = '1h'; insert into t values (1)", "done")]
    [TestCase("begin; insert into t values (1); reset all", "done")]
    [TestCase("begin; insert into t values (1); select set_config('transaction_timeout', '0', true)", "done")]
    [TestCase("begin; insert into t values (1); set local transaction_timeout = '1h'", "25P04")]
    [TestCase("begin; set local transaction_timeout = '1min'; insert into t values (1); set local transaction_timeout = '1h'", "25P04")]
    [TestCase("begin; set local transaction_timeout = 0; commit and chain; insert into t values (1)", "25P04")]
    [TestCase("reset all; begin; insert into t values (1); set local transaction_timeout = '5min'", "25P04")]
    public async Task Only_zero_stops_the_clock_of_an_open_transaction(string statements, string state)
    {
        JumpingTime clock = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, TimeProvider = clock });
        await using ShardForgeConnection connection = await node.OpenAsync("create table t (n int); set transaction_timeout = '5min'");
        foreach (string statement in statements.Split("; "))
            await connection.RunAsync(statement);
        clock.JumpMonotonic(TimeSpan.FromMinutes(6));
        clock.JumpWall(TimeSpan.FromMinutes(6));
        Assert.That(await SqlCalls.StateAsync(connection.RunAsync("commit")), Is.EqualTo(state));
    }

    [Test]
    public async Task A_timeout_that_is_set_after_a_write_frees_the_locks_of_an_idle_transaction()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync("create table t (n int); insert into t values (0)");
        await using ShardForgeConnection idle = await node.OpenAsync("begin; update t set n = 1; select pg_advisory_xact_lock(1)");
        await SqlCalls.StateAsync(idle.RunAsync("set local transaction_timeout = 200"));
        await node.RunAsync("select pg_advisory_xact_lock(1); update t set n = n + 2");
        await SqlCalls.StateAsync(idle.RunAsync("commit"));
        Assert.That(await node.RunAsync("select n from t"), Is.EqualTo("2"));
    }

    [TestCase("set application_name = pg_restore", "0")]
    [TestCase("select set_config('search_path', '', false); set synchronize_seqscans to off", "0")]
    [TestCase("set statement_timeout = 0; set lock_timeout = 0", "1h")]
    public async Task Only_the_dump_tools_lose_this_timeout_with_the_others(string setup, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync($"set transaction_timeout = '1h'; {setup}");
        await connection.RunAsync("SET idle_in_transaction_session_timeout = 0");
        Assert.That(await connection.RunAsync("show transaction_timeout"), Is.EqualTo(expected));
    }

    [Test, Category("Slow")]
    public async Task Each_transaction_of_a_procedure_has_its_own_time()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("set transaction_timeout = '3s'");
        Task running = connection.RunAsync("do 'begin for i in 1..40 loop perform pg_sleep(0.1); commit; end loop; end'");
        Assert.That(await SqlCalls.StateAsync(running), Is.EqualTo("done"));
    }
}
