using System.Data.Common;
using ShardForge.Network;
using ShardForge.Sql;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests what callers see when a node loses its majority, or a link is cut or bad.</summary>
[Category("Slow")]
[Spread]
public sealed class BadLinkTests
{
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(40);

    [Test]
    public async Task Every_statement_on_a_node_without_a_majority_fails([Values] bool hasNoticed)
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { OperationTimeout = TimeSpan.FromSeconds(3) });
        await ExecuteAsync(cluster[0], "create table t (id int primary key, n int); insert into t select generate_series(1, 9), 0");
        await ExecuteAsync(cluster[0], "create sequence numbers");
        string[] statements =
        [
            "insert into t values (101, 0)", "update t set n = n + 1 where id = 2", "create table u (id int)", "create index on t (n)",
            "begin; update t set n = n + 1 where id = 3; commit", "select pg_advisory_xact_lock(1)",
            .. hasNoticed ? ["select n from t where id = 1", "select sum(n) from t", "select nextval('numbers')"] : (string[])[],
        ];

        cluster.Isolate(0);
        if (hasNoticed)
            await UntilAsync(() => cluster[0].GetStatus().Nodes.Count(static node => node.IsConnected) == 1, "the node is alone");
        await Task.WhenAll(statements.Select(async statement =>
        {
            long begun = System.Diagnostics.Stopwatch.GetTimestamp();
            Task running = ExecuteAsync(cluster[0], statement);
            await running.WaitAsync(s_patience).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            TestContext.Out.WriteLine($"{statement}: {System.Diagnostics.Stopwatch.GetElapsedTime(begun).TotalSeconds:0.0} s");
            Assert.That((running.Exception?.InnerException as ShardForgeSqlException)?.SqlState, Is.AnyOf("57P03", "40003"),
                $"{statement}: {running.Status} {running.Exception?.InnerException} (seed {cluster.Seed})");
        }));

        cluster.Heal();
        await UntilAsync(() => cluster[0].GetStatus().Health == ClusterHealth.Healthy, "the node is back");
        await ExecuteAsync(cluster[0], "insert into t values (102, 0)");
    }

    [Test]
    public async Task R118_A_statement_that_has_waited_out_its_time_for_a_shard_is_not_run_again()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ReplicationFactor = 1, ShardCount = 3, OperationTimeout = TimeSpan.FromSeconds(2) });
        int lost = cluster.LeaderOf("k"), attempts = 0;
        await cluster.KillAsync(lost);

        Task reading = cluster[(lost + 1) % 3].RunInTransactionAsync(async (transaction, token) =>
        {
            attempts++;
            await transaction.GetAsync("k", token);
        }, ShardForge.Sql.Catalog.Sessions.SettingsView.Transactions);

        Assert.That(async () => await reading, Throws.InstanceOf<ShardUnavailableException>(), $"seed {cluster.Seed}");
        Assert.That(attempts, Is.EqualTo(1));
    }

    [Test]
    public async Task A_write_on_a_deposed_leader_ends_when_its_node_reaches_only_a_follower()
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { ShardCount = 1, OperationTimeout = TimeSpan.FromMinutes(5) });
        await cluster[0].PutAsync("k", "before");
        await UntilAsync(() => cluster.LeaderOf("k") >= 0, "the shard has a leader");
        int old = cluster.LeaderOf("k"), next = -1;

        cluster.Partition([old]);
        Task put = cluster[old].PutAsync("k", "v").AsTask();
        await UntilAsync(() => (next = cluster.LeaderOf("k")) >= 0 && next != old, "another node leads");
        cluster.CutLink(old, next);
        cluster.Partition([0, 1, 2]);

        await put.WaitAsync(s_patience);
        Assert.That(await cluster[next].GetStringAsync("k"), Is.EqualTo("v"), $"seed {cluster.Seed}");
    }

    [Test]
    public async Task The_ends_of_a_cut_link_are_ready_and_revoke_each_others_leases_and_all_nodes_name_the_link()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(HealthWaits.Mortal with { ShardCount = 6 });

        cluster.CutLink(0, 1);
        for (int node = 0; node < 3; node++)
        {
            await UntilAsync(() => cluster[node].GetStatus() is { IsReady: true, Health: ClusterHealth.Degraded } status
                && status.ProblemDetails.Any(static problem => problem.Kind == "link-down"), $"node {node} is ready and names the link");
        }

        Assert.That(cluster[2].FindProblem("link-down")!.Text, Does.Contain("node-1").And.Contain("node-2"));
        Assert.That(await cluster[0].Node.LeaseHolders.RevokeAsync("node-2"), "the third node relays the revocation");
        cluster.Isolate(0);
        await UntilAsync(() => !cluster[0].GetStatus().IsReady, "a node that is cut off is not ready");
        Assert.That(await cluster[1].Node.LeaseHolders.RevokeAsync("node-1"), Is.False);
    }

    [Test]
    public async Task A_commit_across_a_cut_link_leaves_no_locks_for_the_next_writer()
    {
        StoppableStopwatch time = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 6, TimeProvider = time });
        ShardForgeCluster[] nodes = [cluster[0], cluster[1], cluster[2]];
        cluster.CutLink(0, 1);
        await UntilAsync(() => nodes.All(static node => node.FindProblem("link-down") is not null), "all nodes name the link");

        // No lock gets old, so no leader resolves one by itself. An election may lose a resolution, so there are several rounds.
        time.Stop();
        int round = 0;
        do
        {
            Assert.That(++round, Is.LessThan(20), $"every round has left locks (seed {cluster.Seed})");
            for (int node = 0; node < 2; node++)
            {
                await cluster[node].RunInTransactionAsync(async (transaction, token) =>
                {
                    for (int key = 0; key < 60; key++)
                        await transaction.PutAsync($"{node}/{key}", "v", token);
                });
            }

            await Task.Delay(100 * round);
        }
        while (nodes.SelectMany(static node => node.Node.Replicas)
            .Any(static replica => replica.IsServing && replica.LocksSeenBefore(long.MaxValue).Count > 0));
    }

    [Test]
    public async Task A_node_that_loses_packets_gives_up_its_leaders_and_gets_them_back_when_it_is_sound()
    {
        // The long election timeout keeps the other nodes from taking the leaders themselves.
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { ShardCount = 3, ElectionTimeout = TimeSpan.FromSeconds(2) });
        await UntilAsync(Leads, "the node leads a shard");

        cluster.LosePackets(1, 0.25);
        await UntilAsync(() => !Leads(), HealthWaits.Patience, "the node leads nothing");
        cluster.Heal();

        await UntilAsync(Leads, HealthWaits.Patience, "the node leads again");

        bool Leads() => cluster[1].Node.Replicas.Any(static replica => replica.Status.IsLeader);
    }

    [Test]
    public async Task A_request_does_not_wait_for_a_handshake_with_a_node_that_was_found_silent()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        PeerNetwork network = cluster[0].Node.Network;
        await UntilAsync(() => network.IsConnected("node-2"), "the link is open");
        TaskCompletionSource<bool> failsAtOnce = new(TaskCreationOptions.RunContinuationsAsynchronously);
        network.PeerStateChanged += (node, isConnected) =>
        {
            if (node == "node-2" && !isConnected)
                failsAtOnce.TrySetResult(network.IsDown(node));
        };

        await cluster.PauseAsync(1);

        Assert.That(await failsAtOnce.Task.WaitAsync(s_patience));
    }

    private static async Task ExecuteAsync(ShardForgeCluster node, string text)
    {
        await using DbCommand command = node.Sql.CreateCommand(text);
        command.CommandTimeout = 0;
        await command.ExecuteNonQueryAsync();
    }

    private sealed class StoppableStopwatch : TimeProvider
    {
        private long _stoppedAt = long.MaxValue;

        public void Stop() => Volatile.Write(ref _stoppedAt, base.GetTimestamp());

        public override long GetTimestamp() => Math.Min(base.GetTimestamp(), Volatile.Read(ref _stoppedAt));
    }
}
