using ShardForge.Node;
using ShardForge.Node.Membership;
using ShardForge.Testing;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>Emptying the directories of a removed node survives a crash.</summary>
public sealed class RemovedDirectoryTests
{
    [Category("Slow")]
    [Test]
    public async Task R139_After_a_power_cut_at_any_step_the_next_open_finishes_the_work()
    {
        ShardForgeConfig config = new() { DataDirectory = "/data", LogDirectory = "/log", ShardDirectories = ["/shards"], ShardCount = 1 };
        ShardForgeConfig listed = config with { StorageNodes = "localhost:7400", ClusterSecret = TestPorts.Secret };
        int step = 0;
        for (bool hasFailed = true; hasFailed; step++)
        {
            FaultyFileSystem files = new();
            NodeEnvironment environment = new() { FileSystem = files, LogSegmentBytes = 1024 * 1024, DiskReserveBytes = 4096 };
            await using (ShardForgeCluster old = await ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None))
            {
                await old.PutAsync("k", "obsolete");
                RemovedDirectory.Mark(old.Node.Location, old.Node.ClusterState.Nodes[0].InstanceId);
            }

            int left = step;
            files.FailWhen(_ => left-- <= 0);
            try
            {
                RemovedDirectory.Empty(listed, environment);
                hasFailed = false;
            }
            catch (ConfigurationException)
            {
                // This is where the power fails.
            }

            files.FailNothing();
            files.PowerCut(seed: step);
            RemovedDirectory.Empty(listed, environment);
            await using ShardForgeCluster fresh = await ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None);
            Assert.That(await fresh.GetStringAsync("k"), Is.Null, $"step {step}");
        }

        Assert.That(step, Is.GreaterThan(10));
    }
}
