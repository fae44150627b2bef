using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Counts the bytes that a node's background work reads and writes, which must follow the changes and not the data.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class BackgroundCostTests
{
    private const int Rows = 24_000, RowBytes = 1_000, Seed = 98;

    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(2);

    [Test]
    public async Task Nothing_reads_an_idle_database_and_a_few_writes_cost_little()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new() { Nodes = 1, HistoryWindow = TimeSpan.FromSeconds(1) });
        ShardForgeCluster node = cluster[0];
        Traffic traffic = new(cluster);
        await LoadAsync(node);
        await node.RunAsync("create table t (id int primary key, n int); insert into t select i, i from generate_series(1, 5000) i");
        await node.RunAsync("analyze t");
        await WaitForHistoryWindowsAsync(node, count: 5);
        Assert.That(node.Node.IdleShardMaintenance.CollectionCount, Is.Zero, "a load leaves no garbage to compact");

        // No byte is read for longer than the period of the slowest job, which is ten seconds.
        await UntilIdleAsync(node, traffic, windows: 13);

        long before = traffic.Read;
        await node.RunAsync("update t set n = 0 where id = 7");
        await node.DeleteAsync(Key(7));
        foreach (int at in (int[])[0, Rows - 1])
            await node.PutAsync(Key(at), Bytes("soon gone"), new WriteOptions { TimeToLive = TimeSpan.FromMilliseconds(100) });
        await WaitForHistoryWindowsAsync(node, count: 3);
        await UntilIdleAsync(node, traffic, windows: 2);
        Assert.That(traffic.Read - before, Is.LessThan(Rows * RowBytes / 10), "bytes read after four writes");
    }

    [Test]
    public async Task An_idle_engine_without_compactions_is_not_scanned_for_old_versions()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(
            new() { Nodes = 1, HistoryWindow = TimeSpan.FromSeconds(1), StorageEngine = StorageEngines.InMemory() });
        ShardReplica replica = cluster[0].Node.Replicas.Single();
        for (int i = 0; i < 100; i++)
            await cluster[0].PutAsync(Key(i % 10), Bytes($"{i}"));
        await WaitForHistoryWindowsAsync(cluster[0], count: 1);
        await UntilAsync(() => replica.EngineStatistics!.KeyCountEstimate < 50, "the old versions to be deleted");
        await WaitForHistoryWindowsAsync(cluster[0], count: 2);

        long before = replica.CollectionPasses;
        await WaitForHistoryWindowsAsync(cluster[0], count: 3);
        Assert.That(replica.CollectionPasses, Is.EqualTo(before));
    }

    [Test]
    public async Task More_expiring_values_than_are_kept_in_memory_all_get_tombstones_also_after_a_restart([Values] bool restarts)
    {
        const int Count = 3_000;
        await using ShardForgeTestCluster cluster = await StartAsync(new() { Nodes = 1, HistoryWindow = TimeSpan.FromSeconds(1) });
        await cluster[0].RunAsync("create table t (id int primary key); insert into t values (1)");
        WriteBatch batch = new();
        for (int i = 0; i < Count; i++)
            batch.Put(Key(i), Bytes("value"), TimeSpan.FromMilliseconds(1_000 + (i * 787 % Count)));
        await cluster[0].WriteAsync(batch);
        if (restarts)
        {
            await cluster.KillAsync(0);
            await cluster.RestartAsync(0);
        }

        IStorageEngine engine = cluster[0].Node.Replicas.Single().Engine;
        await UntilAsync(() => Enumerable.Range(0, Count).All(
            i => MvccReader.ReadHeader(engine, Key(i), Timestamp.Max).Header.Expiry.IsZero), s_patience, "the tombstones");
    }

    [Test]
    public async Task A_shard_that_cannot_be_split_is_sampled_once_and_named_by_health()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(
            new() { Nodes = 1, HistoryWindow = TimeSpan.FromSeconds(1), PartitionRule = PartitionRule.FixedLength(1) });
        ShardForgeCluster node = cluster[0];
        await LoadAsync(node);
        await node.Admin.CompactAsync();

        // The search for garbage after the load reads a few blocks too.
        await UntilIdleAsync(node, new Traffic(cluster), windows: 13);
        Traffic traffic = new(cluster);

        await node.Settings.SetAsync(ClusterSetting.MaxShardBytes, 1 << 20);
        HealthProblem problem = await node.UntilProblemAsync(HealthProblemKinds.ShardTooLarge);
        Assert.That(problem.Shards, Is.EqualTo((int[])[1]));
        Assert.That(problem.Text, Does.Contain("one hash slot"));
        long sampled = traffic.Read;
        Assert.That(sampled, Is.InRange(1, Rows * RowBytes / 2));
        await node.Settings.SetAsync(ClusterSetting.MaxShardBytes, 2 << 20);
        await node.UntilProblemAsync(HealthProblemKinds.ShardTooLarge, static it => it.Text.Contains("of 2 MiB", StringComparison.Ordinal));
        Assert.That(traffic.Read, Is.EqualTo(sampled), "a later round reads nothing");

        await node.Settings.SetAsync(ClusterSetting.MaxShardBytes, 1 << 30);
        await UntilAsync(() => node.FindProblem(HealthProblemKinds.ShardTooLarge) is null, "the problem to end");
    }

    [Test]
    public async Task One_shard_becomes_eight_with_one_rewrite([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new() { Nodes = nodes });
        await LoadAsync(cluster[0]);
        await UntilAsync(
            () => cluster[nodes - 1].Node.Replicas.Single().EngineStatistics is { CompactionsRunning: 0, CompactionDebtBytes: 0 },
            "the compactions of the load");
        Traffic traffic = new(cluster, nodes - 1);

        await cluster[0].Settings.SetAsync(ClusterSetting.MaxShardBytes, Rows * RowBytes / 5);
        await UntilAsync(
            () => cluster[nodes - 1].Node.Replicas is { Count: >= 8 } all && all.All(static replica => !replica.NeedsCleaning),
            s_patience, "eight clean shards");

        TestContext.Out.WriteLine($"Seed {Seed}: {traffic.Written / (double)(Rows * RowBytes):0.00} bytes written for each byte");
        Assert.That(traffic.Written, Is.LessThan(2L * Rows * RowBytes));
        Assert.That(cluster[0].GetStatus().Shards, Has.Count.EqualTo(8));
        Assert.That(await ScanAsync(cluster[0], KeyRange.All), Has.Count.EqualTo(Rows));
    }

    [Test]
    public async Task Halves_that_would_only_just_fit_are_split_again_before_they_are_rewritten()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(new() { Nodes = 1 });
        ShardForgeCluster node = cluster[0];
        await LoadAsync(node);
        await node.Admin.CompactAsync();
        long bytes = node.Node.Replicas.Single().SizeEstimate;
        Traffic traffic = new(cluster);

        await node.Settings.SetAsync(ClusterSetting.MaxShardBytes, bytes * 52 / 100);
        await UntilAsync(
            () => node.Node.Replicas is { Count: >= 4 } all && all.All(static replica => !replica.NeedsCleaning),
            s_patience, "four clean shards");
        Assert.That(traffic.Written, Is.LessThan(bytes * 1.3), $"seed {Seed}");
    }

    private static Task<ShardForgeTestCluster> StartAsync(ShardForgeTestClusterOptions options) => ShardForgeTestCluster.StartAsync(
        options with
        {
            ShardCount = 1,
            OperationTimeout = TimeSpan.FromSeconds(30),
            Configure = static (_, config) => config with
            {
                ScrubBytesPerSecond = null,
                StorageResources = new() { WriteBufferBytes = 12 << 20, BlockCacheBytes = 1 << 20 },
            },
        });

    private static byte[] Key(int number) => Bytes($"k{number:D6}");

    private static async Task LoadAsync(ShardForgeCluster node)
    {
        Random random = new(Seed);
        foreach (int[] part in Enumerable.Range(0, Rows).Chunk(500))
        {
            WriteBatch batch = new();
            foreach (int number in part)
            {
                byte[] value = new byte[RowBytes];
                random.NextBytes(value);
                batch.Put(Key(number), value);
            }

            await UntilServedAsync(async () => await node.WriteAsync(batch));
        }
    }

    // The jobs that look for garbage run each time the history limit has moved.
    private static Task WaitForHistoryWindowsAsync(ShardForgeCluster node, int count)
    {
        DateTimeOffset end = DateTimeOffset.UtcNow.AddSeconds(count - 1);
        return UntilAsync(() => node.Node.Replicas.All(replica => replica.HistoryLimit.Time > end), s_patience, "the history limit");
    }

    private static async Task UntilIdleAsync(ShardForgeCluster node, Traffic traffic, int windows)
    {
        for (int round = 0; round < 6; round++)
        {
            long before = traffic.Read;
            await WaitForHistoryWindowsAsync(node, windows);
            if (traffic.Read == before)
                return;
        }

        Assert.Fail("The node keeps reading its SSTables.");
    }

    /// <summary>Counts the bytes that a node reads from SSTables and writes to them.</summary>
    private sealed class Traffic
    {
        private long _read, _written;

        public Traffic(ShardForgeTestCluster cluster, int node = 0) => cluster.FilesOf(node).BeforeOperation = operation =>
        {
            bool isRead = operation.Kind == FileOperationKind.Read;
            if ((isRead || operation.Kind == FileOperationKind.Write) && operation.Path.EndsWith(".sst", StringComparison.Ordinal))
                Interlocked.Add(ref isRead ? ref _read : ref _written, operation.Bytes);
        };

        public long Read => Interlocked.Read(ref _read);

        public long Written => Interlocked.Read(ref _written);
    }
}
