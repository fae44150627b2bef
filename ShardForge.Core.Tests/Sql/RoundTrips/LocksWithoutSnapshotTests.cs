using ShardForge.Node;
using ShardForge.Routing;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>Statements that take no snapshot (R82) or save other round trips block and answer as they do in PostgreSQL.</summary>
[Spread]
public sealed class LocksWithoutSnapshotTests
{
    private ShardForgeTestCluster _cluster = null!;
    private int _tableCount;

    [OneTimeSetUp]
    public async Task StartAsync() => _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    [TestCase("update {0} set n = n - 1 where id = 1 returning n", "update {0} set n = 50 where id = 1", "49")]
    [TestCase("update {0} set n = n - 1 where id = 1 returning n", "delete from {0} where id = 1", "")]
    [TestCase("update {0} set n = n - 1 where id = 1 returning n", "update {0} set id = 99 where id = 1", "")]
    [TestCase("delete from {0} where id = 1 returning n", "delete from {0} where id = 1; insert into {0} values (1, 7)", "")]
    [TestCase("select n from {0} where id = 1 for update", "update {0} set n = 50 where id = 1", "50")]
    [TestCase("select n from {0} where id = 1 for share", "select from {0} where id = 1 for update", "10")]
    public async Task R82_A_statement_that_waits_for_its_row_rechecks_the_newer_version(string text, string change, string answer)
    {
        string table = await CreateAsync();
        (text, change) = (text.Replace("{0}", table, StringComparison.Ordinal), change.Replace("{0}", table, StringComparison.Ordinal));
        await using ShardForgeConnection waiter = await PlanAsync(text);
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"begin; {change}");
        (int waiterId, int holderId) = (await waiter.PidAsync(), await holder.PidAsync());
        await waiter.RunAsync("begin");
        await _cluster[1].UntilLeasedAsync();
        Task<string> waiting = waiter.RunAsync(text);
        await _cluster[0].UntilBlockedAsync(waiterId, holderId);
        await holder.RunAsync("commit");
        Assert.That(await waiting, Is.EqualTo(answer));
        await waiter.RunAsync("commit");
    }

    [TestCase("update {0} set n = n - 1 where id = 1", "23514")]
    [TestCase("select n from {0} where id = 1 for update nowait", "55P03")]
    [TestCase("select 1 / n from {0} where id = 1 for update skip locked", "done")]
    public async Task R82_A_statement_that_does_not_need_the_lock_does_not_wait(string text, string state)
    {
        string table = await CreateAsync();
        text = text.Replace("{0}", table, StringComparison.Ordinal);
        await using ShardForgeConnection other = await PlanAsync(text);
        await _cluster[0].RunAsync($"update {table} set n = 0");
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"begin; update {table} set n = 5 where id = 1");
        await other.RunAsync("begin");
        await _cluster[1].UntilLeasedAsync();
        Assert.That(await other.RunAsync(text).StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task R82_An_autocommit_insert_finds_a_duplicate_that_its_local_replica_does_not_have_yet()
    {
        string table = await CreateAsync();
        for (int round = 0; round < 12; round++)
        {
            (ShardForgeCluster first, ShardForgeCluster second) = (_cluster[round % 3], _cluster[(round + 1) % 3]);
            await second.UntilLeasedAsync();
            await first.RunAsync($"insert into {table} values (100, 1)");
            Assert.That(await second.RunAsync($"insert into {table} values (100, 1)").StateAsync(), Is.EqualTo("23505"));
            Assert.That(await second.RunAsync($"update {table} set n = n + 1 where id = 100 returning n"), Is.EqualTo("2"));
            Assert.That(await first.RunAsync($"delete from {table} where id = 100 returning n"), Is.EqualTo("2"));
            Assert.That(await second.RunAsync($"update {table} set n = n + 1 where id = 100 returning n"), Is.Empty);
        }
    }

    [Test]
    public async Task R93_A_guess_from_a_lagging_replica_changes_no_answer()
    {
        string table = await CreateAsync();
        string upsert = $"insert into {table} values (1, 0) on conflict (id) do update set n = {table}.n + 1 returning n";
        string take = $"update {table} set n = n - 1 where id = 1 returning n", delete = $"delete from {table} where id = 1 returning n";
        (string Text, string Answer)[] steps =
            [(upsert, "0"), (upsert, "1"), (take, "0"), (upsert, "1"), (delete, "1"), (take, ""), (delete, "")];
        await _cluster[0].RunAsync(delete);
        for (int step = 0; step < 40 * steps.Length; step++)
        {
            // Two steps in a row run on one node. It guesses again some statements after a miss.
            ShardForgeCluster node = _cluster[step / 2 % 3];
            await node.UntilLeasedAsync();
            (string text, string answer) = steps[step % steps.Length];
            Assert.That(await node.RunAsync(text), Is.EqualTo(answer), $"step {step}");
        }
    }

    [Test]
    public async Task R93_A_follower_that_differs_from_the_others_gives_no_guess()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(HealthWaits.Calm with { ShardCount = 1 });
        await cluster[0].PutAsync("k", "v");
        NodeRuntime follower = cluster[(cluster.LeaderOf("k"u8.ToArray()) + 1) % 3].Node;
        LocalReads local = follower.Client.Context.Local!;
        await SqlCalls.UntilAsync(
            () => Task.FromResult(local.TryPeekAtFollower("k"u8, out _, out _) && local.SeemsAbsent("other"u8, out _)), "a guess");
        follower.Replicas.Single().Handle.Divergence = "It differs.";

        Assert.That((local.TryPeekAtFollower("k"u8, out _, out _), local.SeemsAbsent("other"u8, out _)), Is.EqualTo((false, false)));
    }

    [Test]
    public async Task R52_An_insert_that_is_retried_with_locks_keeps_its_identity_value()
    {
        string table = $"t{Interlocked.Increment(ref _tableCount)}", insert = $"insert into {table} (name) values ('a') returning id";
        await _cluster[0].RunAsync($"create table {table} (id serial primary key, name text unique); insert into {table} values (1, 'b')");
        Assert.That(await _cluster[1].RunAsync(insert).StateAsync(), Is.EqualTo("23505"));
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"begin; insert into {table} values (99, 'a')");
        await using ShardForgeConnection waiter = await _cluster[1].Sql.OpenConnectionAsync();
        (int waiterId, int holderId) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> waiting = waiter.RunAsync(insert);
        await _cluster[0].UntilBlockedAsync(waiterId, holderId);
        await holder.RunAsync("rollback");
        Assert.That(await waiting, Is.EqualTo("2"));
    }

    [Test]
    public async Task R94_An_insert_waits_for_a_holder_only_while_that_has_written_the_row([Range(0, 2)] int node)
    {
        string table = await CreateAsync(), insert = $"insert into {table} values (1, 7)";
        await using ShardForgeConnection holder = await _cluster[node].OpenAsync($"begin; select from {table} where id = 1 for update");
        await using ShardForgeConnection other = await _cluster[1].Sql.OpenConnectionAsync();
        (int otherId, int holderId) = (await other.PidAsync(), await holder.PidAsync());
        Assert.That(await other.RunAsync(insert).StateAsync(), Is.EqualTo("23505"));
        await holder.RunAsync($"savepoint s; delete from {table} where id = 1");
        Task<string> waiting = other.RunAsync(insert).StateAsync();
        await _cluster[0].UntilBlockedAsync(otherId, holderId);
        await holder.RunAsync("rollback to s");
        Assert.That(await waiting, Is.EqualTo("23505"));

        await holder.RunAsync($"delete from {table} where id = 1");
        waiting = other.RunAsync(insert).StateAsync();
        await _cluster[0].UntilBlockedAsync(otherId, holderId);
        await holder.RunAsync("commit");
        Assert.That(await waiting, Is.EqualTo("done"));
    }

    [Test]
    public async Task R94_A_write_that_the_leader_was_not_told_of_commits_beside_a_key_share_lock()
    {
        string table = await CreateAsync();
        await using ShardForgeConnection sharer = await _cluster[0].OpenAsync($"begin; select from {table} where id = 1 for key share");
        Assert.That(await _cluster[1].RunAsync(
            $"begin; select from {table} where id = 1 for no key update; update {table} set n = 11 where id = 1; commit").StateAsync(),
            Is.EqualTo("done"));
    }

    [Test]
    public async Task R95_All_locks_are_free_when_a_commit_returns([Values("update", "key share")] string mode)
    {
        string table = await CreateAsync();
        await _cluster[0].RunAsync($"insert into {table} select generate_series(5, 20), 10");
        await _cluster[1].RunAsync($"begin; select from {table} where id = 1 for {mode}; update {table} set n = 11 where id > 1; commit");
        Assert.That(await _cluster[2].RunAsync($"select sum(n) from (select n from {table} for update nowait) t"), Is.EqualTo("219"));
    }

    [Test]
    public async Task R95_The_next_holder_of_a_mutex_row_sees_what_the_last_one_wrote_in_other_shards()
    {
        string table = await CreateAsync();
        await Task.WhenAll(Enumerable.Range(0, 3).Select(async node =>
        {
            for (int round = 0; round < 20; round++)
            {
                await _cluster[node].RunAsync($"""
                    begin; select from {table} where id = 1 for update;
                    insert into {table} select (select max(id) from {table}) + i, 0 from generate_series(1, 3) i; commit
                    """);
            }
        }));
        Assert.That(await _cluster[0].RunAsync($"select count(*), max(id) from {table}"), Is.EqualTo("184|184"));
    }

    [Test]
    public async Task R62_A_row_that_has_failed_its_recheck_stays_locked_and_is_not_validated()
    {
        string table = await CreateAsync();
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"begin; update {table} set n = 0 where id = 1");
        await using ShardForgeConnection waiter = await _cluster[1].OpenAsync("begin");
        (int waiterId, int holderId) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> waiting = waiter.RunAsync($"select id from {table} where n > 0 order by id limit 1 for update");
        await _cluster[0].UntilBlockedAsync(waiterId, holderId);
        await holder.RunAsync("commit");
        Assert.That(await waiting, Is.EqualTo("2"));
        Assert.That(waiter.Session.Transaction.Store!.Transaction.Rows.Unwritten, Is.Empty);
        Assert.That(await _cluster[2].RunAsync($"select from {table} where id = 1 for update nowait").StateAsync(), Is.EqualTo("55P03"));
        Assert.That(await waiter.RunAsync($"update {table} set n = n + 5 where id = 1 returning n"), Is.EqualTo("5"));
        await waiter.RunAsync("commit");
    }

    [Test]
    public async Task R83_A_batch_that_waits_holds_no_lock_of_a_later_statement()
    {
        string table = await CreateAsync(), text = $"update {table} set n = n + 1 where id = @id";
        await using ShardForgeConnection batch = await _cluster[1].Sql.OpenConnectionAsync();
        await batch.RunBatchAsync(text, [1]);
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"begin; update {table} set n = 0 where id = 2");
        (int batchId, int holderId) = (await batch.PidAsync(), await holder.PidAsync());
        await _cluster[1].UntilLeasedAsync();
        Task<int> waiting = batch.RunBatchAsync(text, [1, 2, 3, 4]);
        await _cluster[0].UntilBlockedAsync(batchId, holderId);

        Assert.That(await _cluster[2].RunAsync($"select id from {table} order by id for update skip locked"), Is.EqualTo("3 4"));
        await holder.RunAsync($"update {table} set n = 20 where id = 4; commit");
        Assert.That(await waiting, Is.EqualTo(4));
        Assert.That(await _cluster[2].RunAsync($"select n from {table} order by id"), Is.EqualTo("12 1 11 21"));
    }

    [Test]
    public async Task R83_The_statements_of_a_batch_see_each_other_and_fail_in_order()
    {
        string table = await CreateAsync();
        await _cluster[0].RunAsync($"create table {table}_child (id int primary key check (id <> 3), parent int references {table})");
        string update = $"update {table} set n = n * 2 where id = @id", insert = $"insert into {table}_child values (@id, @id)";
        await using ShardForgeConnection connection = await _cluster[1].Sql.OpenConnectionAsync();
        await connection.RunBatchAsync(update, [9]);
        await connection.RunBatchAsync(insert, [1]);
        await _cluster[1].UntilLeasedAsync();

        Assert.That(await connection.RunBatchAsync(update, [1, 2, 1, 1]), Is.EqualTo(4));
        Assert.That(await connection.RunBatchAsync(update, [3, 9, 3]), Is.EqualTo(2));
        Assert.That(await connection.RunAsync($"select n from {table} order by id"), Is.EqualTo("80 20 40 10"));
        Assert.That(await connection.RunBatchAsync(insert, [2, 1, 9, 3]).StateAsync(), Is.EqualTo("23505"));
        Assert.That(await connection.RunBatchAsync(insert, [2, 9, 1, 3]).StateAsync(), Is.EqualTo("23503"));
        Assert.That(await connection.RunBatchAsync(insert, [2, 4, 3, 1]).StateAsync(), Is.EqualTo("23514"));
        Assert.That(await connection.RunBatchAsync(insert, [2, 4, 2]).StateAsync(), Is.EqualTo("23505"));
        Assert.That(await connection.RunBatchAsync(insert, [2, 4]), Is.EqualTo(2));
        Assert.That(await _cluster[0].RunAsync($"delete from {table} where id = 4").StateAsync(), Is.EqualTo("23503"));
    }

    [Test]
    public async Task R83_A_batch_numbers_its_rows_in_order_and_leaves_no_number_for_a_later_statement()
    {
        string table = $"t{Interlocked.Increment(ref _tableCount)}", insert = $"insert into {table} (n) values (@id)";
        await _cluster[0].RunAsync($"create table {table} (id serial primary key, n int unique)");
        await using ShardForgeConnection connection = await _cluster[1].Sql.OpenConnectionAsync();
        await connection.RunBatchAsync(insert, [1]);
        await _cluster[1].UntilLeasedAsync();
        await connection.RunBatchAsync(insert, [2, 3, 4]);
        Assert.That(await connection.RunAsync($"select lastval(), count(*) from {table} where id = n"), Is.EqualTo("4|4"));

        Assert.That(await connection.RunBatchAsync(insert, [5, 1, 6, 7]).StateAsync(), Is.EqualTo("23505"));
        await _cluster[2].RunAsync($"insert into {table} (n) values (8)");
        await connection.RunBatchAsync(insert, [9, 10]);
        Assert.That(await connection.RunAsync($"select n from {table} order by id"), Is.EqualTo("1 2 3 4 8 9 10"));
    }

    private async Task<string> CreateAsync()
    {
        string table = $"t{Interlocked.Increment(ref _tableCount)}";
        await _cluster[0].RunAsync(
            $"create table {table} (id int primary key, n int check (n >= 0)); insert into {table} select generate_series(1, 4), 10");
        return table;
    }

    // The fast path starts with the second execution of a text.
    private async Task<ShardForgeConnection> PlanAsync(string text)
    {
        ShardForgeConnection connection = await _cluster[1].OpenAsync("begin");
        await connection.RunAsync(text);
        await connection.RunAsync("rollback");
        return connection;
    }
}
