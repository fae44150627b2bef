using System.Net;
using System.Net.Sockets;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Storage;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>The library deletes only what it made, wherever the user keeps files beside its own.</summary>
public sealed class UserFileTests
{
    private static readonly string[] s_users =
    [
        "tmp/report.txt", "tmp/copy-of-report/a.txt", "tmp/snapshot-2026-01/a.txt", "shards/drafts/2026/meta", "shards/r01/a.txt",
        "log/app.log", "log/1.new", "log/7.free", "log/old.seg",
    ];

    private static readonly string[] s_leftovers =
    [
        "tmp/sql-3.rows", "tmp/cold-cache", "tmp/snapshot-2-1/ENGINE", "tmp/copy-r2/1/ENGINE", $"tmp/verify-r2-{Guid.Empty:N}/ENGINE",
        "shards/r99/1/LOCK",
    ];

    [Test]
    public async Task A_node_deletes_its_leftovers_and_keeps_the_files_beside_them()
    {
        using TempFolder data = new();
        Put(data, s_users);
        await OpenAndCloseAsync(ConfigOf(data));
        Put(data, s_leftovers);
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(ConfigOf(data)))
            await UntilAsync(() => Existing(data, s_leftovers) is [], Patience, "the leftovers are deleted");
        Assert.That(Existing(data, s_users), Is.EqualTo(s_users));
        await using StoppedNode stopped = StoppedNode.Open(data);
        Assert.That((await stopped.VerifyAsync()).Damage, Is.Empty);
    }

    [Test]
    public async Task A_first_open_refuses_a_file_that_it_would_replace_or_delete(
        [Values("reserve", "events", "cold", "shards/r7/a.txt", "tmp/snapshot-2026-12/a.txt")] string name)
    {
        using TempFolder data = new();
        Put(data, name);
        await Assert.ThatAsync(
            () => OpenAndCloseAsync(ConfigOf(data)), Throws.InstanceOf<ConfigurationException>().With.Message.Contain("Move it away"));
        Assert.That(Directory.GetFiles(data, "*", SearchOption.AllDirectories).Select(File.ReadAllText), Is.EqualTo(["mine"]));
    }

    [Category("Slow")]
    [Test]
    public async Task Moving_the_log_and_giving_up_a_disk_keep_the_other_files()
    {
        using TempFolder data = new(), disk = new();
        Put(data, s_users);
        await OpenAndCloseAsync(ConfigOf(data) with { LogDirectory = disk, ShardDirectories = [disk] });
        Put(disk, s_users);
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(ConfigOf(data)))
            await UntilAsync(() => !File.Exists(Path.Combine(disk, "LOCK")), Patience, "the disk is given up");
        Assert.That(Existing(data, s_users), Is.EqualTo(s_users));
        Assert.That(Directory.GetFiles(disk, "*", SearchOption.AllDirectories),
            Is.EquivalentTo(s_users.Select(name => Path.GetFullPath(name, disk))));
    }

    [TestCase("data.db")]
    [TestCase("image")]
    public async Task An_engine_refuses_a_file_that_has_the_name_of_its_own(string name)
    {
        using TempFolder folder = new();
        Put(folder, name);
        IStorageEngineFactory engine = name == "image" ? StorageEngines.InMemory() : StorageEngines.Sqlite();
        await Assert.ThatAsync(async () => await (await engine.OpenAsync(new StorageEngineContext { Directory = folder })).DisposeAsync(),
            Throws.InstanceOf<ConfigurationException>());
        Assert.That(await File.ReadAllTextAsync(Path.Combine(folder, name)), Is.EqualTo("mine"));
    }

    [Test]
    public async Task Pruning_keeps_the_notes_and_copies_in_a_backup_folder()
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await db.PutAsync("k", "1");
        string old = (await db.BackupAsync(store, new BackupOptions { Chain = "c" })).Name;
        string[] users =
            [$"c/{old}/notes.txt", $"c/{old}.saved/manifest.json", "c/pruned/list.txt", "c/other/manifest.json", ".incoming/a"];
        Put(folder, users);
        File.SetLastWriteTimeUtc(Path.Combine(folder, users[^1]), DateTime.UnixEpoch);
        await db.BackupAsync(store, new BackupOptions { Chain = "c", Full = true });
        await Backups.PruneAsync(store, "c", new BackupRetention { KeepCount = 1, Force = true });
        Assert.That(Existing(folder, users), Is.EqualTo(users));
        Assert.That(Directory.GetFiles(Path.Combine(folder, "c", old), "*", SearchOption.AllDirectories), Has.Length.EqualTo(1));
    }

    [Test]
    [Platform("Linux")]
    public async Task A_listener_replaces_an_abandoned_socket_and_no_other()
    {
        using TempFolder folder = new();
        using TcpListener reserved = new(IPAddress.Loopback, 0);
        reserved.Start();
        IPEndPoint address = new(IPAddress.Parse("127.0.0.2"), ((IPEndPoint)reserved.LocalEndpoint).Port);
        ShardForgeConfig config = new()
        {
            Durable = false,
            ShardCount = 1,
            Postgres = new() { EndPoint = address, UnixSocketDirectory = folder, TrustLocal = true },
        };
        string bound = Path.Combine(folder, "bound"), path = Path.Combine(folder, $".s.PGSQL.{address.Port}");
        using (Socket server = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified))
        {
            // Under its new name, the file outlives the socket, as after a kill.
            server.Bind(new UnixDomainSocketEndPoint(bound));
            server.Listen();
            File.Move(bound, path);
            await Assert.ThatAsync(
                () => OpenAndCloseAsync(config), Throws.InstanceOf<ConfigurationException>().With.Message.Contain("is in use"));
        }

        Assert.That(File.Exists(path));
        await OpenAndCloseAsync(config);
    }

    private static ShardForgeConfig ConfigOf(string data) => new() { DataDirectory = data, ShardCount = 1, OperationTimeout = Patience };

    private static async Task OpenAndCloseAsync(ShardForgeConfig config) =>
        await (await ShardForgeCluster.OpenAsync(config)).DisposeAsync();

    private static void Put(string folder, params string[] names)
    {
        foreach (string path in names.Select(name => Path.Combine(folder, name)))
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.WriteAllText(path, "mine");
        }
    }

    private static string[] Existing(string folder, string[] names) =>
        Array.FindAll(names, name => File.Exists(Path.Combine(folder, name)));
}
