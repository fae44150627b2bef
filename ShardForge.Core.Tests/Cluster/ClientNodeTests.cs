using System.Collections.Concurrent;
using System.Net;
using Npgsql;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Replication.Reads;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests nodes that have the whole API and no data.</summary>
public sealed class ClientNodeTests
{
    public enum Fault { Stop, Kill, Pause, Isolate }

    [Test]
    public async Task A_process_outside_the_list_is_authenticated_and_uses_no_directory_or_port()
    {
        using TempFolder folder = new();
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using ShardForgeCluster storage = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ListenEndPoint = new(IPAddress.Loopback, 0), ClusterSecret = TestPorts.Secret, ShardCount = 1 });
        ShardForgeConfig config = new()
        {
            NodeId = "web",
            StorageNodes = $"node-1={storage.ListenEndPoint}",
            DataDirectory = Path.Combine(folder, "unused"),
            ClusterSecret = TestPorts.Secret,
        };
        await using ShardForgeCluster first = await ShardForgeCluster.OpenAsync(config, limit.Token);
        await using ShardForgeCluster second = await ShardForgeCluster.OpenAsync(config, limit.Token);
        await first.PutAsync("k", "v");

        Assert.That(await second.GetStringAsync("k"), Is.EqualTo("v"));
        Assert.That((first.IsClientNode, storage.IsClientNode, first.ListenEndPoint), Is.EqualTo((true, false, (EndPoint?)null)));
        Assert.That(Directory.Exists(config.DataDirectory), Is.False);
        Assert.That(first.NodeId, Does.StartWith("web~").And.Not.EqualTo(second.NodeId));
        Assert.That(storage.GetStatus().ClientNodes.Select(static node => node.NodeId), Is.EquivalentTo([first.NodeId, second.NodeId]));
        Assert.That(first.GetStatus() is { IsReady: true, Health: ClusterHealth.Healthy, Nodes.Count: 1 });
        Assert.That(await RefusalAsync(config with { ClusterName = "other" }), Is.EqualTo("ClusterName"));
        Assert.That(await RefusalAsync(config with { ClusterSecret = "the secret of another one" }), Is.EqualTo("ClusterSecret"));

        async Task<string> RefusalAsync(ShardForgeConfig wrong) =>
            (await Assert.ThrowsAsync<ConfigurationException>(() => ShardForgeCluster.OpenAsync(wrong, limit.Token)))!.Setting;
    }

    [Category("Slow")]
    [Test]
    public async Task Two_client_nodes_share_tables_sequences_notifications_and_feeds([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes, clients: 2);
        (ShardForgeCluster a, ShardForgeCluster b) = (cluster[nodes], cluster[nodes + 1]);
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await a.RunAsync("create table t (id serial primary key, n int)");
        for (int i = 1; i <= 6; i++)
            Assert.That(await (i % 2 == 0 ? a : b).RunAsync($"insert into t (n) values ({i}) returning id"), Is.EqualTo($"{i}"));
        await a.RunAsync("alter table t add m int default 7; create index on t (n)");
        Assert.That(await b.RunAsync("select * from t where n = 2"), Is.EqualTo("2|2|7"));
        Assert.That(await b.RunAsync("set work_mem = '64kB'; select count(*) from (select distinct md5(g::text) "
            + "from generate_series(1, 20000) g order by 1) s"), Is.EqualTo("20000"));

        await using ShardForgeConnection listener = await b.OpenAsync("listen jobs; create temp table mine (id int)");
        await using (NpgsqlDataSource source = NpgsqlDataSource.Create(a.ConnectionString))
        await using (NpgsqlCommand notify = source.CreateCommand("notify jobs, 'go'"))
            await notify.ExecuteNonQueryAsync();
        Assert.That((await listener.WaitForNotificationAsync(limit.Token)).Payload, Is.EqualTo("go"));

        FeedPosition from = await b.GetFeedPositionAsync();
        await a.WriteAsync(new WriteBatch().Put("x", "1").Put("y", "2"));
        ChangeSet changes = await b.WatchAsync(KeyRange.All, from).FirstAsync(static set => !set.IsProgress, limit.Token);
        Assert.That(changes.Changes, Has.Count.EqualTo(2));

        await a.Settings.SetAsync("history.window", "2h");
        await a.SplitShardAsync("x"u8.ToArray(), limit.Token);
        Assert.That(await b.GetStringAsync("x"), Is.EqualTo("1"));
        ClusterOverview overview = await a.Admin.GetStatusAsync();
        Assert.That(overview.Summary, Does.Contain("2 client nodes"));
        Assert.That(overview.ClientNodes.Select(static node => (node.IsConnected, node.Replicas)), Is.EqualTo([(true, 0), (true, 0)]));
        Assert.That((await a.Admin.GetTasksAsync()).Select(static task => task.Node), Does.Contain(b.NodeId));
    }

    [Category("Slow")]
    [Test]
    public async Task R130_Locks_deadlocks_and_cancellation_are_relayed_between_client_nodes([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes, clients: 2);
        await cluster[0].RunAsync("create table t (id int primary key); insert into t values (1), (2)");
        if (nodes > 1)
        {
            cluster.CutLink(3, 0);
            cluster.CutLink(4, 1);
            await UntilAsync(() => Enumerable.Range(0, 2).All(i => !cluster[3 + i].GetStatus().Nodes[i].IsConnected
                && cluster[i].Node.Network.Clients.Find(cluster[3 + i].NodeId) is null), "the links to close");
        }

        await using ShardForgeConnection a = await cluster[nodes].OpenAsync("select pg_advisory_lock(1)");
        await using ShardForgeConnection b = await cluster[nodes + 1].Sql.OpenConnectionAsync();
        await a.RunAsync("begin; select from t where id = 1 for update");
        Assert.That(await b.RunAsync("begin; lock table t nowait").StateAsync(), Is.EqualTo("55P03"));
        await b.RunAsync("rollback; begin; select from t where id = 2 for update");
        Assert.That(await Task.WhenAll(a.RunAsync("delete from t where id = 2").StateAsync(),
            b.RunAsync("delete from t where id = 1").StateAsync()), Is.EquivalentTo(["done", "40P01"]));
        await Task.WhenAll(a.RunAsync("rollback"), b.RunAsync("rollback"));

        string pid = await b.RunAsync("select pg_backend_pid()");
        Task<string> waiting = b.RunAsync("select pg_advisory_lock(1)").StateAsync();
        await SqlCalls.UntilAsync(async () => await a.RunAsync("select pid from pg_locks where not granted") == pid, "the wait");
        await a.RunAsync($"select pg_cancel_backend({pid})");
        Assert.That(await waiting, Is.EqualTo("57014"));
    }

    [Category("Slow")]
    [Test]
    public async Task R131_A_client_node_that_goes_away_frees_its_locks_and_is_forgotten([Values] Fault fault)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 3, clients: 2);
        await cluster[3].RunAsync("create table t (id int primary key); insert into t values (1)");
        await using ShardForgeConnection holder = await cluster[3].OpenAsync("begin; select from t for update; insert into t values (2)");
        if (fault == Fault.Isolate)
            cluster.Isolate(3);
        else
            await (fault == Fault.Stop ? cluster.StopAsync(3) : fault == Fault.Kill ? cluster.KillAsync(3) : cluster.PauseAsync(3));

        await cluster[4].RunAsync("alter table t add n int; update t set n = 5");
        await UntilHealthyAsync(clients: 1, cluster[0], cluster[1], cluster[2], cluster[4]);
        cluster.Heal();
        await (fault is Fault.Stop or Fault.Kill ? cluster.RestartAsync(3) : cluster.ResumeAsync(3));
        await UntilHealthyAsync(clients: 2, cluster[0], cluster[3], cluster[4]);
        if (fault is Fault.Pause or Fault.Isolate)
            Assert.That(await holder.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await cluster[3].RunAsync("select * from t for update"), Is.EqualTo("1|5"));
    }

    [Category("Slow")]
    [Test]
    public async Task Workers_that_end_together_leave_three_storage_nodes_of_which_two_are_enough()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 3, clients: 2);
        await cluster[3].PutAsync("k", "v");
        await Task.WhenAll(cluster.StopAsync(3), cluster.KillAsync(4));
        await UntilHealthyAsync(clients: 0, cluster[0], cluster[1], cluster[2]);
        await cluster.StopAsync(0);
        await cluster.RestartAsync(4);
        Assert.That(await cluster[4].GetStringAsync("k"), Is.EqualTo("v"));
        Assert.That(cluster[4].GetStatus().Nodes, Has.Count.EqualTo(3));
    }

    [Category("Slow")]
    [Test]
    public async Task A_client_node_keeps_its_locks_while_each_storage_node_is_killed_in_turn()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 3, clients: 2);
        await cluster[3].RunAsync("create table t (id int primary key); create table gate (); insert into t values (1)");
        await using ShardForgeConnection holder = await cluster[3].OpenAsync("begin; lock table gate; select from t for update");
        for (int node = 0; node < 3; node++)
        {
            await cluster.KillAsync(node);
            Assert.That(await cluster[4].RunAsync("select from t for update nowait").StateAsync(), Is.EqualTo("55P03"));
            await cluster.RestartAsync(node);
            Assert.That(await cluster[node].RunAsync("begin; lock gate in row share mode nowait").StateAsync(), Is.EqualTo("55P03"));
            await UntilHealthyAsync(clients: 2, cluster[3]);
        }

        await holder.RunAsync("update t set id = 2; commit");
        Assert.That(await cluster[4].RunAsync("select id from t"), Is.EqualTo("2"));
    }

    [Category("Slow")]
    [Test]
    public async Task R132_A_new_leader_does_not_take_the_catalog_leases_of_client_nodes_for_revoked([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes, clients: 1);
        Assert.That(cluster[0].Node.LeaseHolders.IsAlone, Is.False);
        Assert.That(await cluster[0].Node.LeaseHolders.RevokeAsync(""), Is.False);
        for (int version = 0; version < 10; version++)
        {
            await cluster[0].RunAsync($"create or replace function answer() returns int return {version}");
            for (int read = 0; read < 10; read++)
                Assert.That(await cluster[nodes].RunAsync("select answer()"), Is.EqualTo($"{version}"));
        }

        await cluster.StopAsync(nodes);
        await SqlCalls.UntilAsync(() => cluster[0].Node.LeaseHolders.RevokeAsync(""), "the last lease to expire");
    }

    [Category("Slow")]
    [Test]
    public async Task R132_A_restarted_node_lets_the_catalog_leases_of_its_earlier_run_expire()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 1, clients: 0);
        await cluster.KillAsync(0);
        Task expiry = Task.Delay(KeyLeaseGrants.Life * 0.8);
        await cluster.RestartAsync(0);
        Assert.That(!await cluster[0].Node.LeaseHolders.RevokeAsync("") || expiry.IsCompleted);
        await SqlCalls.UntilAsync(() => cluster[0].Node.LeaseHolders.RevokeAsync(""), "the last lease to expire");
    }

    [Category("Slow")]
    [Test]
    public async Task R116_A_client_node_is_ready_and_works_through_any_one_storage_node([Range(0, 2)] int reached)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 3, clients: 1);
        ShardForgeCluster client = cluster[3];
        cluster.CutLink(3, (reached + 1) % 3);
        cluster.CutLink(3, (reached + 2) % 3);
        await UntilAsync(() => client.GetStatus() is { IsReady: true, Health: ClusterHealth.Degraded } status
            && status.Nodes.Count(static node => node.IsConnected) == 1, "the node to be ready with one link");
        await client.RunAsync("create table t (id serial primary key); insert into t default values");
        await cluster[(reached + 1) % 3].RunAsync("alter table t add n int default 7");
        Assert.That(await client.RunAsync("update t set n = n + 1 returning *"), Is.EqualTo("1|8"));
        Assert.That(await client.RunAsync("insert into t default values returning *"), Is.EqualTo("2|7"));

        cluster.Partition([reached, 3]);
        await UntilAsync(() => client.GetStatus().Health == ClusterHealth.Unhealthy, "the node to be cut off");
    }

    [Category("Slow")]
    [Test]
    public async Task R28_A_snapshot_on_a_client_node_holds_history()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 1, clients: 1, new() { HistoryWindow = TimeSpan.Zero });
        await cluster[0].PutAsync("k", "old");
        await using ShardForgeTransaction reader = await cluster[1].BeginTransactionAsync(new() { Timeout = SqlCalls.Limit });
        await reader.GetStringAsync("other");
        FeedPosition later = await cluster[1].GetFeedPositionAsync();
        await cluster[0].PutAsync("k", "new");
        await cluster[0].GetFeedPositionAsync();
        Assert.That(cluster[0].Node.Metadata.OldestSnapshotInCluster().Value, Is.LessThan(later.Timestamp.Value));
        Assert.That(await reader.GetStringAsync("k"), Is.EqualTo("old"));
    }

    [Category("Slow")]
    [Test]
    public async Task R28_A_paused_client_node_keeps_its_snapshot_after_it_was_forgotten([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes, clients: 1, new() { HistoryWindow = TimeSpan.Zero });
        await cluster[0].PutAsync("k", "old");
        await using ShardForgeTransaction reader = await cluster[nodes].BeginTransactionAsync(new() { Timeout = SqlCalls.Limit });
        await reader.GetStringAsync("other");
        FeedPosition later = await cluster[nodes].GetFeedPositionAsync();
        await cluster.PauseAsync(nodes);
        await cluster[0].PutAsync("k", "new");

        int[] storage = [.. Enumerable.Range(0, nodes)];
        await UntilHealthyAsync(clients: 0, [.. storage.Select(node => cluster[node])]);
        foreach (int node in storage)
            await cluster[node].GetFeedPositionAsync();
        Assert.That(storage.Max(node => cluster[node].Node.Metadata.OldestSnapshotInCluster().Value), Is.LessThan(later.Timestamp.Value));
        await cluster.ResumeAsync(nodes);
        Assert.That(await reader.GetStringAsync("k"), Is.EqualTo("old"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_client_node_backs_up_restores_and_checks_the_cluster()
    {
        using TempFolder folder = new();
        await using ShardForgeTestCluster source = await StartAsync(nodes: 1, clients: 1), target = await StartAsync(nodes: 1, clients: 1);
        await source[1].RunAsync("create table t (id int primary key, n int unique); insert into t values (1, 2)");
        await source[1].BackupAsync(new FolderObjectStore(folder), new() { Chain = "c" });
        await target[1].RestoreAsync(new FolderObjectStore(folder), new() { Chain = "c" });
        Assert.That(await target[0].RunAsync("select id from t where n = 2"), Is.EqualTo("1"));
        Assert.That((await target[1].Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Category("Slow")]
    [TestCaseSource(nameof(OneFileOfEachFolder))]
    public async Task Statements_on_a_client_node_match_PostgreSQL(GoldenFile file)
    {
        await using ShardForgeTestCluster cluster =
            await StartAsync(nodes: 1, clients: 1, new() { Configure = static (_, config) => config with { ClusterName = "shardforge" } });
        await using ShardForgeConnection connection = await cluster[1].Sql.OpenConnectionAsync();
        await file.CheckAsync(text => file.AnswerAsync(connection, text), $"{file} on a client node");
    }

    [Category("Slow")]
    [Test]
    public async Task Row_and_table_locks_stay_exclusive_while_client_nodes_are_paused_cut_off_and_killed()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(nodes: 3, clients: 3);
        await cluster[0].RunAsync("create table gate (id int primary key); insert into gate values (1); create table ledger (n int)");
        Random random = new(cluster.Seed);
        ConcurrentQueue<string> acknowledged = new();
        for (int round = 0; round < 6; round++)
        {
            int victim = 3 + random.Next(3);
            using CancellationTokenSource stop = new();
            Task writing = Task.WhenAll(Enumerable.Range(3, 3).Select(node => WriteAsync(cluster[node], random.Next(2) == 0, stop.Token)));
            await WaitForWritesAsync();
            if (round % 3 == 0)
                cluster.Isolate(victim);
            else
                await (round % 3 == 1 ? cluster.PauseAsync(victim) : cluster.KillAsync(victim));
            await WaitForWritesAsync();
            cluster.Heal();
            await (round % 3 == 2 ? cluster.RestartAsync(victim) : cluster.ResumeAsync(victim));
            await stop.CancelAsync();
            await writing;
        }

        Assert.That((await cluster[0].RunAsync("select n from ledger")).Split(' '), Is.Unique.And.SupersetOf(acknowledged));

        Task WaitForWritesAsync()
        {
            int wanted = acknowledged.Count + 10;
            return UntilAsync(() => acknowledged.Count >= wanted, "more writes");
        }

        // Only the lock keeps two transactions from inserting the same number.
        async Task WriteAsync(ShardForgeCluster node, bool locksTable, CancellationToken stop)
        {
            for (string locking = locksTable ? "lock table gate" : "select from gate for update"; !stop.IsCancellationRequested;)
            {
                try
                {
                    acknowledged.Enqueue((await node.RunAsync(
                        $"begin; {locking}; insert into ledger select count(*) from ledger returning n; commit")).Trim());
                }
                catch (Exception error) when (error is ShardForgeSqlException { SqlState: not "XX000" } or ObjectDisposedException)
                {
                    await Task.Delay(20, CancellationToken.None);
                }
            }
        }
    }

    private static IEnumerable<GoldenFile> OneFileOfEachFolder() => GoldenFile.All.DistinctBy(static file => file.Folder);

    private static Task UntilAsync(Func<bool> holds, string what) => SqlCalls.UntilAsync(() => Task.FromResult(holds()), what);

    private static Task UntilHealthyAsync(int clients, params ShardForgeCluster[] nodes) => UntilAsync(
        () => nodes.All(node => node.GetStatus() is { Health: ClusterHealth.Healthy } status && status.ClientNodes.Count == clients),
        $"a healthy cluster with {clients} client nodes");

    private static async Task<ShardForgeTestCluster> StartAsync(int nodes, int clients, ShardForgeTestClusterOptions? options = null)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync((options ?? new()) with
        {
            Nodes = nodes,
            ShardCount = 2,
            ElectionTimeout = TimeSpan.FromMilliseconds(400),
            OperationTimeout = TimeSpan.FromMinutes(1),
        });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        for (int i = 0; i < clients; i++)
            await cluster.AddClientNodeAsync();
        return cluster;
    }
}
