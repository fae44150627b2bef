using System.Globalization;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Transactions.Ids;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>What queues and outbox readers rely on when the other sessions are on other nodes.</summary>
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class OutboxTests
{
    private const string Table = "create table outbox (n int primary key, writer xid8 default pg_current_xact_id())";
    private const string Xmin = "pg_snapshot_xmin(pg_current_snapshot())";
    private const string Ready = $"select n from outbox where writer < {Xmin} order by writer";

    [Test]
    public async Task An_open_writer_holds_back_xmin_until_it_commits_or_rolls_back()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[0].RunAsync($"{Table}; create table plain (n int)");
        await using ShardForgeConnection slow = await cluster[1].OpenAsync("begin; insert into outbox values (1)");
        string id = await slow.RunAsync("select pg_current_xact_id()");
        await cluster[2].RunAsync("insert into outbox values (2)");
        Assert.That(await cluster[0].RunAsync(Ready), Is.Empty);
        Assert.That(await cluster[0].RunAsync($"select {Xmin}, pg_snapshot_xip(pg_current_snapshot())"), Is.EqualTo($"{id}|{id}"));

        await using ShardForgeConnection old = await cluster[0].OpenAsync("begin isolation level repeatable read; table outbox");
        await slow.RunAsync("commit");
        Assert.That(await cluster[0].RunAsync(Ready), Is.EqualTo("1 2"));
        Assert.That(await old.RunAsync($"select pg_visible_in_snapshot('{id}', pg_current_snapshot())"), Is.EqualTo("f"));

        id = await slow.RunAsync("begin; select pg_current_xact_id()");
        Assert.That(await cluster[2].RunAsync($"select pg_xact_status('{id}')"), Is.EqualTo("in progress"));
        await slow.RunAsync("rollback");
        await SqlCalls.UntilAsync(async () => await cluster[2].RunAsync($"select pg_xact_status('{id}')") == "aborted", "it has aborted");

        // A writer that never asks for its id counts too, also for a snapshot that was taken before its commit.
        await slow.RunAsync("begin; insert into plain values (1)");
        string seen = await cluster[0].RunAsync("select pg_snapshot_xmax(pg_current_snapshot())");
        await using ShardForgeConnection before = await cluster[2].OpenAsync("begin isolation level repeatable read; table plain");
        Assert.That(await cluster[0].RunAsync($"select {Xmin} < '{seen}'"), Is.EqualTo("t"));
        await slow.RunAsync("commit");
        Assert.That(await before.RunAsync($"select {Xmin} < '{seen}'"), Is.EqualTo("t"));
        Assert.That(await cluster[0].RunAsync($"select {Xmin} < '{seen}'"), Is.EqualTo("f"));
    }

    [Test]
    [Category("Slow")]
    public async Task A_writer_that_was_cut_off_cannot_commit_below_xmin()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster[0].RunAsync(Table);
        await using ShardForgeConnection cut = await cluster[2].OpenAsync("begin; insert into outbox values (1)");
        await cluster[0].RunAsync("insert into outbox values (2)");

        cluster.Partition([0, 1], [2]);
        await SqlCalls.UntilAsync(async () => await cluster[0].RunAsync(Ready) == "2", $"xmin has passed (seed {cluster.Seed})");
        cluster.Heal();

        Assert.That(await cut.RunAsync("commit").StateAsync(), Is.Not.EqualTo("done"));
        await SqlCalls.UntilAsync(async () => await cluster[0].RunAsync("select n from outbox") == "2", "the row is absent");
    }

    [Test]
    [Category("Slow")]
    public async Task A_reader_that_follows_xmin_gets_every_row_once()
    {
        const int Writers = 6, Rows = 40;
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[0].RunAsync($"{Table}; create table plain (n int)");
        Task writing = Task.WhenAll(Enumerable.Range(0, Writers).Select(async writer =>
        {
            await using ShardForgeConnection session = await cluster[writer % 3].OpenAsync("select");
            for (int n = writer * Rows; n < (writer + 1) * Rows; n++)
            {
                await session.RunAsync(n % 2 == 0 ? "begin" : $"begin; insert into plain values ({n})");
                await session.RunAsync($"insert into outbox values ({n})");
                await session.RunAsync("commit");
            }
        }));

        List<int> read = [];
        string from = "0";
        for (bool isLast = false; !isLast;)
        {
            isLast = writing.IsCompleted;
            string[] answer = (await cluster[read.Count % 3].RunAsync($"""
                select {Xmin}, (select string_agg(n::text, ',') from outbox where writer >= '{from}' and writer < {Xmin})
                """)).Split('|');
            from = answer[0];
            read.AddRange(answer[1].Split(',').Where(static n => n is [>= '0' and <= '9', ..])
                .Select(static n => int.Parse(n, CultureInfo.InvariantCulture)));
        }

        await writing;
        Assert.That(read.Order(), Is.EqualTo(Enumerable.Range(0, Writers * Rows)), $"seed {cluster.Seed}");
        Assert.That(await cluster[0].RunAsync("select count(distinct writer) from outbox"), Is.EqualTo($"{Writers * Rows}"));
    }

    [Test]
    public async Task Transactions_end_while_a_snapshot_visits_the_sessions()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection busy = await db.OpenAsync("create table plain (n int)"), other = await db.OpenAsync("table plain");
        Thread asking = new(() => db.Node.Sql.Locks.Writers.Report(default)) { IsBackground = true };

        await Task.Factory.StartNew(
            () =>
            {
                lock (busy.Session.TableLocks.Shared.Gate)
                {
                    asking.Start();
                    Assert.That(SpinWait.SpinUntil(() => asking.ThreadState.HasFlag(ThreadState.WaitSleepJoin), SqlCalls.Limit), Is.True);
                    Task ending = Task.Run(() => other.RunAsync("begin; table plain; commit; insert into plain values (1)"));
                    Assert.That(SpinWait.SpinUntil(() => ending.IsCompletedSuccessfully, SqlCalls.Limit), Is.True);
                }
            },
            CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
    }

    [Test]
    public async Task A_writer_whose_request_for_an_id_was_cancelled_holds_back_xmin()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.RunAsync("create table plain (n int)");
        await using ShardForgeConnection writer = await db.OpenAsync("begin; insert into plain values (1)");
        await Assert.ThatAsync(
            () => db.Node.Sql.TransactionIds.AssignAsync(writer.Session.Transaction.Store!, new CancellationToken(canceled: true)).AsTask(),
            Throws.InstanceOf<OperationCanceledException>());

        Assert.That(await db.RunAsync("select count(*) from pg_snapshot_xip(pg_current_snapshot())"), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_transaction_that_a_snapshot_has_given_up_cannot_commit()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.RunAsync(Table);
        await using ShardForgeConnection writer = await db.OpenAsync("begin; insert into outbox values (1)");
        OpenTransaction row = writer.Session.Transaction.Store!.FullId!.Row!;

        await TransactionIdRows.EndAsync(db.Node.Client, row.Key, row.Owner, isAborted: true, CancellationToken.None);

        Assert.That(await writer.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await db.RunAsync($"select count(*), pg_xact_status('{row.Id}') from outbox"), Is.EqualTo("0|aborted"));
    }

    [Test]
    public async Task A_snapshot_fails_once_its_node_has_forgotten_the_commits_since()
    {
        const int CommitsKept = 8_192;
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.RunAsync("create table plain (n int)");
        await using ShardForgeConnection writer = await db.OpenAsync("begin; insert into plain values (1)");
        await using ShardForgeConnection old = await db.OpenAsync("begin isolation level repeatable read; table plain");
        ClientTransaction committed = writer.Session.Transaction.Store!.Transaction;
        await writer.RunAsync("commit");

        for (int i = 0; i < CommitsKept; i++)
            db.Node.Sql.Locks.Writers.NoteEnded(committed, hasWritten: true);

        Assert.That(await old.RunAsync("select pg_current_snapshot()").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await db.RunAsync("select pg_current_snapshot()").StateAsync(), Is.EqualTo("done"));
    }

    [TestCase("in (select ctid from job where id = 1)")]
    [TestCase("= any (array(select ctid from job where id = 1))")]
    public async Task A_ctid_does_not_find_a_row_that_another_transaction_has_changed(string condition)
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.RunAsync("create table job (id int primary key, n int); insert into job select generate_series(1, 5000), 0; analyze job");
        string take = $"update job set n = n + 1 where ctid {condition} returning n";
        Assert.That(await db.RunAsync($"explain {take}"), Does.Not.Contain("Seq Scan"));
        await using ShardForgeConnection first = await db.OpenAsync($"begin; {take}"), second = await db.OpenAsync("begin");
        (int blocker, int waiter) = (await first.PidAsync(), await second.PidAsync());

        Task<string> waiting = second.RunAsync(take);
        await db.UntilBlockedAsync(waiter, blocker);
        await first.RunAsync("commit");
        Assert.That(await waiting, Is.Empty);
    }

    [Test]
    public async Task Uses_of_system_columns_that_have_no_meaning_here_are_refused()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.RunAsync("create table t as select 1 as n");
        foreach (string text in (string[])["select ctid from t", "select ctid::text from t", "delete from t returning ctid",
            "select n from t where ctid = '(0,1)'", "create table u as select ctid as place from t", "select xmax from t",
            "create view v as select n from t order by ctid", "delete from t returning xmax", "select cmin from t",
            "select pg_current_xact_id()::xid", "select from t where xmin::text = (txid_current() % 4294967296)::text"])
        {
            Assert.That(await db.RunAsync(text).StateAsync(), Is.EqualTo("0A000"), text);
        }

        Assert.That(await db.RunAsync("table t"), Is.EqualTo("1"));
    }
}
