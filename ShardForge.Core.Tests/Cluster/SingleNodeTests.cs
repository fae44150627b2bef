using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using ShardForge.Replication;
using ShardForge.Storage;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests the key-value API on a single node.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SingleNodeTests
{
    private static readonly string[] s_engines = ["lsm", "sqlite", "memory"];

    private static IStorageEngineFactory Engine(string name) => name switch
    {
        "lsm" => StorageEngines.Lsm(),
        "sqlite" => StorageEngines.Sqlite(),
        _ => StorageEngines.InMemory(),
    };

    [Category("Slow")]
    [Test]
    [NonParallelizable]
    public async Task A_disposed_node_is_garbage_collected_and_leaves_no_unobserved_exception()
    {
        ConcurrentQueue<Exception> unobserved = [];
        void Keep(object? sender, UnobservedTaskExceptionEventArgs error) => unobserved.Enqueue(error.Exception);
        TaskScheduler.UnobservedTaskException += Keep;
        try
        {
            WeakReference closed = await OpenAndCloseAsync();
            await UntilAsync(() => Collect() && !closed.IsAlive, "the memory of a closed node is free");
            Collect();
        }
        finally
        {
            TaskScheduler.UnobservedTaskException -= Keep;
        }

        // Consider only exceptions of the consensus library, because earlier tests may have left others.
        Assert.That(unobserved.SelectMany(static error => ((AggregateException)error).Flatten().InnerExceptions)
            .Where(static error => error is DotNext.Net.Cluster.Consensus.Raft.LeaderOperationException), Is.Empty);

        [MethodImpl(MethodImplOptions.NoInlining)]
        static async Task<WeakReference> OpenAndCloseAsync()
        {
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
            return new WeakReference(node.Node);
        }

        static bool Collect()
        {
            GC.Collect();
            GC.WaitForPendingFinalizers();
            return true;
        }
    }

    [Test]
    public async Task A_stored_value_is_readable_until_it_is_deleted([ValueSource(nameof(s_engines))] string engine)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, StorageEngine = Engine(engine) });

        Assert.That(await node.GetAsync(Bytes("k")), Is.Null);
        await node.PutAsync(Bytes("k"), Bytes("v"));
        Assert.That(Text(await node.GetAsync(Bytes("k"))), Is.EqualTo("v"));
        await node.PutAsync(Bytes("k"), Bytes("w"));
        Assert.That(Text(await node.GetAsync(Bytes("k"))), Is.EqualTo("w"));
        await node.DeleteAsync(Bytes("k"));
        Assert.That(await node.GetAsync(Bytes("k")), Is.Null);
    }

    [Test]
    public async Task An_idle_shard_releases_its_memtable_memory()
    {
        using TempFolder folder = new();
        Microsoft.Extensions.Time.Testing.FakeTimeProvider time = new(DateTimeOffset.UnixEpoch.AddYears(55)) { AutoAdvanceAmount = TimeSpan.FromTicks(1) };
        ShardForgeConfig config = new() { DataDirectory = folder, ShardCount = 1, TimeProvider = time };
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config))
        {
            for (int i = 0; i < 40; i++)
                await node.PutAsync(Bytes($"{i}"), new byte[64 * 1024]);
            Assert.That(MemtableBytes(node), Is.GreaterThan(40 * 64 * 1024));
            await UntilAsync(() =>
            {
                time.Advance(TimeSpan.FromSeconds(5));
                return MemtableBytes(node) < 64 * 1024;
            }, "a flush without being asked");
            Assert.That(node.Node.Replicas.Single().EngineStatistics!.Flushes, Is.GreaterThanOrEqualTo(1));
        }

        await using ShardForgeCluster again = await ShardForgeCluster.OpenAsync(config);
        Assert.That((await again.GetAsync(Bytes("39")))!, Has.Length.EqualTo(64 * 1024));

        static long MemtableBytes(ShardForgeCluster node) => node.Node.Replicas.Single().EngineStatistics!.MemtableBytes;
    }

    [Category("Slow")]
    [Test]
    public async Task R28_Old_versions_of_an_idle_shard_are_removed_from_disk()
    {
        using TempFolder folder = new();
        Microsoft.Extensions.Time.Testing.FakeTimeProvider time = new(DateTimeOffset.UnixEpoch.AddYears(55)) { AutoAdvanceAmount = TimeSpan.FromTicks(1) };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { DataDirectory = folder, ShardCount = 1, TimeProvider = time, HistoryWindow = TimeSpan.Zero });
        Random random = new(1);
        byte[] value = new byte[64 * 1024];
        for (int i = 0; i < 200; i++)
        {
            random.NextBytes(value);
            await node.PutAsync(Bytes($"{i % 10}"), value);
        }

        await UntilAsync(() =>
        {
            time.Advance(TimeSpan.FromSeconds(5));
            return node.Node.IdleShardMaintenance.CollectionCount > 0;
        }, "a collection");
        Assert.That(
            node.Node.Replicas.Single().EngineStatistics!.DiskBytes, Is.LessThan(2 * 1024 * 1024), "ten values of 64 KiB, of two hundred");
        Assert.That(await node.GetAsync(Bytes("9")), Is.EqualTo(value));

        // A little more garbage does not justify another full compaction.
        await node.PutAsync(Bytes("0"), value);
        await node.PutAsync(Bytes("0"), new byte[32 * 1024]);
        for (int i = 0; i < 20; i++)
        {
            time.Advance(TimeSpan.FromSeconds(10));
            await node.PutAsync(Bytes("small"), Bytes($"{i}"));
        }

        Assert.That(node.Node.IdleShardMaintenance.CollectionCount, Is.EqualTo(1));
    }

    // Readers learn a new history limit slightly before the engine does. A compaction in between drops nothing and must not count.
    [Test]
    public async Task R28_A_compaction_waits_until_the_engine_has_its_history_limit()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, HistoryWindow = TimeSpan.Zero });
        ShardReplica shard = node.Node.Replicas.Single();
        for (int i = 0; i < 3; i++)
            await node.PutAsync(Bytes("k"), Bytes($"{i}"));
        await UntilAsync(() => shard.HistoryLimit > default(Timestamp), "a limit of history");
        Timestamp limit = shard.HistoryLimit;
        await node.PutAsync(Bytes("k"), Bytes("behind it in the log"));

        Assert.That(await shard.CompactAsync(limit, default), Is.True);
        Assert.That(await shard.CompactAsync(new Timestamp(ulong.MaxValue), default), Is.False);
    }

    // With a short window, old versions go soon after it ends. A long window must not cause needless checks.
    [TestCase(16, 2)]
    [TestCase(4, 1)]
    [TestCase(600, 10)]
    public async Task R28_Idle_shards_are_checked_eight_times_per_history_window_within_bounds(
        int windowSeconds, int lookSeconds)
    {
        Microsoft.Extensions.Time.Testing.FakeTimeProvider time = new(DateTimeOffset.UnixEpoch.AddYears(55)) { AutoAdvanceAmount = TimeSpan.FromTicks(1) };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, TimeProvider = time, HistoryWindow = TimeSpan.FromSeconds(windowSeconds) });
        await node.PutAsync(Bytes("k"), Bytes("v"));
        long before = node.Node.IdleShardMaintenance.LookCount;
        for (int look = 1; look <= 8; look++)
        {
            time.Advance(TimeSpan.FromSeconds(lookSeconds));
            await UntilAsync(() => node.Node.IdleShardMaintenance.LookCount >= before + look, $"look {look}");
        }

        Assert.That(node.Node.IdleShardMaintenance.LookCount, Is.EqualTo(before + 8));
    }

    [Test]
    public async Task A_write_before_readiness_succeeds_on_a_new_and_on_a_reopened_directory()
    {
        using TempFolder folder = new();
        for (int open = 0; open < 2; open++)
        {
            await using ShardForgeCluster node = ShardForgeCluster.Open(new ShardForgeConfig { DataDirectory = folder });
            await node.PutAsync(Bytes("k"), Bytes($"{open}"));
            Assert.That(Text(await node.GetAsync(Bytes("k"))), Is.EqualTo($"{open}"));
        }
    }

    [Test]
    public async Task The_empty_key_and_the_empty_value_are_allowed()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });

        await node.PutAsync(default, default);

        Assert.That(await node.GetAsync(default), Is.EqualTo(Array.Empty<byte>()));
        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(new[] { "=" }));
    }

    [Test]
    public async Task A_reopened_directory_contains_every_acknowledged_write([ValueSource(nameof(s_engines))] string engine)
    {
        using TempFolder folder = new();
        ShardForgeConfig config = new() { DataDirectory = folder, StorageEngine = Engine(engine) };
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config))
        {
            for (int i = 0; i < 200; i++)
                await node.PutAsync(Bytes($"k{i:D3}"), Bytes($"v{i}"));
            await node.DeleteAsync(Bytes("k000"));
        }

        await using ShardForgeCluster again = await ShardForgeCluster.OpenAsync(config);
        List<string> entries = await ScanAsync(again, KeyRange.All);
        Assert.That(entries, Is.EqualTo(Enumerable.Range(1, 199).Select(static i => $"k{i:D3}=v{i}")));
    }

    [Test]
    public async Task A_get_on_the_leader_completes_synchronously_and_allocates_only_its_value()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        byte[] key = Bytes("key");
        await node.PutAsync(key, new byte[100]);
        for (int i = 0; i < 50; i++)
            Assert.That((await node.GetAsync(key))!, Has.Length.EqualTo(100));

        bool atOnce = true;
        long bytes = Allocations.LeastOf(() =>
        {
            for (int i = 0; i < 100; i++)
                atOnce &= node.GetAsync(key).IsCompletedSuccessfully;
        });
        Assert.That(bytes, Is.LessThanOrEqualTo(100 * 128));
        Assert.That(atOnce, Is.True);
    }

    [Test]
    public async Task Compare_and_set_writes_only_if_the_expected_value_matches()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        byte[] key = Bytes("k");

        Assert.That(await node.CompareAndSetAsync(key, Bytes("x"), Bytes("a")), Is.False, "absent, a value expected");
        Assert.That(await node.CompareAndSetAsync(key, null, Bytes("a")), Is.True, "absent, absence expected");
        Assert.That(await node.CompareAndSetAsync(key, null, Bytes("b")), Is.False, "present, absence expected");
        Assert.That(await node.CompareAndSetAsync(key, Bytes("a"), Bytes("b")), Is.True);
        Assert.That(await node.CompareAndSetAsync(key, Bytes("b"), null), Is.True, "deletes");
        Assert.That(await node.GetAsync(key), Is.Null);
        Assert.That(await node.CompareAndSetAsync(key, null, []), Is.True, "the empty value is a value");
        Assert.That(await node.CompareAndSetAsync(key, null, Bytes("c")), Is.False);
        Assert.That(await node.CompareAndSetAsync(key, [], Bytes("c")), Is.True);
    }

    [Test]
    public async Task Of_many_compare_and_sets_from_one_value_exactly_one_wins()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        byte[] key = Bytes("k");
        for (int round = 0; round < 20; round++)
        {
            byte[]? before = await node.GetAsync(key);
            bool[] won = await Task.WhenAll(
                Enumerable.Range(0, 8).Select(i => node.CompareAndSetAsync(key, before, Bytes($"{round}/{i}")).AsTask()));
            Assert.That(won.Count(static it => it), Is.EqualTo(1));
        }
    }

    [Test]
    public async Task A_scan_is_in_key_order_over_all_shards_both_ways_and_stops_at_its_limit()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 5 });
        string[] keys = [.. Enumerable.Range(0, 100).Select(static i => $"k{i:D2}")];
        await Task.WhenAll(keys.Select(key => node.PutAsync(Bytes(key), Bytes(key)).AsTask()));
        string[] all = [.. keys.Select(static key => $"{key}={key}")];

        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(all));
        Assert.That(await ScanAsync(node, KeyRange.All, new ScanOptions { Reverse = true }), Is.EqualTo(all.Reverse()));
        Assert.That(await ScanAsync(node, KeyRange.Prefix(Bytes("k1"))), Is.EqualTo(all[10..20]));
        Assert.That(await ScanAsync(node, KeyRange.Between(Bytes("k05"), Bytes("k08"))), Is.EqualTo(all[5..8]));
        Assert.That(await ScanAsync(node, KeyRange.From(Bytes("k97"))), Is.EqualTo(all[97..]));
        Assert.That(await ScanAsync(node, KeyRange.All, new ScanOptions { Limit = 3 }), Is.EqualTo(all[..3]));
        Assert.That(await ScanAsync(node, KeyRange.All, new ScanOptions { Limit = 3, Reverse = true }), Is.EqualTo(all[^3..].Reverse()));
        Assert.That(await ScanAsync(node, KeyRange.All, new ScanOptions { Limit = 0 }), Is.Empty);
        Assert.That(await ScanAsync(node, KeyRange.Between(Bytes("k08"), Bytes("k05"))), Is.Empty);
        Assert.That(() => node.ScanAsync(KeyRange.All, new ScanOptions { Limit = -1 }), Throws.InstanceOf<ArgumentOutOfRangeException>());
    }

    [Test]
    public async Task A_scan_reads_the_snapshot_taken_at_its_first_MoveNext()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 4, Limits = new Limits { ScanPageBytesMax = 1024 } });
        byte[] value = new byte[500];
        for (int i = 0; i < 40; i++)
            await node.PutAsync(Bytes($"k{i:D2}"), value);

        List<string> seen = [];
        await foreach (KeyValuePair<byte[], byte[]> entry in node.ScanAsync(KeyRange.All))
        {
            if (seen.Count == 0)
            {
                for (int i = 0; i < 40; i++)
                    await node.DeleteAsync(Bytes($"k{i:D2}"));
                await node.PutAsync(Bytes("later"), value);
            }

            seen.Add(Text(entry.Key)!);
        }

        Assert.That(seen, Is.EqualTo(Enumerable.Range(0, 40).Select(static i => $"k{i:D2}")));
    }

    [Test]
    public async Task A_batch_in_one_shard_is_written_and_the_last_operation_on_a_key_wins()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, PartitionRule = PartitionRule.UpTo((byte)'/') });
        await node.PutAsync(Bytes("u/3"), Bytes("old"));
        WriteBatch batch = new WriteBatch().Put(Bytes("u/1"), Bytes("a")).Put(Bytes("u/1"), Bytes("b")).Put(Bytes("u/2"), Bytes("c"))
            .Delete(Bytes("u/2")).Delete(Bytes("u/3"));
        Assert.That(batch.Count, Is.EqualTo(5));

        await node.WriteAsync(batch);
        await node.WriteAsync(new WriteBatch());

        Assert.That(await ScanAsync(node, KeyRange.Prefix(Bytes("u/"))), Is.EqualTo(new[] { "u/1=b" }));
    }

    [Test]
    public async Task A_cross_shard_batch_is_atomic()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 64 });
        WriteBatch batch = new();
        for (int i = 0; i < 20; i++)
            batch.Put(Bytes($"k{i:00}"), Bytes("v"));
        await node.PutAsync(Bytes("k20"), Bytes("old"));

        await node.WriteAsync(batch.Delete(Bytes("k20")));

        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(Enumerable.Range(0, 20).Select(i => $"k{i:00}=v")));
        for (int i = 0; i < 20; i++)
            Assert.That(Text(await node.GetAsync(Bytes($"k{i:00}"))), Is.EqualTo("v"));
    }

    [Test]
    public async Task Input_over_a_limit_is_rejected_with_the_name_of_the_limit()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        byte[] longKey = new byte[8193];

        LimitExceededException? key = await Assert.ThrowsAsync<LimitExceededException>(async () => await node.PutAsync(longKey, default));
        LimitExceededException? read = await Assert.ThrowsAsync<LimitExceededException>(async () => await node.GetAsync(longKey));
        LimitExceededException? value = await Assert.ThrowsAsync<LimitExceededException>(
            async () => await node.PutAsync(Bytes("k"), new byte[(16 * 1024 * 1024) + 1]));

        Assert.Multiple(() =>
        {
            Assert.That((key!.Limit, key.Maximum, key.Actual), Is.EqualTo(("KeyBytesMax", 8192L, 8193L)));
            Assert.That(read!.Limit, Is.EqualTo("KeyBytesMax"));
            Assert.That(value!.Limit, Is.EqualTo("ValueBytesMax"));
            Assert.That(() => node.ScanAsync(KeyRange.From(longKey)), Throws.Nothing, "a bound may be a byte longer than a key");
            Assert.That(() => node.ScanAsync(KeyRange.From(new byte[8194])), Throws.InstanceOf<LimitExceededException>());
        });
    }

    [Test]
    public async Task An_append_that_exceeds_the_value_limit_is_rejected_with_the_name_of_the_limit()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, Limits = new Limits { ValueBytesMax = 10 } });
        Assert.That(await node.AppendAsync(Bytes("k"), new byte[10]), Is.EqualTo(10));
        LimitExceededException? error = await Assert.ThrowsAsync<LimitExceededException>(
            async () => await node.AppendAsync(Bytes("k"), new byte[3]));
        Assert.That((error!.Limit, error.Maximum, error.Actual), Is.EqualTo(("ValueBytesMax", 10L, 13L)));
    }

    [Category("Slow")]
    [Test]
    public async Task The_largest_key_and_value_can_be_stored()
    {
        using TempFolder folder = new();
        ShardForgeConfig config = new() { DataDirectory = folder };
        byte[] key = [.. Enumerable.Repeat((byte)0, 8192)];
        byte[] value = new byte[16 * 1024 * 1024];
        value.AsSpan().Fill(7);
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config))
        {
            await node.PutAsync(key, value);
            Assert.That((await node.GetAsync(key)).AsSpan().SequenceEqual(value));
        }

        await using ShardForgeCluster again = await ShardForgeCluster.OpenAsync(config);
        Assert.That((await again.GetAsync(key)).AsSpan().SequenceEqual(value));
    }

    [Test]
    public async Task A_disposed_node_throws_on_use()
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.DisposeAsync();
        await node.DisposeAsync();
        node.Dispose();

        await Assert.MultipleAsync(async () =>
        {
            await Assert.ThrowsAsync<ObjectDisposedException>(async () => await node.GetAsync(Bytes("k")));
            await Assert.ThrowsAsync<ObjectDisposedException>(async () => await node.PutAsync(Bytes("k"), Bytes("v")));
            await Assert.ThrowsAsync<ObjectDisposedException>(async () => await node.BeginTransactionAsync());
            Assert.Throws<ObjectDisposedException>(() => node.GetStatus());
        });
    }

    [Test]
    public async Task A_token_cancelled_before_the_call_writes_nothing()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        using CancellationTokenSource source = new();
        await source.CancelAsync();

        await Assert.CatchAsync<OperationCanceledException>(async () => await node.PutAsync(Bytes("k"), Bytes("v"), null, source.Token));

        Assert.That(await node.GetAsync(Bytes("k")), Is.Null);
    }

    [Test]
    public async Task Status_names_the_node_and_every_shard_with_its_leader()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, NodeId = "solo", ShardCount = 3 });

        ClusterStatus status = node.GetStatus();

        Assert.Multiple(() =>
        {
            Assert.That(status.NodeId, Is.EqualTo("solo"));
            Assert.That(status.IsReady, Is.True);
            Assert.That(status.Health, Is.EqualTo(ClusterHealth.Healthy), string.Join("; ", status.Problems));
            Assert.That(status.Nodes.Select(static it => it.NodeId), Is.EqualTo(new[] { "solo" }));
            Assert.That(status.Shards.Select(static it => it.LeaderNodeId), Is.EqualTo(new[] { "solo", "solo", "solo" }));
            Assert.That(node.ListenEndPoint, Is.Null);
        });
    }
}
