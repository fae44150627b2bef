using System.Collections.Concurrent;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests what reads cost, and that they keep no files or blocks when they have ended.</summary>
public sealed class ReadFootprintTests
{
    [Test]
    public async Task A_read_of_many_keys_that_waits_for_the_disk_reads_no_data_block_twice_in_a_batch()
    {
        await using HandDrivenLsm lsm = new();
        await lsm.OpenAsync();
        await lsm.AddTableAsync(0, 300);
        await lsm.Engine.GetAsync(KeyOf(0));
        ConcurrentQueue<long> offsets = new();
        lsm.Files.BeforeOperation = step =>
        {
            if (step.Kind == FileOperationKind.Read)
                offsets.Enqueue(step.Offset);
        };
        int[] numbers = [.. Enumerable.Range(0, 300).Select(static index => index * 7 % 300)];
        byte[]?[] values = await lsm.Engine.GetManyAsync([.. numbers.Select(static number => (ReadOnlyMemory<byte>)KeyOf(number))]);
        Assert.That(numbers.Zip(values).All(static pair => ValueOf(pair.First).AsSpan().SequenceEqual(pair.Second)));
        Assert.That(offsets.Count - offsets.Distinct().Count(), Is.LessThanOrEqualTo(1), "one block may belong to both batches");
        Assert.That(lsm.Engine.GetStatistics().Reads, Is.EqualTo(301));
    }

    [Test]
    public async Task Reads_that_are_refused_fail_or_are_cancelled_do_not_keep_an_SSTable_on_the_disk()
    {
        await using HandDrivenLsm lsm = new();
        await lsm.OpenAsync();
        await lsm.AddTableAsync(0, 30);
        await lsm.Engine.GetAsync(KeyOf(0));
        IStorageSnapshot closed = lsm.Engine.CreateSnapshot();
        closed.Dispose();
        Assert.That(() => lsm.Scan(options: new() { Snapshot = closed }), Throws.InstanceOf<ObjectDisposedException>());
        await Assert.ThatAsync(async () => await lsm.Engine.GetManyAsync([KeyOf(1)], closed), Throws.InstanceOf<ObjectDisposedException>());

        lsm.Files.BeforeOperation = static _ => { };
        lsm.Files.FailWhen(static step => step.Kind == FileOperationKind.Read);
        await Assert.ThatAsync(async () => await lsm.Engine.GetManyAsync([KeyOf(1), KeyOf(29)]), Throws.InstanceOf<IOException>());

        TaskCompletionSource disk = new();
        lsm.Files.BeforeOperation = _ => disk.Task.Wait(HealthWaits.Patience);
        using CancellationTokenSource cancel = new();
        Task read = lsm.Engine.GetManyAsync([KeyOf(1), KeyOf(29)], cancellationToken: cancel.Token).AsTask();
        await cancel.CancelAsync();
        await read.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        disk.SetResult();
        Assert.That(read.IsCanceled);
        await lsm.Engine.CompactAsync();
        await lsm.UntilTablesAsync(1);
    }

    [Test]
    public async Task A_scan_that_bypasses_the_cache_leaves_no_blocks_there_and_does_not_affect_the_next_scan()
    {
        await using HandDrivenLsm lsm = new(blockCacheBytes: 1 << 20);
        await lsm.OpenAsync();
        await lsm.AddTableAsync(0, 50);
        List<long> misses = [];
        foreach (bool bypasses in new[] { true, true, false, false, true })
        {
            long before = lsm.Engine.GetStatistics().BlockCacheMisses;
            Assert.That(lsm.Scan(options: new() { BypassesCache = bypasses }), Has.Count.EqualTo(50));
            misses.Add(lsm.Engine.GetStatistics().BlockCacheMisses - before);
        }

        Assert.That(misses[0], Is.GreaterThan(5));
        Assert.That(misses, Is.EqualTo(new[] { misses[0], misses[0], misses[0], 0, 0 }));
    }

    [Test]
    public async Task A_read_of_the_durable_state_sees_flushed_deletes_and_no_write_that_is_only_in_memory()
    {
        await using HandDrivenLsm lsm = new();
        await lsm.OpenAsync();
        await lsm.AddTableAsync(1, 6);
        await lsm.DeleteAsync(1, 3);
        await lsm.Engine.DeleteAsync(KeyOf(3));
        await lsm.AddTableAsync(2, 3);
        await lsm.DeleteAsync(4, 5);
        await lsm.PutAsync(0, 1);
        for (int key = 0; key < 7; key++)
            Assert.That(await lsm.Engine.GetFlushedAsync(KeyOf(key), default), Is.EqualTo(key is 2 or 4 or 5 ? ValueOf(key) : null));
    }
}
