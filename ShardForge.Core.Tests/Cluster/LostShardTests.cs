using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Routing;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Session;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

using static ShardForge.Tests.Cluster.HealthWaits;

namespace ShardForge.Tests.Cluster;

/// <summary>Two of five nodes are dead, so one tenant's shard has no majority. Another tenant's shard has all its replicas.</summary>
[Category("Slow")]
[NonParallelizable]
public sealed class LostShardTests
{
    private const string Orders = """
        create table orders (id serial primary key, total int); insert into orders (total) select generate_series(1, 1500)
        """;

    private ShardForgeTestCluster _cluster = null!;
    private DatabaseOverview _whole = null!, _lost = null!;
    private ShardForgeConnection _migration = null!, _notifier = null!, _holder = null!;

    [OneTimeSetUp]
    public async Task LoseShardAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(
            Calm with { Nodes = 5, ShardCount = 5, ElectionTimeout = TimeSpan.FromSeconds(1), OperationTimeout = TimeSpan.FromSeconds(6) });
        await TestContext.Out.WriteLineAsync($"seed {_cluster.Seed}");
        for (int i = 0; i < 4; i++)
            await _cluster[0].RunAsync($"create database tenant{i}");
        DatabaseOverview[] tenants =
            [.. (await _cluster[0].Admin.GetDatabasesAsync()).Where(static db => db.Name.StartsWith("tenant", StringComparison.Ordinal))];
        _whole = tenants.Single(static each => !each.Nodes.Contains("node-4") && !each.Nodes.Contains("node-5"));
        _lost = tenants.Single(static each => each.Nodes.Contains("node-4") && each.Nodes.Contains("node-5"));
        await RunAsync(_whole, Orders);
        await RunAsync(_lost, Orders);
        (_migration, _notifier) = (await OpenAsync(_lost), await OpenAsync(_lost));
        await _migration.RunAsync("begin; create table notes (id int); insert into notes values (1)");
        await _notifier.RunAsync("begin; insert into orders (total) values (0); notify jobs");
        _holder = await _cluster[4].Sql.ForDatabase(_whole.Name).OpenConnectionAsync();
        await _holder.RunAsync("select pg_advisory_lock(7)");

        await _cluster.KillAsync(3);
        await _cluster.KillAsync(4);
        await UntilReadyAsync(0);
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        await _migration.DisposeAsync();
        await _notifier.DisposeAsync();
        await _holder.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Test]
    public async Task R273_The_living_nodes_are_degraded_but_ready([Range(0, 2)] int node) => await UntilReadyAsync(node);

    [TestCase("create table notes (id int primary key, total int); insert into notes values (1, 1); drop table notes")]
    [TestCase("alter table orders add note text; alter table orders drop note")]
    [TestCase("create index on orders (total)")]
    [TestCase("alter table orders alter total type numeric")]
    [TestCase("create table parts (id int) partition by list (id); create table part partition of parts default; drop table parts")]
    [TestCase("begin; lock table orders; update orders set total = total + 1 where id = 1; commit")]
    [TestCase("begin; create table big (t text); savepoint s; insert into big select repeat('x', 900) from generate_series(1, 900); "
        + "rollback to s; commit")]
    [TestCase("create temp table scratch as table orders; analyze orders; select pg_advisory_lock(1), pg_current_xact_id()")]
    [TestCase("select pg_create_logical_replication_slot('s', 'pgoutput'); select pg_drop_replication_slot('s')")]
    public async Task A_database_whose_shard_is_whole_runs(string statements) => await RunAsync(_whole, statements);

    [Test]
    public async Task R123_A_large_transaction_commits_in_a_shard_that_is_whole()
    {
        await using ShardForgeConnection session = await OpenAsync(_whole);
        for (int i = 0; i < 8; i++)
        {
            await session.RunAsync("begin; insert into orders (total) values (-1)");
            Assert.That(await session.Session.Transaction.Store!.TryStageAsync(default), Is.True);
            await session.RunAsync("commit");
        }

        Assert.That(await session.RunAsync("select count(*) from orders where total = -1"), Is.EqualTo("8"));
    }

    [Test]
    public async Task R270_Commits_that_wait_for_the_lost_shard_hold_up_neither_DDL_nor_notifications()
    {
        await using ShardForgeConnection listener = await OpenAsync(_whole);
        await listener.RunAsync("listen jobs");
        Task<string>[] waiting = [_migration.RunAsync("commit").StateAsync(), _notifier.RunAsync("commit").StateAsync()];
        for (int i = 0; i < 3; i++)
        {
            await RunAsync(_whole, $"create table beside{i} (id int); insert into beside{i} values (1); notify jobs, '{i}'");
            using CancellationTokenSource limit = new(Patience);
            Assert.That((await listener.WaitForNotificationAsync(limit.Token)).Payload, Is.EqualTo($"{i}"));
        }

        Assert.That(waiting.Select(static commit => commit.IsCompleted), Is.All.False);
        Assert.That(await Task.WhenAll(waiting), Is.All.EqualTo("57P03"));
    }

    [Test]
    public async Task R274_A_deadlock_is_found()
    {
        await using ShardForgeConnection first = await OpenAsync(_whole), second = await OpenAsync(_whole);
        await first.RunAsync("begin; select from orders where id = 11 for update");
        await second.RunAsync("begin; select pg_advisory_xact_lock(12)");
        Task<string>[] waits =
        [
            first.RunAsync("select pg_advisory_xact_lock(12)").StateAsync(),
            second.RunAsync("select from orders where id = 11 for update").StateAsync(),
        ];
        Assert.That(await Task.WhenAll(waits).WaitAsync(Patience), Has.One.EqualTo("40P01"));
    }

    [Test]
    public async Task R274_The_views_of_locks_show_the_databases_that_are_whole()
    {
        await using ShardForgeConnection session = await OpenAsync(_whole);
        await session.RunAsync("select pg_advisory_lock(13)");
        Assert.That(await session.RunAsync(
            "select count(*) from pg_locks join pg_stat_activity using (pid) where locktype = 'advisory' and objid = 13"), Is.EqualTo("1"));
    }

    [Test]
    public async Task R274_The_rows_of_a_dropped_table_are_deleted()
    {
        await RunAsync(_whole, "create table dropped as select generate_series(1, 50) as id");
        SqlEngine engine = _cluster[1].Node.Sql;
        CatalogImage cluster = await engine.Catalogs.ReadLatestAsync(engine.Client, default);
        PlacedRange rows = RowSnapshot.RowsOf(
            engine.Catalogs.AllOf(cluster).SelectMany(static each => each.Tables).Single(static table => table.Name == "dropped"));
        Assert.That(await engine.Client.ScanAsync(rows, new ScanOptions(), default).CountAsync(), Is.EqualTo(50));
        await RunAsync(_whole, "drop table dropped");
        await SqlCalls.UntilAsync(
            async () => !await engine.Client.ScanAsync(rows, new ScanOptions(), default).AnyAsync(), "no row is left");
    }

    [Test]
    public async Task R275_A_statement_that_waits_behind_another_for_a_number_gives_up_its_place()
    {
        await using ShardForgeConnection first = await OpenAsync(_lost), second = await OpenAsync(_lost);
        Task<string> asking = first.RunAsync("select nextval('orders_id_seq')").StateAsync();
        TaskCompletionSource reported = new(TaskCreationOptions.RunContinuationsAsynchronously);
        using LostShardWaits observing = LostShardWaits.Observe(() => reported.TrySetResult());
        Task<string> waiting = second.RunAsync("select nextval('orders_id_seq')").StateAsync();
        Assert.That(await Task.WhenAny(reported.Task, asking, waiting), Is.SameAs(reported.Task));
        Assert.That(await Task.WhenAll(asking, waiting), Is.All.EqualTo("57P03"));
    }

    [Test]
    public async Task R276_A_notification_adds_no_round_to_a_commit()
    {
        int added = await _cluster.AddClientNodeAsync();
        await _cluster[added].WaitUntilReadyAsync().WaitAsync(Patience);
        await using (ShardForgeConnection session = await _cluster[added].Sql.ForDatabase(_whole.Name).OpenConnectionAsync())
            Assert.That(await CountAsync(session, "notify outbox"), Is.EqualTo(await CountAsync(session, "select 1")).And.Positive);
        await _cluster.StopAsync(added);

        static async Task<int> CountAsync(ShardForgeConnection session, string beside)
        {
            int fewest = int.MaxValue;
            for (int i = 0; i < 5; i++)
            {
                await session.RunAsync($"begin; insert into orders (total) values (0); {beside}");
                fewest = Math.Min(fewest, await CommitAsync(session));
            }

            return fewest;
        }

        static async Task<int> CommitAsync(ShardForgeConnection session)
        {
            RoundTripCounter trips = new();
            trips.Enter();
            await session.RunAsync("commit");
            return trips.Sequential;
        }
    }

    [Test]
    public async Task R71_The_advisory_lock_of_a_dead_node_is_freed() => await RunAsync(_whole, "select pg_advisory_xact_lock(7)");

    [Test]
    public async Task An_error_begins_with_the_shard_that_has_no_majority()
    {
        await UntilReadyAsync(1);
        byte[] key = Enumerable.Range(0, 1_000).Select(BitConverter.GetBytes)
            .First(each => _cluster[1].Node.Router.Maps.Current!.Find(each).Shard.Value == _lost.Shards[0]);
        await Assert.ThatAsync(async () => await _cluster[1].GetAsync(key), Throws.TypeOf<ShardUnavailableException>().With.Message
            .StartsWith($"Shard {_lost.Shards[0]} has no majority, because 2 of its 3 replicas cannot be reached: node-4, node-5. "));
    }

    [Test]
    public async Task The_error_of_an_advisory_lock_begins_with_its_shard() =>
        await Assert.ThatAsync(() => RunAsync(_lost, "select pg_advisory_lock(1)"),
            Throws.TypeOf<ShardForgeSqlException>().With.Message.Contains($"Shard {_lost.Shards[0]} has no majority"));

    [Test]
    public async Task R272_A_new_database_avoids_the_lost_shard_and_that_of_the_catalog()
    {
        for (int i = 0; i < 5; i++)
            await _cluster[0].RunAsync($"create database fresh{i}");
        Assert.That((await _cluster[0].Admin.GetDatabasesAsync()).Where(static each => each.Name is ['f', ..])
            .Select(static each => each.Shards.Single()), Has.None.AnyOf(1, _lost.Shards[0]));
    }

    [Test]
    public async Task R273_A_node_that_starts_serves_the_shards_that_are_whole()
    {
        int added = await _cluster.AddClientNodeAsync();
        await _cluster[added].WaitUntilReadyAsync().WaitAsync(Patience);
        await using (ShardForgeConnection session = await _cluster[added].Sql.ForDatabase(_whole.Name).OpenConnectionAsync())
            Assert.That(await session.RunAsync("select id from orders where id = 7"), Is.EqualTo("7"));
        await _cluster.StopAsync(added);
    }

    private Task UntilReadyAsync(int node) => TestData.UntilAsync(
        () => _cluster[node].GetStatus() is { IsReady: true, Health: ClusterHealth.Degraded } status
            && status.ProblemDetails.Any(each => each.Kind == HealthProblemKinds.NoLeader && each.Shards.SequenceEqual(_lost.Shards)),
        Patience, "only the lost shard has no leader");

    private async Task<ShardForgeConnection> OpenAsync(DatabaseOverview database) =>
        await _cluster[1].Sql.ForDatabase(database.Name).OpenConnectionAsync();

    private async Task RunAsync(DatabaseOverview database, string text)
    {
        await using ShardForgeConnection session = await OpenAsync(database);
        await session.RunAsync(text);
    }
}
