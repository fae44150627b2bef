using System.Data.Common;
using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Hosting;
using ShardForge.Testing;
using ShardForge.Tests.Backup;

using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Each failure is a problem with a remedy, on every node, and the same in the status, the overview and the health
/// check.</summary>
public sealed class HealthTests
{
    private const long MiB = 1024 * 1024;

    [Category("Slow")]
    [Test]
    public async Task A_node_with_a_full_disk_hands_over_its_leaders_while_clients_go_on_and_takes_them_back()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm);
        await UntilAsync(() => LedBy(cluster[1], "node-1") == 1, Patience, "the first node leads its shard");
        await UntilReserveIsBuiltAsync(cluster, 0);

        LeaveFree(cluster.FilesOf(0), 0);
        int written = 0;
        await EventuallyAsync(async () =>
        {
            for (int i = 0; i < 12; i++)
                await cluster[i % 3].PutAsync($"k{written++}", "v");
            return LedBy(cluster[1], "node-2") + LedBy(cluster[1], "node-3") == 3
                && cluster[1].GetStatus().Metadata!.LeaderNodeId is "node-2" or "node-3";
        }, "the leaders leave the full node, and no put fails meanwhile");

        for (int node = 0; node < 3; node++)
        {
            HealthProblem full = await cluster[node].UntilProblemAsync(HealthProblemKinds.DiskFull);
            Assert.That((full.Node, full.Severity, full.Text),
                Is.EqualTo(("node-1", ClusterHealth.Degraded, "The disk of node node-1 is full.")));
            Assert.That((await cluster[node].Admin.GetStatusAsync()).Problems, Does.Contain(full.ToString()));
            Assert.That((await CheckAsync(cluster[node])).Description, Does.Contain(full.Remedy));
        }

        Assert.That((await cluster[1].Admin.MoveLeaderAsync(1, "node-1", dryRun: true)).IsPossible, Is.False);
        cluster.FilesOf(0).CapacityBytes = long.MaxValue;
        await UntilAsync(() => LedBy(cluster[1], "node-1") == 1, Patience, "the node leads again");
        await cluster[1].UntilHealthyAsync();
        Assert.That(await ScanAsync(cluster[0], KeyRange.All), Has.Count.EqualTo(written));
    }

    [Category("Slow")]
    [Spread]
    [Test]
    public async Task SQL_goes_on_through_every_node_while_one_has_no_byte_left_and_that_node_catches_up()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm);
        await RunSqlAsync(cluster[0], "create table t (id int primary key, n int unique, v text)");
        await UntilReserveIsBuiltAsync(cluster, 0);
        LeaveFree(cluster.FilesOf(0), 0);
        await UntilAsync(() => LedBy(cluster[1], "node-2") + LedBy(cluster[1], "node-3") == 3
            && cluster[1].GetStatus().Metadata!.LeaderNodeId is "node-2" or "node-3", Patience, "the leaders leave the full node");

        // The rows are several times larger than the reserve and the rest of the log's segment together.
        const int Rows = 120;
        for (int i = 0; i < Rows; i++)
            await RunSqlAsync(
                cluster[i % 3], $"insert into t values ({i}, {i}, '{Convert.ToHexString(RandomNumberGenerator.GetBytes(100_000))}')");
        Assert.That(await RunSqlAsync(cluster[0], "select count(*) from t"), Is.EqualTo(Rows));
        Assert.That((await cluster[1].Admin.GetStatusAsync()).Shards.SelectMany(static shard => shard.Replicas)
            .Where(static replica => replica.Node == "node-1").Select(static replica => replica.Lag), Has.None.Zero);

        cluster.FilesOf(0).CapacityBytes = long.MaxValue;
        await UntilAsync(() => LedBy(cluster[1], "node-1") == 1, Patience, "the node leads again");
        await cluster[0].UntilHealthyAsync();
        Assert.That(await RunSqlAsync(cluster[0], "select count(*) from t"), Is.EqualTo(Rows));
    }

    [Category("Slow")]
    [Test]
    public async Task History_that_is_held_for_half_a_day_is_reported_until_the_hold_is_dropped()
    {
        SkippingTime time = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm with { Nodes = 1, TimeProvider = time });
        MemoryStore store = new();
        await cluster[0].BackupAsync(store, new BackupOptions { Chain = "nightly" });
        await (await cluster[0].StartArchiveAsync(store, new ArchiveOptions { Chain = "nightly" })).DisposeAsync();
        time.Skip(13 * 3_600);

        HealthProblem held = await cluster[0].UntilProblemAsync(HealthProblemKinds.HistoryHeld);
        Assert.That(held.Remedy, Does.Contain("shardforge holds drop archive/nightly"));
        await cluster[0].Admin.DropHoldAsync("archive/nightly");
        await UntilAsync(() => cluster[0].FindProblem(HealthProblemKinds.HistoryHeld) is null, Patience, "the problem is gone");
    }

    [Category("Slow")]
    [Test]
    public async Task A_low_disk_is_degraded_and_a_full_disk_without_other_nodes_is_unhealthy()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm with { Nodes = 1 });
        FaultyFileSystem files = cluster.FilesOf(0);
        await UntilReserveIsBuiltAsync(cluster, 0);
        using (IFile other = files.Open("/other", FileOpenMode.CreateNew))
            other.Preallocate(40 * MiB);

        await EventuallyAsync(async () =>
        {
            // The log may take a spare segment meanwhile.
            LeaveFree(files, 3 * MiB);
            return await cluster[0].Admin.GetStatusAsync() is
            { Health: ClusterHealth.Degraded, ProblemDetails: [{ Kind: HealthProblemKinds.DiskLow }] } low
                && low.Nodes[0].Statistics!.DiskBytes == files.CapacityBytes;
        }, "the disk is low");

        files.CapacityBytes = 1;
        HealthProblem refused = await cluster[0].UntilProblemAsync(HealthProblemKinds.WritesRefused);
        Assert.That(refused.Text, Does.StartWith("Shards 1, 2 and 3 refuse writes"));
        Assert.That((await cluster[0].Admin.GetStatusAsync()).Summary, Does.StartWith("Unhealthy"));

        files.CapacityBytes = long.MaxValue;
        await cluster[0].UntilHealthyAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task A_failed_fsync_on_one_node_is_seen_from_the_others_and_moves_all_its_leaders()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with { ShardCount = 6 });
        await WriteAllShardsAsync(cluster[1]);
        cluster.FilesOf(0).FailWhen(static operation =>
            operation.Kind == FileOperationKind.Flush && operation.Path.EndsWith(".sst", StringComparison.Ordinal));
        await Assert.CatchAsync<ShardForgeException>(() => cluster[0].Admin.CompactAsync());
        await WriteAllShardsAsync(cluster[1]);

        Assert.That((await cluster[2].UntilProblemAsync(HealthProblemKinds.DiskFailing)).Node, Is.EqualTo("node-1"));
        HealthProblem stopped = await cluster[2].UntilProblemAsync(HealthProblemKinds.ReplicaStopped);
        Assert.That((stopped.Node, stopped.Severity, stopped.Shards.Count), Is.EqualTo(("node-1", ClusterHealth.Degraded, 1)));
        Assert.That(cluster[0].FindProblem(HealthProblemKinds.ReplicaStopped)!.Severity, Is.EqualTo(ClusterHealth.Unhealthy));
        await cluster[2].UntilProblemAsync(HealthProblemKinds.TooFewReplicas, problem => problem.Shards.SequenceEqual(stopped.Shards));
        await EventuallyAsync(async () =>
        {
            // The overview leaves out the report of a node that answers late.
            ShardOverview shard = (await cluster[2].Admin.GetStatusAsync()).Shards.Single(each => each.Id == stopped.Shards[0]);
            return shard.Replicas.Single(static replica => replica.Node == "node-1").Fault is not null;
        }, "the overview shows the fault");
        await UntilAsync(() => LedBy(cluster[2], "node-2") + LedBy(cluster[2], "node-3") == 6, Patience, "the others lead every shard");
    }

    [Category("Slow")]
    [Test]
    public async Task A_dead_node_and_a_shard_without_a_leader_are_seen_from_a_node_without_a_replica()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            Mortal with { Nodes = 4, ShardCount = 1, ReplicationFactor = 2 });
        ShardForgeCluster observer = cluster[3];
        Assert.That(observer.GetStatus().Shards[0].Replicas.Select(static replica => replica.NodeId), Is.EqualTo(["node-1", "node-2"]));
        await observer.UntilHealthyAsync();

        // The leader stays connected, but steps down because it has lost its majority.
        await cluster.KillAsync(1);
        HealthProblem gone = await observer.UntilProblemAsync(HealthProblemKinds.NodeGone, static problem => problem.Node == "node-2");
        Assert.That(gone.Remedy, Does.Contain("shardforge node remove node-2"));
        await observer.UntilProblemAsync(HealthProblemKinds.TooFewReplicas, static problem => problem.Shards is [1]);
        HealthProblem leaderless = await observer.UntilProblemAsync(HealthProblemKinds.NoLeader, static problem => problem.Shards is [1]);
        Assert.That(leaderless.Severity, Is.EqualTo(ClusterHealth.Unhealthy));

        await cluster.RestartAsync(1);
        await observer.UntilHealthyAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_that_returns_is_not_taken_for_healthy_before_it_has_reported()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal);
        await cluster[0].UntilHealthyAsync();
        ClusterHealth? atReturn = null;
        cluster[0].Node.Network.PeerStateChanged += (_, isConnected) => atReturn ??= isConnected ? cluster[0].GetStatus().Health : null;
        await cluster.KillAsync(2);
        await cluster[0].UntilProblemAsync(HealthProblemKinds.NodeGone);
        await cluster[0].PutAsync("k", "v");
        await cluster.RestartAsync(2);
        await cluster[0].UntilHealthyAsync();
        Assert.That(atReturn, Is.AnyOf(ClusterHealth.Degraded, ClusterHealth.Unhealthy));
    }

    [Category("Slow")]
    [Test]
    public async Task A_drained_node_is_not_ready_and_the_others_are_degraded()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm);
        await cluster[1].Admin.DrainNodeAsync("node-3");
        await cluster[2].UntilProblemAsync(HealthProblemKinds.NodeDraining);
        Assert.That((cluster[2].GetStatus().IsReady, (await CheckAsync(cluster[2])).Status), Is.EqualTo((false, HealthStatus.Unhealthy)));
        await EventuallyAsync(async () => (await CheckAsync(cluster[1])).Status == HealthStatus.Degraded, "another node stays ready");
        Assert.That((await cluster[1].Admin.GetStatusAsync())
            .Nodes.Select(static node => node.IsDrained), Is.EqualTo([false, false, true]));

        await cluster[1].Admin.DrainNodeAsync("node-3", ends: true);
        await EventuallyAsync(
            async () => cluster[2].GetStatus().IsReady
                && (await CheckAsync(cluster[2])).Status == HealthStatus.Healthy, "it is ready again");
    }

    [Category("Slow")]
    [Test]
    public async Task A_replica_on_a_hanging_disk_lags_until_the_disk_answers()
    {
        SkippingTime time = new();
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(Calm with { ShardCount = 1, TimeProvider = time });
        TaskCompletionSource answers = new();
        cluster.FilesOf(2).BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.Flush && operation.Path.EndsWith(".seg", StringComparison.Ordinal))
                answers.Task.Wait();
        };
        try
        {
            await UntilServedAsync(() => cluster[0].PutAsync("k", "v").AsTask());
            await EventuallyAsync(() =>
            {
                time.Skip(1);
                return Task.FromResult(cluster[1].FindProblem(HealthProblemKinds.ReplicaLagging) is { Node: "node-3" } problem
                    && problem.Shards.Contains(1));
            }, "a node that is neither the leader nor the follower reports the lag");
        }
        finally
        {
            answers.SetResult();
        }

        await UntilAsync(() => cluster[1].FindProblem(HealthProblemKinds.ReplicaLagging) is null, Patience, "the replica catches up");
    }

    [Category("Slow")]
    [Test]
    public async Task A_wrong_clock_on_one_node_is_seen_from_the_others()
    {
        SkippingTime ahead = new();
        ahead.Skip(3_600);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            Calm with { ShardCount = 1, TimeProviderOf = node => node == 2 ? ahead : TimeProvider.System });
        await Task.WhenAll(Enumerable.Range(0, 3).Select(node => cluster[node].UntilProblemAsync(HealthProblemKinds.Clock)));
    }

    [TestCase(-100, 100, null)]
    [TestCase(-1, 1, null)]
    [TestCase(-100, 2, "expires at")]
    [TestCase(-100, -1, "expired at")]
    [TestCase(1, 100, "is not valid before")]
    public async Task A_certificate_is_reported_near_the_end_of_its_life_and_outside_it(int fromDays, int untilDays, string? expected)
    {
        using X509Certificate2 first = CreateCertificate(-100, 100), second = CreateCertificate(fromDays, untilDays);
        X509Certificate2 current = first;
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            ShardCount = 1,
            ListenEndPoint = new IPEndPoint(IPAddress.Loopback, 0),
            PeerTls = new PeerTlsOptions { Certificate = () => current, TrustedRoots = () => [first] },
        });
        current = second;
        await EventuallyAsync(
            async () => (await node.Admin.GetStatusAsync()).ProblemDetails is [{ Kind: HealthProblemKinds.Certificate } problem]
                ? expected is not null && problem.Text.Contains(expected, StringComparison.Ordinal)
                : expected is null,
            expected ?? "no problem");
    }

    private static X509Certificate2 CreateCertificate(int fromDays, int untilDays)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        return new CertificateRequest("CN=node", key, HashAlgorithmName.SHA256)
            .CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(fromDays), DateTimeOffset.UtcNow.AddDays(untilDays));
    }

    private static async Task<object?> RunSqlAsync(ShardForgeCluster node, string text)
    {
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = text;
        return await command.ExecuteScalarAsync();
    }

    private static async Task WriteAllShardsAsync(ShardForgeCluster node)
    {
        for (int i = 0; i < 60; i++)
            await UntilServedAsync(() => node.PutAsync($"k{i}", "v").AsTask());
    }

    private static int LedBy(ShardForgeCluster observer, string nodeId) =>
        observer.GetStatus().Shards.Count(shard => shard.LeaderNodeId == nodeId);

    private static Task UntilReserveIsBuiltAsync(ShardForgeTestCluster cluster, int node) => UntilAsync(() =>
    {
        string path = Path.Combine(cluster[node].Node.Config.DataDirectory!, "reserve");
        if (!cluster.FilesOf(node).FileExists(path))
            return false;
        using IFile reserve = cluster.FilesOf(node).Open(path, FileOpenMode.Read);
        return reserve.Length >= MiB;
    }, Patience, "the reserve is built");

    private static void LeaveFree(FaultyFileSystem files, long bytes) =>
        files.CapacityBytes = files.CapacityBytes - files.GetFreeBytes("/") + bytes;

    private static Task<HealthCheckResult> CheckAsync(ShardForgeCluster node)
    {
        NodeHealthCheck check = new(node);
        return check.CheckHealthAsync(new() { Registration = new HealthCheckRegistration("ready", check, HealthStatus.Unhealthy, null) });
    }
}
