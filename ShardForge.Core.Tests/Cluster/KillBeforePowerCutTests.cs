using ShardForge.Node;
using ShardForge.Testing;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests that a node does not rely on what a killed process has left in its directories without an fsync.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class KillBeforePowerCutTests
{
    // The first replica is the metadata group's.
    [TestCase("/")]
    [TestCase("/data/shards/r1")]
    [TestCase("/data/shards/r2")]
    public async Task A_directory_whose_creation_was_interrupted_survives_a_later_power_cut(string parent)
    {
        ShardForgeConfig config = new() { DataDirectory = "/data", ShardCount = 1 };
        for (int seed = 1; seed <= 4; seed++)
        {
            FaultyFileSystem files = new();
            NodeEnvironment environment = new() { FileSystem = files, LogSegmentBytes = 256 * 1024, DiskReserveBytes = 0 };
            bool wasKilled = false;
            files.BeforeOperation = operation =>
            {
                if (operation.Kind != FileOperationKind.FlushDirectory || operation.Path != Path.GetFullPath(parent))
                    return;
                wasKilled = true;
                files.PowerOff();
                throw new IOException("The process is killed.");
            };
            await WriteAndStopAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            Assert.That(wasKilled);
            files.BeforeOperation = null;
            files.EndProcess();

            await WriteAndStopAsync();
            files.PowerCut(seed);

            await using ShardForgeCluster again = await ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None);
            Assert.That(await again.GetStringAsync("key"), Is.EqualTo("value"), $"seed {seed}");

            async Task WriteAndStopAsync()
            {
                await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None);
                await node.PutAsync("key", "value");
            }
        }
    }
}
