using NUnit.Framework;
using ShardForge.Node;
using ShardForge.Storage;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>A transient fault fails only the calls in progress. The node then recovers by itself, with every acknowledged key.</summary>
/// <remarks>
/// <c>SHARDFORGE_LONG=1 dotnet test --filter FullyQualifiedName~TransientFaultRecoveryTests</c> fails each file operation in turn. By
/// default a new random sample is used in each run.
/// </remarks>
public sealed class TransientFaultRecoveryTests
{
    private const int KeyCount = 40, ValueBytes = 12 * 1024;

    public enum Fault
    {
        NoMemory,
        NoDescriptors,
        Device,
    }

    [Category("Slow")]
    [Test]
    public async Task After_any_one_failed_file_operation_the_node_serves_again([Values] Fault fault)
    {
        int step = Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1" ? 1 : 37;
        for (long n = 1 + Random.Shared.Next(step); ; n += step)
        {
            if (!await RunAsync(n, fault))
            {
                Assert.That(n, Is.GreaterThan(step), "some operation failed");
                break;
            }
        }
    }

    /// <summary>Fails the given file operation. Returns false if the run has fewer operations.</summary>
    private static async Task<bool> RunAsync(long failAt, Fault fault)
    {
        FaultyFileSystem files = new();
        using TestLog log = new();
        ShardForgeConfig config = new()
        {
            LoggerFactory = log,
            DataDirectory = "/data",
            ShardCount = 1,
            StorageEngine = StorageEngines.Lsm(
            new LsmOptions { MemtableBytes = 64 * 1024 })
        };
        NodeEnvironment environment = new() { FileSystem = files, LogSegmentBytes = 256 * 1024, DiskReserveBytes = 1024 * 1024, Seed = 1 };
        Dictionary<string, int> acknowledged = [];
        long count = 0;
        string failed = "nothing";
        try
        {
            await LiveAsync();
        }
        catch
        {
            log.Print();
            TestContext.Out.WriteLine($"{fault} at {failed}, the {failAt}th operation");
            throw;
        }

        return count >= failAt;

        async Task LiveAsync()
        {
            await using (ShardForgeCluster node = await ShardForgeCluster.OpenWithoutWaitAsync(config, environment, CancellationToken.None))
            {
                await node.WaitUntilReadyAsync();
                files.BeforeOperation = operation =>
                {
                    if (Interlocked.Increment(ref count) != failAt)
                        return;
                    failed = $"{operation.Number}: {operation}";
                    throw ErrorOf(fault, operation);
                };
                for (int i = 0; i < KeyCount; i++)
                {
                    string key = $"k{i % 25:D2}";
                    int value = i;
                    await UntilServedAsync(() => node.PutAsync(Bytes(key), Value(value)).AsTask());
                    acknowledged[key] = value;
                }

                await VerifyAsync(node, acknowledged, $"{fault} at {failed}");
                files.BeforeOperation = null;

                // A log segment that could not be created is reported until the next attempt, which may come after the last put.
                await UntilAsync(() => node.GetStatus().Problems.Count == 0, $"no problem is left after {fault} at {failed}");
            }

            await using ShardForgeCluster again = await ShardForgeCluster.OpenWithoutWaitAsync(config, environment, CancellationToken.None);
            await VerifyAsync(again, acknowledged, $"opened again after {fault} at {failed}");
        }
    }

    [Test]
    public async Task A_node_out_of_file_descriptors_recovers_when_some_become_available([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = nodes,
            Durable = false,
            ShardCount = 2,
            StorageEngine = StorageEngines.Lsm(new LsmOptions { MemtableBytes = 64 * 1024 }),
        });
        Dictionary<string, int> acknowledged = [];
        for (int i = 0; i < 20; i++)
            await PutAsync(i);
        for (int node = 0; node < nodes; node++)
            cluster.FilesOf(node).BeforeOperation = static operation => ThrowIfOpening(operation);
        for (int i = 20; i < 30; i++)
        {
            try
            {
                await PutAsync(i);
            }
            catch (ShardForgeException)
            {
                break;      // memory is used up, or the log has no further segment
            }
        }

        for (int node = 0; node < nodes; node++)
            cluster.FilesOf(node).BeforeOperation = null;
        for (int i = 30; i < 60; i++)
            await UntilServedAsync(() => PutAsync(i));
        await VerifyAsync(cluster[0], acknowledged, "descriptors are there again");

        async Task PutAsync(int i)
        {
            await cluster[0].PutAsync(Bytes($"k{i:D2}"), Value(i));
            acknowledged[$"k{i:D2}"] = i;
        }
    }

    [Category("Slow")]
    [Test]
    public async Task R35_After_a_failed_log_fsync_the_node_stops_until_restart_and_reports_it()
    {
        FaultyFileSystem files = new();
        ShardForgeConfig config = new() { DataDirectory = "/data", ShardCount = 1, OperationTimeout = TimeSpan.FromSeconds(1) };
        NodeEnvironment environment = new() { FileSystem = files, DiskReserveBytes = 0, Seed = 1 };
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenWithoutWaitAsync(config, environment, CancellationToken.None))
        {
            await node.WaitUntilReadyAsync();
            await node.PutAsync(Bytes("before"), Bytes("1"));

            // Fail the fsync of this put, which is recognised by its size. If an earlier fsync failed, the put would rightly be refused.
            bool isWritten = false;
            files.FailWhen(operation => operation.Path.EndsWith(".seg", StringComparison.Ordinal)
                && (isWritten |= operation is { Kind: FileOperationKind.Write, Bytes: > 40_000 and < 50_000 })
                && operation.Kind == FileOperationKind.Flush);
            Assert.That(async () => await node.PutAsync(Bytes("during"), new byte[40_000]), Throws.InstanceOf<OutcomeUnknownException>());
            await UntilAsync(
                () => node.GetStatus().Problems.Any(static problem => problem.Contains("has to be started "
                + "again", StringComparison.Ordinal)), "the status says what to do");
            Assert.That(async () => await node.PutAsync(Bytes("after"), Bytes("1")), Throws.InstanceOf<ShardUnavailableException>());
        }

        await using ShardForgeCluster again = await ShardForgeCluster.OpenWithoutWaitAsync(config, environment, CancellationToken.None);
        await again.PutAsync(Bytes("after"), Bytes("1"));
        Assert.That(await again.GetAsync(Bytes("before")), Is.Not.Null);
    }

    private static void ThrowIfOpening(in FileOperation operation)
    {
        if (operation.Kind is FileOperationKind.Open or FileOperationKind.FlushDirectory)
            throw ErrorOf(Fault.NoDescriptors, operation);
    }

    private static Exception ErrorOf(Fault fault, FileOperation operation) => fault switch
    {
        Fault.NoMemory => new OutOfMemoryException($"{operation} finds no memory (planned)."),
        Fault.NoDescriptors =>
            new IOException($"Too many open files: {operation} (planned).", OperatingSystem.IsWindows() ? unchecked((int)0x80070004) : 24),
        _ => new IOException($"{operation}: the device does not answer (planned)."),
    };

    private static byte[] Value(int i)
    {
        byte[] value = new byte[ValueBytes];
        value.AsSpan().Fill((byte)i);
        return value;
    }

    private static async Task VerifyAsync(ShardForgeCluster node, Dictionary<string, int> expected, string when)
    {
        foreach ((string key, int value) in expected)
        {
            byte[]? found = null;
            await UntilServedAsync(async () =>
            {
                try
                {
                    found = await node.GetAsync(Bytes(key));
                }
                catch (OutOfMemoryException)
                {
                    // The fault hit this read itself. The next read has memory again.
                    found = await node.GetAsync(Bytes(key));
                }
            });
            Assert.That(found?[0], Is.EqualTo((byte)value), $"{key}, {when}");
        }
    }
}
