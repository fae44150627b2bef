using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests the deletion of key ranges.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class DeleteRangeTests
{
    private static async Task FillAsync(ShardForgeCluster node, int count)
    {
        for (int from = 0; from < count;)
        {
            WriteBatch batch = new();
            for (int end = Math.Min(from + 5_000, count); from < end; from++)
                batch.Put(Bytes($"k{from:000000}"), Bytes("v"));
            await node.WriteAsync(batch);
        }
    }

    [Test]
    public async Task Exactly_the_keys_in_the_range_are_deleted([Values(1, 4)] int shards, [Values(50, 25_000)] int count)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = shards });
        await FillAsync(node, count);
        Timestamp before = (await node.GetFeedPositionAsync()).Timestamp;
        KeyRange range = KeyRange.Between(Bytes("k000010"), Bytes($"k{count - 10:000000}"));
        Assert.That(await node.DeleteRangeAsync(range), Is.EqualTo(count - 20));
        Assert.That(await ScanAsync(node, range), Is.Empty);
        Assert.That(await ScanAsync(node, KeyRange.All), Has.Count.EqualTo(20));
        Assert.That(await node.DeleteRangeAsync(range), Is.Zero, "again");
        Assert.That(
            await ScanAsync(node, KeyRange.All, new ScanOptions { AtTimestamp = before }), Has.Count.EqualTo(count),
            "an earlier moment still shows them");
    }

    [Test]
    public async Task A_few_keys_across_several_shards_are_deleted_atomically()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 4 });
        FeedPosition from = await node.GetFeedPositionAsync();
        await FillAsync(node, 1_000);
        await node.DeleteRangeAsync(KeyRange.All);
        await foreach (ChangeSet changes in node.WatchAsync(KeyRange.All, from))
        {
            if (changes.IsProgress || !changes.Changes[0].IsDelete)
                continue;
            Assert.That(changes.Changes, Has.Count.EqualTo(1_000));
            break;
        }
    }

    [Test]
    public async Task A_cancelled_range_delete_reports_it_and_can_be_retried()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await FillAsync(node, 30_000);
        using CancellationTokenSource source = new();
        Task deleting = Task.Run(async () => await node.DeleteRangeAsync(KeyRange.All, source.Token));
        await source.CancelAsync();
        try
        {
            await deleting;
        }
        catch (OperationCanceledException)
        {
            // The delete may also finish before the cancellation.
        }

        await node.DeleteRangeAsync(KeyRange.All);
        Assert.That(await ScanAsync(node, KeyRange.All), Is.Empty);
        await Assert.ThrowsAsync<LimitExceededException>(async () => await node.DeleteRangeAsync(KeyRange.Prefix(new byte[9_000])));
    }

    [Test]
    public async Task A_transaction_deletes_the_keys_it_sees_and_a_serializable_one_detects_a_phantom()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 4 });
        await FillAsync(node, 100);
        KeyRange range = KeyRange.Prefix(Bytes("k00000"));
        await using (ShardForgeTransaction transaction = await node.BeginTransactionAsync())
        {
            await transaction.PutAsync(Bytes("k000001"), Bytes("own"));
            await transaction.PutAsync(Bytes("k000001x"), Bytes("own"));
            Assert.That(await transaction.DeleteRangeAsync(range), Is.EqualTo(11));
            Assert.That(await ScanAsync(transaction, range), Is.Empty);
            Assert.That(await ScanAsync(node, range), Has.Count.EqualTo(10), "not before the commit");
            await transaction.CommitAsync();
        }

        Assert.That(await ScanAsync(node, range), Is.Empty);
        Assert.That(await ScanAsync(node, KeyRange.All), Has.Count.EqualTo(90));
        range = KeyRange.Prefix(Bytes("k00001"));
        await using ShardForgeTransaction serializable = await node.BeginTransactionAsync(
            new TransactionOptions { Isolation = IsolationLevel.Serializable });
        Assert.That(await serializable.DeleteRangeAsync(range), Is.EqualTo(10));
        await node.PutAsync(Bytes("k000015new"), Bytes("v"));
        await Assert.ThrowsAsync<TransactionConflictException>(async () => await serializable.CommitAsync());
    }
}
