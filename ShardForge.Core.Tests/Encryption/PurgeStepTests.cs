using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Node.Purge;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Disks;
using static ShardForge.Tests.Cluster.HealthWaits;

namespace ShardForge.Tests.Encryption;

/// <summary>What a purge waits for, reports and remembers (R263, R264).</summary>
public sealed class PurgeStepTests
{
    private static readonly ShardForgeConfig s_config =
        NodeParts.Config with { HistoryWindow = TimeSpan.FromSeconds(1), Encryption = TestKey.Options("a") };

    [Test]
    public async Task A_purge_that_waits_for_the_history_window_says_so_and_is_cancelled_once()
    {
        await using ShardForgeCluster node = await NodeParts.OpenAsync(new(), s_config with { HistoryWindow = TimeSpan.FromHours(1) });
        await Assert.ThatAsync(() => node.Admin.StartPurgeAsync(0), Throws.InstanceOf<ArgumentOutOfRangeException>());
        Assert.That((await node.Admin.CancelPurgeAsync()).IsDone, Is.False);
        Assert.That((await node.Admin.GetPurgeAsync()).State, Is.EqualTo(PurgeState.None));

        await node.Admin.StartPurgeAsync();
        Assert.That((await node.Admin.GetPurgeAsync()).Obstacles, Has.Some.StartsWith("The history window keeps"));
        await UntilObstacleAsync(node, "Shard 1 still keeps its history.");
        Assert.That((await node.Admin.CancelPurgeAsync()).IsDone);
        Assert.That(await node.Admin.GetPurgeAsync() is { State: PurgeState.Cancelled, Obstacles: [], Nodes: [{ IsDone: false }] });
        Assert.That((await node.Admin.CancelPurgeAsync()).IsDone, Is.False);
    }

    [Category("Slow")]
    [Test]
    public async Task R263_A_purge_keeps_the_old_key_while_any_file_is_left_and_does_not_begin_again_after_a_restart()
    {
        FaultyFileSystem files = new();
        SealedFileSystem old;
        string left;
        await using (ShardForgeCluster node = await NodeParts.OpenAsync(files, s_config))
        {
            await node.FillAsync();
            old = new(files, node.Core().Keys!.Files.Keys);
            left = Path.Combine(node.Replica(1).Options.Directory!, "left");
            DurableFile.Write(old, left, [1]);
            files.CreateDirectory("/data/tmp");
            string[] temporary = [Path.GetFullPath("/data/tmp/sql-98.rows"), Path.GetFullPath("/data/tmp/sql-99.rows")];
            Array.ForEach(temporary, path => DurableFile.Write(files, path, [1]));
            await node.Admin.StartPurgeAsync();
            await UntilObstacleAsync(node, "still uses");
            files.Delete(temporary[0]);
            await UntilObstacleAsync(node, $"still uses {temporary[1]}");
            files.Delete(temporary[1]);
            await UntilObstacleAsync(node, $"{left} is not under the new key");
            Assert.That((await node.Admin.GetPurgeAsync()).Nodes is [{ IsDone: false, Replicas: 1, ReplicasDone: 1 }]);
        }

        await using ShardForgeCluster again = await NodeParts.OpenAsync(files, s_config);
        await UntilObstacleAsync(again, $"{left} is not under the new key");
        Assert.That(again.Core().Keys!.Files.Keys.Keys, Has.Count.EqualTo(2));
        files.Delete(left);
        NodePurgeStatus done = (await again.Admin.WaitForPurgeAsync().WaitAsync(Patience)).Nodes.Single();
        Assert.That((done.RewrittenBytes, again.Core().Keys!.Files.Keys.HasOlder), Is.EqualTo((0L, false)));
        await again.CheckFilledAsync();
    }

    [Test]
    public async Task R263_Another_generation_and_an_unknown_replica_are_strays_and_a_folder_of_the_user_is_none()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, s_config);
        await node.FillAsync();
        string own = node.Replica(1).Options.Directory!, shards = Path.GetDirectoryName(own)!;
        files.CreateDirectory(Path.Combine(shards, "mine"));
        foreach (string stray in new[] { Path.Combine(own, "99"), Path.Combine(shards, "r99") })
        {
            Assert.That(LeftoverPurge.FindStray(node.Core()), Is.Null);
            files.CreateDirectory(stray);
            Assert.That(LeftoverPurge.FindStray(node.Core()), Does.Contain($"{stray} is"));
            files.DeleteDirectory(stray);
        }
    }

    [Test]
    public async Task R263_The_search_for_old_keys_finds_a_file_that_gets_a_new_name_behind_it()
    {
        FaultyFileSystem stored = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(stored, s_config);
        SealedFileSystem files = node.Core().Keys!.Files;
        files.CreateDirectory("/data/mine");
        DurableFile.Write(files, "/data/mine/old", [1]);
        await node.Core().Keys!.AddKeyAsync(default);
        List<string> found = [];
        await Task.Run(() =>
        {
            foreach (string path in new KeySurvey(node.Core()).FindOlder(files, default))
            {
                if (found.Count == 0)
                    files.HardLink("/data/mine/old", "/data/mine/link");
                found.Add(Path.GetFileName(path));
            }
        });
        Assert.That(found, Does.Contain("link").And.No.Member("old"));
    }

    [Test]
    public async Task R263_All_directories_of_replicas_and_copies_are_flushed_before_their_parents()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, s_config);
        files.CreateDirectory("/data/tmp/copy-r99/7");
        files.CreateDirectory("/data/shards/r98/8");
        List<string> flushed = [];
        int thread = Environment.CurrentManagedThreadId;
        files.BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.FlushDirectory && Environment.CurrentManagedThreadId == thread)
                flushed.Add(Path.GetFileName(operation.Path));
        };
        new KeySurvey(node.Core()).FlushDirectories();
        files.BeforeOperation = null;
        foreach (string[] chain in (string[][])[["7", "copy-r99", "tmp", "data"], ["8", "r98", "shards", "data"], ["log", "data"]])
            Assert.That(flushed.Where(chain.Contains), Is.EqualTo(chain));
    }

    [Test]
    public void Progress_is_read_as_it_was_written_and_a_corrupt_file_counts_as_none()
    {
        InMemoryFileSystem files = new();
        files.CreateDirectory("/d");
        PurgeProgress written = new(new(5), ulong.MaxValue, [(new(3), 1), (new(3), 2), (new(9), 4)]);
        written.Write(files, "/d");
        PurgeProgress read = PurgeProgress.Read(files, "/d");
        Assert.That((read.StartedAt, read.KeyId), Is.EqualTo((written.StartedAt, written.KeyId)));
        Assert.That(read.Done, Is.EquivalentTo(written.Done));
        files.Flip("/d/purge-progress", -1);
        Assert.That(PurgeProgress.Read(files, "/d"), Is.SameAs(PurgeProgress.None));
    }

    private static Task UntilObstacleAsync(ShardForgeCluster node, string text) => EventuallyAsync(
        async () => (await node.Admin.GetPurgeAsync()).Obstacles.Any(each => each.Contains(text, StringComparison.Ordinal)),
        $"the purge names {text}");
}
