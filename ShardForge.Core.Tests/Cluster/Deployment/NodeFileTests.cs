using System.Collections.Concurrent;
using System.Net;
using ShardForge.Common;
using ShardForge.Network;
using ShardForge.Node;
using ShardForge.Node.Membership;
using ShardForge.Testing;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>The files by which a node knows itself and its peers, and the cleanup of its directories.</summary>
public sealed class NodeFileTests
{
    private static readonly ShardForgeConfig s_config = new() { DataDirectory = "/data", ShardCount = 1 };
    private static readonly ShardForgeConfig s_listening =
        s_config with { ListenEndPoint = new(IPAddress.Loopback, 0), ClusterSecret = TestPorts.Secret };
    private FaultyFileSystem _files = null!;

    private NodeEnvironment Environment => new() { FileSystem = _files, LogSegmentBytes = 1024 * 1024, DiskReserveBytes = 4096 };

    [SetUp]
    public void Begin() => _files = new();

    [Test]
    public void R38_A_stored_refusal_outlasts_a_power_cut([Range(0, 7)] int seed)
    {
        _files.CreateDirectory("/data");
        _files.FlushDirectory("/");
        RunFile file = new(_files, "/data/peer-runs");
        DirectoryRun[] runs = [new(Guid.NewGuid(), 1, 2, 3), new(Guid.NewGuid(), 4, 5, 6)];
        Assert.That(file.TryWrite(runs, "An old copy."), Is.True);
        _files.PowerCut(seed);
        Assert.That(file.Read().Runs, Is.EqualTo(runs));
        Assert.That(file.Read().Text, Is.EqualTo("An old copy."));
    }

    [Test]
    public void R38_A_file_of_runs_can_shrink_and_counts_as_empty_if_it_is_torn_or_unreadable()
    {
        _files.CreateDirectory("/data");
        RunFile file = new(_files, "/data/peer-runs");
        DirectoryRun run = new(Guid.NewGuid(), 1, 2, 3);
        file.TryWrite([run, run, run]);
        file.TryWrite([run]);
        Assert.That((file.Read().Runs.Single(), file.Read().Text), Is.EqualTo((run, (string?)null)));
        _files.FailWhen(static _ => true);
        Assert.That(file.Read().Runs, Is.Empty);
        _files.FailWhen(static _ => true);
        Assert.That(file.TryWrite([]), Is.False);
        _files.FailNothing();
        Corrupt("/data/peer-runs");
        Assert.That((file.Read().Runs.Length, file.Read().Text), Is.EqualTo((0, (string?)null)));
    }

    [Test]
    public async Task R38_A_node_records_where_each_of_its_own_runs_has_ended()
    {
        _files.CreateDirectory("/data");
        RunFile file = new(_files, "/data/own-runs");
        await (await OpenAsync()).DisposeAsync();
        file.TryWrite([new(Guid.NewGuid(), 1, 2, 3), .. file.Read().Runs]);
        for (int i = 0; i < 2; i++)
        {
            await using ShardForgeCluster node = await OpenAsync();
            await node.PutAsync("k", "v");
        }

        DirectoryRun[] runs = file.Read().Runs;
        Assert.That(runs.Select(static run => run.OpenCounter), Is.EqualTo(new[] { 1, 2, 3 }));
        Assert.That(runs[0].LogEnd, Is.Positive.And.LessThan(runs[1].LogEnd));
        Assert.That(runs[2].LogEnd, Is.Zero);
    }

    [Test]
    public async Task A_directory_with_corrupt_state_files_is_still_a_member_and_an_unreadable_one_is_not_taken_for_empty()
    {
        Guid? cluster;
        await using (ShardForgeCluster node = await OpenAsync())
            cluster = node.GetStatus().ClusterId;
        Corrupt("/data/topology");
        Assert.That(StoredNode.Read(s_config, Environment)!.State!.ClusterId, Is.EqualTo(cluster));
        Corrupt("/data/formation");
        Assert.That(StoredNode.Read(s_config, Environment), Has.Property("IsMember").True.And.Property("ClusterId").EqualTo(cluster));
        _files.FailWhen(static operation => operation.Path == "/data/node");
        Assert.That(() => StoredNode.Read(s_config, Environment), Throws.TypeOf<ConfigurationException>());
        _files.FailWhen(static operation => operation.Path == "/data/node");
        await Assert.ThatAsync(() => OpenAsync(), Throws.TypeOf<ConfigurationException>().With.Message.Contains("cannot be read"));
    }

    [Test]
    public async Task R139_The_removal_mark_of_an_earlier_node_is_deleted_and_erases_nothing()
    {
        await using (ShardForgeCluster node = await OpenAsync())
        {
            await node.PutAsync("k", "v");
            RemovedDirectory.Mark(node.Node.Location, Guid.NewGuid());
        }

        RemovedDirectory.Empty(s_listening, Environment);
        Assert.That(_files.FileExists("/data/node.removed"), Is.False);
        await using ShardForgeCluster again = await OpenAsync();
        Assert.That(await again.GetStringAsync("k"), Is.EqualTo("v"));
    }

    [Test]
    public async Task R139_A_marked_directory_is_not_erased_while_it_is_in_use_or_by_a_node_without_a_listener()
    {
        await using (ShardForgeCluster node = await OpenAsync())
        {
            await node.PutAsync("k", "v");
            RemovedDirectory.Mark(node.Node.Location, node.Node.ClusterState.Nodes[0].InstanceId);
            Assert.That(() => RemovedDirectory.Empty(s_listening, Environment), Throws.TypeOf<ConfigurationException>());
        }

        await using ShardForgeCluster again = await OpenAsync();
        Assert.That(await again.GetStringAsync("k"), Is.EqualTo("v"));
    }

    [Test]
    public async Task R139_A_disk_that_another_node_uses_by_now_is_not_erased()
    {
        ShardForgeConfig old = s_config with { LogDirectory = "/log" }, next = old with { DataDirectory = "/next" };
        await using (ShardForgeCluster node = await OpenAsync(old))
            RemovedDirectory.Mark(node.Node.Location, node.Node.ClusterState.Nodes[0].InstanceId);
        _files.DeleteDirectory("/log");
        await using (ShardForgeCluster node = await OpenAsync(next))
            await node.PutAsync("k", "v");

        RemovedDirectory.Empty(s_listening, Environment);
        Assert.That(StoredNode.Read(old, Environment), Is.Null);
        await using ShardForgeCluster again = await OpenAsync(next);
        Assert.That(await again.GetStringAsync("k"), Is.EqualTo("v"));
    }

    [Test]
    public async Task Leftovers_of_a_replica_are_deleted_durably_from_every_disk_before_it_is_created()
    {
        await using ShardForgeCluster node = await OpenAsync(s_config with { ShardDirectories = ["/one", "/two"] });
        string[] folders = ["/one/shards", "/two/shards"];
        Array.ForEach(folders, folder => _files.CreateDirectory($"{folder}/r900/1"));
        ConcurrentQueue<string> flushed = new();
        _files.BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.FlushDirectory)
                flushed.Enqueue(operation.Path);
        };
        node.Node.Folders.Clear(new(900));
        Assert.That(flushed, Is.SupersetOf(folders));
        Assert.That(folders.Select(folder => _files.DirectoryExists($"{folder}/r900")), Is.All.False);
    }

    [Test]
    public async Task A_start_deletes_all_orphaned_replicas_that_it_can_and_retries_the_others_next_time()
    {
        await (await OpenAsync()).DisposeAsync();
        string[] orphans = ["/data/shards/r900", "/data/shards/r901", "/data/shards/r902"];
        Array.ForEach(orphans, _files.CreateDirectory);
        _files.FailWhen(operation => operation.Kind == FileOperationKind.Delete && operation.Path == orphans[1]);
        await (await OpenAsync()).DisposeAsync();
        Assert.That(orphans.Where(_files.DirectoryExists), Is.EqualTo(orphans[1..2]));
        _files.FailNothing();
        await (await OpenAsync()).DisposeAsync();
        Assert.That(orphans.Where(_files.DirectoryExists), Is.Empty);
    }

    private Task<ShardForgeCluster> OpenAsync(ShardForgeConfig? config = null) =>
        ShardForgeCluster.OpenAsync(config ?? s_config, Environment, CancellationToken.None);

    private void Corrupt(string path)
    {
        using IFile file = _files.Open(path, FileOpenMode.CreateOrTruncate);
        file.Write("corruption"u8, offset: 20);
    }
}
