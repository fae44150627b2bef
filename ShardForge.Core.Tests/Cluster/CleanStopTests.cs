using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests how much of the log a node has to read after a clean shutdown.</summary>
public sealed class CleanStopTests
{
    [Category("Slow")]
    [Test]
    public async Task After_a_clean_shutdown_the_next_start_reads_little_of_the_log([Values] bool afterKill)
    {
        const int SegmentBytes = 1024 * 1024, Values = 300, ValueBytes = 64 * 1024;
        FaultyFileSystem files = new();
        ShardForgeConfig config = new() { DataDirectory = "/data", ShardCount = 2 };
        NodeEnvironment environment = new() { FileSystem = files, LogSegmentBytes = SegmentBytes, DiskReserveBytes = 0, Seed = 1 };
        ShardForgeCluster node = await ShardForgeCluster.OpenWithoutWaitAsync(config, environment, CancellationToken.None);
        await node.WaitUntilReadyAsync();
        for (int i = 0; i < Values; i++)
            await node.PutAsync(Bytes($"k{i}"), new byte[ValueBytes]);
        Assert.That(LogBytes(files), Is.GreaterThan(Values * ValueBytes), "the engines have flushed nothing yet");
        if (afterKill)
        {
            files.PowerOff();
            await node.Node.KillAsync();
            files.EndProcess();
            node = await ShardForgeCluster.OpenWithoutWaitAsync(config, environment, CancellationToken.None);
            await node.WaitUntilReadyAsync();
        }

        await node.DisposeAsync();
        Assert.That(LogBytes(files), Is.LessThanOrEqualTo(2 * SegmentBytes), "one with what is needed, and one that is ready");
        node = await ShardForgeCluster.OpenWithoutWaitAsync(config, environment, CancellationToken.None);
        for (int i = 0; i < Values; i++)
            Assert.That((await node.GetAsync(Bytes($"k{i}")))?.Length, Is.EqualTo(ValueBytes), $"k{i}");
        await node.DisposeAsync();
    }

    private static long LogBytes(IFileSystem files)
    {
        long bytes = 0;
        foreach (string path in files.ListFiles("/data/log").Where(static path => path.EndsWith(".seg", StringComparison.Ordinal)))
        {
            using IFile file = files.Open(path, FileOpenMode.Read);
            bytes += file.Length;
        }

        return bytes;
    }
}
