using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Space;

/// <summary>Space comes back by itself, also beside open transactions, which still commit or fail as they should.</summary>
[Category("Slow")]
[TestFixture(1)]
[TestFixture(3)]
public sealed class HistoryReleaseTests(int nodes)
{
    private const string Holders =
        "select string_agg(application_name, ' ' order by application_name) from pg_stat_activity "
        + "where backend_xmin is not null and application_name like 'held%'";

    [Test]
    public async Task An_idle_transaction_lets_history_pass_and_still_commits()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await cluster[0].RunAsync("create table child (id int references t); create table closed (id int); create table bulk (v text)");
        await using ShardForgeConnection session = await cluster[nodes - 1].OpenAsync("""
            begin; select pg_advisory_xact_lock(1), pg_current_xact_id(); update t set n = 1 where id = 1;
            select from t where id = 2 for update; insert into child values (3); lock table closed; savepoint s; delete from t where id = 4
            """);
        await using ShardForgeConnection staged = await cluster[0].OpenAsync(
            "begin; insert into bulk select repeat('x', 5000) from generate_series(1, 2000); update t set n = 6 where id = 6");
        await cluster[0].RunAsync("update t set n = 3 where id = 3; delete from t where id = 5");

        await UntilHistoryHasPassedAsync(cluster);
        await session.RunAsync("rollback to s; update t set n = 2 where id = 2; insert into t values (5, 5)");
        await UntilHistoryHasPassedAsync(cluster);
        await session.RunAsync("commit");
        await staged.RunAsync("commit");

        Assert.That(await cluster[0].RunAsync("select string_agg(n::text, '' order by id) from t"), Is.EqualTo("123056"));
        Assert.That(await cluster[0].RunAsync("select count(*) from bulk"), Is.EqualTo("2000"));
    }

    [Test]
    public async Task A_delete_under_a_lost_lock_is_not_forgotten()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await using ShardForgeConnection session =
            await cluster[nodes - 1].OpenAsync("begin; set application_name = held; update t set n = 1 where id = 1");
        await session.LoseLocksAsync();
        await cluster[0].RunAsync("delete from t where id = 1");

        await SqlCalls.UntilAsync(async () => await cluster[0].RunAsync(Holders) == "held", "the refresh has met the delete");
        await cluster[0].Admin.CompactAsync();

        Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task A_cursor_and_a_snapshot_keep_their_history_and_are_named()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        ShardForgeCluster db = cluster[nodes - 1];
        await using ShardForgeConnection cursor =
            await db.OpenAsync("begin; set application_name = held_cursor; declare c cursor for select sum(n) from t");
        await db.RunAsync("update t set n = 1");
        await using ShardForgeConnection idle = await db.OpenAsync("begin; set application_name = held_not; table t");
        await SqlCalls.UntilAsync(() => Task.FromResult(!idle.Session.Transaction.Store!.Transaction.RefreshedTo.IsZero), "a refresh");
        await using ShardForgeConnection snapshot =
            await db.OpenAsync("begin isolation level repeatable read; set application_name = held_snapshot; table t");

        Assert.That(await cluster[0].RunAsync(Holders), Is.EqualTo("held_cursor held_snapshot"));
        Assert.That(await cursor.RunAsync("fetch c"), Is.EqualTo("0"));
        await cursor.RunAsync("close c");
        await snapshot.RunAsync("commit");
        await UntilHistoryHasPassedAsync(cluster);
    }

    [Test]
    public async Task Deleted_rows_are_freed_without_a_command_even_after_a_restart()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await cluster[0].RunAsync("""
            create table reports as
            select i, (select string_agg(md5(i || ' ' || j), '') from generate_series(1, 300) j) body from generate_series(1, 200) i
            """);
        for (int node = 0; node < nodes; node++)
            await cluster[node].Admin.CompactAsync();
        Assert.That(await cluster[0].RunAsync("select pg_total_relation_size('reports') / 1000000"), Is.EqualTo("1"));

        await cluster[0].RunAsync("delete from reports where i % 10 > 0");
        await cluster.StopAsync(0);
        await cluster.RestartAsync(0);

        await SqlCalls.UntilAsync(
            async () => await cluster[0].RunAsync("select pg_total_relation_size('reports') / 300000") == "0", "the space is free");
        Assert.That(await cluster[0].RunAsync("select sum(length(body)) from reports"), Is.EqualTo("192000"));
    }

    [TestCase("id")]
    [TestCase("id desc")]
    [TestCase("n")]
    public async Task Batches_of_deletes_see_all_that_appears_behind_them(string order)
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await cluster[0].RunAsync("truncate t; create index on t (n); insert into t select i, i from generate_series(2, 10000, 2) i");
        await using ShardForgeConnection session = await cluster[nodes - 1].OpenAsync("begin");
        SortedSet<int> left = [.. Enumerable.Range(1, 5_000).Select(static i => 2 * i)];
        for (int batch = 0; batch < 20; batch++)
        {
            int behind = order == "id desc" ? 9_999 - (2 * batch) : 1 + (2 * batch);
            string insert = $"insert into t values ({behind}, {behind})";
            if (batch % 4 is 1 or 3 && left.Add(behind))
                await (batch % 4 == 1 ? session.RunAsync(insert) : cluster[0].RunAsync(insert));
            int[] expected = [.. (order == "id desc" ? left.Reverse() : left).Where(static id => id % 100 > 0).Take(200)];

            await session.RunAsync("savepoint s");
            Assert.That(await session.RunAsync($"""
                with gone as (delete from t where id in (select id from t where id % 100 > 0 order by {order} limit 200) returning id)
                select sum(id) from gone
                """), Is.EqualTo($"{expected.Sum()}"), $"batch {batch}");
            if (batch == 13)
                await session.RunAsync("rollback to s");
            else
                left.ExceptWith(expected);
        }

        Assert.That(await session.RunAsync("select sum(id) from t"), Is.EqualTo($"{left.Sum()}"));
    }

    private async Task<ShardForgeTestCluster> StartAsync()
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Nodes = nodes, HistoryWindow = TimeSpan.FromSeconds(2), ElectionTimeout = TimeSpan.FromSeconds(1) });
        await cluster[0].RunAsync("create table t (id int primary key, n int); insert into t select generate_series(1, 6), 0");
        return cluster;
    }

    private static async Task UntilHistoryHasPassedAsync(ShardForgeTestCluster cluster)
    {
        ShardForge.Transactions.TransactionContext context = cluster[0].Node.Transactions;
        Timestamp now = await context.Timestamps.NextAsync(CancellationToken.None);
        await SqlCalls.UntilAsync(() =>
            Task.FromResult(context.Router.Maps.Current!.Shards.All(each => context.FindLocalReplica!(each.Shard)!.HistoryLimit > now)),
            "the history limit has passed");
    }
}
