using Npgsql;
using ShardForge.Sql;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>LISTEN and NOTIFY, in the process and over the wire.</summary>
public sealed class NotificationTests
{
    [Category("Slow")]
    [Test]
    public async Task Only_committed_notifications_are_delivered_once_and_in_order()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection listener = await node.Sql.OpenConnectionAsync(), sender = await node.Sql.OpenConnectionAsync();
        await listener.AskAsync("begin; listen c");
        await sender.AskAsync("notify c, 'early'; create table t (id int primary key)");
        await listener.AskAsync("notify c, 'own'; commit");
        await sender.AskAsync("begin; notify c, 'undone'; rollback; notify other");
        await sender.AskAsync("begin; notify c, 'b'; savepoint s; notify c, 'undone'; rollback to s; notify c, 'a'; notify c, 'b'; commit");
        await sender.AskAsync("select pg_notify('c', 'query')");
        await sender.AskAsync("insert into t values (1) returning pg_notify('c', 'insert')");
        Assert.That(await sender.AskAsync("select pg_notify('c', 'failed'), 1 / (id - 1) from t").StateAsync(), Is.EqualTo("22012"));
        await sender.AskAsync("create function f(t text) returns int language sql as $$ select pg_notify('c', t); select 0 $$");
        Assert.That(await sender.AskAsync("select 1 / f('failed')").StateAsync(), Is.EqualTo("22012"));
        await sender.AskAsync("do $$ begin notify c, 'caught'; raise exception 'x'; exception when others then null; end $$");
        await sender.AskAsync("select f('last')");
        foreach (string expected in (string[])["own", "b", "a", "query", "insert", "last"])
            Assert.That(await NextAsync(listener), Is.EqualTo(expected));

        Task<string> waiting = NextAsync(listener);
        await node.DisposeAsync();
        Assert.That(await waiting.StateAsync(), Is.EqualTo("57P03"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_listener_that_does_not_read_gets_an_error_for_the_lost_notifications()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection slow = await node.Sql.OpenConnectionAsync(), sender = await node.Sql.OpenConnectionAsync();
        await slow.AskAsync("listen c");
        await sender.AskAsync("listen done; select count(pg_notify('c', lpad(n::text, 7999))) from generate_series(1,1100) n; notify done");
        await NextAsync(sender);
        int count = 0;
        string? state;
        while ((state = await NextAsync(slow).StateAsync()) is null)
            count++;
        Assert.That(state, Is.EqualTo("54000"));
        Assert.That(count, Is.InRange(1_000, 1_099));
        await slow.AskAsync("listen c; notify c, 'again'");
        Assert.That(await NextAsync(slow), Is.EqualTo("again"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_listener_receives_notifications_from_other_nodes_between_transactions_and_after_failover()
    {
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        int leader = cluster.LeaderOf("any");
        await using NpgsqlConnection listener = await cluster[(leader + 1) % 3].ConnectAsync();
        await using ShardForgeConnection sender = await cluster[(leader + 2) % 3].Sql.OpenConnectionAsync();
        await using ShardForgeConnection neighbour = await cluster[(leader + 1) % 3].Sql.OpenConnectionAsync();
        List<string> heard = [];
        listener.Notification += (_, notification) => heard.Add(notification.Payload);
        await listener.AskAsync("listen c");
        await neighbour.AskAsync("listen c");
        await listener.AskAsync("begin");
        await sender.AskAsync("notify c, 'before'");
        await NextAsync(neighbour);
        await listener.AskAsync("select 1");
        Assert.That(heard, Is.Empty);
        await listener.AskAsync("commit");
        await cluster.KillAsync(leader);
        await sender.AskAsync("select 1");
        await sender.AskAsync("notify c, 'after'");
        while (heard.Count < 2)
            Assert.That(await listener.WaitAsync(Connections.Patience), Is.True, $"seed {cluster.Seed}");
        Assert.That(heard, Is.EqualTo(["before", "after"]));
    }

    [Test]
    public async Task Warnings_reach_an_in_process_connection()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        List<string> heard = [];
        connection.Notice += (_, notice) => heard.Add($"{notice.Severity} {notice.SqlState}");
        await connection.AskAsync("commit; set client_min_messages = error; commit");
        Assert.That(heard, Is.EqualTo(["WARNING 25P01"]));
    }

    [Category("Slow")]
    [Test]
    public async Task A_long_block_reports_its_progress_before_it_ends([Values("commit", "rollback", "perform pg_sleep(0)")] string pause)
    {
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        await using NpgsqlConnection worker = await cluster[0].ConnectAsync(), gate = await cluster[1].ConnectAsync();
        TaskCompletionSource<string> heard = new(TaskCreationOptions.RunContinuationsAsynchronously);
        worker.Notice += (_, sent) => heard.SetResult(sent.Notice.MessageText);
        await gate.AskAsync("select pg_advisory_lock(1)");
        Task working = worker.AskAsync($"do $$ begin raise notice 'half'; {pause}; perform pg_advisory_lock(1); end $$");
        await Task.WhenAny(heard.Task, Task.Delay(Connections.Patience));
        bool wasHeard = heard.Task.IsCompleted;
        await gate.AskAsync("select pg_advisory_unlock(1)");
        await working;

        Assert.That((wasHeard, await heard.Task), Is.EqualTo((true, "half")));
    }

    [Test]
    public async Task A_block_ends_when_its_notices_cannot_reach_the_client()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlConnection other = await node.Cluster.ConnectAsync();
        using (RawClient leaving = await RawClient.LogInAsync(node.Cluster))
        {
            await leaving.SendAsync(RawClient.Query("select pg_advisory_lock(1)"));
            await leaving.ReadAsync();
            await leaving.SendAsync(RawClient.Query("do $$ begin loop raise notice 'x'; perform pg_sleep(0.01); end loop; end $$"));
        }

        Assert.That(await other.AskAsync("select length(pg_advisory_lock(1)::text)").WaitAsync(Connections.Patience), Is.Zero);
    }

    [TestCase("create table if not exists t as select 1", "42P07 relation \"t\" already exists, skipping")]
    [TestCase("alter index if exists gone rename to x", "00000 relation \"gone\" does not exist, skipping")]
    [TestCase("alter sequence if exists gone restart", "00000 relation \"gone\" does not exist, skipping")]
    [TestCase("drop sequence if exists gone", "00000 sequence \"gone\" does not exist, skipping")]
    [TestCase("create index A234567890123456789012345678901234567890123456789012345678901234 on t (id)", "42622 identifier \"a234")]
    public async Task DDL_says_what_it_skips_or_truncates(string statement, string notice)
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.ExecuteAsync("create table t (id int)");
        await using NpgsqlConnection connection = await node.Cluster.ConnectAsync();
        List<string> notices = [];
        connection.Notice += (_, sent) => notices.Add($"{sent.Notice.SqlState} {sent.Notice.MessageText}");

        await connection.AskAsync(statement);

        Assert.That(notices, Has.Count.EqualTo(1).And.All.StartWith(notice));
    }

    [Category("Slow")]
    [Test]
    public async Task A_client_that_reads_no_notices_loses_its_locks_at_the_statement_timeout()
    {
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        using RawClient deaf = await RawClient.LogInAsync(cluster[0]);
        await deaf.SendAsync(RawClient.Query("begin; select pg_advisory_xact_lock(1); set statement_timeout = 1000"));
        await deaf.ReadAsync();
        await deaf.SendAsync(
            RawClient.Query("do $$ begin loop raise notice '%', repeat('x', 1000000); perform pg_sleep(0); end loop; end $$"));
        await using NpgsqlConnection other = await cluster[1].ConnectAsync();

        Assert.That(await other.AskAsync("select length(pg_advisory_xact_lock(1)::text)").WaitAsync(Connections.Patience),
            Is.Zero);
    }

    private static async Task<string> NextAsync(ShardForgeConnection connection) =>
        (await connection.WaitForNotificationAsync().AsTask().WaitAsync(Connections.Patience)).Payload;
}
