using System.Data.Common;
using Npgsql;
using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Common;
using static ShardForge.Tests.Sql.Wire.RawClient;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>What SQL clients see of a node whose places are all taken.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class AdmissionTests
{
    private static AdmissionGate GateOf(ShardForgeCluster node) => node.Node.Transactions.Gate;

    private static Task UntilQueuedAsync(ShardForgeCluster node, int count) =>
        TestData.UntilAsync(() => GateOf(node).Read().Waiting == count, Connections.Patience, $"{count} wait for admission");

    [Test]
    public async Task A_statement_that_has_waited_too_long_gets_a_transient_error_and_has_written_nothing([Values] bool isInProcess)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (id int)");
        await using DbConnection client = isInProcess ? await node.Cluster.Sql.OpenConnectionAsync() : await node.Cluster.ConnectAsync();
        await node.Cluster.Admin.GetMetricsAsync();
        using AdmissionTicket all = GateOf(node.Cluster).Fill();
        Task inserting = client.AskAsync("insert into t values (1)"), putting = node.Cluster.PutAsync("key", "value").AsTask();
        await UntilQueuedAsync(node.Cluster, 2);

        GateOf(node.Cluster).Freeze(step: TimeSpan.FromSeconds(11));

        DbException error = (await Assert.CatchAsync<DbException>(() => inserting))!;
        Assert.That((error.SqlState, error.IsTransient), Is.EqualTo(("40001", true)));
        Assert.That((await Assert.ThrowsAsync<OverloadedException>(() => putting))!.Reason, Is.EqualTo(OverloadReason.NodeCalls));
        await node.Cluster.UntilProblemAsync(HealthProblemKinds.Overloaded);
        IReadOnlyList<MetricValue> metrics = (await node.Cluster.Admin.GetMetricsAsync())[0].Values;
        Assert.That(metrics.Where(static each => each.Name is "shardforge.admission.refused" or "shardforge.admission.wait")
            .Select(static each => each.Value), Is.EqualTo(new[] { 2, 2 }));
        all.Dispose();
        Assert.That(await client.AskAsync("select count(*) from t"), Is.EqualTo(0));
        Assert.That(await node.Cluster.GetStringAsync("key"), Is.Null);
        GateOf(node.Cluster).Freeze(step: TimeSpan.FromSeconds(6));
        await TestData.UntilAsync(() => node.Cluster.FindProblem(HealthProblemKinds.Overloaded) is null, "the problem is gone");
    }

    [Test]
    public async Task A_refusal_after_a_commit_in_the_batch_invites_no_retry([Values] bool isInProcess)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (n int); insert into t values (0)");
        await using NpgsqlConnection holder = await node.Cluster.ConnectAsync();
        await using DbConnection client = isInProcess ? await node.Cluster.Sql.OpenConnectionAsync() : await node.Cluster.ConnectAsync();
        await holder.AskAsync("begin; update t set n = 1");
        Task batch = client.AskAsync("begin; update t set n = n + 10; commit; select n from t");
        await holder.UntilAsync("select count(*) > 0 from pg_locks where not granted");
        using AdmissionTicket all = GateOf(node.Cluster).Fill();
        await holder.AskAsync("commit");
        await UntilQueuedAsync(node.Cluster, 1);

        GateOf(node.Cluster).Freeze(step: TimeSpan.FromSeconds(11));

        DbException error = (await Assert.CatchAsync<DbException>(() => batch))!;
        Assert.That((error.SqlState, error.IsTransient), Is.EqualTo(("40003", false)));
        all.Dispose();
        Assert.That(await holder.AskAsync("select n from t"), Is.EqualTo(11));
    }

    [Test]
    public async Task BEGIN_is_never_refused_so_the_statements_behind_it_cannot_commit_by_themselves()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (id int)");
        using RawClient client = await LogInAsync(node.Cluster);
        using AdmissionTicket all = GateOf(node.Cluster).Fill();
        await client.SendAsync(Query("begin") + Query("insert into t values (1)") + Query("insert into t values (2)") + Query("commit"));
        Assert.That(await client.ReadAsync(), Does.EndWith("ZT"));
        await UntilQueuedAsync(node.Cluster, 1);
        GateOf(node.Cluster).Freeze(step: TimeSpan.FromSeconds(11));
        string answers = await client.ReadAsync() + await client.ReadAsync() + await client.ReadAsync();
        Assert.That(answers, Does.Match("(?s)40001.*25P02.*ROLLBACK"));
    }

    [Test]
    public async Task An_open_transaction_passes_the_queue_and_sees_who_waits_there()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (n int); insert into t values (0)");
        await using NpgsqlConnection holder = await node.Cluster.ConnectAsync(), other = await node.Cluster.ConnectAsync();
        await holder.AskAsync("begin; update t set n = n + 1");
        using AdmissionTicket all = GateOf(node.Cluster).Fill();
        Task waiting = other.AskAsync("update t set n = n * 10");

        await holder.UntilAsync("select (state, wait_event_type, wait_event) = ('active', 'IPC', 'Admission') from pg_stat_activity "
            + $"where pid = {other.ProcessID}");
        await holder.AskAsync("update t set n = n + 1");
        await holder.AskAsync("commit");

        Assert.That(waiting.IsCompleted, Is.False);
        all.Dispose();
        await waiting;
        Assert.That(await holder.AskAsync("select n from t"), Is.EqualTo(20));
    }

    [TestCase("update t set n = 2")]
    [TestCase("select pg_advisory_lock(1)")]
    [TestCase("select pg_sleep(600)")]
    [TestCase("copy t from stdin")]
    [TestCase("begin; insert into t values (3)")]
    [TestCase("select repeat('x', 1000) from generate_series(1, 1000000)")]
    public async Task A_statement_that_waits_for_a_lock_or_for_its_client_takes_no_place(string text)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (n int); insert into t values (0)");
        await using NpgsqlConnection holder = await node.Cluster.ConnectAsync();
        await holder.AskAsync("begin; select pg_advisory_lock(1); update t set n = 1");
        using RawClient waiter = await LogInAsync(node.Cluster);
        GateOf(node.Cluster).Freeze();
        await waiter.SendAsync(Query(text));
        await holder.UntilAsync($"select count(*) = 1 from pg_stat_activity where query = $${text}$$");

        // With the clock stopped, a place that is kept is missing for good, and this ticket needs them all.
        using AdmissionTicket alone = new(GateOf(node.Cluster), int.MaxValue);
        using Deadline deadline = new(Connections.Patience, TimeProvider.System, CancellationToken.None);
        if (GateOf(node.Cluster).Enter(alone, AdmissionKind.New, CancellationToken.None) is { } queued)
            await GateOf(node.Cluster).WaitAsync(queued, deadline);
        Assert.That(alone.HasPlace);
    }

    [Test]
    public async Task A_queued_statement_ends_with_its_timeout_or_its_connection()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (id int)");
        await using NpgsqlConnection timed = await node.Cluster.ConnectAsync();
        using RawClient leaving = await LogInAsync(node.Cluster);
        using AdmissionTicket all = GateOf(node.Cluster).Fill();
        await leaving.SendAsync(Query("insert into t values (1)"));
        await UntilQueuedAsync(node.Cluster, 1);
        await timed.AskAsync("set statement_timeout = 200");
        Assert.That(await timed.AskAsync("insert into t values (2)").StateAsync(), Is.EqualTo("57014"));
        leaving.Dispose();
        await UntilQueuedAsync(node.Cluster, 0);
        all.Dispose();
        Assert.That(await node.ExecuteAsync("delete from t"), Is.Zero);
    }

    [Test]
    public async Task Clients_that_leave_between_the_statements_of_their_transactions_make_a_full_node_refuse_early()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (id int)");
        await using NpgsqlConnection watcher = await node.Cluster.ConnectAsync(), late = await node.Cluster.ConnectAsync();
        await watcher.AskAsync("begin; select count(*) from t");
        GateOf(node.Cluster).Freeze();
        List<RawClient> leaving = [];
        for (int i = 0; i < AdmissionPolicy.GiveUpsMin; i++)
        {
            leaving.Add(await LogInAsync(node.Cluster));
            await leaving[^1].SendAsync(Query("begin; insert into t values (1)"));
            await leaving[^1].ReadAsync();
        }

        using AdmissionTicket all = GateOf(node.Cluster).Fill();
        Task waiting = late.AskAsync("insert into t values (2)");
        await UntilQueuedAsync(node.Cluster, 1);
        leaving.ForEach(static client => client.Dispose());
        await watcher.UntilAsync("select count(*) = 0 from pg_stat_activity where query like 'begin%'");
        GateOf(node.Cluster).Freeze(step: TimeSpan.FromSeconds(1));
        Assert.That(await waiting.StateAsync().WaitAsync(Connections.Patience), Is.EqualTo("40001"));
    }

    [Category("Slow")]
    [Test]
    public async Task Hundreds_of_patient_clients_that_lock_the_same_rows_on_three_nodes_are_all_served()
    {
        const int Clients = 300;
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        await using NpgsqlConnection owner = await cluster[0].ConnectAsync();
        await owner.AskAsync("create table t (id int primary key, n int); insert into t select i, 0 from generate_series(0, 9) i");
        await Task.WhenAll(Enumerable.Range(0, Clients).Select(async number =>
        {
            await using NpgsqlConnection client = await cluster[number % cluster.Count].ConnectAsync();
            await client.AskAsync($"begin; update t set n = n + 1 where id = {number % 5}");
            await client.AskAsync($"update t set n = n + 1 where id = {5 + (number % 5)}; commit");
        }));
        Assert.That(await owner.AskAsync("select sum(n) from t"), Is.EqualTo(2 * Clients));
    }
}
