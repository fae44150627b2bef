using ShardForge.Replication;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests the change feed (CDC) through the public API.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ChangeFeedTests
{
    [Test]
    public async Task Every_kind_of_write_is_delivered_in_commit_order_and_a_transaction_as_one_change_set()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using FeedReader feed = new(() => cluster[1], KeyRange.All, FeedPosition.Now);
        await feed.BegunAsync();
        ShardForgeCluster node = cluster[0];
        await node.PutAsync(Bytes("a"), Bytes("1"));
        await node.PutAsync(Bytes("a"), Bytes("2"));
        await node.DeleteAsync(Bytes("a"));
        await node.DeleteAsync(Bytes("never there"));
        await node.WriteAsync(
            new WriteBatch().Put(Bytes("c"), Bytes("")).Put(Bytes("b"), Bytes("x")).Delete(Bytes("d")).Put(Bytes("e"), Bytes("y")));
        Assert.That(await node.CompareAndSetAsync(Bytes("b"), Bytes("x"), Bytes("z")));
        Assert.That(await node.CompareAndSetAsync(Bytes("b"), Bytes("x"), Bytes("not written")), Is.False);
        await node.AppendAsync(Bytes("b"), Bytes("+"));
        await node.RunInTransactionAsync(async (transaction, token) =>
        {
            await transaction.PutAsync(Bytes("f"), Bytes("t"), null, token);
            await transaction.PutAsync(Bytes("g"), Bytes("t"), null, token);
            await transaction.DeleteAsync(Bytes("b"), null, token);
            return 0;
        });
        await using (ShardForgeTransaction given = await node.BeginTransactionAsync())
            await given.PutAsync(Bytes("h"), Bytes("rolled back"));

        ChangeSet[] sets = await feed.ReachAsync(await node.GetFeedPositionAsync());
        Assert.That(FeedReader.Show(sets), Is.EqualTo("a=1 a=2 a=- never there=- b=x,c=,d=-,e=y b=z b=z+ b=-,f=t,g=t"));
        Assert.That(sets.Select(static set => set.Position), Is.Ordered);
        Assert.That(sets[0].CommittedAt, Is.EqualTo(DateTimeOffset.UtcNow).Within(TimeSpan.FromMinutes(5)));
        Assert.That((sets[2].Changes[0].IsDelete, sets[0].IsProgress), Is.EqualTo((true, false)));
    }

    [Test]
    public async Task A_watch_resumes_after_any_position()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using FeedReader feed = new(() => node, KeyRange.All, FeedPosition.Beginning);
        for (int i = 0; i < 12; i++)
            await node.WriteAsync(
                new WriteBatch().Put(Bytes($"a{i}"), Bytes($"{i}")).Put(Bytes("same"), Bytes($"{i}")).Put(Bytes($"b{i}"), Bytes($"{i}")));
        FeedPosition end = await node.GetFeedPositionAsync();
        ChangeSet[] all = await feed.ReachAsync(end);
        Assert.That(all, Has.Length.EqualTo(12));
        for (int i = 0; i < all.Length; i++)
        {
            await using FeedReader later = new(() => node, KeyRange.All, FeedPosition.Parse(all[i].Position.ToBytes()));
            Assert.That(FeedReader.Show(await later.ReachAsync(end)), Is.EqualTo(FeedReader.Show(all[(i + 1)..])), $"from {i}");
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_feed_replayed_into_a_map_equals_a_scan_at_its_position()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster[0].PutAsync(Bytes("k0"), Bytes("before"));
        FeedPosition start = await cluster[0].GetFeedPositionAsync();
        SortedDictionary<string, string> map = new(StringComparer.Ordinal);
        foreach (string entry in await ScanAsync(cluster[0], KeyRange.All, new ScanOptions { AtTimestamp = start.Timestamp }))
            map[entry.Split('=')[0]] = entry.Split('=')[1];
        using CancellationTokenSource done = new();
        Task[] writing = [.. Enumerable.Range(0, 4).Select(
            client => Task.Run(() => WriteAtRandomAsync(cluster[client % 3], new Random(client), done.Token)))];
        int compared = 0;
        await foreach (ChangeSet set in cluster[2].WatchAsync(
            KeyRange.All, start, new WatchOptions { ProgressInterval = TimeSpan.FromMilliseconds(5) }))
        {
            foreach (KeyChange change in set.Changes)
            {
                if (change.Value is null)
                    map.Remove(Text(change.Key)!);
                else
                    map[Text(change.Key)!] = Text(change.Value)!;
            }

            if (compared % 7 == 0)
                Assert.That(
                    await ScanAsync(cluster[0], KeyRange.All, new ScanOptions { AtTimestamp = set.Position.Timestamp }),
                    Is.EqualTo(map.Select(static entry => $"{entry.Key}={entry.Value}")));
            if (++compared == 200)
                break;
        }

        await done.CancelAsync();
        await Task.WhenAll(writing);
    }

    [Test]
    public async Task Progress_marks_arrive_on_an_idle_feed_and_cause_no_writes()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster[0].PutAsync(Bytes("a"), Bytes("1"));
        ShardEntries before = await ShardEntries.SettledAsync(cluster);
        List<FeedPosition> marks = [];
        await foreach (ChangeSet set in cluster[0].WatchAsync(
            KeyRange.All, FeedPosition.Now, new WatchOptions { ProgressInterval = TimeSpan.FromMilliseconds(10) }))
        {
            Assert.That(set.IsProgress);
            marks.Add(set.Position);
            if (marks.Count == 20)
                break;
        }

        Assert.That(marks, Is.Ordered.And.Unique);
        before.AssertNoneSince(await ShardEntries.SettledAsync(cluster));
    }

    [Test]
    public async Task A_progress_mark_never_repeats_the_previous_position_even_for_a_slow_consumer()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, Limits = Limits.Default with { ScanPageBytesMax = 4096 } });
        FeedPosition begin = await node.GetFeedPositionAsync();
        for (int i = 0; i < 10; i++)
            await node.PutAsync(Bytes($"k{i}"), new byte[5000]);        // a page each
        FeedPosition end = await node.GetFeedPositionAsync();
        List<FeedPosition> positions = [begin];
        await foreach (ChangeSet set in node.WatchAsync(
            KeyRange.All, begin, new WatchOptions { ProgressInterval = TimeSpan.FromMilliseconds(1) }))
        {
            positions.Add(set.Position);
            if (set.Position >= end)
                break;
            await Task.Delay(2);        // a mark is due after each element
        }

        Assert.That(positions, Is.Ordered.And.Unique);
    }

    [Test]
    public async Task A_watch_of_a_range_receives_only_keys_in_that_range([Values] bool ofOnePartition)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, PartitionRule = PartitionRule.UpTo((byte)'/') });
        KeyRange range = ofOnePartition ? KeyRange.Prefix(Bytes("user1/")) : KeyRange.Between(Bytes("user1/"), Bytes("user2/m"));
        await using FeedReader feed = new(() => node, range, FeedPosition.Now);
        await feed.BegunAsync();
        foreach (string key in new[] { "user0/a", "user1/a", "user1/z", "user2/a", "user2/m", "user1", "user3" })
            await node.PutAsync(Bytes(key), Bytes("1"));
        await node.WriteAsync(
            new WriteBatch().Put(Bytes("user0/b"), Bytes("2")).Put(Bytes("user1/b"), Bytes("2")).Put(Bytes("user2/b"), Bytes("2")));
        Assert.That(FeedReader.Show(await feed.ReachAsync(await node.GetFeedPositionAsync())), Is.EqualTo(
            ofOnePartition ? "user1/a=1 user1/z=1 user1/b=2" : "user1/a=1 user1/z=1 user2/a=1 user1/b=2,user2/b=2"));
    }

    [Test]
    public async Task A_slow_consumer_receives_everything_and_uses_little_leader_memory()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 2, Limits = new Limits { FeedBufferBytesMax = 8 * 1024, ScanPageBytesMax = 4 * 1024 } });
        await using IAsyncEnumerator<ChangeSet> feed = node.WatchAsync(KeyRange.All, FeedPosition.Now).GetAsyncEnumerator();
        Assert.That(await feed.MoveNextAsync());
        const int Writes = 1_500;
        await Task.WhenAll(Enumerable.Range(0, 8).Select(async client =>
        {
            for (int i = client; i < Writes; i += 8)
                await node.PutAsync(Bytes($"key{i % 100}"), Bytes($"{i:000000}{new string('x', i % 200)}"));
        }));
        foreach (ShardReplica replica in node.Node.Replicas)
            Assert.That(replica.HeldForFeeds.Bytes, Is.LessThanOrEqualTo(8 * 1024));
        HashSet<string> seen = [];
        while (seen.Count < Writes)
        {
            Assert.That(await feed.MoveNextAsync().AsTask().WaitAsync(TimeSpan.FromSeconds(20)));
            foreach (KeyChange change in feed.Current.Changes)
                Assert.That(seen.Add(Text(change.Value)![..6]), $"{Text(change.Value)![..6]} came twice");
        }
    }

    // Each consumer holds on to its first page while the others start.
    [Test]
    public async Task Dozens_of_slow_consumers_at_old_positions_are_all_served([Values] bool wantTheSame)
    {
        const int Consumers = 40, Writes = 60;
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, Limits = new Limits { FeedBufferBytesMax = 1024, ScanPageBytesMax = 1024 } });
        FeedPosition from = await node.GetFeedPositionAsync();
        for (int i = 0; i < Writes; i++)
            await node.PutAsync(Bytes($"k{i:00}"), new byte[500]);
        IAsyncEnumerator<ChangeSet>[] feeds = [.. Enumerable.Range(0, Consumers).Select(
            consumer => node.WatchAsync(wantTheSame ? KeyRange.All : KeyRange.Between(Bytes("k"), Bytes($"l{consumer}")), from).GetAsyncEnumerator())];
        List<string>[] seen = [.. feeds.Select(static _ => new List<string>())];
        while (seen[^1].Count < Writes)
        {
            for (int consumer = 0; consumer < Consumers; consumer++)
            {
                Assert.That(await feeds[consumer].MoveNextAsync());
                seen[consumer].AddRange(feeds[consumer].Current.Changes.Select(static change => Text(change.Key)!));
            }
        }

        string[] written = [.. Enumerable.Range(0, Writes).Select(static i => $"k{i:00}")];
        foreach (List<string> keys in seen)
            Assert.That(keys, Is.EqualTo(written.Take(keys.Count)).And.Count.GreaterThan(Writes / 2));
        if (wantTheSame)
            Assert.That(node.Node.Replicas.Single().CatchUpsBegun, Is.LessThan(Consumers), "they share the walks through the engine");
        foreach (IAsyncEnumerator<ChangeSet> feed in feeds)
            await feed.DisposeAsync();
    }

    [Test]
    public async Task Garbage_collected_history_is_an_error_and_never_a_gap([Values] bool isOpen)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 2, Limits = new Limits { FeedBufferBytesMax = 1024, ScanPageBytesMax = 1024 } });
        FeedPosition early = await node.GetFeedPositionAsync();
        await using IAsyncEnumerator<ChangeSet> open = node
            .WatchAsync(KeyRange.All, early, new WatchOptions { ProgressInterval = TimeSpan.FromMilliseconds(10) }).GetAsyncEnumerator();
        if (isOpen)
            Assert.That(await open.MoveNextAsync());
        for (int i = 0; i < 200; i++)
            await node.PutAsync(Bytes("a"), new byte[100]);
        foreach (ShardReplica replica in node.Node.Replicas)
            Assert.That(
                await replica.RaiseHistoryLimitAsync(await node.Node.Timestamps.NextAsync(CancellationToken.None), CancellationToken.None));
        HistoryGoneException? gone = await Assert.ThrowsAsync<HistoryGoneException>(async () =>
        {
            while (await open.MoveNextAsync())
            {
            }
        });
        Assert.That(gone!.IsTransient, Is.False);
        await node.PutAsync(Bytes("b"), Bytes("1"));
        await using FeedReader again = new(() => node, KeyRange.All, FeedPosition.Beginning);
        Assert.That(
            FeedReader.Show(await again.ReachAsync(await node.GetFeedPositionAsync())), Is.EqualTo("b=1"),
            "from the beginning of what is kept");
    }

    [Test]
    public async Task A_feed_from_the_beginning_survives_a_rise_of_the_history_limit_just_after_its_first_mark()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        FeedPosition before = await node.GetFeedPositionAsync();

        // One request scans 20,000 entries.
        foreach (int[] keys in Enumerable.Range(0, 25_000).Chunk(1_000))
        {
            WriteBatch batch = new();
            Array.ForEach(keys, key => batch.Put(Bytes($"{key}"), Bytes("1")));
            await node.WriteAsync(batch);
        }

        await using IAsyncEnumerator<ChangeSet> feed = node.WatchAsync(KeyRange.All, FeedPosition.Beginning).GetAsyncEnumerator();
        Assert.That(await feed.MoveNextAsync() && feed.Current.Position < before);
        foreach (ShardReplica replica in node.Node.Replicas)
            Assert.That(await replica.RaiseHistoryLimitAsync(before.Timestamp, CancellationToken.None));

        int count = 0;
        while (count < 25_000 && await feed.MoveNextAsync())
            count += feed.Current.Changes.Count;
        Assert.That(count, Is.EqualTo(25_000));
    }

    [Test]
    public async Task A_finished_watch_leaves_no_state_on_the_leaders([Values] bool byToken)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        using CancellationTokenSource cancel = new();
        IAsyncEnumerator<ChangeSet> feed = cluster[0]
            .WatchAsync(KeyRange.All, FeedPosition.Now, new WatchOptions { ProgressInterval = TimeSpan.FromHours(1) }, cancel.Token)
            .GetAsyncEnumerator();
        Assert.That(await feed.MoveNextAsync());
        await cluster[1].PutAsync(Bytes("a"), Bytes("1"));
        Assert.That(await feed.MoveNextAsync());
        Assert.That(FeedReader.Show([feed.Current]), Is.EqualTo("a=1"));
        ValueTask<bool> waiting = feed.MoveNextAsync();
        Assert.That(waiting.IsCompleted, Is.False);
        Assert.That(Replicas(cluster).Any(static replica => replica.IsWatched));
        if (byToken)
        {
            await cancel.CancelAsync();
            await Assert.ThrowsAsync<OperationCanceledException>(async () => await waiting.AsTask().WaitAsync(TimeSpan.FromSeconds(10)));
        }
        else
        {
            await cluster[0].PutAsync(Bytes("a"), Bytes("2"));
            Assert.That(await waiting);
        }

        await feed.DisposeAsync();
        await UntilAsync(() => !Replicas(cluster).Any(static replica => replica.IsWatched), "the leaders keep nothing");
    }

    [Test]
    public async Task Misuse_is_refused_with_a_typed_error()
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        FeedPosition now = await node.GetFeedPositionAsync();
        Assert.Throws<ArgumentOutOfRangeException>(
            () => node.WatchAsync(KeyRange.All, now, new WatchOptions { ProgressInterval = TimeSpan.Zero }));
        Assert.Throws<LimitExceededException>(() => node.WatchAsync(KeyRange.From(new byte[20_000]), now));
        FeedPosition ahead = FeedPosition.Parse([1, 0x7F, 0, 0, 0, 0, 0, 0, 0]);
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
            async () => await node.WatchAsync(KeyRange.All, ahead).GetAsyncEnumerator().MoveNextAsync());
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
            async () => await node.GetAsync(Bytes("a"), new ReadOptions { AtTimestamp = ahead.Timestamp }));
        await Assert.ThrowsAsync<OperationCanceledException>(async () =>
            await node.WatchAsync(KeyRange.All, now, null, new CancellationToken(canceled: true)).GetAsyncEnumerator().MoveNextAsync());
        IAsyncEnumerator<ChangeSet> open = node.WatchAsync(KeyRange.All, FeedPosition.Now).GetAsyncEnumerator();
        Assert.That(await open.MoveNextAsync());
        Task<bool> waiting = open.MoveNextAsync().AsTask();
        await node.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(async () =>
        {
            await waiting.WaitAsync(TimeSpan.FromSeconds(20));
            await open.MoveNextAsync();
        });
        await open.DisposeAsync();
        Assert.Throws<ObjectDisposedException>(() => node.WatchAsync(KeyRange.All, now));
    }

    [Test]
    public void Serialized_positions_keep_their_order_and_invalid_bytes_are_rejected()
    {
        FeedPosition first = new(new Timestamp(5)), second = new(new Timestamp(6 << 20));
        Assert.That(FeedPosition.Parse(first.ToBytes()), Is.EqualTo(first));
        Assert.That(first.ToBytes().AsSpan().SequenceCompareTo(second.ToBytes()), Is.LessThan(0));
        bool[] compared = [first < second, second > first, first <= second, second >= first, first != second,
            FeedPosition.Beginning < first, FeedPosition.Now > second, default == FeedPosition.Beginning];
        Assert.That(compared, Is.All.True);
        Assert.That(Convert.ToHexString(first.ToBytes()), Is.EqualTo("010000000000000005"));
        foreach (byte[] bytes in new[] { [], new byte[9], new byte[10], [2, 0, 0, 0, 0, 0, 0, 0, 5], [1, 0] })
            Assert.Throws<FormatException>(() => FeedPosition.Parse(bytes));
    }

    private static async Task WriteAtRandomAsync(ShardForgeCluster node, Random random, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                WriteBatch batch = new();
                for (int i = random.Next(1, 4); i > 0; i--)
                {
                    if (random.Next(4) == 0)
                        batch.Delete(Bytes($"k{random.Next(20)}"));
                    else
                        batch.Put(Bytes($"k{random.Next(20)}"), Bytes($"{random.Next()}"));
                }

                await node.WriteAsync(batch, CancellationToken.None);
            }
            catch (ShardForgeException error) when (error.IsTransient)
            {
            }
        }
    }

    private static IEnumerable<ShardReplica> Replicas(ShardForgeTestCluster cluster) =>
        Enumerable.Range(0, cluster.Count).SelectMany(node => cluster[node].Node.Replicas);
}
