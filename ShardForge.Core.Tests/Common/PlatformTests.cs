using System.Data.Common;
using System.Net;
using System.Net.Sockets;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Network;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cold;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Common;

/// <summary>What differs between operating systems. <c>.ci/platforms</c> also runs these tests under Wine, on musl and on Arm64.</summary>
public sealed class PlatformTests
{
    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(2);

    [Test]
    public async Task A_node_stores_and_backs_up_under_a_long_path([Values("lsm", "sqlite")] string engine)
    {
        using TempFolder folder = new();

        // On Unix, SQLite takes paths of at most 512 bytes.
        string root = Path.Combine(folder, new string('a', 130), "Jürgen " + new string('b', 130));
        ShardForgeConfig config = new()
        {
            DataDirectory = Path.Combine(root, "data"),
            ShardCount = 1,
            OperationTimeout = s_patience,
            StorageEngine = engine == "lsm" ? StorageEngines.Lsm() : StorageEngines.Sqlite(),
        };
        FolderObjectStore store = new(Path.Combine(root, "backups"));
        await using (ShardForgeCluster first = await ShardForgeCluster.OpenAsync(config))
        {
            await first.PutAsync("a", "1");
            await first.BackupAsync(store, new BackupOptions { Chain = "c" });
            await first.DeleteAsync("a");
            await first.RunAsync("create table t as select g from generate_series(1, 100) g");
            await first.SplitShardAsync(1);
        }

        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config);
        await db.RestoreAsync(store, new RestoreOptions { Chain = "c", Range = KeyRange.Prefix("a") });
        Assert.That(await db.GetStringAsync("a"), Is.EqualTo("1"));
        await using DbCommand sum = db.Sql.CreateCommand("select sum(g) from t");
        Assert.That(await sum.ExecuteScalarAsync(), Is.EqualTo(5050));
    }

    [Test]
    public async Task An_SSTable_that_is_open_moves_to_a_cold_folder_and_back()
    {
        using TempFolder data = new(), objects = new();
        ShardForgeConfig config = ColdData.ConfigOf(data, new FlakyStore(new FolderObjectStore(objects)));
        await using (ShardForgeCluster first = await ColdData.OpenAsync(config))
        {
            await first.FillAsync(300);
            await first.CoolAsync();
            await first.CheckAsync(300);
        }

        await using ShardForgeCluster db =
            await ColdData.OpenAsync(config with { ColdStorage = config.ColdStorage! with { BringBack = true } });
        await TestData.UntilAsync(() => db.Statistics().ColdBytes == 0, s_patience, "the SSTable is back");
        await db.CheckAsync(300);
    }

    [Test]
    public async Task A_cluster_in_memory_survives_a_power_cut()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            HealthWaits.Calm with { ShardCount = 1, ReadyTimeout = s_patience, OperationTimeout = s_patience });
        await cluster[0].PutAsync("a", "1");
        await cluster.PowerCutAsync(2);
        await cluster.RestartAsync(2);
        Assert.That(await cluster[2].GetStringAsync("a"), Is.EqualTo("1"));
    }

    [Test]
    public async Task Members_named_localhost_meet()
    {
        int[] ports = TestPorts.Free(2);
        Dictionary<string, EndPoint> members = ports.ToDictionary(
            static port => $"n{port}", static EndPoint (port) => new DnsEndPoint("localhost", port), StringComparer.Ordinal);
        await using ShardForgeCluster first = ShardForgeCluster.Open(ConfigOf(ports[0]));
        await using ShardForgeCluster second = ShardForgeCluster.Open(ConfigOf(ports[1]));
        await Task.WhenAll(first.WaitUntilReadyAsync(), second.WaitUntilReadyAsync()).WaitAsync(s_patience);
        await first.PutAsync("a", "1");
        Assert.That(await second.GetStringAsync("a"), Is.EqualTo("1"));

        ShardForgeConfig ConfigOf(int port) => new()
        {
            Durable = false,
            NodeId = $"n{port}",
            ListenEndPoint = new IPEndPoint(IPAddress.Loopback, port),
            ClusterSecret = TestPorts.Secret,
            Members = members,
            ShardCount = 1,
            OperationTimeout = s_patience,
        };
    }

    [Test]
    [Platform("Linux")]
    public async Task A_silent_first_address_does_not_keep_a_connection_from_the_second()
    {
        using Socket silent = new(SocketType.Stream, ProtocolType.Tcp), queued = new(SocketType.Stream, ProtocolType.Tcp);
        using TcpListener listener = new(IPAddress.Loopback, 0);
        listener.Start();
        int port = ((IPEndPoint)listener.LocalEndpoint).Port;
        IPAddress first = IPAddress.Parse("127.0.0.2");

        // A listener whose queue is full does not answer.
        silent.Bind(new IPEndPoint(first, port));
        silent.Listen(0);
        await queued.ConnectAsync(first, port);
        using CancellationTokenSource limit = new(HealthWaits.Patience);
        using Socket connected = await TcpDialer.ConnectAsync([first, IPAddress.Loopback], port, isForLoop: false, limit.Token);
        Assert.That(connected.RemoteEndPoint, Is.EqualTo(listener.LocalEndpoint));

        Task<Socket> waiting = TcpDialer.ConnectAsync([first], port, isForLoop: false, limit.Token);
        await limit.CancelAsync();
        await Assert.ThatAsync(() => waiting, Throws.InstanceOf<OperationCanceledException>());
    }

    [TestCase(@"C:\", @"\\?\C:\")]
    [TestCase(@"\\server\share\", @"\\?\UNC\server\share\")]
    [TestCase(@"\\?\C:\", @"\\?\C:\")]
    [TestCase(@"\\?\UNC\server\share\", @"\\?\UNC\server\share\")]
    public void Only_a_long_Windows_path_gets_the_extended_form(string root, string extended)
    {
        string name = new('a', 250);
        Assert.That((WindowsFiles.Extend(root + "a"), WindowsFiles.Extend(root + name)), Is.EqualTo((root + "a", extended + name)));
    }

    [Test]
    [Platform("Win")]
    public async Task A_folder_store_refuses_the_names_that_Windows_reserves([Values("nul", "Com1.json", "a.")] string chain)
    {
        using TempFolder folder = new();
        await Assert.ThatAsync(() => new FolderObjectStore(folder).PutAsync($"{chain}/a", new MemoryStream([1])), Throws.ArgumentException);
    }

    [Test]
    [Platform("Win")]
    public void A_volume_is_measured_by_a_path_without_a_drive_letter_in_front()
    {
        using TempFolder folder = new();
        Assert.That(PhysicalFileSystem.Instance.GetFreeBytes($@"\\?\{folder.Path}"), Is.Positive);
        Assert.That(PhysicalFileSystem.Instance.GetTraits($@"\\?\{folder.Path}"),
            Is.EqualTo(PhysicalFileSystem.Instance.GetTraits(folder)));
    }

    [TestCase(new[] { 0 }, 0, false)]
    [TestCase(new[] { 5 }, 5, false, Description = "EIO")]
    [TestCase(new[] { 4, 28 }, 28, false, Description = "EINTR, then ENOSPC")]
    [TestCase(new[] { 45 }, 0, true, Description = "ENOTSUP")]
    public void On_macOS_only_a_volume_without_F_FULLFSYNC_gets_a_plain_fsync(int[] errors, int result, bool fallsBack)
    {
        int syncs = 0;
        Assert.That(PhysicalFileSystem.FlushOnMac(new Queue<int>(errors).Dequeue, () => syncs++), Is.EqualTo(result));
        Assert.That(syncs, Is.EqualTo(fallsBack ? 1 : 0));
    }
}
