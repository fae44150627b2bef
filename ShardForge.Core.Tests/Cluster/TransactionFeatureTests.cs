using ShardForge.Replication;
using ShardForge.Storage;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests savepoints, atomic mutations at the leader, and historical reads.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class TransactionFeatureTests
{
    [Test]
    public async Task Rollback_to_a_savepoint_undoes_later_writes()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(), other = await node.BeginTransactionAsync();
        await transaction.PutAsync(Bytes("a"), Bytes("1"));
        TransactionSavepoint first = transaction.SetSavepoint();
        await transaction.PutAsync(Bytes("a"), Bytes("2"));
        await transaction.PutAsync(Bytes("b"), Bytes("2"));
        TransactionSavepoint second = transaction.SetSavepoint();
        await transaction.DeleteAsync(Bytes("a"));
        transaction.RollbackTo(second);
        Assert.That(Text(await transaction.GetAsync(Bytes("a"))), Is.EqualTo("2"));
        transaction.RollbackTo(first);
        Assert.That(Text(await transaction.GetAsync(Bytes("a"))), Is.EqualTo("1"));
        Assert.Throws<InvalidOperationException>(() => transaction.RollbackTo(second));
        Assert.Throws<ArgumentException>(() => other.RollbackTo(first));
        await transaction.PutAsync(Bytes("c"), Bytes("3"));
        transaction.RollbackTo(first);
        await transaction.CommitAsync();
        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(new[] { "a=1" }));
    }

    [Test]
    public async Task A_savepoint_stays_invalid_after_a_rollback_to_an_earlier_one()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
        TransactionSavepoint first = transaction.SetSavepoint();
        await transaction.PutAsync(Bytes("a"), Bytes("1"));
        TransactionSavepoint second = transaction.SetSavepoint();
        transaction.RollbackTo(first);
        await transaction.PutAsync(Bytes("b"), Bytes("1"));
        await transaction.PutAsync(Bytes("c"), Bytes("1"));
        Assert.Throws<InvalidOperationException>(() => transaction.RollbackTo(second));
        await transaction.CommitAsync();
        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(new[] { "b=1", "c=1" }));
    }

    [Test]
    public async Task A_savepoint_keeps_one_prior_value_per_key_and_no_intermediate_values()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
        await transaction.PutAsync(Bytes("a"), Bytes("then"));
        TransactionSavepoint savepoint = transaction.SetSavepoint();
        for (int i = 0; i < 100; i++)
            await transaction.PutAsync(Bytes("a"), new byte[1024]);
        Assert.That(savepoint.Inner.Writes!.Map.ToArray().Select(static before => Text(before.Value)),
            Is.EqualTo(new[] { "then" }));
        transaction.RollbackTo(savepoint);
        Assert.That(Text(await transaction.GetAsync(Bytes("a"))), Is.EqualTo("then"));
    }

    [Test]
    public async Task Atomic_mutations_at_the_leader_are_neither_lost_nor_applied_twice()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await Task.WhenAll(Enumerable.Range(0, 16).Select(async i =>
        {
            for (int round = 0; round < 20; round++)
            {
                await node.AddAsync(Bytes("sum"), i);
                await node.MaxAsync(Bytes("max"), i * round);
                await node.MinAsync(Bytes("min"), -i * round);
                await node.AppendAsync(Bytes("text"), Bytes("x"));
            }
        }));
        Assert.That(await node.AddAsync(Bytes("sum"), 0), Is.EqualTo(20 * 120));
        Assert.That(await node.MaxAsync(Bytes("max"), long.MinValue), Is.EqualTo(15 * 19));
        Assert.That(await node.MinAsync(Bytes("min"), long.MaxValue), Is.EqualTo(-15 * 19));
        Assert.That(await node.AppendAsync(Bytes("text"), default), Is.EqualTo(320));
        ShardForgeException? error = await Assert.ThrowsAsync<ShardForgeException>(async () => await node.AddAsync(Bytes("text"), 1));
        Assert.That(error!.IsTransient, Is.False);
        Assert.That((await node.GetAsync(Bytes("text")))!, Has.Length.EqualTo(320));
    }

    [Test]
    public async Task A_historical_read_returns_the_value_at_its_timestamp()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.WriteAsync(new WriteBatch().Put(Bytes("a"), Bytes("old")).Put(Bytes("b"), Bytes("old")));
        DateTimeOffset moment = await LaterAsync(node, DateTimeOffset.UtcNow);
        await node.WriteAsync(new WriteBatch().Put(Bytes("a"), Bytes("new")).Delete(Bytes("b")));
        Assert.That(Text(await node.GetAsync(Bytes("a"), new ReadOptions { At = moment })), Is.EqualTo("old"));
        Assert.That(Text(await node.GetAsync(Bytes("a"))), Is.EqualTo("new"));
        Assert.That(await ScanAsync(node, KeyRange.All, new ScanOptions { At = moment }), Is.EqualTo(new[] { "a=old", "b=old" }));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
            async () => await node.GetAsync(Bytes("a"), new ReadOptions { At = DateTimeOffset.UtcNow.AddHours(1) }));
    }

    [Test]
    public async Task A_commit_timestamp_can_be_used_for_a_historical_read()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        Timestamp committed;
        await using (ShardForgeTransaction writer = await node.BeginTransactionAsync())
        {
            await writer.PutAsync(Bytes("a"), Bytes("old"));
            await writer.PutAsync(Bytes("b"), Bytes("old"));
            Assert.That(writer.CommitTimestamp, Is.Null);
            await writer.CommitAsync();
            committed = writer.CommitTimestamp!.Value;
            Assert.That(committed, Is.GreaterThan(writer.SnapshotTimestamp));
        }

        await node.WriteAsync(new WriteBatch().Put(Bytes("a"), Bytes("new")).Delete(Bytes("b")));
        Assert.That(Text(await node.GetAsync(Bytes("a"), new ReadOptions { AtTimestamp = committed })), Is.EqualTo("old"));
        Assert.That(await node.GetAsync(Bytes("a"), new ReadOptions { AtTimestamp = new Timestamp(committed.Value - 1) }), Is.Null);
        Assert.That(
            await ScanAsync(node, KeyRange.All, new ScanOptions { AtTimestamp = committed }), Is.EqualTo(new[] { "a=old", "b=old" }));

        await using ShardForgeTransaction earlier = await node.BeginTransactionAsync(new TransactionOptions { AtTimestamp = committed });
        Assert.That(await ScanAsync(earlier, KeyRange.All), Is.EqualTo(new[] { "a=old", "b=old" }));
        Assert.That(Text(await earlier.GetAsync(Bytes("b"))), Is.EqualTo("old"));
        await Assert.ThrowsAsync<InvalidOperationException>(async () => await earlier.PutAsync(Bytes("a"), Bytes("x")));
        await earlier.CommitAsync();
        Assert.That(earlier.CommitTimestamp, Is.EqualTo(committed));

        Timestamp later = new(committed.Value + (1UL << 40));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
            async () => await node.GetAsync(Bytes("a"), new ReadOptions { AtTimestamp = later }));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
            async () => await node.BeginTransactionAsync(new TransactionOptions { AtTimestamp = later }));
        await Assert.ThrowsAsync<ArgumentException>(
            async () => await node.GetAsync(Bytes("a"), new ReadOptions { At = committed.Time, AtTimestamp = committed }));
        await Assert.ThrowsAsync<ArgumentException>(
            async () => await node.BeginTransactionAsync(new TransactionOptions { At = committed.Time, AtTimestamp = committed }));
    }

    [Test]
    public async Task A_timestamp_older_than_the_history_window_cannot_be_read()
    {
        Assert.That(Assert.Throws<ConfigurationException>(() =>
            ShardForgeCluster.Open(new ShardForgeConfig { Durable = false, HistoryWindow = TimeSpan.FromSeconds(-1) }))!.Setting,
            Is.EqualTo("HistoryWindow"));
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 2, HistoryWindow = TimeSpan.Zero });
        await using ShardForgeTransaction first = await node.BeginTransactionAsync();
        await first.PutAsync(Bytes("a"), Bytes("1"));
        await first.CommitAsync();
        await node.PutAsync(Bytes("a"), Bytes("2"));
        bool isGone = false;
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(30));
        while (!isGone)
        {
            try
            {
                Assert.That(
                    Text(await node.GetAsync(Bytes("a"), new ReadOptions { AtTimestamp = first.CommitTimestamp }, limit.Token)),
                    Is.EqualTo("1"));
            }
            catch (HistoryGoneException)
            {
                isGone = true;
            }
        }

        Assert.That(Text(await node.GetAsync(Bytes("a"))), Is.EqualTo("2"));
    }

    [Test]
    public async Task R28_An_open_historical_scan_retains_its_history()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, HistoryWindow = TimeSpan.Zero, Limits = new Limits { ScanPageBytesMax = 1024 } });
        for (int i = 0; i < 3; i++)
            await node.PutAsync(Bytes($"{i}"), new byte[1000]);
        ShardForgeTransaction holder = await node.BeginTransactionAsync();
        Timestamp moment = holder.SnapshotTimestamp;
        for (int i = 0; i < 3; i++)
            await node.PutAsync(Bytes($"{i}"), Bytes("new"));
        await using IAsyncEnumerator<KeyValuePair<byte[],
            byte[]>> scan = node.ScanAsync(KeyRange.All, new ScanOptions { AtTimestamp = moment }).GetAsyncEnumerator();
        Assert.That(await scan.MoveNextAsync());
        await holder.DisposeAsync();
        await UntilAsync(() => node.Node.Replicas.Single().HistoryLimit >= moment, "the limit rises as far as it may");
        Assert.That(await scan.MoveNextAsync());
        Assert.That(scan.Current.Value, Has.Length.EqualTo(1000), "as it was");
    }

    [Test]
    public async Task Versions_below_the_history_limit_are_collected_and_reads_below_it_fail([Values("lsm", "memory")] string engine)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, StorageEngine = engine == "lsm" ? StorageEngines.Lsm() : StorageEngines.InMemory() });
        for (int i = 0; i < 50; i++)
            await node.PutAsync(Bytes("a"), Bytes($"{i}"));
        await node.PutAsync(Bytes("b"), Bytes("x"));
        DateTimeOffset early = await LaterAsync(node, DateTimeOffset.UtcNow);
        await node.DeleteAsync(Bytes("b"));
        await node.PutAsync(Bytes("a"), Bytes("last"));
        ShardReplica replica = node.Node.Replicas.Single();
        Assert.That(CountVersions(replica), Is.EqualTo(53));
        await LaterAsync(node, DateTimeOffset.UtcNow);
        Timestamp now = await node.Node.Timestamps.NextAsync(CancellationToken.None);
        Assert.That(await replica.RaiseHistoryLimitAsync(now, CancellationToken.None));
        if (replica.CollectsInCompactions)
        {
            await replica.Engine.FlushAsync();
            await replica.Engine.CompactAsync();
        }
        else
        {
            await replica.CollectVersionsAsync(1_000, CancellationToken.None);
        }

        Assert.That(CountVersions(replica), Is.EqualTo(1), "one version of a; nothing of b, which is deleted");
        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(new[] { "a=last" }));
        await Assert.ThrowsAsync<HistoryGoneException>(async () => await node.GetAsync(Bytes("a"), new ReadOptions { At = early }));
    }

    private static int CountVersions(ShardReplica replica)
    {
        using IStorageIterator versions = replica.Engine.Scan(ShardForge.Mvcc.MvccKey.VersionRange(KeyRange.All));
        int count = 0;
        while (versions.MoveNext())
            count++;
        return count;
    }

    // Waits until the cluster's clock has passed a time, so that later commits come after it.
    private static async Task<DateTimeOffset> LaterAsync(ShardForgeCluster node, DateTimeOffset moment)
    {
        Timestamp first = await node.Node.Timestamps.NextAsync(CancellationToken.None);
        long target = Math.Max(moment.ToUnixTimeMilliseconds(), first.Milliseconds) + 1;
        await UntilAsync(
            () => node.Node.Timestamps.NextAsync(CancellationToken.None).AsTask().GetAwaiter().GetResult().Milliseconds > target,
            "the clock goes on");
        return DateTimeOffset.FromUnixTimeMilliseconds(target);
    }
}
