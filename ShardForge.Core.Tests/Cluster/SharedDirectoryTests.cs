using System.IO.Pipes;
using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Npgsql;
using ShardForge.Node.Clients;
using ShardForge.Sql;
using ShardForge.Tests.Network;
using ShardForge.Tests.Processes;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests several openers of one data directory.</summary>
public sealed class SharedDirectoryTests
{
    [Test]
    public async Task Without_the_setting_a_second_open_fails_and_names_it()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster owner = await OpenAsync(Sharing(folder));
        Assert.That((await Assert.ThrowsAsync<ConfigurationException>(() =>
            OpenAsync(Sharing(folder) with { ShareDirectory = false })))!.Message,
            Does.Contain("ShareDirectory"));
    }

    [Test]
    public async Task The_timer_of_an_unanswered_goodbye_may_abort_a_pipe_that_is_disposed()
    {
        PipeConnection connection = new(new AnonymousPipeServerStream());
        connection.Abort();
        await connection.DisposeAsync();
        Assert.That(connection.Abort, Throws.Nothing);
    }

    [Category("Slow")]
    [Test]
    public async Task A_tool_migrates_the_schema_beside_the_running_service()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster service = await OpenAsync(Sharing(folder));
        await service.RunAsync("create table t (id int primary key); insert into t values (1)");
        await using (ShardForgeCluster tool = await OpenAsync(Sharing(folder)))
        {
            Assert.That((service.IsClientNode, tool.IsClientNode), Is.EqualTo((false, true)));
            await ScalarAsync(tool.ConnectionString, "begin; lock table t; alter table t add n int default 2; commit");
        }

        Assert.That(await service.RunAsync("select * from t"), Is.EqualTo("1|2"));
        await UntilAsync(() => service.GetStatus() is { Health: ClusterHealth.Healthy, ClientNodes: [] }, "the tool to be forgotten");
    }

    [Category("Slow")]
    [Test]
    public async Task R133_Sessions_feeds_and_ports_outlast_a_takeover()
    {
        using TempFolder folder = new();
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        IPEndPoint any = new(IPAddress.Loopback, 0);
        ShardForgeConfig config = Sharing(folder) with
        {
            ListenEndPoint = any,
            ClusterSecret = TestPorts.Secret,
            Postgres = new() { EndPoint = any, TrustLocal = true },
        };
        await using ShardForgeCluster old = await OpenAsync(config);
        (IPEndPoint peers, IPEndPoint sql) = ((IPEndPoint)old.ListenEndPoint!, (IPEndPoint)old.PostgresEndPoint!);
        await using ShardForgeCluster next =
            await OpenAsync(config with { ListenEndPoint = peers, Postgres = config.Postgres with { EndPoint = sql } });
        string connectionString = next.ConnectionString;
        await using ShardForgeConnection session = await next.OpenAsync("create table t (id serial); listen jobs");
        await session.RunAsync("begin; insert into t default values");
        Task<ChangeSet> change = next.WatchAsync(KeyRange.All, await next.GetFeedPositionAsync())
            .FirstAsync(static set => !set.IsProgress, limit.Token).AsTask();

        await old.DisposeAsync();
        await UntilAsync(() => !next.IsClientNode, "the takeover");
        await session.RunAsync("commit");
        await next.PutAsync("k", "v");
        await next.RunAsync("insert into t default values; notify jobs, 'go'");

        Assert.That((next.NodeId, next.ListenEndPoint, next.PostgresEndPoint), Is.EqualTo(("node-1", peers, sql)));
        Assert.That((await change).Changes, Has.Count.EqualTo(1));
        Assert.That((await session.WaitForNotificationAsync(limit.Token)).Payload, Is.EqualTo("go"));
        Assert.That(await ScalarAsync(connectionString, "select count(*) from t"), Is.EqualTo(2));
        Assert.That(await ScalarAsync($"Host={sql};Username=shardforge;Database=postgres", "select max(id) from t"), Is.EqualTo(2));
        await using ShardForgeConnection fresh = await next.Sql.OpenConnectionAsync();
        Assert.That(fresh.Session.Engine, Is.SameAs(next.Node.Sql));
    }

    [Category("Slow")]
    [Test]
    public async Task R133_Openers_that_start_together_take_over_one_by_one_and_fail_no_write()
    {
        using TempFolder folder = new();
        ShardForgeConfig config = Sharing(Path.Combine(folder, "new"));
        List<ShardForgeCluster> running = [.. await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => Task.Run(() => OpenAsync(config))))];
        long added = 0;
        while (running.Count > 0)
        {
            ShardForgeCluster owner = running.Single(static node => !node.IsClientNode);
            Assert.That(await owner.AddAsync("n"u8.ToArray(), 0), Is.EqualTo(added));
            running.Remove(owner);
            Task writing = Task.WhenAll(running.Select(async node =>
            {
                for (; running.TrueForAll(static each => each.IsClientNode); Interlocked.Increment(ref added))
                    await node.AddAsync("n"u8.ToArray(), 1);
            }));
            await owner.DisposeAsync();
            await writing.WaitAsync(SqlCalls.Limit);
        }
    }

    [Category("Slow")]
    [Test]
    public async Task An_owner_without_the_setting_is_waited_for()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster old = await OpenAsync(Sharing(folder) with { ShareDirectory = false });
        await old.PutAsync("k", "v");
        await using ShardForgeCluster next = ShardForgeCluster.Open(Sharing(folder));
        Task ready = next.WaitUntilReadyAsync();
        await UntilAsync(() => next.GetStatus().Problems.Any(static text => text.Contains("ShareDirectory", StringComparison.Ordinal)),
            "the reason");
        await old.DisposeAsync();
        await ready.WaitAsync(SqlCalls.Limit);
        Assert.That(await next.GetStringAsync("k"), Is.EqualTo("v"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_takeover_that_fails_is_reported_and_leaves_the_directory_to_others()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster old = await OpenAsync(Sharing(folder));
        await using ShardForgeCluster misnamed = await OpenAsync(Sharing(folder) with { NodeId = "other" });
        await misnamed.PutAsync("k", "v");
        await old.DisposeAsync();
        await UntilAsync(() => misnamed.GetStatus().Problems.Any(static text => text.Contains("taking over", StringComparison.Ordinal)),
            "the report");
        await using ShardForgeCluster next = await OpenAsync(Sharing(folder));
        Assert.That(await misnamed.GetStringAsync("k"), Is.EqualTo("v"));
    }

    [Category("Slow")]
    [Test]
    public async Task One_of_three_storage_nodes_is_taken_over()
    {
        using TempFolder folder = new();
        using X509Certificate2 certificate = TestCertificates.SelfSigned("node");
        ShardForgeConfig Of(string name) => Sharing(Path.Combine(folder, name)) with
        {
            NodeId = name,
            ListenEndPoint = new(IPAddress.Loopback, 0),
            ClusterSecret = TestPorts.Secret,
            PeerTls = new()
            {
                Certificate = () => certificate,
                PinnedThumbprints = () => [certificate.GetCertHashString(HashAlgorithmName.SHA256)],
            },
        };
        await using ShardForgeCluster n1 = await OpenAsync(Of("n1"));
        await using ShardForgeCluster n2 = await OpenAsync(Of("n2") with { Join = [n1.ListenEndPoint!] });
        await using ShardForgeCluster n3 = await OpenAsync(Of("n3") with { Join = [n1.ListenEndPoint!] });
        await using ShardForgeCluster next = await OpenAsync(Of("n1"));
        await UntilAsync(() => next.GetStatus() is { Health: ClusterHealth.Healthy, Metadata.Replicas.Count: 3 }, "three replicas");
        await next.PutAsync("k", "v");
        await n1.DisposeAsync();
        await UntilAsync(() => !next.IsClientNode && n2.GetStatus().Health == ClusterHealth.Healthy, "the takeover");
        await n3.DisposeAsync();
        Assert.That((next.NodeId, await next.GetStringAsync("k")), Is.EqualTo(("n1", "v")));
    }

    [Category("Slow")]
    [Category("Processes")]
    [Test]
    public async Task An_owner_that_is_killed_during_writes_is_taken_over_and_each_write_counts_once()
    {
        using TempFolder folder = new();
        await using NodeProcess old =
            NodeProcess.Start(new("node-1"), folder, "node-1", shardCount: 2, new Dictionary<string, int>(), sharesDirectory: true);
        await old.WaitUntilReadyAsync();
        await using ShardForgeCluster next = await OpenAsync(Sharing(folder));
        long added = 0;
        Task writing = Task.WhenAll(Enumerable.Range(0, 4).Select(async _ =>
        {
            for (; next.IsClientNode; Interlocked.Increment(ref added))
                await next.AddAsync("n"u8.ToArray(), 1);
        }));
        await UntilAsync(() => Interlocked.Read(ref added) > 50, "writes");
        await old.KillAsync();
        await writing.WaitAsync(SqlCalls.Limit);
        await using ShardForgeCluster third = await OpenAsync(Sharing(folder));
        Assert.That(await third.AddAsync("n"u8.ToArray(), 0), Is.EqualTo(added));
    }

    private static ShardForgeConfig Sharing(string folder) =>
        new() { DataDirectory = folder, ShareDirectory = true, ShardCount = 2, OperationTimeout = TimeSpan.FromMinutes(1) };

    private static Task<ShardForgeCluster> OpenAsync(ShardForgeConfig config) =>
        ShardForgeCluster.OpenAsync(config).WaitAsync(SqlCalls.Limit);

    private static Task UntilAsync(Func<bool> holds, string what) => SqlCalls.UntilAsync(() => Task.FromResult(holds()), what);

    private static async Task<object?> ScalarAsync(string connectionString, string sql)
    {
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(connectionString);
        await using NpgsqlCommand command = source.CreateCommand(sql);
        return await command.ExecuteScalarAsync();
    }
}
