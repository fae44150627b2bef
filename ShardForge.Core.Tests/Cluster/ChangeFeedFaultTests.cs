using System.Globalization;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests the change feed while nodes die, leaders change and consumers crash.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ChangeFeedFaultTests
{
    [Category("Slow")]
    [Test]
    public async Task A_feed_continues_across_leader_failures_without_gaps_or_duplicates()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Seed = 5 });
        int watcher = 2;
        await using FeedReader feed = new(() => cluster[watcher], KeyRange.All, FeedPosition.Now);
        await feed.BegunAsync();
        int written = 0;
        for (int round = 0; round < 4; round++)
        {
            int dead = round % 2;
            for (int i = 0; i < 25; i++)
                await cluster[2].PutAsync(Bytes($"k{written % 10}"), Bytes($"{written++}"));
            await cluster.KillAsync(dead);
            for (int i = 0; i < 25; i++)
                await cluster[2].PutAsync(Bytes($"k{written % 10}"), Bytes($"{written++}"));
            await cluster.RestartAsync(dead);
        }

        ChangeSet[] sets = await feed.ReachAsync(await cluster[2].GetFeedPositionAsync());

        // Two consecutive puts in different shards may get the same timestamp (R06: a minimum commit timestamp exceeds the oracle's last by
        // at most one). They then arrive in one change set, in key order.
        Assert.That(sets.SelectMany(static set =>
            set.Changes.Select(static change => int.Parse(Text(change.Value)!, CultureInfo.InvariantCulture)).Order()),
            Is.EqualTo(Enumerable.Range(0, written)));
    }

    [Test]
    public async Task A_new_leader_serves_a_feed_from_its_buffer_without_a_catch_up_scan()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 2 });
        await using FeedReader feed = new(() => cluster[2], KeyRange.All, FeedPosition.Now);
        await feed.BegunAsync();
        await UntilAsync(() => Replicas(cluster).All(static replica => replica.IsWatched), "all replicas keep what they apply");
        for (int i = 0; i < 20; i++)
            await cluster[2].PutAsync(Bytes($"k{i}"), Bytes("1"));
        await feed.ReachAsync(await cluster[2].GetFeedPositionAsync());
        await cluster.KillAsync(0);
        await cluster[2].PutAsync(Bytes("k0"), Bytes("2"));
        await cluster[2].PutAsync(Bytes("k1"), Bytes("2"));
        ChangeSet[] sets = await feed.ReachAsync(await cluster[2].GetFeedPositionAsync());

        // Two consecutive puts may share a timestamp, and therefore a change set.
        Assert.That(
            sets.SelectMany(static set => set.Changes).Skip(20).Select(static change => $"{Text(change.Key)}={Text(change.Value)}"),
            Is.EqualTo(new[] { "k0=2", "k1=2" }));
        Assert.That(cluster[1].Node.Replicas.Concat(cluster[2].Node.Replicas).Sum(static replica => replica.CatchUpsBegun), Is.Zero);
    }

    [Test]
    public async Task A_feed_continues_across_splits_without_gaps_or_duplicates()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 1 });
        await using FeedReader feed = new(() => cluster[1], KeyRange.All, FeedPosition.Now), range = new(
            () => cluster[2], KeyRange.Prefix(Bytes("k1")), FeedPosition.Now);
        FeedPosition start = await feed.BegunAsync();
        await range.BegunAsync();
        int written = 0;
        using CancellationTokenSource done = new();
        Task writing = Task.Run(async () =>
        {
            for (; !done.IsCancellationRequested; written++)
                await cluster[0].WriteAsync(new WriteBatch().Put(Bytes($"k{written % 30:00}"), Bytes($"{written}"))
                    .Put(Bytes($"k{(written + 7) % 30:00}"), Bytes($"{written}")), CancellationToken.None);
        });
        for (int split = 1; split <= 3; split++)
            await cluster[split % 3].SplitShardAsync(1);
        int before = written;
        await UntilAsync(() => written > before + 20 || writing.IsFaulted, "writes go on");
        await done.CancelAsync();
        await writing;
        FeedPosition end = await cluster[0].GetFeedPositionAsync();
        ChangeSet[] sets = await feed.ReachAsync(end);
        Assert.That(
            sets.Select(static set => string.Join(',', set.Changes.Select(static change => Text(change.Value)))),
            Is.EqualTo(Enumerable.Range(0, written).Select(static i => $"{i},{i}")));
        Assert.That((await range.ReachAsync(end)).SelectMany(static set => set.Changes).Count(),
            Is.EqualTo(sets.SelectMany(static set => set.Changes)
            .Count(static change => Text(change.Key)!.StartsWith("k1", StringComparison.Ordinal))));
        await using FeedReader again = new(() => cluster[0], KeyRange.All, start);
        Assert.That(
            FeedReader.Show(await again.ReachAsync(end)), Is.EqualTo(FeedReader.Show(sets)),
            "the same, read from the engines of the parts");
        ReadOnlyMemory<byte>[] keys = [.. Enumerable.Range(0, 30).Select(static i => (ReadOnlyMemory<byte>)Bytes($"k{i:00}"))];
        Assert.That((await cluster[2].GetManyAsync(keys)).Select(Text),
            Is.EqualTo(sets.SelectMany(static set => set.Changes).GroupBy(static change => Text(change.Key))
            .OrderBy(static key => key.Key, StringComparer.Ordinal)
            .Select(static key => Text(key.Last().Value))));
    }

    [Test]
    public async Task A_feed_position_survives_a_restart_of_all_nodes()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        FeedPosition start = await cluster[0].GetFeedPositionAsync();
        for (int i = 0; i < 20; i++)
            await cluster[i % 3].PutAsync(Bytes($"k{i % 3}"), Bytes($"{i}"));
        await Task.WhenAll(Enumerable.Range(0, 3).Select(cluster.PowerCutAsync));
        await Task.WhenAll(Enumerable.Range(0, 3).Select(node => cluster.RestartAsync(node)));
        await using FeedReader feed = new(() => cluster[1], KeyRange.All, start);
        ChangeSet[] sets = await feed.ReachAsync(await cluster[0].GetFeedPositionAsync());
        Assert.That(
            sets.SelectMany(static set => set.Changes).Select(static change => Text(change.Value)),
            Is.EqualTo(Enumerable.Range(0, 20).Select(static i => $"{i}")));
    }

    [Category("Slow")]
    [Test]
    public async Task Without_a_majority_MoveNext_fails_with_a_typed_error_within_its_timeout()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { OperationTimeout = TimeSpan.FromSeconds(2) });
        await using IAsyncEnumerator<ChangeSet> feed = cluster[0].WatchAsync(KeyRange.All, FeedPosition.Now).GetAsyncEnumerator();
        Assert.That(await feed.MoveNextAsync());
        cluster.Partition([0], [1, 2]);
        ShardUnavailableException? error = await Assert.ThrowsAsync<ShardUnavailableException>(async () =>
        {
            while (await feed.MoveNextAsync().AsTask().WaitAsync(TimeSpan.FromSeconds(20)))
            {
            }
        });
        Assert.That(error!.IsTransient);
    }

    [Category("Slow")]
    [Test]
    public async Task Locks_left_by_a_dead_process_delay_the_feed_until_they_are_resolved()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using FeedReader feed = new(() => cluster[2], KeyRange.All, FeedPosition.Now);
        await feed.BegunAsync();
        List<(ReadOnlyMemory<byte> Key, int Shard)> locked = [];
        foreach (int i in Enumerable.Range(0, 40))
        {
            byte[] key = Bytes($"k{i}");
            ShardReplica shard = Leader(cluster, key);
            if (locked.TrueForAll(it => it.Shard != shard.Shard.Value))
                locked.Add((key, shard.Shard.Value));
        }

        // Only one of two locks is written. Whoever finds that the other is missing must roll the transaction back.
        (ReadOnlyMemory<byte> primary, ReadOnlyMemory<byte> other) = (locked[0].Key, locked[1].Key);
        ShardReplica leader = Leader(cluster, primary);
        Timestamp age = await cluster[0].Node.Timestamps.NextAsync(CancellationToken.None);
        ShardResponse response = await leader.ExecuteAsync(new ShardCall(leader.Shard, leader.Options.Epoch, new WriteRequest
        {
            Step = WriteStep.Prewrite,
            Id = new OperationId(1, 2),
            KnownTimestamp = age,
            Age = age,
            Start = age,
            Writes = [new KeyWrite(primary, Bytes("never committed"))],
            Prewrite = new PrewriteSpec { Primary = primary.ToArray(), SecondaryKeys = [other.ToArray()] },
        }), CancellationToken.None);
        Assert.That(response.Status, Is.EqualTo(ShardStatus.Ok));
        await cluster[0].PutAsync(other, Bytes("behind it"));
        ChangeSet[] sets = await feed.ReachAsync(await cluster[0].GetFeedPositionAsync());
        Assert.That(FeedReader.Show(sets), Is.EqualTo($"{Text(other.ToArray())}=behind it"));
    }

    // A consumer stores its count in the cluster together with its position. It is repeatedly abandoned with commits in doubt, and each
    // change must still count once.
    [Category("Slow")]
    [Test]
    public async Task An_effect_committed_together_with_the_position_happens_exactly_once()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Seed = 11, OperationTimeout = TimeSpan.FromSeconds(3) });
        FeedPosition start = await cluster[0].GetFeedPositionAsync();
        await cluster[0].PutAsync(Bytes("consumer/position"), start.ToBytes());
        const int Writes = 120;
        using CancellationTokenSource done = new();
        Random random = new(3);
        Task consuming = Task.Run(async () =>
        {
            while (!done.IsCancellationRequested)
            {
                try
                {
                    await ConsumeAsync(cluster[random.Next(3)], random, done.Token);
                }
                catch (Exception error) when (error
                    is ShardForgeException or InvalidOperationException or ObjectDisposedException or OperationCanceledException)
                {
                    // The consumer crashed or its commit had an unknown outcome. The stored position tells whether it committed.
                }
            }
        });
        for (int i = 0; i < Writes; i++)
        {
            await WriteOnceAsync(cluster[2], new WriteBatch().Put(Bytes($"orders/{i % 7}"), Bytes($"{i}")).Put(Bytes($"orders/{7 + (i % 5)}"), Bytes($"{i}")));
            if (i % 40 == 20)
            {
                await cluster.KillAsync(i / 40 % 2);
                await cluster.RestartAsync(i / 40 % 2);
            }
        }

        FeedPosition end = default;
        await UntilServedAsync(async () => end = await cluster[2].GetFeedPositionAsync());
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(60));
        while (await StoredAsync(cluster[2], limit.Token) < end)
        {
        }

        await done.CancelAsync();
        await consuming;
        string? count = null;
        await UntilServedAsync(async () => count = Text(await cluster[2].GetAsync(Bytes("consumer/count"))));
        Assert.That(count, Is.EqualTo($"{2 * Writes}"));
    }

    // On a busy machine an election may outlast a call. Retry the write unless it turns out to have happened.
    private static async Task WriteOnceAsync(ShardForgeCluster node, WriteBatch batch)
    {
        bool isWritten = false;
        while (!isWritten)
        {
            await UntilServedAsync(async () =>
            {
                try
                {
                    await node.WriteAsync(batch);
                    isWritten = true;
                }
                catch (OutcomeUnknownException unknown)
                {
                    await UntilServedAsync(async () => isWritten = await unknown.ResolveAsync());
                }
            });
        }
    }

    private static async Task<FeedPosition> StoredAsync(ShardForgeCluster node, CancellationToken limit)
    {
        try
        {
            return FeedPosition.Parse(await node.GetAsync(Bytes("consumer/position"), null, limit));
        }
        catch (ShardUnavailableException)
        {
            return FeedPosition.Beginning;
        }
    }

    private static async Task ConsumeAsync(ShardForgeCluster node, Random random, CancellationToken stop)
    {
        FeedPosition from = FeedPosition.Parse(await node.GetAsync(Bytes("consumer/position"), null, stop));
        int left = random.Next(1, 15);
        await foreach (ChangeSet set in node.WatchAsync(
            KeyRange.Prefix(Bytes("orders/")), from, new WatchOptions { ProgressInterval = TimeSpan.FromMilliseconds(20) }, stop))
        {
            FeedPosition before = from;
            await node.RunInTransactionAsync(async (transaction, token) =>
            {
                // An abandoned consumer may still be running.
                if (FeedPosition.Parse(await transaction.GetAsync(Bytes("consumer/position"), null, token)) != before)
                    throw new InvalidOperationException("overtaken");
                int count = int.Parse(
                    Text(await transaction.GetAsync(Bytes("consumer/count"), null, token)) ?? "0", CultureInfo.InvariantCulture);
                await transaction.PutAsync(Bytes("consumer/count"), Bytes($"{count + set.Changes.Count}"), null, token);
                await transaction.PutAsync(Bytes("consumer/position"), set.Position.ToBytes(), null, token);
                return 0;
            }, null, stop);
            from = set.Position;
            if (--left == 0)
                throw new InvalidOperationException("crashed");
        }
    }

    private static IEnumerable<ShardReplica> Replicas(ShardForgeTestCluster cluster) =>
        Enumerable.Range(0, cluster.Count).SelectMany(node => cluster[node].Node.Replicas);

    private static ShardReplica Leader(ShardForgeTestCluster cluster, ReadOnlyMemory<byte> key)
    {
        int node = cluster.LeaderOf(key);
        using global::ShardForge.Common.Deadline deadline = cluster[node].Node.StartDeadline(CancellationToken.None);
        ShardId shard = cluster[node].Node.Router.GetMapAsync(deadline).AsTask().GetAwaiter().GetResult().Find(key.Span).Shard;
        return cluster[node].Node.Replicas.Single(replica => replica.Shard == shard);
    }
}
