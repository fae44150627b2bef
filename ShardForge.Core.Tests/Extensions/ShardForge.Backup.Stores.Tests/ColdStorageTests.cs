using ShardForge.Admin;
using ShardForge.Testing;

namespace ShardForge.Tests.ObjectStores;

/// <summary>A node whose cold SSTables are on a real server.</summary>
/// <remarks>With <c>SHARDFORGE_LONG</c>, the outage lasts a minute, and the node is killed at every request instead of a few.</remarks>
public sealed class ColdStorageTests
{
    private const int ValueBytes = 1_000, CacheBytes = 256 * 1024, Keys = 11 * CacheBytes / ValueBytes;

    private static readonly bool s_isLong = Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1";
    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(3);

    [Test]
    public async Task Ten_times_the_cache_outlasts_an_outage([Values(StoreKind.S3, StoreKind.Azure)] StoreKind kind)
    {
        using StoreUnderTest store = await StoreUnderTest.CreateAsync(kind);
        SkippedDays time = new();
        await using ShardForgeTestCluster cluster = await StartAsync(store, time, Keys);
        await AgeAsync(cluster[0], store, time);
        await CheckAsync(cluster[0], Keys);
        NodeStatistics statistics = await StatisticsOfAsync(cluster[0]);
        Assert.That(statistics.ColdBytes, Is.GreaterThan(10 * CacheBytes));
        Assert.That(statistics.ColdCacheBytes, Is.EqualTo(CacheBytes));
        Assert.That(statistics.DataBytes, Is.LessThan(CacheBytes));

        store.Network.Plan = static _ => Fault.Refused;
        await cluster.KillAsync(0);
        await cluster.RestartAsync(0);
        await UntilAsync(() => Task.FromResult(HasProblem(cluster[0])));
        Task<byte[]?> cold = cluster[0].GetAsync(KeyOf(Keys / 2)).AsTask();
        for (int second = 0; second < (s_isLong ? 60 : 1); second++)
        {
            await cluster[0].PutAsync("new", $"{second}");
            Assert.That(await cluster[0].GetStringAsync("new"), Is.EqualTo($"{second}"));
            await Task.Delay(TimeSpan.FromSeconds(1));
        }

        Assert.That(cold.IsCompleted, Is.False);
        store.Network.Plan = static _ => Fault.None;
        Assert.That(await cold, Is.EqualTo(ValueOf(Keys / 2)));
        await UntilAsync(() => Task.FromResult(!HasProblem(cluster[0])));
        await CheckAsync(cluster[0], Keys);
        Assert.That(await cluster[0].Admin.VerifyAsync() is { IsIntact: true });
    }

    [Test]
    public async Task A_kill_during_an_upload_a_split_or_a_deletion_loses_nothing([Values(StoreKind.S3, StoreKind.Azure)] StoreKind kind)
    {
        const int FewKeys = 200, RequestsMax = 30;
        for (int step = s_isLong ? 1 : 4; step <= RequestsMax; step += s_isLong ? 1 : 11)
        {
            using StoreUnderTest store = await StoreUnderTest.CreateAsync(kind);
            SkippedDays time = new();
            await using ShardForgeTestCluster cluster = await StartAsync(store, time, FewKeys);

            // The store carries out the request of this step, and the node never hears of it.
            int last = store.Network.Requests + step;
            store.Network.Plan = request => request < last ? Fault.None : request == last ? Fault.AnswerLost : Fault.Refused;
            Task? split = null;
            await UntilAsync(async () =>
            {
                time.Skip();
                if (split is null && await StatisticsOfAsync(cluster[0]) is { ColdBytes: > 0 })
                    split = cluster[0].SplitShardAsync(KeyOf(0));
                return store.Network.Requests > last;
            });
            await cluster.KillAsync(0);
            await (split ?? Task.CompletedTask).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            store.Network.Plan = static _ => Fault.None;
            await cluster.RestartAsync(0);
            await AgeAsync(cluster[0], store, time);
            await CheckAsync(cluster[0], FewKeys);
        }
    }

    [Test]
    public async Task A_wrong_secret_is_an_error_at_the_start([Values(StoreKind.S3, StoreKind.Azure)] StoreKind kind)
    {
        using StoreUnderTest store = await StoreUnderTest.CreateAsync(kind, secret: Convert.ToBase64String(new byte[32]));
        await Assert.ThatAsync(() => StartAsync(store, TimeProvider.System, keys: 0),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain("ColdStorage cannot be used"));
    }

    private static byte[] KeyOf(int number) => System.Text.Encoding.UTF8.GetBytes($"key-{number:D6}");

    private static byte[] ValueOf(int number)
    {
        byte[] value = new byte[ValueBytes];
        new Random(number).NextBytes(value);
        return value;
    }

    private static bool HasProblem(ShardForgeCluster node) =>
        node.GetStatus().ProblemDetails.Any(static problem => problem.Kind == HealthProblemKinds.ColdStorage);

    private static async Task<NodeStatistics> StatisticsOfAsync(ShardForgeCluster node) =>
        (await node.Admin.GetStatusAsync()).Nodes[0].Statistics!;

    private static async Task<ShardForgeTestCluster> StartAsync(StoreUnderTest store, TimeProvider time, int keys)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions
        {
            Nodes = 1,
            ShardCount = 1,
            TimeProvider = time,
            OperationTimeout = s_patience,
            ReadyTimeout = s_patience,
            ColdStorage = new ColdStorageOptions { Store = store.Store, After = TimeSpan.FromHours(1), CacheBytes = CacheBytes },
        });
        WriteBatch batch = new();
        for (int number = 0; number < keys; number++)
            batch.Put(KeyOf(number), ValueOf(number));
        await cluster[0].WriteAsync(batch);
        await cluster[0].Admin.CompactAsync();
        return cluster;
    }

    private static async Task CheckAsync(ShardForgeCluster node, int keys)
    {
        byte[]?[] values = await node.GetManyAsync([.. Enumerable.Range(0, keys).Select(static it => (ReadOnlyMemory<byte>)KeyOf(it))]);
        Assert.That(values.Index().Count(static each => ValueOf(each.Index).AsSpan().SequenceEqual(each.Item)), Is.EqualTo(keys));
    }

    /// <summary>Lets days pass until the data is cold, and the store has nothing more than that.</summary>
    private static Task AgeAsync(ShardForgeCluster node, StoreUnderTest store, SkippedDays time) => UntilAsync(async () =>
    {
        long stored = await store.Store.ListAsync().Where(static found => found.Name.EndsWith(".sst", StringComparison.Ordinal))
            .Select(static found => found.Bytes).SumAsync();
        if (await StatisticsOfAsync(node) is { ColdBytes: > 0 } statistics && statistics.ColdBytes == stored)
            return true;
        time.Skip();
        return false;
    });

    private static async Task UntilAsync(Func<Task<bool>> condition)
    {
        using CancellationTokenSource limit = new(s_patience);
        while (!await condition())
            await Task.Delay(100, limit.Token);
    }

    private sealed class SkippedDays : TimeProvider
    {
        private int _days;

        public void Skip() => Interlocked.Increment(ref _days);

        public override DateTimeOffset GetUtcNow() => base.GetUtcNow().AddDays(Volatile.Read(ref _days));
    }
}
