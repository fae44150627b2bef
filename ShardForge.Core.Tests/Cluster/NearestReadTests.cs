using System.Diagnostics;
using System.Globalization;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests bounded-staleness reads, which a node serves from its own replicas.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class NearestReadTests
{
    private static readonly TimeSpan s_long = TimeSpan.FromMinutes(2);

    [Category("Slow")]
    [Test]
    public async Task Within_the_staleness_bound_a_partitioned_node_serves_nearest_reads_and_no_others()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { OperationTimeout = TimeSpan.FromSeconds(2) });
        for (int i = 0; i < 20; i++)
            await cluster[0].PutAsync(Key(i), Bytes($"{i}"));
        int node = Enumerable.Range(0, 3).First(it => cluster.LeaderOf(Key(0)) != it);
        await WarmAsync(cluster[node], "0");
        await ScanUntilOwnAsync(cluster[node]);
        cluster.Partition([node]);

        Assert.That(Text(await cluster[node].GetAsync(Key(0), new ReadOptions { MaxStaleness = s_long })), Is.EqualTo("0"));
        Assert.That((await cluster[node].GetManyAsync([.. Enumerable.Range(0, 20).Select(Key)], new ReadOptions { MaxStaleness = s_long }))
            .Select(Text), Is.EqualTo(Enumerable.Range(0, 20).Select(static i => $"{i}")));
        Assert.That(
            await ScanAsync(cluster[node], KeyRange.All, new ScanOptions { MaxStaleness = s_long, Reverse = true, Limit = 2 }),
            Is.EqualTo(new[] { "key-0019=19", "key-0018=18" }));
        await Task.Delay(5);
        await Assert.ThrowsAsync<ShardUnavailableException>(
            async () => await cluster[node].GetAsync(Key(0), new ReadOptions { MaxStaleness = TimeSpan.FromMilliseconds(1) }),
            "older than the bound");
        await Assert.ThrowsAsync<ShardUnavailableException>(async () => await cluster[node].GetAsync(Key(0)), "never by default");
    }

    // A read must see every write that was acknowledged more than the bound before it began, measured on one clock. Cross-shard batches
    // must be atomic.
    [Category("Slow")]
    [Test]
    public async Task No_read_exceeds_its_staleness_bound_or_sees_half_of_a_batch()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        TimeSpan bound = TimeSpan.FromMilliseconds(60);
        ReadOnlyMemory<byte>[] keys = [.. Enumerable.Range(0, 8).Select(Key)];
        List<long> acknowledged = [Stopwatch.GetTimestamp()];
        using CancellationTokenSource done = new();
        Task writing = Task.Run(async () =>
        {
            for (int round = 1; !done.IsCancellationRequested; round++)
            {
                WriteBatch batch = new();
                foreach (ReadOnlyMemory<byte> key in keys)
                    batch.Put(key, Bytes($"{round}"));
                await cluster[0].WriteAsync(batch);
                lock (acknowledged)
                    acknowledged.Add(Stopwatch.GetTimestamp());
            }
        });
        int old = 0, newest = 0;
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(30));

        // A follower cannot serve a read that takes longer than the bound, so continue until one has.
        for (int i = 0; newest < 80 || (old == 0 && !limit.IsCancellationRequested); i++)
        {
            // This round trip gives the writer time to make progress.
            await cluster[(i + 1) % 3].GetAsync(keys[0]);
            long now = Stopwatch.GetTimestamp();
            int expected;
            lock (acknowledged)
            {
                expected = acknowledged.FindLastIndex(moment => Stopwatch.GetElapsedTime(moment, now) > bound);
                newest = acknowledged.Count - 1;
            }

            ShardForgeCluster node = cluster[i % 3];
            string?[] values = (i % 4) switch
            {
                0 => [Text(await node.GetAsync(keys[i % 8], new ReadOptions { MaxStaleness = bound }))],
                1 => [.. (await ScanAsync(node, KeyRange.All, new ScanOptions { MaxStaleness = bound }))
                    .Select(static entry => entry.Split('=')[1]).Distinct()],
                _ => [.. (await node.GetManyAsync(keys, new ReadOptions { MaxStaleness = bound })).Select(Text).Distinct()],
            };
            Assert.That(values, Has.Length.LessThanOrEqualTo(1), "a torn batch");
            int round = values.Length == 0 || values[0] is null ? 0 : int.Parse(values[0]!, CultureInfo.InvariantCulture);
            Assert.That(round, Is.GreaterThanOrEqualTo(expected), $"read {i} is older than {bound.TotalMilliseconds} ms");
            if (round < newest)
                old++;
        }

        await done.CancelAsync();
        await writing;
        TestContext.Out.WriteLine($"{acknowledged.Count} batches, {old} reads were old");
        Assert.That(old, Is.GreaterThan(0), "no read was answered by a replica that is behind");
    }

    [Test]
    public async Task Without_nearest_reads_no_timestamp_is_closed_and_nothing_is_written()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster[0].PutAsync(Key(0), Bytes("0"));
        int node = Enumerable.Range(0, 3).First(it => cluster.LeaderOf(Key(0)) != it);
        await WarmAsync(cluster[node], "0");
        ShardEntries before = await ShardEntries.SettledAsync(cluster);
        for (int i = 0; i < 50; i++)
            await cluster[node].GetAsync(Key(0), new ReadOptions { MaxStaleness = TimeSpan.FromMilliseconds(5) });
        before.AssertNoneSince(await ShardEntries.SettledAsync(cluster));
    }

    [Test]
    public async Task Misuse_is_refused_with_a_typed_error()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        foreach (TimeSpan bound in new[] { TimeSpan.Zero, TimeSpan.FromSeconds(-1), TimeSpan.FromHours(1) })
        {
            await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
                async () => await node.GetAsync(Key(0), new ReadOptions { MaxStaleness = bound }));
            await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
                async () => await node.GetManyAsync([Key(0)], new ReadOptions { MaxStaleness = bound }));
            await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
                async () => await ScanAsync(node, KeyRange.All, new ScanOptions { MaxStaleness = bound }));
        }

        ReadOptions both = new() { MaxStaleness = s_long, AtTimestamp = (await node.GetFeedPositionAsync()).Timestamp };
        await Assert.ThrowsAsync<ArgumentException>(async () => await node.GetAsync(Key(0), both));
        await Assert.ThrowsAsync<ArgumentException>(async () => await node.GetManyAsync([Key(0)], both));
        await Assert.ThrowsAsync<ArgumentException>(async () =>
            await ScanAsync(node, KeyRange.All, new ScanOptions { MaxStaleness = s_long, At = DateTimeOffset.UtcNow.AddSeconds(-1) }));
        await node.PutAsync(Key(0), Bytes("alone"));
        Assert.That(
            Text(await node.GetAsync(Key(0), new ReadOptions { MaxStaleness = s_long })), Is.EqualTo("alone"),
            "the leader itself answers now");
    }

    // Waits until the node's replica has closed a timestamp above the write, so that a local read returns it.
    private static async Task WarmAsync(ShardForgeCluster node, string expected)
    {
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(30));
        Timestamp after = (await node.GetFeedPositionAsync(limit.Token)).Timestamp;
        while (node.Node.Replicas.Min(static replica => replica.ClosedTimestamp) < after)
            await node.GetManyAsync(
                [.. Enumerable.Range(0, 40).Select(Key)], new ReadOptions { MaxStaleness = TimeSpan.FromMilliseconds(1) }, limit.Token);
        Assert.That(Text(await node.GetAsync(Key(0), new ReadOptions { MaxStaleness = s_long }, limit.Token)), Is.EqualTo(expected));
    }

    private static async Task ScanUntilOwnAsync(ShardForgeCluster node) =>
        Assert.That(await ScanAsync(node, KeyRange.All, new ScanOptions { MaxStaleness = s_long }), Has.Count.EqualTo(20));

    private static ReadOnlyMemory<byte> Key(int i) => Bytes($"key-{i:0000}");
}
