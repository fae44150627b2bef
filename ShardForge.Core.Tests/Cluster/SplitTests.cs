using ShardForge.Replication;
using ShardForge.Storage;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests shard splits (R40) under concurrent reads and writes, through the public API.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SplitTests
{
    private static readonly TimeSpan s_splitLimit = TimeSpan.FromSeconds(30);

    /// <summary>The engines are given by name, to keep the names of the test cases short.</summary>
    public static IEnumerable<string> Engines => ["lsm", "sqlite", "memory"];

    /// <summary>The engine of the tests that name none. The tests of an add-on engine set it.</summary>
    internal IStorageEngineFactory Engine { get; init; } = StorageEngines.Lsm();

    [TestCaseSource(nameof(Engines))]
    public async Task A_shard_splits_during_writes_without_losing_an_acknowledged_write(string engine)
    {
        using TestLog log = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, StorageEngine = EngineOf(engine), LoggerFactory = log });
        try
        {
            await using SteadyWriter writer = new(cluster, writers: 4);
            await writer.AdvanceAsync(100);
            int child = await cluster[1].SplitShardAsync(1).WaitAsync(s_splitLimit);
            await writer.AdvanceAsync(100);
            await writer.CheckAsync(0);
            Assert.That(writer.Failed, Is.Zero, writer.LastFailure);

            ClusterStatus status = cluster[1].GetStatus();
            Assert.That(
                status.Shards.Select(static shard => (shard.ShardId, shard.FirstSlot, shard.LastSlot)),
                Is.EqualTo(new[] { (1, 0, 32_767), (child, 32_768, 65_535) }));
            Assert.That(status.Shards.Select(static shard => shard.Replicas.Count), Is.All.EqualTo(3));
            for (int node = 1; node < 3; node++)
                Assert.That(await ScanAsync(cluster[node], KeyRange.All), Is.EqualTo(await ScanAsync(cluster[0], KeyRange.All)));
        }
        catch
        {
            log.Print();
            throw;
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_split_that_ends_before_its_caller_hears_of_it_is_not_made_again()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 3 });
        int caller = Enumerable.Range(0, 3).MinBy(node => cluster[node].NodeId == cluster[0].GetStatus().Metadata!.LeaderNodeId);
        ShardGroupStatus shard = cluster[caller].GetStatus().Shards.MaxBy(each => each.LeaderNodeId == cluster[caller].NodeId)!;

        // The command leaves, but no answer arrives before the caller has given up on it. The other nodes split the shard meanwhile.
        Task<int> split = cluster[caller].SplitShardAsync(shard.ShardId);
        cluster.BlockLink((caller + 1) % 3, caller);
        cluster.BlockLink((caller + 2) % 3, caller);
        await Task.Delay(TimeSpan.FromSeconds(3));
        cluster.Heal();

        Assert.That(await split.WaitAsync(s_splitLimit), Is.EqualTo(4));
        Assert.That(cluster[caller].GetStatus().Shards, Has.Count.EqualTo(4));
    }

    [Category("Slow")]
    [TestCaseSource(nameof(Engines))]
    public async Task Both_halves_of_a_split_recover_after_all_nodes_were_killed(string engine)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, StorageEngine = EngineOf(engine) });
        await using SteadyWriter writer = new(cluster);
        await writer.AdvanceAsync(50);
        int child = await cluster[0].SplitShardAsync(1).WaitAsync(s_splitLimit);
        await writer.AdvanceAsync(50);
        int grandchild = await cluster[2].SplitShardAsync(child).WaitAsync(s_splitLimit);
        await writer.AdvanceAsync(50);

        for (int node = 0; node < 3; node++)
            await cluster.KillAsync(node);
        await Task.WhenAll(Enumerable.Range(0, 3).Select(node => cluster.RestartAsync(node)));
        await writer.AdvanceAsync(20);
        await writer.CheckAsync(1);
        Assert.That(cluster[1].GetStatus().Shards.Select(static shard => shard.ShardId), Is.EqualTo(new[] { 1, child, grandchild }));
    }

    [Category("Slow")]
    [Test]
    public async Task An_open_scan_continues_over_both_halves_at_its_snapshot([Values] bool reverse)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, StorageEngine = Engine, Limits = Limits.Default with { ScanPageBytesMax = 1024 } });
        WriteBatch batch = new();
        for (int i = 0; i < 500; i++)
            batch.Put(Bytes($"k{i:D4}"), Bytes($"before-{i}"));
        await cluster[0].WriteAsync(batch);

        List<string> seen = [];
        int shards = 1;
        await foreach (KeyValuePair<byte[], byte[]> entry in cluster[1].ScanAsync(KeyRange.All, new ScanOptions { Reverse = reverse }))
        {
            seen.Add($"{Text(entry.Key)}={Text(entry.Value)}");
            if (seen.Count is not (100 or 200 or 300))
                continue;
            // These writes come after the scan's snapshot, on keys both before and after its position.
            await cluster[0].PutAsync(Bytes($"k{seen.Count:D4}"), Bytes("after"));
            await cluster[0].PutAsync(Bytes("k0450"), Bytes("after"));
            await cluster[2].SplitShardAsync(cluster[2].GetStatus().Shards[0].ShardId).WaitAsync(s_splitLimit);
            await cluster[0].PutAsync(Bytes("k0449"), Bytes("after"));
            shards++;
        }

        IEnumerable<string> expected = Enumerable.Range(0, 500).Select(static i => $"k{i:D4}=before-{i}");
        Assert.That(seen, Is.EqualTo(reverse ? expected.Reverse() : expected));
        Assert.That(cluster[1].GetStatus().Shards, Has.Count.EqualTo(shards));
    }

    [Test]
    public async Task Open_transactions_commit_across_the_shards_that_exist_after_the_split([Values] IsolationLevel isolation)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, StorageEngine = Engine });
        WriteBatch batch = new();
        for (int i = 0; i < 20; i++)
            batch.Put(Bytes($"k{i:D2}"), Bytes("0"));
        await cluster[0].WriteAsync(batch);

        TransactionOptions options = new() { Isolation = isolation, Timeout = TimeSpan.FromSeconds(30) };
        await using ShardForgeTransaction writes = await cluster[0].BeginTransactionAsync(options);
        await using ShardForgeTransaction loses = await cluster[1].BeginTransactionAsync(options);
        List<string> read = await ScanAsync(writes, KeyRange.All);
        Assert.That(read, Has.Count.EqualTo(20));
        for (int i = 0; i < 20; i++)
        {
            await writes.PutAsync(Bytes($"k{i:D2}"), Bytes("1"));
            await loses.PutAsync(Bytes($"k{i:D2}"), Bytes("2"));
        }

        await cluster[2].SplitShardAsync(1).WaitAsync(s_splitLimit);
        await writes.CommitAsync();
        Assert.That(async () => await loses.CommitAsync(), Throws.InstanceOf<TransactionConflictException>());
        Assert.That(await ScanAsync(cluster[1], KeyRange.All), Is.EqualTo(Enumerable.Range(0, 20).Select(static i => $"k{i:D2}=1")));
    }

    [Category("Slow")]
    [Test]
    public async Task A_serializable_scan_from_before_the_split_detects_writes_to_the_new_shard()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, StorageEngine = Engine });
        await cluster[0].PutAsync(Bytes("a"), Bytes("0"));
        await using ShardForgeTransaction transaction = await cluster[0].BeginTransactionAsync(
            new() { Isolation = IsolationLevel.Serializable, Timeout = TimeSpan.FromSeconds(30) });
        Assert.That(await ScanAsync(transaction, KeyRange.All), Has.Count.EqualTo(1));
        await transaction.PutAsync(Bytes("a"), Bytes("1"));
        await cluster[0].SplitShardAsync(1).WaitAsync(s_splitLimit);
        for (int i = 0; i < 4; i++)
            await cluster[1].PutAsync(Bytes($"phantom{i}"), Bytes("x"));
        Assert.That(async () => await transaction.CommitAsync(), Throws.InstanceOf<TransactionConflictException>());
    }

    [Category("Slow")]
    [Test]
    public async Task An_open_watch_sees_every_change_once_and_in_order()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, StorageEngine = Engine });
        using CancellationTokenSource end = new(s_splitLimit);
        FeedPosition from = await cluster[0].GetFeedPositionAsync();
        Dictionary<string, int> seen = [];
        Task watching = WatchAsync();
        for (int i = 0; i < 300; i++)
        {
            // After the splits the batch spans several shards, and must still arrive as one change set.
            await cluster[i % 3].WriteAsync(
                new WriteBatch().Put(Bytes($"a{i % 7}"), BitConverter.GetBytes(i)).Put(Bytes($"b{i % 7}"), BitConverter.GetBytes(i)));
            if (i is 100 or 200)
                await cluster[2].SplitShardAsync(cluster[2].GetStatus().Shards[^1].ShardId).WaitAsync(s_splitLimit);
        }

        await watching.WaitAsync(s_splitLimit);
        Assert.That(seen.Values.Order(), Is.EqualTo(Enumerable.Range(293, 7).SelectMany(static last => new[] { last, last })));

        async Task WatchAsync()
        {
            int changes = 0;
            await foreach (ChangeSet set in cluster[1].WatchAsync(KeyRange.All, from, null, end.Token))
            {
                foreach (KeyChange change in set.Changes)
                {
                    int value = BitConverter.ToInt32(change.Value!);
                    string key = Text(change.Key)!;
                    Assert.That(value, Is.EqualTo(seen.TryGetValue(key, out int before) ? before + 7 : int
                        .Parse(key[1..], System.Globalization.CultureInfo.InvariantCulture)), key);
                    seen[key] = value;
                }

                changes += set.Changes.Count;
                if (changes == 600)
                    return;
            }
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_that_was_down_during_the_split_receives_the_new_shard_on_restart([Values] bool replays)
    {
        using TestLog log = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, StorageEngine = Engine, LoggerFactory = log });
        try
        {
            await using SteadyWriter writer = new(cluster);
            await writer.AdvanceAsync(50);
            await cluster.KillAsync(2);
            int child = await cluster[0].SplitShardAsync(1).WaitAsync(s_splitLimit);
            await writer.AdvanceAsync(50);
            if (!replays)
                await PassTheTailAsync(cluster, shard: 1);

            await cluster.RestartAsync(2);
            await writer.AdvanceAsync(20);

            // Kill another node. The restarted node must count towards the majority of both halves.
            await UntilAsync(
                () => cluster[2].Node.Replicas.Count == 2 && cluster[2].Node.Replicas.All(replica => IsLevel(cluster, replica)),
                "both replicas to be level");
            await cluster.KillAsync(0);
            await writer.AdvanceAsync(20);
            await writer.CheckAsync(2);
            Assert.That(cluster[2].GetStatus().Shards.Select(static shard => shard.ShardId), Is.EqualTo(new[] { 1, child }));
        }
        catch
        {
            log.Print();
            throw;
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Leftovers_of_an_unfinished_split_are_not_mistaken_for_the_new_shard()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, StorageEngine = Engine });
        await using SteadyWriter writer = new(cluster);
        await writer.AdvanceAsync(50);
        ShardForgeConfig config = cluster[2].Node.Config;
        string folder = Path.Combine(config.DataDirectory!, "shards");
        await cluster[2].Node.Replicas.Single().FlushAsync(CancellationToken.None);
        await cluster.KillAsync(2);
        int child = await cluster[0].SplitShardAsync(1).WaitAsync(s_splitLimit);
        await PassTheTailAsync(cluster, shard: 1);

        // Plant a copy of the parent without a log, while the parent's snapshot arrives and before the node creates the child.
        string parent = Path.Combine(folder, ReplicaOf(1)), left = Path.Combine(folder, ReplicaOf(child), "1");
        FaultyFileSystem files = cluster.FilesOf(2);
        int copies = 0;
        files.BeforeOperation = operation =>
        {
            if (!operation.Path.StartsWith(Path.Combine(parent, "2"), StringComparison.Ordinal) || Interlocked.Increment(ref copies) != 1)
                return;
            files.CreateDirectory(left);
            foreach (string file in files.ListFiles(Path.Combine(parent, "1")).Where(static file => Path.GetFileName(file) != "LOCK"))
                files.HardLink(file, Path.Combine(left, Path.GetFileName(file)));
        };
        await cluster.RestartAsync(2);
        await UntilAsync(
            () => cluster[2].Node.Replicas.Count == 2 && cluster[2].Node.Replicas.All(replica => IsLevel(cluster, replica)),
            "both replicas to be level");
        Assert.That(copies, Is.Positive);
        await writer.CheckAsync(2);

        string ReplicaOf(int shard) => cluster[0].Node.ClusterState.FindShard(new(shard))!.Group.Replicas
            .Single(replica => replica.NodeId == config.NodeId).Replica.ToString();
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_that_joins_after_a_split_gets_replicas_of_both_halves()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Nodes = 1, ShardCount = 1, StorageEngine = Engine });
        await using SteadyWriter writer = new(cluster);
        await writer.AdvanceAsync(50);
        await cluster[0].SplitShardAsync(1).WaitAsync(s_splitLimit);
        await cluster.AddNodeAsync();
        await cluster.AddNodeAsync();
        await UntilAsync(
            () => cluster[0].GetStatus() is { Shards.Count: 2, Metadata.Replicas.Count: 3 } status
            && status.Shards.All(static shard => shard.Replicas.Count == 3), "three replicas of both parts");
        await cluster[1].SplitShardAsync(1).WaitAsync(s_splitLimit);
        await writer.AdvanceAsync(20);
        await cluster.KillAsync(0);
        await writer.AdvanceAsync(20);
        await writer.CheckAsync(2);
    }

    [Test]
    public async Task The_leader_can_be_killed_immediately_after_the_split()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 1, StorageEngine = Engine });
        await using SteadyWriter writer = new(cluster);
        await writer.AdvanceAsync(50);
        int leader = cluster.LeaderOf(Bytes("any"));
        await cluster[leader].SplitShardAsync(1).WaitAsync(s_splitLimit);
        await cluster.KillAsync(leader);
        await writer.AdvanceAsync(50);
        await cluster.RestartAsync(leader);
        await writer.CheckAsync(leader);
    }

    /// <summary>SHARDFORGE_SEEDS=n runs n seeds instead of a few.</summary>
    private static IEnumerable<int> Seeds() => Enumerable.Range(Tests.Sql.Concurrency.TestSettings.Number("SHARDFORGE_FIRST_SEED", 1),
        int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEEDS"), out int many) ? many : 3);

    [Category("Slow")]
    [TestCaseSource(nameof(Seeds))]
    public async Task A_split_survives_a_power_cut_at_any_point(int seed)
    {
        Random random = new(seed);
        using TestLog log = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Seed = seed, ShardCount = 1, StorageEngine = Engine, LoggerFactory = log });
        try
        {
            await using SteadyWriter writer = new(cluster);
            for (int round = 0; round < 3; round++)
            {
                await writer.AdvanceAsync(10);
                int asked = random.Next(3), shards = cluster[asked].GetStatus().Shards.Count;
                Task<int> splitting = cluster[asked].SplitShardAsync(cluster[asked].GetStatus().Shards[random.Next(shards)].ShardId);
                bool all = random.Next(2) == 0;
                int[] victims = all ? [0, 1, 2] : [random.Next(3)];
                int moment = random.Next(60);
                log.Write($"==== power cut of {string.Join(',', victims)} after {moment} ms");
                await Task.WhenAny(splitting, Task.Delay(moment));
                await Task.WhenAll(victims.Select(cluster.PowerCutAsync));
                await Task.WhenAll(victims.Select(node => cluster.RestartAsync(node)));
                try
                {
                    await splitting.WaitAsync(s_splitLimit);
                }
                catch (Exception error) when (error is ShardForgeException { IsTransient: true } or ObjectDisposedException)
                {
                    // The node is gone or the split was refused for now. A split that was already recorded continues.
                }

                await UntilAsync(
                    () => cluster[0].Node.ClusterState.Shards.All(static shard => shard.Split is null), "no split to be under way");
            }

            await cluster[0].WaitUntilReadyAsync().WaitAsync(s_splitLimit);
            await writer.AdvanceAsync(10);
            await writer.CheckAsync(random.Next(3));
            for (int node = 0; node < 3; node++)
                Assert.That(cluster[node].Node.Replicas.Select(static replica => replica.Fault), Is.All.Null);
        }
        catch
        {
            log.Print();
            throw;
        }
    }

    [Category("Slow")]
    [TestCaseSource(nameof(Engines))]
    public async Task An_oversized_shard_splits_automatically(string engine)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Nodes = 1, ShardCount = 1, StorageEngine = EngineOf(engine), MaxShardBytes = 256 * 1024 });
        byte[] value = new byte[4_096];
        new Random(1).NextBytes(value);
        for (int i = 0; i < 128; i++)
            await cluster[0].PutAsync(Bytes($"k{i:D4}"), value);
        await UntilAsync(() => cluster[0].GetStatus().Shards.Count >= 2, "the shard to be split");
        await UntilAsync(() => cluster[0].Node.Replicas.All(static replica => !replica.NeedsCleaning), "what moved to be dropped");
        Assert.That(await ScanAsync(cluster[0], KeyRange.All), Has.Count.EqualTo(128));
        Assert.That(cluster[0].GetStatus().Shards, Has.Count.LessThanOrEqualTo(4), "halves that are small enough are left alone");
    }

    [Test]
    public async Task An_in_memory_node_also_splits_shards([ValueSource(nameof(Engines))] string engine)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, StorageEngine = EngineOf(engine) });
        for (int i = 0; i < 50; i++)
            await node.PutAsync(Bytes($"k{i:D2}"), Bytes($"{i}"));
        await node.SplitShardAsync(1).WaitAsync(s_splitLimit);
        int shard = await node.SplitShardAsync(Bytes("k07")).WaitAsync(s_splitLimit);
        Assert.That(node.GetStatus().Shards.Select(static it => it.ShardId).ToArray(), Does.Contain(shard).And.Length.EqualTo(3));
        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(Enumerable.Range(0, 50).Select(static i => $"k{i:D2}={i}")));
        for (int i = 0; i < 50; i++)
            Assert.That(Text(await node.GetAsync(Bytes($"k{i:D2}"))), Is.EqualTo($"{i}"));
    }

    [Category("Slow")]
    [Test]
    public async Task An_impossible_split_is_refused()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 2, OperationTimeout = TimeSpan.FromSeconds(4) });
        Assert.That(async () => await cluster[0].SplitShardAsync(9), Throws.ArgumentException);
        Assert.That(async () => await cluster[0].SplitShardAsync(0), Throws.ArgumentException);
        Assert.That(async () => await cluster[0].SplitShardAsync(-1), Throws.ArgumentException);
        Assert.That(async () => await cluster[0].SplitShardAsync(1, 0), Throws.InstanceOf<ArgumentOutOfRangeException>());
        Assert.That(async () => await cluster[0].SplitShardAsync(1, 40_000), Throws.InstanceOf<ArgumentOutOfRangeException>());
        Assert.That(
            async () => await cluster[0].SplitShardAsync(1, new CancellationToken(canceled: true)),
            Throws.InstanceOf<OperationCanceledException>());

        // Split the shard down to one slot.
        await cluster[0].SplitShardAsync(1, 1).WaitAsync(s_splitLimit);
        Assert.That(async () => await cluster[0].SplitShardAsync(1), Throws.InvalidOperationException);
        Assert.That(cluster[0].GetStatus().Shards, Has.Count.EqualTo(3));

        await cluster.KillAsync(1);
        await cluster.KillAsync(2);
        ShardUnavailableException? error = await Assert.ThrowsAsync<ShardUnavailableException>(
            () => cluster[0].SplitShardAsync(2).WaitAsync(s_splitLimit));
        Assert.That(error!.IsTransient, Is.True);
    }

    [Test]
    public void An_invalid_shard_size_is_rejected() => Assert.That(
        async () => await ShardForgeCluster.OpenAsync(new() { Durable = false, MaxShardBytes = 1_000 }),
        Throws.InstanceOf<ConfigurationException>().With.Property(nameof(ConfigurationException.Setting)).EqualTo(nameof(ShardForgeConfig.MaxShardBytes)));

    // Writes more entries after the split than the log retains for lagging replicas, so that a node that missed the split needs a snapshot.
    private static async Task PassTheTailAsync(ShardForgeTestCluster cluster, int shard)
    {
        ShardGroupStatus status = cluster[0].GetStatus().Shards.Single(it => it.ShardId == shard);
        byte[] value = new byte[1024 * 1024];
        byte[] key = Enumerable.Range(0, 100).Select(static i => Bytes($"large{i}"))
            .First(each => PartitionRule.WholeKey.SlotOf(each).Value <= status.LastSlot);

        // The tail of the log and the log that is retained for an absent node have 16 MiB each.
        for (int written = 0; written < 48; written++)
            await cluster[0].PutAsync(key, value);
        for (int node = 0; node < 2; node++)
        {
            foreach (ShardReplica replica in cluster[node].Node.Replicas)
                await replica.ReleaseLogAsync(CancellationToken.None);
        }

        await UntilAsync(
            () => new[] { cluster[0], cluster[1] }.Any(
                static node => node.GetStatus().ProblemDetails.Any(static problem => problem.Kind == "snapshot-needed")),
            "the absent node to need a snapshot");
    }

    private static bool IsLevel(ShardForgeTestCluster cluster, ShardReplica replica) =>
        replica.Status.Members.Any(member => member.Replica == replica.Replica)
        && cluster[0].Node.Replicas.Any(
            other => other.Shard == replica.Shard && other.AppliedIndex.Value <= replica.AppliedIndex.Value + 100);

    private static IStorageEngineFactory EngineOf(string name) => name switch
    {
        "memory" => StorageEngines.InMemory(),
        _ => StorageEngines.Parse(name),
    };
}
