using ShardForge.Admin;
using ShardForge.Node;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Disks;

namespace ShardForge.Tests.Admin;

/// <summary>An import of keys whose writes have to wait for the log.</summary>
public sealed class ImportFlowTests
{
    private const int EntriesPerPart = 4, ValueBytes = 1024 * 1024 / EntriesPerPart;

    [Category("Slow")]
    [TestCase(7 * EntriesPerPart, false, TestName = "An_import_reads_only_a_few_parts_ahead_of_the_log")]
    [TestCase(EntriesPerPart, true, TestName = "An_import_whose_source_fails_waits_for_the_parts_that_it_has_sent")]
    public async Task An_import_waits_for_the_log(int count, bool fails)
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config);
        await node.PutAsync("a", "1");
        AdminHost host = new(node.Node);
        using MetricRecorder metrics = host.Metrics;
        TaskCompletionSource reached = new(TaskCreationOptions.RunContinuationsAsynchronously), released = new();
        string log = node.Node.Disks.LogDisk.LogDirectory;
        files.BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.Flush && operation.Path.StartsWith(log, StringComparison.Ordinal))
            {
                reached.TrySetResult();
                released.Task.Wait(HealthWaits.Patience);
            }
        };

        int taken = 0;
        Task<long> import = Task.Run(() => host.FillAsync(Read(), default));
        await reached.Task.WaitAsync(HealthWaits.Patience);
        await Task.Delay(100);
        (bool hasEnded, int takenEarly) = (import.IsCompleted, Volatile.Read(ref taken));
        released.SetResult();

        if (fails)
            await Assert.ThatAsync(() => import, Throws.InstanceOf<InvalidDataException>());
        else
            Assert.That(await import, Is.EqualTo(count));
        Assert.That(hasEnded, Is.False);
        Assert.That(takenEarly, Is.LessThanOrEqualTo(5 * EntriesPerPart), "four parts are in flight, and one waits");
        Assert.That(await node.ScanAsync(KeyRange.Prefix("k"u8.ToArray())).CountAsync(), Is.EqualTo(count));

        IEnumerable<ScanEntry> Read()
        {
            byte[] value = new byte[ValueBytes];
            while (taken < count)
                yield return new(TestData.Bytes($"k{Interlocked.Increment(ref taken)}"), value);
            if (fails)
                throw new InvalidDataException("The file is cut off.");
        }
    }
}
