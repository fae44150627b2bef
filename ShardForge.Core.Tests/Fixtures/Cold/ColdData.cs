using ShardForge.Node;
using ShardForge.Node.Cold;
using ShardForge.Replication;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Cold;

/// <summary>The data and the waits that the tests of cold storage share. Values do not compress.</summary>
internal static class ColdData
{
    public const int ValueBytes = 500, SecondsPerDay = 24 * 60 * 60;

    public static NodeEnvironment Quick { get; } = new() { ColdRound = TimeSpan.FromMilliseconds(20), DiskReserveBytes = 0 };

    public static byte[] KeyOf(int number) => TestData.Bytes($"key-{number:D6}");

    public static byte[] ValueOf(int number)
    {
        byte[] value = new byte[ValueBytes];
        new Random(number).NextBytes(value);
        return value;
    }

    /// <summary>One shard without a block cache, whose SSTables go to the store at once.</summary>
    public static ShardForgeConfig ConfigOf(string directory, FlakyStore store) => new()
    {
        DataDirectory = directory,
        ShardCount = 1,
        LocalAdministration = false,
        OperationTimeout = HealthWaits.Patience,
        StorageResources = new StorageResourceOptions { BlockCacheBytes = 0 },
        ColdStorage = new ColdStorageOptions { Store = store, After = TimeSpan.Zero, CacheBytes = 0 },
    };

    public static Task<ShardForgeCluster> OpenAsync(ShardForgeConfig config, NodeEnvironment? environment = null) =>
        ShardForgeCluster.OpenAsync(config, environment ?? Quick, CancellationToken.None);

    public static async Task FillAsync(this ShardForgeCluster node, int count)
    {
        foreach (int[] numbers in Enumerable.Range(0, count).Chunk(500))
        {
            WriteBatch batch = new();
            foreach (int number in numbers)
                batch.Put(KeyOf(number), ValueOf(number));
            await node.WriteAsync(batch);
        }
    }

    public static async Task CheckAsync(this ShardForgeCluster node, int count)
    {
        int number = 0;
        await foreach ((byte[] key, byte[] value) in node.ScanAsync(KeyRange.Prefix("key-"u8.ToArray())))
            Assert.That(key.SequenceEqual(KeyOf(number)) && value.SequenceEqual(ValueOf(number++)), $"key {number}");
        Assert.That(number, Is.EqualTo(count));
    }

    public static StorageStatistics Statistics(this ShardForgeCluster node) => node.Node.Telemetry.GetStorageStatistics();

    public static async Task CompactAsync(this ShardForgeCluster node)
    {
        foreach (ShardReplica replica in node.Node.Replicas)
            await replica.Engine.CompactAsync();
    }

    /// <summary>Compacts a node, and waits until all that can be moved is in the store.</summary>
    public static async Task CoolAsync(this ShardForgeCluster node)
    {
        await node.CompactAsync();
        await TestData.UntilAsync(() => node.Statistics().ColdBytes > 0, HealthWaits.Patience, "an SSTable is cold");
        await node.SettleAsync();
    }

    /// <summary>Waits for a whole background round that has nothing to move.</summary>
    public static Task SettleAsync(this ShardForgeCluster node)
    {
        long rounds = node.Node.Cold!.IdleRoundCount;
        return TestData.UntilAsync(() => node.Node.Cold!.IdleRoundCount >= rounds + 2, HealthWaits.Patience, "a round is idle");
    }

    /// <summary>Lets days pass until the node has cold data, and the store has exactly the objects that the node's stubs name.</summary>
    public static Task AgeAsync(this ShardForgeCluster db, SkippingTime time, FlakyStore store, CancellationToken token = default)
    {
        long rounds = -2;
        return HealthWaits.EventuallyAsync(async () =>
        {
            token.ThrowIfCancellationRequested();
            if (db.Node.Cold!.IdleRoundCount < rounds + 2)
                return false;
            string[] named = db.NamedObjects(), stored = await store.NamesAsync(".sst");
            if (rounds >= 0 && named.Length > 0 && named.SequenceEqual(stored))
                return true;
            time.Skip(SecondsPerDay);
            rounds = db.Node.Cold.IdleRoundCount;
            return false;
        }, "the store has the named objects and no others");
    }

    /// <summary>The objects that the stubs in a node's data directory name.</summary>
    public static string[] NamedObjects(this ShardForgeCluster node) =>
        [.. StubScan.Of(node.Node.Location.Files, [node.Node.Location.Path], default).Named.Keys.Order(StringComparer.Ordinal)];
}
