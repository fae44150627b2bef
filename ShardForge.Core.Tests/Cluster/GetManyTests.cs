using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests multi-key reads, across shards and in transactions.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class GetManyTests
{
    [Test]
    public async Task Values_come_in_the_order_of_the_keys_through_every_node_and_after_a_leader_was_killed()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        for (int i = 0; i < 40; i += 2)
            await cluster[0].PutAsync(Key(i), Bytes($"v{i}"));
        await cluster[0].PutAsync(Bytes(""), Bytes(""));
        ReadOnlyMemory<byte>[] keys = [.. Enumerable.Range(0, 40).Reverse().Select(Key), Key(0), Bytes(""), Key(0)];
        string?[] expected = [.. Enumerable.Range(0, 40).Reverse().Select(static i => i % 2 == 0 ? $"v{i}" : null), "v0", "", "v0"];
        for (int node = 0; node < cluster.Count; node++)
            Assert.That((await cluster[node].GetManyAsync(keys)).Select(Text), Is.EqualTo(expected), $"node {node}");

        int dead = cluster.LeaderOf(Key(0));
        await cluster.KillAsync(dead);
        Assert.That((await cluster[(dead + 1) % 3].GetManyAsync(keys)).Select(Text), Is.EqualTo(expected), "after the kill");
    }

    [Category("Slow")]
    [Test]
    public async Task All_values_come_from_one_snapshot_during_cross_shard_batch_writes()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        ReadOnlyMemory<byte>[] keys = [.. Enumerable.Range(0, 12).Select(Key)];
        using CancellationTokenSource done = new();
        Task writing = Task.Run(async () =>
        {
            for (int round = 1; !done.IsCancellationRequested; round++)
            {
                WriteBatch batch = new();
                foreach (ReadOnlyMemory<byte> key in keys)
                    batch.Put(key, Bytes($"{round}"));
                await cluster[0].WriteAsync(batch);
            }
        });
        int last = 0;
        for (int i = 0; i < 150 || (last == 0 && !writing.IsCompleted); i++)
        {
            string?[] values = [.. (await cluster[i % 3].GetManyAsync(keys)).Select(Text).Distinct()];
            Assert.That(values, Has.Length.EqualTo(1), "a torn batch");
            int round = int.Parse(values[0] ?? "0", System.Globalization.CultureInfo.InvariantCulture);
            Assert.That(round, Is.GreaterThanOrEqualTo(last), "an older state than one that was read before");
            last = round;
        }

        await done.CancelAsync();
        await writing;
        Assert.That(last, Is.GreaterThan(0));
    }

    [Test]
    public async Task A_response_larger_than_a_page_is_split_into_several()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 2, Limits = new Limits { ScanPageBytesMax = 4_096 } });
        for (int i = 0; i < 30; i++)
            await node.PutAsync(Key(i), new byte[(i * 431) % 9_000]);
        byte[]?[] values = await node.GetManyAsync([.. Enumerable.Range(0, 31).Select(Key)]);
        Assert.That(
            values.Select(static value => value?.Length ?? -1),
            Is.EqualTo(Enumerable.Range(0, 30).Select(static i => (i * 431) % 9_000).Append(-1)));
    }

    [Test]
    public async Task More_keys_than_fit_in_one_request_are_read()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.PutAsync(Key(2_999), Bytes("last"));
        byte[]?[] values = await node.GetManyAsync([.. Enumerable.Range(0, 3_000).Select(Key)]);
        Assert.That((values.Length, values.Count(static value => value is not null), Text(values[^1])), Is.EqualTo((3_000, 1, "last")));
    }

    [Test]
    public async Task R28_History_is_retained_while_a_historical_read_uses_it()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, HistoryWindow = TimeSpan.Zero });
        await node.PutAsync(Key(0), Bytes("old"));
        await using ShardForgeTransaction holder = await node.BeginTransactionAsync();
        await node.PutAsync(Key(0), Bytes("new"));
        Timestamp? held = null;
        WatchedKey keys = new(Key(0), look =>
        {
            // The first access only validates the key, before the timestamp is known. After that the read must retain the history itself.
            if (look == 1)
                return;
            holder.RollbackAsync().AsTask().Wait();
            held = node.Node.Transactions.Snapshots.Oldest();
        });
        byte[]?[] values = await node.GetManyAsync(keys, new ReadOptions { AtTimestamp = holder.SnapshotTimestamp });
        Assert.That((Text(values[0]), held), Is.EqualTo(("old", (Timestamp?)holder.SnapshotTimestamp)));
    }

    [Test]
    public async Task Misuse_is_refused_with_a_typed_error()
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, Limits = new Limits { KeyBytesMax = 8 } });
        Assert.That(await node.GetManyAsync([]), Is.Empty);
        LimitExceededException? tooLong = await Assert.ThrowsAsync<LimitExceededException>(
            async () => await node.GetManyAsync([Bytes("a"), new byte[9]]));
        Assert.That((tooLong!.Limit, tooLong.Maximum, tooLong.Actual), Is.EqualTo((nameof(Limits.KeyBytesMax), 8L, 9L)));
        await Assert.ThrowsAsync<ArgumentNullException>(async () => await node.GetManyAsync(null!));
        await Assert.ThrowsAsync<OperationCanceledException>(
            async () => await node.GetManyAsync([Bytes("a")], cancellationToken: new CancellationToken(canceled: true)));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
            async () => await node.GetManyAsync([Bytes("a")], new ReadOptions { At = DateTimeOffset.UtcNow.AddHours(1) }));
        await node.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(async () => await node.GetManyAsync([Bytes("a")]));
    }

    [Category("Slow")]
    [Test]
    public async Task Without_a_majority_GetMany_fails_with_a_typed_error_within_its_timeout()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        cluster.Partition([0], [1, 2]);
        ShardForgeException? error = await Assert.ThrowsAsync<ShardUnavailableException>(
            async () => await cluster[0].GetManyAsync([Key(1), Key(2), Key(3)]));
        Assert.That(error!.IsTransient);
    }

    [Test]
    public async Task A_transaction_reads_its_snapshot_and_its_own_writes_and_validates_its_reads()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.PutAsync(Bytes("a"), Bytes("1"));
        await node.PutAsync(Bytes("b"), Bytes("1"));
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(
            new TransactionOptions { Isolation = IsolationLevel.Serializable });
        await node.PutAsync(Bytes("b"), Bytes("2"));
        await transaction.PutAsync(Bytes("c"), Bytes("own"));
        await transaction.DeleteAsync(Bytes("a"));
        byte[]?[] values = await transaction.GetManyAsync([Bytes("c"), Bytes("b"), Bytes("a"), Bytes("d")]);
        Assert.That(values.Select(Text), Is.EqualTo(new[] { "own", "1", null, null }));
        await Assert.ThrowsAsync<TransactionConflictException>(async () => await transaction.CommitAsync());
        await Assert.ThrowsAsync<InvalidOperationException>(async () => await transaction.GetManyAsync([Bytes("a")]));
    }

    private static ReadOnlyMemory<byte> Key(int i) => Bytes($"key-{i:0000}");

    private sealed class WatchedKey(ReadOnlyMemory<byte> key, Action<int> onLook) : IReadOnlyList<ReadOnlyMemory<byte>>
    {
        private int _lookCount;

        public int Count => 1;

        public ReadOnlyMemory<byte> this[int index]
        {
            get
            {
                onLook(++_lookCount);
                return key;
            }
        }

        public IEnumerator<ReadOnlyMemory<byte>> GetEnumerator() => throw new NotSupportedException();

        System.Collections.IEnumerator System.Collections.IEnumerable.GetEnumerator() => GetEnumerator();
    }
}
