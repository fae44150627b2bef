using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Node.Disks;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>What a single node holds, remembers and leaves behind when its disks come, fail and go (R65).</summary>
public sealed class DiskLifeTests
{
    private static readonly string s_a = Path.GetFullPath("/a"), s_b = Path.GetFullPath("/b"), s_c = Path.GetFullPath("/c");
    private static readonly ShardForgeConfig s_two = NodeParts.Config with { ShardCount = 2, ShardDirectories = [s_a, s_b] };

    [Test]
    public async Task Two_disks_may_swap_their_paths_but_neither_may_appear_twice()
    {
        FaultyFileSystem files = await FillAsync(s_two);
        files.CreateDirectory(s_c);
        DiskIdentity.Read(files, s_a)!.Write(files, s_c);
        await Assert.ThatAsync(() => NodeParts.OpenAsync(files, s_two with { ShardDirectories = [s_a, s_b, s_c] }),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contains("the same disk"));

        files.DeleteDirectory(s_c);
        files.RenameDirectory(s_a, s_c);
        files.RenameDirectory(s_b, s_a);
        files.RenameDirectory(s_c, s_b);
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, s_two);
        await node.CheckFilledAsync();
    }

    [Test]
    public async Task A_move_of_the_log_that_fails_leaves_no_copy_and_no_lock_and_one_that_succeeds_leaves_no_old_log()
    {
        FaultyFileSystem files = await FillAsync(NodeParts.Config);
        ShardForgeConfig moved = NodeParts.Config with { LogDirectory = s_c };
        string log = Path.Combine(s_c, "log");
        files.FailWhen(operation => operation.Kind == FileOperationKind.FlushDirectory && operation.Path == log);
        await Assert.ThatAsync(() => NodeParts.OpenAsync(files, moved),
            Throws.InstanceOf<ConfigurationException>().With.Property("Setting").EqualTo("LogDirectory"));
        Assert.That(files.ListFiles(log), Is.Empty);

        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, moved);
        await node.CheckFilledAsync();
        Assert.That(files.DirectoryExists("/data/log"), Is.False);
    }

    [Category("Slow")]
    [Test]
    public async Task A_disk_that_fails_during_the_start_is_reported_and_emptied([Values] bool failsFlush)
    {
        FaultyFileSystem files = await FillAsync(s_two);
        string leftover = Path.Combine(s_b, "tmp", "copy-r99");
        files.CreateDirectory(leftover);
        files.FailWhen(operation => failsFlush ? operation.Kind == FileOperationKind.FlushDirectory && operation.Path == s_b
            : operation.Kind == FileOperationKind.Delete && operation.Path == leftover);
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, s_two);
        Assert.That((await node.UntilProblemAsync(HealthProblemKinds.DiskFailing)).Text, Does.Contain(s_b));
        await UntilAsync(() => node.CountOn(s_a) == 2, Patience, "the replica is moved");
        await node.CheckFilledAsync();
        Assert.That(node.Node.Disks.Describe().Select(static disk => $"{disk.State} {disk.Replicas}"),
            Is.EqualTo(["working 0", "working 2", "failing 0"]));
        Assert.That(node.Node.Repair.Mover.RebuiltCount, Is.Zero, "a move between disks is no rebuild");
    }

    [Category("Slow")]
    [Test]
    public async Task A_vanished_disk_is_let_go_and_recorded_and_gets_its_lock_and_reserve_back_when_it_can_be_written()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, s_two with { ShardCount = 1 }, reserveBytes: 64 * 1024);
        Disk disk = node.Node.Disks.All.Skip(1).Single(each => node.Node.Disks.CountOn(each) == 0);
        int probes = 0;
        Fail(static operation => Path.GetFileName(operation.Path) == DiskIdentity.FileName);
        await UntilAsync(IsRecordedAsFailed, Patience, "the loss is recorded");
        Assert.That(disk is { Held: null, Reserve: null });

        Fail(operation => Path.GetFileName(operation.Path) == "probe" && Interlocked.Increment(ref probes) > 0);
        await UntilAsync(() => Volatile.Read(ref probes) >= 2, Patience, "the disk is tried twice");
        Assert.That(disk.Missing, Is.Not.Null);
        files.BeforeOperation = null;
        await UntilAsync(() => !IsRecordedAsFailed(), Patience, "the return is recorded");
        Assert.That(disk is { TakesReplicas: true, Reserve: not null });
        Assert.That(files.TryLock(Path.Combine(disk.Path, "LOCK")), Is.Null);
        Assert.That(files.FileExists(Path.Combine(disk.Path, "probe")), Is.False);

        bool IsRecordedAsFailed() => DiskMap.Read(files, "/data", NodeIdentity.Read(files, "/data")).Others.Any(static it => it.HasFailed);

        void Fail(Func<FileOperation, bool> fits) => files.BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.Open && Path.GetDirectoryName(operation.Path) == disk.Path && fits(operation))
                throw new IOException("Input/output error");
        };
    }

    [Category("Slow")]
    [Test]
    public async Task A_move_that_fails_keeps_the_replica_and_no_copy_and_is_tried_again([Values] bool failsRename)
    {
        FaultyFileSystem files = await FillAsync(s_two with { ShardCount = 1, ShardDirectories = [s_a] });
        using TestLog log = new();
        files.BeforeOperation = operation =>
        {
            if (operation.Path.Contains("copy-", StringComparison.Ordinal)
                && (failsRename ? operation.NewPath?.Contains("shards", StringComparison.Ordinal) == true
                    : operation.Kind == FileOperationKind.Flush))
                throw new IOException("The copy fails.");
        };
        await using ShardForgeCluster node =
            await NodeParts.OpenAsync(files, s_two with { ShardCount = 1, ShardDirectories = [s_b], LoggerFactory = log });
        Assert.That((await node.UntilProblemAsync(HealthProblemKinds.DiskEmptying)).Text, Does.Contain(s_a));
        await UntilAsync(() => log.Has("The copy fails.") && files.ListDirectories(Path.Combine(s_b, "tmp")).Count == 0,
            Patience, "the copy is given up");
        await node.CheckFilledAsync();
        Assert.That(node.CountOn(s_b), Is.Zero);

        files.BeforeOperation = null;
        await UntilAsync(() => node.Node.Disks.All.Count == 2 && files.ListFiles(s_a).Count == 0, Patience, "the disk is given up");
        using IDisposable? held = files.TryLock(Path.Combine(s_a, "LOCK"));
        Assert.That(held, Is.Not.Null);
        await node.CheckFilledAsync();
    }

    [Test]
    public async Task A_scrub_goes_on_after_an_error_and_logs_corruption_of_the_log_once()
    {
        FaultyFileSystem files = new();
        using TestLog log = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config with { LoggerFactory = log });
        await node.FillAsync();
        await node.Admin.CompactAsync();
        await node.PutAsync("last", "makes all that was begun durable");
        string segment = files.ListFiles("/data/log").Where(LogSegmentStore.IsSegment).Min(StringComparer.Ordinal)!;
        files.Flip(segment, 4_096 + 20);
        files.Flip("/data/node", -1);
        files.BeforeOperation = static operation =>
        {
            if (operation.Path.EndsWith(".sst", StringComparison.Ordinal)
                && Thread.CurrentThread.Name?.Contains("scrub", StringComparison.Ordinal) == true)
                throw new TimeoutException("The disk does not answer.");
        };
        await node.ScrubAsync();
        await node.ScrubAsync();
        Assert.That(NodeIdentity.Read(files, "/data"), Is.Not.Null);
        Assert.That(log.With(Path.GetFileName(segment)).Where(static line => line.Contains("the node log", StringComparison.Ordinal)),
            Has.Exactly(1).Items);
        Assert.That((await node.Admin.GetTasksAsync()).Single(static task => task.Name == "background scrub").LastError,
            Is.EqualTo("The disk does not answer."));
    }

    private static async Task<FaultyFileSystem> FillAsync(ShardForgeConfig config)
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, config);
        await node.FillAsync();
        return files;
    }
}
