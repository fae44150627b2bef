using ShardForge.Node;
using ShardForge.Node.Membership;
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

    [Test]
    public async Task A_node_that_is_given_more_disks_makes_the_names_of_a_killed_start_durable_before_it_goes_on()
    {
        ShardForgeConfig before = new() { DataDirectory = "/data", ShardCount = 1 };
        ShardForgeConfig config = before with { LogDirectory = "/log", ShardDirectories = ["/shards"] };
        string[] disks = [Path.GetFullPath("/data"), Path.GetFullPath("/log"), Path.GetFullPath("/shards")];
        int kills = 0;
        for (; ; kills++)
        {
            FaultyFileSystem files = new();
            NodeEnvironment environment = new() { FileSystem = files, LogSegmentBytes = 256 * 1024, DiskReserveBytes = 0 };
            await OpenAndStopAsync(before);
            (int left, string? unsynced) = (kills, null);
            files.FailWhen(next => next.Kind == FileOperationKind.FlushDirectory && disks.Contains(next.Path) && left-- == 0
                && (unsynced = next.Path) is not null, FileFault.PowerOff);
            await StartAndStopAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (unsynced is null)
                break;
            files.EndProcess();

            FileOperation? first = null;
            files.BeforeOperation = next => first ??= next.Kind == FileOperationKind.Rename
                || (next.Kind, next.Path) == (FileOperationKind.FlushDirectory, unsynced) ? next : null;
            await OpenAndStopAsync(config);
            Assert.That(first?.Kind, Is.EqualTo(FileOperationKind.FlushDirectory), $"{first}, after a kill before an fsync of {unsynced}");

            // A node that has lost its disk by then would never be ready.
            async Task StartAndStopAsync() =>
                await (await ShardForgeCluster.OpenWithoutWaitAsync(config, environment, CancellationToken.None)).DisposeAsync();

            async Task OpenAndStopAsync(ShardForgeConfig given) =>
                await (await ShardForgeCluster.OpenAsync(given, environment, CancellationToken.None)).DisposeAsync();
        }

        Assert.That(kills, Is.GreaterThan(4));
    }

    [Test]
    public async Task A_removed_directory_is_emptied_although_the_process_that_marked_it_was_killed_and_then_the_power_fails()
    {
        ShardForgeConfig config = new() { DataDirectory = "/data", LogDirectory = "/log", ShardDirectories = ["/shards"], ShardCount = 1 };
        ShardForgeConfig listed = config with { StorageNodes = "localhost:7400", ClusterSecret = TestPorts.Secret };
        for (int seed = 1; seed <= 4; seed++)
        {
            FaultyFileSystem files = new();
            NodeEnvironment environment = new() { FileSystem = files, LogSegmentBytes = 256 * 1024, DiskReserveBytes = 0 };
            ShardForgeCluster old = await ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None);
            (DataLocation location, Guid instance) = (old.Node.Location, old.Node.ClusterState.Nodes[0].InstanceId);
            await old.DisposeAsync();
            files.FailWhen(static next => next.Kind == FileOperationKind.FlushDirectory, FileFault.PowerOff);
            Assert.Catch(() => RemovedDirectory.Mark(location, instance));
            files.EndProcess();

            // The other disks are wiped by then.
            files.FailWhen(
                static next => next.Kind == FileOperationKind.Delete && Path.GetFileName(next.Path) == "node", FileFault.PowerOff);
            Assert.Throws<ConfigurationException>(() => RemovedDirectory.Empty(listed, environment));
            files.PowerCut(seed);

            RemovedDirectory.Empty(listed, environment);
            await using ShardForgeCluster fresh = await ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None);
            Assert.That(fresh.Node.ClusterState.Nodes[0].InstanceId, Is.Not.EqualTo(instance), $"seed {seed}");
        }
    }
}
