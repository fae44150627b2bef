using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Node;
using ShardForge.Node.Disks;
using ShardForge.Replication;
using ShardForge.Testing;
using ShardForge.Tests.Cli;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>A single node with a log directory and shard directories.</summary>
public sealed class DirectoryTests
{
    private static readonly string s_data = Path.GetFullPath("/data"), s_log = Path.GetFullPath("/nvme"), s_a = Path.GetFullPath("/a"),
        s_b = Path.GetFullPath("/b"), s_c = Path.GetFullPath("/c");

    private static readonly ShardForgeConfig s_plain = new() { DataDirectory = s_data, ShardCount = 4, OperationTimeout = Patience };
    private static readonly ShardForgeConfig s_spread = s_plain with { LogDirectory = s_log, ShardDirectories = [s_a, s_b] };

    [Test]
    public async Task Replicas_are_spread_and_the_child_of_a_split_stays_with_its_parent()
    {
        FaultyFileSystem files = new();
        await using (ShardForgeCluster node = await OpenAsync(files, s_spread))
        {
            await node.FillAsync();
            IReadOnlyList<DiskOverview> disks = (await node.Admin.GetStatusAsync()).Nodes[0].Statistics!.Disks;
            Assert.That(disks.Select(static disk => (disk.Path, disk.State, disk.HasLog, disk.Replicas)), Is.EqualTo(
                [(s_data, "working", false, 0), (s_a, "working", false, 2), (s_b, "working", false, 2), (s_log, "working", true, 0)]));
            Assert.That(files.DirectoryExists(Path.Combine(s_data, "log")), Is.False);

            int child = await node.SplitShardAsync(1);
            await UntilAsync(() => node.Node.Replicas.Count == 5, Patience, "the child is open");
            Assert.That(node.Node.Disks.Find(node.Replica(child).Replica), Is.SameAs(node.Node.Disks.Find(node.Replica(1).Replica)));
        }

        // A disk is recognised wherever it is mounted.
        files.RenameDirectory(s_b, s_c);
        await using ShardForgeCluster again = await OpenAsync(files, s_spread with { ShardDirectories = [s_c, s_a] });
        await again.CheckFilledAsync();
    }

    [Test]
    public async Task A_wrong_path_or_a_missing_disk_is_refused_before_anything_is_changed()
    {
        FaultyFileSystem files = new();
        await FillAndCloseAsync(files, s_spread);
        await FillAndCloseAsync(files, s_plain with { DataDirectory = "/other", NodeId = "stranger", ShardDirectories = [s_c] });
        files.CreateDirectory("/var/tmp/precious");

        await RefusedAsync(s_spread with { ShardDirectories = [s_a, s_b, s_c] }, "ShardDirectories", "stranger");
        await RefusedAsync(s_spread with { ShardDirectories = [s_a, s_b, s_a] }, "ShardDirectories", "twice");
        await RefusedAsync(s_spread with { ShardDirectories = [s_a, s_b, "/var"] }, "ShardDirectories", "Move them away");
        await RefusedAsync(s_spread with { ShardDirectories = [s_a, s_b, "/data/node"] }, "ShardDirectories", "is a file");
        await RefusedAsync(s_spread with { ShardDirectories = [s_a, s_b, "/new", "/data/node/x"] }, "ShardDirectories", "below the file");
        await RefusedAsync(s_plain with { DataDirectory = "/data/node/x" }, "DataDirectory", "below the file");
        await RefusedAsync(s_spread with { ShardDirectories = [s_a, " "] }, "ShardDirectories", "blank");
        await RefusedAsync(s_spread with { LogDirectory = "/data/log" }, "LogDirectory", "overlaps");
        await RefusedAsync(s_spread with { LogDirectory = "/other" }, "LogDirectory", "Move them away");
        await RefusedAsync(s_spread with { DataDirectory = null, Durable = false }, "LogDirectory", "in memory");
        foreach ((string disk, ShardForgeConfig config, string setting, string text) in new[]
        {
            (s_b, s_spread, "ShardDirectories", "not mounted"),
            (s_b, s_spread with { ShardDirectories = [s_a] }, "ShardDirectories", "only copy"),
            (s_log, s_spread, "LogDirectory", "not mounted"),
            (s_log, s_spread with { LogDirectory = null }, "LogDirectory", "not mounted"),
            (s_data, s_spread, "ShardDirectories", "DataDirectory is empty"),
        })
        {
            files.Unmount(disk);
            await RefusedAsync(config, setting, text);
            files.Mount(disk);
        }

        await using ShardForgeCluster node = await OpenAsync(files, s_spread);
        await node.CheckFilledAsync();

        async Task RefusedAsync(ShardForgeConfig config, string setting, string text)
        {
            files.KeepsLog = true;
            Exception? error = await OpenAsync(files, config)
                .ContinueWith(static open => open.Exception?.InnerException, TaskScheduler.Default);
            files.KeepsLog = false;
            Assert.That((error as ConfigurationException)?.Setting, Is.EqualTo(setting), $"{text}: {error}");
            Assert.That(error!.Message, Does.Contain(text));
            Assert.That(files.TakeLog().Where(static line => !line.StartsWith("open", StringComparison.Ordinal)), Is.Empty, text);
        }
    }

    [Test]
    public async Task A_directory_that_cannot_be_created_or_locked_leaves_the_others_as_they_were([Values] bool isNewNode)
    {
        using TempFolder root = new();
        string data = Path.Combine(root, "new", "data"), empty = Path.Combine(root, "empty"), busy = Path.Combine(root, "busy");
        string tooLong = Path.Combine(root, "new", "deep", new string('x', 300));
        ShardForgeConfig config = s_plain with { DataDirectory = data, ShardCount = 1 };
        if (!isNewNode)
            await (await ShardForgeCluster.OpenAsync(config)).DisposeAsync();
        Directory.CreateDirectory(empty);
        Directory.CreateDirectory(busy);
        using IDisposable? held = PhysicalFileSystem.Instance.TryLock(Path.Combine(busy, "LOCK"));
        string[] before = Entries(), others = [Path.Combine(root, "new", "a"), Path.Combine(root, "new", "b", "db"), empty];

        foreach ((ShardForgeConfig wrong, string setting) in new[]
        {
            (config with { ShardDirectories = [.. others, tooLong] }, "ShardDirectories"),
            (config with { ShardDirectories = [.. others, busy] }, "ShardDirectories"),
            (config with { ShardDirectories = others, LogDirectory = busy }, "LogDirectory"),
            (config with { DataDirectory = tooLong }, "DataDirectory"),
        })
        {
            await Assert.ThatAsync(() => ShardForgeCluster.OpenAsync(wrong),
                Throws.InstanceOf<ConfigurationException>().With.Property("Setting").EqualTo(setting));
            Assert.That(Entries(), Is.EquivalentTo(before), setting);
        }

        string[] Entries() => Directory.GetFileSystemEntries(root, "*", SearchOption.AllDirectories);
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_takes_on_directories_and_gives_them_up_while_clients_write()
    {
        FaultyFileSystem files = new();
        await FillAndCloseAsync(files, s_plain);
        await RunAsync(s_spread with { ShardDirectories = [s_a] }, "one", node => node.CountOn(s_a) == 4 && FoldersOn(s_data) == 1);
        Assert.That(NodeIdentity.Read(files, s_data)!.HasOtherDisks, Is.True, "older builds refuse the node");
        await RunAsync(s_spread, "two", node => node.CountOn(s_a) == 2 && node.CountOn(s_b) == 2 && FoldersOn(s_a) == 2);
        await RunAsync(s_plain, "none", node => node.Node.Disks.All.Count == 1 && node.GetStatus().Problems.Count == 0);
        Assert.That(new[] { s_a, s_b, s_log }.SelectMany(disk => files.ListFiles(disk).Concat(files.ListDirectories(disk))), Is.Empty);

        await using ShardForgeCluster last = await OpenAsync(files, s_plain);
        await last.CheckFilledAsync("none");
        Assert.That(NodeIdentity.Read(files, s_data)!.HasOtherDisks, Is.False);

        int FoldersOn(string disk) => files.ListDirectories(Path.Combine(disk, "shards")).Count;

        async Task RunAsync(ShardForgeConfig config, string value, Func<ShardForgeCluster, bool> isDone)
        {
            await using ShardForgeCluster node = await OpenAsync(files, config);
            await node.FillAsync(value);
            await UntilAsync(() => isDone(node), Patience, $"the replicas are on {value} of the disks");
            await node.CheckFilledAsync(value);
        }
    }

    [Category("Slow")]
    [Test]
    public async Task R65_A_directory_that_was_given_up_before_a_power_cut_can_be_added_again([Range(1, 8)] int seed)
    {
        FaultyFileSystem files = new();
        await FillAndCloseAsync(files, s_spread);
        DurableFile.Write(files, Path.Combine(s_b, "reserve"), [0]);
        ShardForgeCluster node = await OpenAsync(files, s_spread with { ShardDirectories = [s_a] });
        await UntilAsync(() => files.ListFiles(s_b).Count == 0, Patience, "the directory is given up");
        files.PowerOff();
        await node.Node.KillAsync();
        files.PowerOn(seed);

        await using ShardForgeCluster again = await OpenAsync(files, s_spread);
        await again.CheckFilledAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task R65_A_power_cut_at_any_step_of_moving_the_log_or_a_replica_loses_nothing()
    {
        ShardForgeConfig before = s_plain with { ShardCount = 1 }, after = before with { LogDirectory = s_log, ShardDirectories = [s_a] };
        int step = Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1" ? 1 : 3, seed = Random.Shared.Next();
        for (int failAt = 1 + (seed % step); ; failAt += step)
        {
            FaultyFileSystem files = new();
            await FillAndCloseAsync(files, before);
            int count = 0;
            string when = $"seed {seed}, operation {failAt}";
            files.FailWhen(operation => operation.Kind is not (FileOperationKind.Look or FileOperationKind.Read or FileOperationKind.Open)
                && ++count == failAt, FileFault.PowerOff);
            try
            {
                ShardForgeCluster node = await ShardForgeCluster.OpenWithoutWaitAsync(after, EnvironmentOf(files), CancellationToken.None);
                await UntilAsync(() => files.IsPowerOff || IsMoved(node), Patience, $"the move ends, {when}");
                files.PowerOff();
                await node.Node.KillAsync();
            }
            catch (Exception) when (files.IsPowerOff)
            {
                // The power failed during the open.
            }

            files.PowerOn(unchecked(seed + failAt));

            // The operator may also change their mind after the crash.
            await using ShardForgeCluster again = await OpenAsync(files, failAt % 2 == 0 ? after : before);
            await again.CheckFilledAsync(when: when);
            if (count < failAt)
                break;

            // The old files are deleted last, and that is when the node counts the move as done.
            bool IsMoved(ShardForgeCluster node)
            {
                try
                {
                    return node.CountOn(s_a) == 1 && !files.DirectoryExists(Path.Combine(s_data, "shards", $"{node.Replica(1).Replica}"));
                }
                catch (Exception error) when (error is IOException or InvalidOperationException)
                {
                    return false;
                }
            }
        }
    }

    [Category("Slow")]
    [Test]
    public async Task The_only_copy_on_a_vanished_disk_waits_for_it_while_the_other_shards_serve()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await OpenAsync(files, s_spread);
        await node.FillAsync();
        int[] kept = [.. node.Node.Replicas.Where(static replica => replica.Options.Directory!.StartsWith(s_a, StringComparison.Ordinal))
            .Select(static replica => replica.Shard.Value)];
        await node.Admin.CompactAsync();

        files.Unmount(s_b);
        Assert.That((await node.UntilProblemAsync(HealthProblemKinds.DiskMissing)).Text, Does.Contain(s_b));
        await UntilAsync(() => node.Node.Replicas.Count == 2, Patience, "the disk's replicas are closed");
        await node.UntilProblemAsync(HealthProblemKinds.ReplicaStopped, problem => !problem.Shards.Intersect(kept).Any());
        foreach (int i in Enumerable.Range(0, DiskFaults.KeyCount).Where(i => kept.Contains(ShardOf($"k{i:D3}"))))
            await node.PutAsync($"k{i:D3}", $"v{i}");
        Assert.That(files.ListDirectories(s_b), Is.Empty, "no replica is created under the mount point");

        files.Mount(s_b);
        await node.UntilHealthyAsync();
        await node.CheckFilledAsync();

        int ShardOf(string key) => node.Node.ClusterState.ShardOf(PartitionRule.WholeKey.SlotOf(Bytes(key))).Shard.Value;
    }

    [Test]
    public async Task The_commands_for_a_stopped_node_find_its_other_directories()
    {
        using TempFolder root = new();
        (string data, string a, string b) = (Path.Combine(root, "data"), Path.Combine(root, "a"), Path.Combine(root, "b"));
        ShardForgeConfig config = s_plain with { DataDirectory = data, LogDirectory = data + "-log", ShardDirectories = [a, b] };
        string table;
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config))
        {
            await node.FillAsync();
            Assert.That((await node.Admin.VerifyAsync()).Replicas, Is.EqualTo(4));
            ShardReplica replica = node.Node.Replicas.First(each => each.Options.Directory!.StartsWith(b, StringComparison.Ordinal));
            table = Directory.GetFiles(replica.Options.Directory!, "*.sst", SearchOption.AllDirectories).Max()!;
        }

        Assert.That(await ToolRun.ReadAsync("get", "k007", "--data", data), Does.StartWith("v7"));
        await ToolRun.ReadAsync("sql", "select 1", "--data", data);
        await using (StoppedNode stopped = StoppedNode.Open(data))
        {
            StoppedNodeOverview overview = await stopped.InspectAsync();
            Assert.That(overview.LogDirectory, Is.EqualTo(config.LogDirectory), "the command has moved nothing");
            Assert.That(overview.ShardDirectories, Is.EqualTo(config.ShardDirectories));
            Assert.That((await stopped.VerifyAsync()).Damage, Is.Empty);
            await stopped.RepairAsync(Path.Combine(root, "copy"));
        }

        PhysicalFileSystem.Instance.Flip(table, 40);
        PhysicalFileSystem.Instance.Unmount(a);
        await using (StoppedNode stopped = StoppedNode.Open(data))
        {
            Assert.That((await stopped.VerifyAsync()).Damage.Select(static damage => damage.Path), Is.EquivalentTo([a, table]));
        }

        await using ShardForgeCluster copy = await ShardForgeCluster.OpenAsync(s_plain with { DataDirectory = Path.Combine(root, "copy") });
        await copy.CheckFilledAsync();
    }

    [TestCase(100, 0, 100, 1, 0)]
    [TestCase(100, 1, 200, 1, 1)]
    [TestCase(100, 1, 200, 4, 0)]
    [TestCase(5, 0, 100, 50, 1)]
    public void A_new_replica_goes_to_the_disk_with_the_most_room(long freeA, int replicasA, long freeB, int replicasB, int chosen)
    {
        DiskLoad[] loads = [new(NewDisk(), freeA, replicasA), new(NewDisk(), freeB, replicasB)];
        Assert.That(DiskChoice.Best(loads), Is.SameAs(loads[chosen]));
    }

    [TestCase(1_000, 4, 1_000, 0, true)]
    [TestCase(1_000, 3, 1_000, 2, false)]
    [TestCase(0, 1, 1_000, 9, true)]
    [TestCase(0, 1, 50, 0, false)]
    public void A_replica_moves_only_for_clearly_more_room(long freeFrom, int replicasFrom, long freeTo, int replicasTo, bool moves) =>
        Assert.That(
            DiskChoice.IsWorthMoving(100, new(NewDisk(), freeFrom, replicasFrom), new(NewDisk(), freeTo, replicasTo)), Is.EqualTo(moves));

    private static Disk NewDisk() => new(new InMemoryFileSystem(), Guid.NewGuid(), s_a, isListed: true);

    private static NodeEnvironment EnvironmentOf(FaultyFileSystem files) =>
        new() { FileSystem = files, LogSegmentBytes = 128 * 1024, DiskReserveBytes = 0 };

    private static async Task<ShardForgeCluster> OpenAsync(FaultyFileSystem files, ShardForgeConfig config) =>
        await ShardForgeCluster.OpenAsync(config, EnvironmentOf(files), CancellationToken.None);

    private static async Task FillAndCloseAsync(FaultyFileSystem files, ShardForgeConfig config)
    {
        await using ShardForgeCluster node = await OpenAsync(files, config);
        await node.FillAsync();
    }
}
