using System.Data.Common;
using Npgsql;
using ShardForge.Sql;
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

    [Test, Category("Slow")]
    public async Task Each_transaction_of_a_procedure_has_its_own_time()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("set transaction_timeout = '3s'");
        Task running = connection.RunAsync("do 'begin for i in 1..40 loop perform pg_sleep(0.1); commit; end loop; end'");
        Assert.That(await SqlCalls.StateAsync(running), Is.EqualTo("done"));
    }
}
