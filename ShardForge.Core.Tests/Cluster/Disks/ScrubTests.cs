using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Storage;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>What scrubbing finds, and what a node without peers does about it.</summary>
public sealed class ScrubTests
{
    private static readonly ShardForgeConfig s_config =
        new() { Durable = false, DataDirectory = "/data", ShardCount = 1, OperationTimeout = Patience, ScrubBytesPerSecond = null };

    [Test]
    public async Task A_pass_shows_its_progress()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(s_config with { DataDirectory = folder });
        await db.PutAsync("k", "v");
        await db.ScrubAsync();

        Assert.That((await db.Admin.GetTasksAsync()).Where(static task => task.Name == "background scrub")
            .Select(static task => $"{task.Done} of {task.Total} {task.Unit}"), Is.EqualTo(["1 of 1 replicas"]));
    }

    [TestCase("lsm", "*.sst", 40)]
    [TestCase("lsm", "*.sst", -20)]
    [TestCase("lsm", "*.sst", -300)]
    [TestCase("lsm", "MANIFEST-*", 40)]
    [TestCase("lsm", "CURRENT", 10)]
    [TestCase("lsm", "ENGINE", 17)]
    [TestCase("inmemory", "image", 5_000)]
    [TestCase("sqlite", "data.db", -100)]
    public async Task An_open_engine_finds_a_flipped_byte(string name, string pattern, long offset)
    {
        using TempFolder folder = new();
        IStorageEngineFactory factory = StorageEngines.Parse(name);
        StorageEngineContext context = new() { Directory = folder, WriteAheadLog = false };
        await using (IStorageEngine written = await factory.OpenAsync(context))
        {
            StorageBatch batch = new();
            for (int i = 0; i < 2_000; i++)
                batch.Put(Bytes($"key {i:D5}"), Bytes($"{i}".PadRight(300, (char)('a' + (i % 26)))));
            await written.WriteAsync(batch, StorageDurability.Buffered);
            await written.FlushAsync();
            long bytes = 0;
            written.Scrub(read => bytes += read);
            Assert.That(bytes, Is.GreaterThan(10_000));
        }

        await using IStorageEngine engine = await factory.OpenAsync(context);
        PhysicalFileSystem.Instance.Flip(Directory.GetFiles(folder, pattern).Single(), offset);
        Assert.Throws<CorruptionException>(() => engine.Scrub(static _ => { }));
    }

    [Test]
    public async Task A_verification_reports_damage_although_the_disk_cannot_delete_its_copy()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await OpenAsync(files, s_config);
        await node.FillAsync();
        string table = await files.CorruptAsync(node.Replica(1));
        files.BeforeOperation = static operation =>
        {
            if (operation.Kind == FileOperationKind.Delete && operation.Path.Contains("verify-", StringComparison.Ordinal))
                throw new IOException("The disk fails.");
        };

        Assert.That((await node.Admin.VerifyAsync()).Damage.Select(static damage => damage.Path), Does.Contain(table));
    }

    [Test]
    public async Task The_only_copy_is_reported_and_kept()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await OpenAsync(files, s_config);
        await node.FillAsync();
        await node.ScrubAsync();
        Assert.That(node.GetStatus().Problems, Is.Empty);
        Assert.That((await node.Admin.GetStatusAsync()).Nodes[0].Statistics!.ScrubbedAt, Is.Not.Null);

        string table = await files.CorruptAsync(node.Replica(1));
        await node.ScrubAsync();
        HealthProblem problem = node.FindProblem(HealthProblemKinds.ReplicaCorrupt)!;
        Assert.That(problem.Text, Does.Contain(table));
        Assert.That(problem.Remedy, Does.Contain("only copy"));
        Assert.That(node.Node.Telemetry.Read()!.ReplicasCorrupt, Is.EqualTo(1));

        files.Flip(table, 40);
        await node.ScrubAsync();
        Assert.That(node.GetStatus().Problems, Is.Empty);
        await node.CheckFilledAsync();
    }

    [Test]
    public async Task A_short_pass_does_not_exceed_the_rate()
    {
        const int BytesPerSecond = 200_000;
        await using ShardForgeCluster node = await OpenAsync(new FaultyFileSystem(), s_config);
        long begun = Stopwatch.GetTimestamp();
        await node.Node.Repair.Scrubber.RunPassAsync(BytesPerSecond, CancellationToken.None);

        // A replica counts for 64 KiB, and a pause of less than 20 ms is left out. A slow machine only makes the pass longer.
        Assert.That(Stopwatch.GetElapsedTime(begun).TotalSeconds, Is.GreaterThan((65_536.0 / BytesPerSecond) - 0.05));
    }

    [Test]
    public async Task Only_a_lasting_read_error_counts_as_corruption()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await OpenAsync(files, s_config);
        await node.FillAsync();
        await node.Admin.CompactAsync();
        int failures = 1;
        foreach ((Func<Exception?> fault, bool isCorrupt) in new (Func<Exception?>, bool)[]
        {
            (static () => new TimeoutException("The store does not answer."), false),
            (static () => new ShardForgeException("The store is down.", isTransient: true), false),
            (() => Interlocked.Decrement(ref failures) >= 0 ? new IOException("Input/output error") : null, false),
            (static () => new IOException("Input/output error"), true),
        })
        {
            files.BeforeOperation = operation =>
            {
                if (operation.Kind == FileOperationKind.Read
                    && Thread.CurrentThread.Name?.Contains("scrub", StringComparison.Ordinal) == true
                    && operation.Path.EndsWith(".sst", StringComparison.Ordinal) && fault() is { } error)
                    throw error;
            };
            await node.ScrubAsync();
            Assert.That(node.FindProblem(HealthProblemKinds.ReplicaCorrupt) is not null, Is.EqualTo(isCorrupt));
        }
    }

    [Category("Slow")]
    [Test]
    public async Task The_small_files_of_a_node_are_written_again()
    {
        FaultyFileSystem files = new();
        using TestLog log = new();
        ShardForgeConfig config = s_config with { ShardDirectories = ["/a"], LoggerFactory = log };
        await using (ShardForgeCluster node = await OpenAsync(files, config))
        {
            await node.FillAsync();
            await node.Node.Metadata.Replica!.FlushAsync();
            string image = Path.Combine(node.Node.Metadata.Replica.GetGenerationDirectory(1), "meta");
            string[] paths = [.. new[] { "/data/node", "/data/formation", "/data/disks", "/a/disk", image }.Select(Path.GetFullPath)];
            foreach (string path in paths)
                files.Flip(path, -1);
            await node.ScrubAsync();
            await UntilAsync(() => paths.All(path => log.Has($"{path} is corrupt")), Patience, "each file is reported");
            await UntilAsync(IsMapIntact, Patience, "the disk map is written again");
        }

        await using ShardForgeCluster again = await OpenAsync(files, config);
        await again.CheckFilledAsync();

        bool IsMapIntact()
        {
            try
            {
                return ShardForge.Metadata.Formats.DiskMap.Read(
                    files, "/data", ShardForge.Consensus.NodeLog.NodeIdentity.Read(files, "/data")).Others.Count == 1;
            }
            catch (CorruptionException)
            {
                return false;
            }
        }
    }

    [Test]
    public async Task Corruption_in_any_segment_of_the_log_is_reported()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await OpenAsync(files, s_config);
        for (int i = 0; i < 12; i++)
            await node.PutAsync(Bytes($"k{i}"), new byte[20_000]);
        await node.ScrubAsync();
        Assert.That(node.GetStatus().Problems, Is.Empty);

        string[] segments = [.. files.ListFiles("/data/log").Where(IsBegun).Order(StringComparer.Ordinal)];
        Assert.That(segments, Has.Length.GreaterThan(1));
        await node.PutAsync("last", "makes all that was begun durable");
        foreach (string segment in segments)
        {
            files.Flip(segment, 4_096 + 20);
            await node.ScrubAsync();
            Assert.That(node.FindProblem(HealthProblemKinds.LogCorrupt)?.Text, Does.Contain(segment));
            files.Flip(segment, 4_096 + 20);
        }

        await node.ScrubAsync();
        Assert.That(node.GetStatus().Problems, Is.Empty);

        bool IsBegun(string path)
        {
            if (!path.EndsWith(".seg", StringComparison.Ordinal))
                return false;
            using IFile file = files.Open(path, FileOpenMode.Read);
            byte[] first = new byte[1];
            return file.Read(first, 4_096) == 1 && first[0] != 0;
        }
    }

    private static Task<ShardForgeCluster> OpenAsync(FaultyFileSystem files, ShardForgeConfig config) => ShardForgeCluster.OpenAsync(
        config, new NodeEnvironment { FileSystem = files, LogSegmentBytes = 256 * 1024, DiskReserveBytes = 0 }, CancellationToken.None);
}
