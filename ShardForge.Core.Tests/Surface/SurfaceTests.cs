using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Surface;

/// <summary>The calls that people write by habit must compile and do what they appear to do.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SurfaceTests
{
    [Test]
    public async Task Keys_and_values_can_be_strings_everywhere()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        CancellationToken token = CancellationToken.None;
        byte[] bytes = Bytes("v"), key = Bytes("key");

        await db.WriteAsync(new WriteBatch().Put("a", bytes).Put("b", "2").Put("c", "3").Delete("c"));
        await db.PutAsync(key, bytes, token);
        await db.PutAsync("user/1", "Ada", new WriteOptions());
        await db.PutAsync("user/2", bytes, new WriteOptions(), token);
        Assert.That((await db.GetManyAsync(["a", "b", "c"])).Select(Text), Is.EqualTo(new[] { "v", "2", null }));
        Assert.That(Text(await db.GetAsync(key, token)), Is.EqualTo("v"));
        Assert.That(await db.GetStringAsync("b", new ReadOptions { MaxStaleness = TimeSpan.FromSeconds(1) }), Is.EqualTo("2"));
        await db.DeleteAsync(key, token);
        Assert.That(await db.GetAsync("key", new ReadOptions()), Is.Null);

        Assert.That(await db.AddAsync("visits", 1), Is.EqualTo(1));
        Assert.That((await db.MaxAsync("visits", 7), await db.MinAsync("visits", 5)), Is.EqualTo((7, 5)));
        Assert.That((await db.AppendAsync("log", "ab"), await db.AppendAsync("log", bytes)), Is.EqualTo((2, 3)));
        Assert.That(await db.CompareAndSetAsync("a", bytes, null));
        Assert.That(await db.GetAsync("a"), Is.Null);

        List<string> users = [], range = [];
        await foreach (KeyValuePair<byte[], byte[]> entry in db.ScanAsync("user/"))
            users.Add(Text(entry.Key)!);
        await foreach ((string name, string _) in db.ScanStringsAsync(KeyRange.Between("log", "user/2")))
            range.Add(name);
        Assert.That(users, Is.EqualTo(new[] { "user/1", "user/2" }));
        Assert.That(range, Is.EqualTo(new[] { "log", "user/1" }));
        Assert.That(await ScanAsync(db, KeyRange.Prefix("user/1")), Is.EqualTo(new[] { "user/1=Ada" }));
        Assert.That(KeyRange.From("b").Contains("c") && !KeyRange.From("b").Contains("a"));

        await db.WriteAsync(new WriteBatch().Put("log1", "v", TimeSpan.FromHours(1)).Put("log2", bytes, TimeSpan.FromHours(1)));
        Assert.That(await db.DeleteRangeAsync("log1", "log3"), Is.EqualTo(2));
        Assert.That(await db.DeleteRangeAsync(KeyRange.Prefix("log")), Is.EqualTo(1));

        FeedPosition from = await db.GetFeedPositionAsync();
        await db.PutAsync("user/3", "Eve");
        await foreach (ChangeSet set in db.WatchAsync("user/", from))
        {
            if (set.IsProgress)
                continue;
            Assert.That(Text(set.Changes[0].Key), Is.EqualTo("user/3"));
            break;
        }

        int shards = db.GetStatus().Shards.Count;
        await db.SplitShardAsync("user/1");
        Assert.That(db.GetStatus().Shards, Has.Count.EqualTo(shards + 1));
    }

    [Test]
    public async Task A_transaction_takes_strings_and_needs_no_result()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await db.RunInTransactionAsync(async (transaction, token) =>
        {
            await transaction.GetForUpdateAsync(["a", "b"], token);
            await transaction.PutAsync("x1", "1", token);
            Assert.That(await transaction.DeleteRangeAsync("x", "y", token), Is.EqualTo(1));
            await transaction.PutAsync("a", "1", token);
            await transaction.PutAsync(Bytes("b"), Bytes("2"), token);
            Assert.That((await transaction.GetManyAsync(["a", "b"], token)).Select(Text), Is.EqualTo(new[] { "1", "2" }));
        });
        Assert.That(await ScanAsync(db, KeyRange.All), Is.EqualTo(new[] { "a=1", "b=2" }));
    }

    [Test]
    public async Task Code_that_takes_the_interface_runs_on_a_cluster_and_on_another_store()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        Recorded recorded = new(db);
        foreach (ITransactionalStore store in new ITransactionalStore[] { db, recorded })
        {
            await store.RunInTransactionAsync(async (transaction, token) => await transaction.PutAsync("k", "v", token));
            Assert.That(
                await store.RunInTransactionAsync((transaction, token) => transaction.GetStringAsync("k", token).AsTask()),
                Is.EqualTo("v"));
        }

        Assert.That(recorded.Transactions, Is.EqualTo(2));
    }

    [Test]
    public async Task A_transaction_rejects_a_read_at_a_timestamp_other_than_its_own()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeTransaction transaction = await db.BeginTransactionAsync();
        DateTimeOffset at = DateTimeOffset.UtcNow;
        foreach (ReadOptions options in new ReadOptions[] { new() { At = at }, new() { AtTimestamp = transaction.SnapshotTimestamp },
            new() { MaxStaleness = TimeSpan.FromSeconds(1) } })
            Assert.That(async () => await transaction.GetAsync("k", options), Throws.ArgumentException.With.Message.Contain("snapshot"));
        foreach (ScanOptions options in new ScanOptions[] { new() { At = at }, new() { AtTimestamp = transaction.SnapshotTimestamp },
            new() { MaxStaleness = TimeSpan.FromSeconds(1) } })
            Assert.That(() => transaction.ScanAsync(KeyRange.All, options), Throws.ArgumentException.With.Message.Contain("snapshot"));
        Assert.That(await transaction.GetAsync("k", new ReadOptions()), Is.Null, "the transaction goes on");
    }

    [Test]
    public async Task An_overload_error_names_its_limit_even_when_it_comes_from_another_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new ShardForgeTestClusterOptions { ShardCount = 1, Limits = new Limits { ShardLocksMax = 1 } });
        int leader = cluster.LeaderOf("a");
        foreach (int node in new[] { leader, (leader + 1) % 3 })
        {
            await using ShardForgeTransaction transaction = await cluster[node].BeginTransactionAsync();
            // The lock of the previous round is released in the background.
            await UntilServedAsync(async () => await transaction.GetForUpdateAsync("a"));
            Assert.That(
                async () => await transaction.GetForUpdateAsync("b"),
                Throws.InstanceOf<OverloadedException>().With.Property("Reason").EqualTo(OverloadReason.ShardLocks));
        }
    }

    /// <summary>A store that a user's test might implement itself.</summary>
    private sealed class Recorded(IKeyValueStore inner) : ITransactionalStore
    {
        public int Transactions { get; private set; }

        public async Task<T> RunInTransactionAsync<T>(
            Func<IKeyValueStore, CancellationToken, Task<T>> work, TransactionOptions? options = null,
            CancellationToken cancellationToken = default)
        {
            Transactions++;
            return await work(this, cancellationToken);
        }

        public ValueTask<byte[]?> GetAsync(
            ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default) => inner.GetAsync(key,
            options, cancellationToken);

        public ValueTask PutAsync(
            ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, WriteOptions? options = null,
            CancellationToken cancellationToken = default) =>
            inner.PutAsync(key, value, options, cancellationToken);

        public ValueTask DeleteAsync(
            ReadOnlyMemory<byte> key, WriteOptions? options = null, CancellationToken cancellationToken = default) => inner.DeleteAsync(key,
            options, cancellationToken);

        public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
            KeyRange range, ScanOptions? options = null, CancellationToken cancellationToken = default) =>
            inner.ScanAsync(range, options, cancellationToken);
    }
}
