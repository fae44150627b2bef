using Npgsql;
using ShardForge.Common;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Common;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Wire.RawClient;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>When what a client has sent ahead of a command fails because of the node, the command does not run.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class PrependedQueryTests
{
    private const string Reset =
        "SET SESSION AUTHORIZATION DEFAULT;RESET ALL;CLOSE ALL;UNLISTEN *;SELECT pg_advisory_unlock_all();DISCARD SEQUENCES;DISCARD TEMP";

    private static readonly string s_insert = Batch("insert into t values (1)");

    [Test]
    public async Task A_reset_passes_a_full_gate_and_only_its_command_is_refused()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (n int)");
        using RawClient client = await LogInAsync(node.Cluster);
        AdmissionGate gate = node.Cluster.Node.Transactions.Gate;
        using (gate.Fill())
        {
            await client.SendAsync(Query(Reset) + s_insert);
            Assert.That(await client.ReadAsync(), Does.StartWith("CSET").And.EndWith("CDISCARD TEMP\0ZI"));
            await TestData.UntilAsync(() => gate.Read().Waiting == 1, "the command waits");
            gate.Freeze(step: TimeSpan.FromSeconds(11));
            Assert.That(await client.ReadAsync(), Does.Contain("40001").And.EndWith("ZI"));
        }

        Assert.That(await node.Cluster.RunAsync("table t"), Is.Empty);
    }

    [Test]
    public async Task A_reset_leaves_nothing_of_the_previous_user()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create role app; create sequence s");
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(
            $"{node.ConnectionString()};Maximum Pool Size=1;Max Auto Prepare=10;Auto Prepare Min Usages=1");
        await using (NpgsqlConnection first = await source.OpenConnectionAsync())
        {
            await first.AskAsync("select 1");
            await first.AskAsync("create temp table own (n int); listen jobs; declare c cursor with hold for select 1");
            await first.AskAsync("select nextval('s'), pg_advisory_lock(1); set role app; set statement_timeout = 1");
        }

        await using NpgsqlConnection next = await source.OpenConnectionAsync();
        Assert.That(await next.AskAsync("""
            select concat_ws(' ', current_user, current_setting('statement_timeout'), to_regclass('own'), (select count(*) from pg_cursors),
                (select count(*) from pg_listening_channels()), (select count(*) from pg_locks where locktype = 'advisory'),
                (select count(*) > 0 from pg_prepared_statements))
            """), Is.EqualTo("shardforge 0 0 0 0 t"));
        Assert.That(await next.AskAsync("select lastval()").StateAsync(), Is.EqualTo("55000"));
    }

    [TestCase("set role app; select pg_sleep(600)", false, true)]
    [TestCase("select pg_sleep(600); begin", false, true)]
    [TestCase("select set_config('role', 'app', false), pg_sleep(600)", true, true)]
    [TestCase("select pg_sleep(600)", false, false)]
    [TestCase("select pg_sleep(600)", true, false)]
    [TestCase("set role app; select 1 / 0", false, false)]
    public async Task A_pipeline_ends_only_if_the_node_fails_what_prepares_the_session(string first, bool isExtended, bool ends)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create role app; create table t (n int)");
        using RawClient client = await LogInAsync(node.Cluster);
        await client.SendAsync((isExtended ? Batch(first) : Query(first)) + s_insert);
        if (first.Contains("pg_sleep", StringComparison.Ordinal))
        {
            await SqlCalls.UntilAsync(async () => await node.Cluster.RunAsync("select count(pg_cancel_backend(pid)) from pg_stat_activity "
                + "where pid <> pg_backend_pid() and state = 'active' and query like '%pg_sleep%'") == "1", "the cancellation");
        }

        Assert.That(await client.ReadAsync(), Does.EndWith(ends ? "<closed>" : "ZI"));
        if (!ends)
            await client.ReadAsync();
        Assert.That(await node.Cluster.RunAsync("table t"), Is.EqualTo(ends ? "" : "1"));
    }

    [Category("Slow")]
    [TestCase("create temp table own (n int)", "DISCARD ALL")]
    [TestCase("BEGIN", "SAVEPOINT PGJDBC_AUTOSAVE")]
    [TestCase("select 1", "set role app")]
    public async Task A_query_that_times_out_in_an_outage_takes_its_command_along(string before, string ahead)
    {
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        await cluster[0].RunAsync("create role app; create table t (n int)");
        int follower = (cluster.LeaderOf("key"u8.ToArray()) + 1) % cluster.Count;
        using RawClient client = await LogInAsync(cluster[follower]);
        await client.SendAsync(Query(before) + Query("set statement_timeout = 200"));
        await client.ReadAsync();
        await client.ReadAsync();
        cluster.Isolate(follower);
        await TestData.UntilAsync(
            () => cluster[follower].Node.Sql.Catalogs.FindCurrentOfCluster(cluster[follower].Node.Transactions) is null, "the outage");

        await client.SendAsync(Query(ahead) + s_insert);

        Assert.That(await client.ReadAsync(), Does.Contain("FATAL").And.EndWith("<closed>"));
    }

    [Test, Category("Slow")]
    public async Task A_connection_that_was_opened_in_an_outage_gets_its_stored_settings()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, OperationTimeout = TimeSpan.FromSeconds(3) });
        await cluster[0].RunAsync("select 1");
        cluster.Isolate(0);
        await SqlCalls.UntilAsync(
            async () => await cluster[1].RunAsync("alter role all set app.tenant = 7").StateAsync() is null, "the others have a leader");
        await using ShardForgeConnection early = await cluster[0].Sql.OpenConnectionAsync();
        cluster.Heal();
        await SqlCalls.UntilAsync(async () => await early.RunAsync("select 1").StateAsync() is null, "the node is back");
        Assert.That(await early.RunAsync("show app.tenant"), Is.EqualTo("7"));
    }

    private static string Batch(string text) =>
        Message("P", $"\0{text}\0\0\0") + Message("B", "\0\0\0\0\0\0\0\0") + Message("E", "\0\0\0\0\0") + Message("S", "");
}
