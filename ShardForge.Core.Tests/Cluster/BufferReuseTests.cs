using ShardForge.Storage;
using ShardForge.Tests.Replication;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>A caller may reuse its buffers once the call's task has completed, even if the operation continues in the background.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class BufferReuseTests
{
    // The writes are blocked before the engine. The first is in the log by then, and the others may still be queued.
    [Test]
    public async Task R09_A_write_abandoned_by_its_caller_keeps_its_own_copy_of_key_and_value()
    {
        TaskCompletionSource goesOn = new(TaskCreationOptions.RunContinuationsAsynchronously), isHeld = new(TaskCreationOptions.RunContinuationsAsynchronously);
        bool holds = false;
        HookedEngineFactory engines = new(StorageEngines.InMemory())
        {
            BeforeWrite = async () =>
            {
                if (!Volatile.Read(ref holds))
                    return;
                isHeld.TrySetResult();
                await goesOn.Task;
            },
        };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, StorageEngine = engines, ShardCount = 1 });
        await node.PutAsync(Bytes("before"), Bytes("1"));
        Volatile.Write(ref holds, true);
        byte[][] keys = [.. Enumerable.Range(0, 8).Select(static i => Bytes($"a{i}"))], values = [.. Enumerable.Range(0, 8).Select(
            static i => Bytes($"{i}"))];
        using CancellationTokenSource given = new();
        Task[] writing = [.. keys.Select((key, i) => node.PutAsync(key, values[i], cancellationToken: given.Token).AsTask())];
        await isHeld.Task;
        await given.CancelAsync();
        foreach (Task write in writing)
            Assert.That(async () => await write, Throws.InstanceOf<OperationCanceledException>());
        foreach (byte[] buffer in keys.Concat(values))
            buffer.AsSpan().Fill((byte)'z');

        Volatile.Write(ref holds, false);
        goesOn.SetResult();
        await node.PutAsync(Bytes("later"), Bytes("1"));
        Assert.That(
            await ScanAsync(node, KeyRange.All),
            Is.SubsetOf(Enumerable.Range(0, 8).Select(static i => $"a{i}={i}").Concat(["before=1", "later=1"])));
    }

    [Test]
    public async Task R16_A_scanned_range_is_validated_with_the_bounds_it_had_when_scanned([Values] bool hasEnd)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(
            new TransactionOptions { Isolation = IsolationLevel.Serializable });
        byte[] start = [(byte)'a'], end = [(byte)'b'];
        await foreach (KeyValuePair<byte[], byte[]> entry in transaction.ScanAsync(
            hasEnd ? KeyRange.Between(start, end) : KeyRange.From(start)))
            Assert.Fail($"{Text(entry.Key)} is there");
        start[0] = end[0] = (byte)'z';

        await node.PutAsync(Bytes("a1"), Bytes("a phantom"));
        await transaction.PutAsync(Bytes("0"), Bytes("nothing begins with a"));
        Assert.That(async () => await transaction.CommitAsync(), Throws.InstanceOf<TransactionConflictException>());
    }
}
