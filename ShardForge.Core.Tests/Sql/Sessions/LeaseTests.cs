using System.Data;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>Tests advisory locks and temporary tables when their node dies or is partitioned.</summary>
[Spread]
public sealed class LeaseTests
{
    private const string TemporaryTables = "select count(*) from pg_namespace where nspname like 'pg_temp%'";

    private static readonly TimeSpan s_never = TimeSpan.FromHours(1);

    [Category("Slow")]
    [Test]
    public async Task R71_the_cluster_expires_the_lease_of_a_dead_node_even_without_waiters()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 3);
        await using ShardForgeConnection dead = await cluster[0].OpenAsync("select pg_advisory_lock(1); create temp table t (a int)");
        await cluster.KillAsync(0);
        HurrySweep(cluster[1], cluster[2]);
        await SqlCalls.UntilAsync(
            async () => (await cluster[1].Node.Sql.AdvisoryLocks.ListAsync([], default)).Count == 0, "the end of the lease");
        await SqlCalls.UntilAsync(async () => await cluster[1].RunAsync(TemporaryTables) == "0", "the drop of the schema");
    }

    [Test]
    public async Task R71_a_restarted_node_ends_its_old_lease_before_it_grants_a_lock()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 1);
        await using ShardForgeConnection dead = await cluster[0].OpenAsync("select pg_advisory_lock(1)");
        await cluster.KillAsync(0);
        await cluster.RestartAsync(0);
        Assert.That(await cluster[0].RunAsync("select pg_try_advisory_lock(1)"), Is.EqualTo("t"));
    }

    [Test]
    public async Task A_node_that_stops_gracefully_ends_its_lease()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 3);
        await using ShardForgeConnection open = await cluster[0].OpenAsync("select pg_advisory_lock(1)");
        await cluster.StopAsync(0);
        Assert.That(await cluster[1].RunAsync("select pg_try_advisory_lock(1)"), Is.EqualTo("t"));
    }

    [Category("Slow")]
    [Test]
    public async Task R72_a_partitioned_session_is_terminated_and_leaves_the_permanent_table_untouched()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 3);
        await cluster[0].RunAsync("create table t (a int); insert into t values (1)");
        await using ShardForgeConnection session = await cluster[0].OpenAsync("create temp table t (a int)");
        await using ShardForgeConnection other = await cluster[0].OpenAsync("select 1");
        cluster.Partition([0]);
        HurrySweep(cluster[1], cluster[2]);
        await SqlCalls.UntilAsync(async () => await cluster[1].RunAsync(TemporaryTables) == "0", "the drop of the schema");
        cluster.Heal();
        await SqlCalls.UntilAsync(async () => await other.RunAsync("select count(*) from t") == "1", "the node");

        Assert.That(await session.RunAsync("delete from t").StateAsync(), Is.EqualTo("57P01"));
        Assert.That(session.State, Is.EqualTo(ConnectionState.Closed));
        Assert.That(await session.RunAsync("delete from t").StateAsync(), Is.EqualTo("57P01"));
        await session.OpenAsync();
        Assert.That(await session.RunAsync("select count(*) from t"), Is.EqualTo("1"));
    }

    [Category("Slow")]
    [Test]
    public async Task R72_a_node_without_a_majority_terminates_its_own_lock_holding_sessions()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 3);
        await cluster[1].RunAsync("select pg_advisory_xact_lock(2)");
        cluster[0].Node.Sql.Leases.Round = TimeSpan.FromMilliseconds(200);
        await using ShardForgeConnection session = await cluster[0].OpenAsync("select pg_advisory_lock(1)");
        cluster.Partition([0]);
        await SqlCalls.UntilAsync(async () => await session.RunAsync("show timezone").StateAsync() == "57P01", "the termination");
    }

    [TestCase("insert into t values (1)", "")]
    [TestCase("commit", "begin; insert into t values (1)")]
    [TestCase("commit", "begin isolation level serializable; insert into t values (1)")]
    public async Task R73_nothing_is_committed_under_a_lock_whose_lease_has_ended_unnoticed(string last, string before)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table t (a int)");
        node.Node.Sql.Leases.Round = s_never;
        await using ShardForgeConnection session = await node.OpenAsync("select pg_advisory_lock(1)");
        await session.RunAsync($"{before}; select 1");
        await LeaseRows.EndAsync(node.Node.Client, node.Node.Sql.Leases.CurrentId!.Value, count: null, default);

        Assert.That(await session.RunAsync(last).StateAsync(), Is.EqualTo("57P01"));
        Assert.That(await node.RunAsync("select count(*), pg_try_advisory_lock(1) from t"), Is.EqualTo("0|t"));
    }

    [Test]
    public async Task R73_a_lease_that_ends_after_the_last_check_fails_the_commit()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table t (a int)");
        await using ShardForgeConnection session = await node.OpenAsync("begin; select pg_advisory_xact_lock(1); insert into t values (1)");
        ClientTransaction transaction = session.Session.Transaction.Store!.Transaction;
        await session.Session.Lease.PrepareCommitAsync(transaction, default);
        await LeaseRows.EndAsync(node.Node.Client, node.Node.Sql.Leases.CurrentId!.Value, count: null, default);
        Assert.That(async () => await transaction.CommitAsync(default), Throws.InstanceOf<TransactionConflictException>());
    }

    [Test]
    public async Task Rolling_back_or_discarding_a_temporary_schema_does_not_terminate_the_session()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync("begin; create temp table t (a int); select from t; rollback");
        await session.RunAsync("begin; savepoint s; create temp table t (a int); select from t; rollback to s; select 1; commit");
        await session.RunAsync("select 1");
        await session.RunAsync("create temp table t (a int)");
        await session.RunAsync("discard temp");
        Assert.That(await session.RunAsync("select to_regclass('t') is null"), Is.EqualTo("t"));
    }

    // Only for nodes without a lease of their own: the others would not renew theirs in time.
    private static void HurrySweep(params ShardForgeCluster[] nodes) =>
        Array.ForEach(nodes, static node => node.Node.Sql.Leases.Round = TimeSpan.FromMilliseconds(20));

    private static async Task<ShardForgeTestCluster> StartAsync(int nodes)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 2 });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        return cluster;
    }
}
