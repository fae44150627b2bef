using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Node.Purge;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Disks;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Encryption;

/// <summary>A purge reaches all disks, shards and deletions, also if they change while it runs (R263, R264).</summary>
[Category("Slow")]
public sealed class PurgeScopeTests
{
    private const string Gone = "zqxgone", Spill = "/data/tmp/sql-99.rows";

    private static readonly ShardForgeConfig s_config =
        NodeParts.Config with { HistoryWindow = TimeSpan.FromSeconds(1), StorageEngine = StoredBytes.Engine };

    [Test]
    public async Task R263_A_purge_reaches_every_disk_and_the_children_of_a_split_that_happens_meanwhile()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node =
            await NodeParts.OpenAsync(files, s_config with { ShardCount = 2, ShardDirectories = ["/a", "/b"], LogDirectory = "/log" });
        await node.FillAsync();
        for (int i = 0; i < 20; i++)
            await node.PutAsync($"secret {i}", Gone);
        await node.Admin.CompactAsync();
        await using (ShardForgeTransaction reader = await node.BeginTransactionAsync())
        {
            await reader.GetAsync(Bytes("secret 0"));
            for (int i = 0; i < 20; i++)
                await node.DeleteAsync($"secret {i}");
            await node.Admin.StartPurgeAsync();
            await UntilObstacleAsync(node, "still keeps its history");
            await Task.WhenAll(node.SplitShardAsync(1), node.SplitShardAsync(2));
        }

        Assert.That((await node.Admin.WaitForPurgeAsync().WaitAsync(Patience)).Nodes is [{ Replicas: 4, ReplicasDone: 4 }]);
        Assert.That(Find(files, "/"), Is.Empty);
        await node.CheckFilledAsync();
    }

    [Test]
    public async Task R264_A_purge_that_replaces_a_running_one_rewrites_the_replicas_that_were_done()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, s_config);
        await node.PutAsync("secret", Gone);
        await StartAndHoldAsync(node, files);
        await node.DeleteAsync("secret");
        Assert.That(Find(files, "/data/shards"), Is.Not.Empty);

        await node.Admin.StartPurgeAsync();
        files.Delete(Spill);
        await node.Admin.WaitForPurgeAsync().WaitAsync(Patience);
        Assert.That(Find(files, "/"), Is.Empty);
    }

    [Test]
    public async Task R263_A_node_that_gets_its_first_key_during_a_purge_rewrites_all_its_disks_before_it_refuses_plain_files()
    {
        FaultyFileSystem files = new();
        ShardForgeConfig config = s_config with { ShardCount = 2, ShardDirectories = ["/a", "/b"], LogDirectory = "/log" };
        await using (ShardForgeCluster plain = await NodeParts.OpenAsync(files, config))
        {
            await plain.FillAsync(Gone);
            await StartAndHoldAsync(plain, files);
        }

        config = config with { Encryption = TestKey.Options("a") };
        await using (ShardForgeCluster node = await NodeParts.OpenAsync(files, config))
        {
            PurgeStatus done = await node.Admin.WaitForPurgeAsync().WaitAsync(Patience);
            Assert.That(done.Nodes[0].BytesByKey.Keys.Single(), Is.Not.EqualTo("plain"));
            Assert.That(Find(files, "/"), Is.Empty);
        }

        await using ShardForgeCluster again = await NodeParts.OpenAsync(files, config);
        await again.CheckFilledAsync(Gone);
    }

    [Test]
    public async Task R263_A_purge_keeps_the_old_key_while_a_disk_is_missing_or_has_a_file_under_it()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(
            files, s_config with { ShardDirectories = ["/a", "/b"], Encryption = TestKey.Options("a") });
        await node.FillAsync();
        string left = Path.Combine(node.Replica(1).Options.Directory!, "left"), empty = node.CountOn("/a") == 0 ? "/a" : "/b";
        DurableFile.Write(node.Core().Keys!.Files, left, [1]);
        files.Unmount(empty);
        await node.UntilProblemAsync(HealthProblemKinds.DiskMissing);

        await node.Admin.StartPurgeAsync();
        await UntilObstacleAsync(node, $"{empty} is missing");
        files.Mount(empty);
        await UntilObstacleAsync(node, $"{left} is not under the new key");
        Assert.That(node.Core().Keys!.Files.Keys.HasOlder);
    }

    [Test]
    public async Task R18_A_commit_record_is_in_the_way_whichever_of_its_keys_is_deleted_and_only_then()
    {
        await using ShardForgeCluster node = (await NodeParts.OpenAsync(new(), NodeParts.Config with { ShardCount = 3 })).WithLocks();
        WriteBatch batch = new();
        for (int i = 0; i < 8; i++)
            batch.Put($"key {i}", "x");
        await node.WriteAsync(batch);
        await ScanAsync(node, KeyRange.All);
        await UntilAsync(() => node.Node.Replicas.All(static each => each.LocksSeenBefore(long.MaxValue).Count == 0), Patience, "no lock");
        Timestamp before = await node.Node.Timestamps.NextAsync(default);

        for (int i = 0; i < 8; i++)
        {
            Assert.That(await AnyAsync(), Is.False);
            await node.DeleteAsync($"key {i}");
            Assert.That(await AnyAsync(), $"key {i}");
            await node.PutAsync($"key {i}", "y");
        }

        async Task<bool> AnyAsync() => (await Task.WhenAll(node.Node.Replicas.Select(
            replica => DeletedKeyRecords.AnyAsync(replica, node.Node.Client, before, default)))).Contains(true);
    }

    /// <summary>Starts a purge that finishes all replicas, and then waits for a temporary file.</summary>
    private static async Task StartAndHoldAsync(ShardForgeCluster node, FaultyFileSystem files)
    {
        files.CreateDirectory("/data/tmp");
        DurableFile.Write(files, Spill, [1]);
        await node.Admin.StartPurgeAsync();
        await UntilObstacleAsync(node, "still uses");
    }

    private static List<string> Find(IFileSystem files, string directory)
    {
        List<string> found = [];
        foreach (string path in files.ListFiles(directory))
        {
            try
            {
                using IFile file = files.Open(path, FileOpenMode.Read);
                byte[] bytes = new byte[file.Length];
                if (bytes.AsSpan(0, file.Read(bytes, 0)).IndexOf(Bytes(Gone)) >= 0)
                    found.Add(path);
            }
            catch (FileNotFoundException)
            {
                // The running node has deleted it.
            }
        }

        return [.. found, .. files.ListDirectories(directory).SelectMany(inner => Find(files, inner))];
    }

    private static Task UntilObstacleAsync(ShardForgeCluster node, string text) => EventuallyAsync(
        async () => (await node.Admin.GetPurgeAsync()).Obstacles.Any(each => each.Contains(text, StringComparison.Ordinal)),
        $"the purge names {text}");
}
