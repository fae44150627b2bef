// The exact forms of these calls are under test, including omitted tokens and inferred types.
#pragma warning disable CA2016, IDE0008

using System.Net;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Hosting;
using ShardForge.Testing;

namespace ShardForge.Tests.Surface;

/// <summary>
/// Calls as programs of the first release make them, in the forms that a new overload could capture or make ambiguous: null, default, empty
/// lists, arrays, method groups and named arguments. They are compiled but never run. <see cref="ReleasedCallsTests"/> checks which members
/// they bind to.
/// </summary>
internal static class ReleasedCalls
{
    public static async Task StoreAsync(IKeyValueStore store, byte[] key, ReadOnlyMemory<byte> memory, CancellationToken token)
    {
        await store.GetAsync(key);
        await store.GetAsync(memory, null, token);
        await store.GetAsync(key, default);
        await store.GetAsync(key, default, default);
        await store.GetAsync(default);
        await store.GetAsync(null!);
        await store.GetAsync(key, cancellationToken: token);
        await store.GetAsync(key, new() { At = DateTimeOffset.UtcNow });
        await store.GetAsync("k");
        await store.GetAsync("k", token);
        await store.GetAsync("k", default);
        await store.GetAsync("k", cancellationToken: token);
        await store.GetStringAsync("k");
        await store.GetStringAsync("k", default);
        await store.GetStringAsync(key: "k", cancellationToken: token);
        await store.GetStringAsync(null!);
        await store.PutAsync(key, key);
        await store.PutAsync(memory, key, null, token);
        await store.PutAsync(key, default);
        await store.PutAsync(key, null!);
        await store.PutAsync(key, key, default);
        await store.PutAsync(key, key, null);
        await store.PutAsync(key, key, new());
        await store.PutAsync(key, value: key, cancellationToken: token);
        await store.PutAsync("k", "v");
        await store.PutAsync("k", "v", default);
        await store.PutAsync("k", "v", token);
        await store.PutAsync("k", key);
        await store.PutAsync("k", key, default);
        await store.PutAsync("k", memory, token);
        await store.PutAsync("k", value: "v", cancellationToken: token);
        await store.DeleteAsync(key);
        await store.DeleteAsync(key, default);
        await store.DeleteAsync(default);
        await store.DeleteAsync(key, null, token);
        await store.DeleteAsync("k");
        await store.DeleteAsync("k", default);
        await store.DeleteAsync("k", token);
    }

    public static void Scans(IKeyValueStore store, ShardForgeCluster cluster, CancellationToken token)
    {
        _ = store.ScanAsync(KeyRange.All);
        _ = store.ScanAsync(default);
        _ = store.ScanAsync(default, default, default);
        _ = store.ScanAsync(new(), new() { Limit = 1 }, token);
        _ = store.ScanStringsAsync();
        _ = store.ScanStringsAsync(default!);
        _ = store.ScanStringsAsync(null!);
        _ = store.ScanStringsAsync("a");
        _ = store.ScanStringsAsync("a", new() { Reverse = true }, token);
        _ = store.ScanStringsAsync(options: new(), cancellationToken: token);
        _ = cluster.WatchAsync(default, default);
        _ = cluster.WatchAsync(default, FeedPosition.Now, cancellationToken: token);
    }

    public static async Task ClusterAsync(ShardForgeCluster cluster, byte[] key, CancellationToken token)
    {
        await cluster.GetManyAsync([]);
        await cluster.GetManyAsync([key, key]);
        await cluster.GetManyAsync([key], default, default);
        await cluster.GetManyAsync(null!);
        await cluster.GetManyAsync(new ReadOnlyMemory<byte>[] { key });
        await cluster.GetManyAsync(keys: [key], cancellationToken: token);
        await cluster.CompareAndSetAsync(key, null, null);
        await cluster.CompareAndSetAsync(key, default, [1]);
        await cluster.CompareAndSetAsync(key, expected: key, value: null, token);
        await cluster.CompareAndSetAsync("k", null, null);
        await cluster.CompareAndSetAsync("k", default, default);
        await cluster.CompareAndSetAsync("k", null, "v", token);
        await cluster.CompareAndSetAsync("k", "v", value: null);
        await cluster.AddAsync(key, 1);
        await cluster.AddAsync(default, 1);
        await cluster.AddAsync(null!, amount: 1);
        await cluster.MinAsync(null!, 1, token);
        await cluster.MaxAsync(key, 1);
        await cluster.AppendAsync(key, key);
        await cluster.AppendAsync(key, default);
        await cluster.AppendAsync(default, null!);
        await cluster.SplitShardAsync(1);
        await cluster.SplitShardAsync(1, 2);
        await cluster.SplitShardAsync(key);
        await cluster.SplitShardAsync(key.AsMemory(), token);
        await cluster.WriteAsync(new());
    }

    public static async Task TransactionsAsync(
        ShardForgeCluster cluster, ShardForgeTransaction transaction, byte[] key, CancellationToken token)
    {
        await cluster.RunInTransactionAsync(async (work, token) =>
        {
            await work.PutAsync("k", "v", token);
            return 1;
        });
        await cluster.RunInTransactionAsync((work, token) => Task.FromResult(1));
        await cluster.RunInTransactionAsync<object?>(async (work, token) => await work.GetAsync("k", token));
        await cluster.RunInTransactionAsync(WorkAsync);
        await cluster.RunInTransactionAsync(WorkAsync, default, default);
        await cluster.RunInTransactionAsync(WorkAsync, new() { MaxAttempts = 1 }, token);
        await cluster.RunInTransactionAsync(work: WorkAsync, cancellationToken: token);
        Task<int> task = cluster.RunInTransactionAsync(static (_, _) => WorkAsync(null!, default));
        await task;
        await transaction.GetForUpdateAsync(key);
        await transaction.GetForUpdateAsync("k");
        await transaction.GetForUpdateAsync("k", default);
        await transaction.GetForUpdateAsync(key, default);
        await transaction.GetForUpdateAsync(new ReadOnlyMemory<byte>[] { key });
        await transaction.GetForUpdateAsync(new List<ReadOnlyMemory<byte>>(), token);
        await transaction.GetManyAsync([]);
        await transaction.GetManyAsync([key], default);
        await transaction.GetManyAsync(null!);
        await transaction.PutAsync(key, key, cancellationToken: token);
        await transaction.GetAsync(key);

        static Task<int> WorkAsync(ShardForgeTransaction transaction, CancellationToken token) => Task.FromResult(1);
    }

    public static void Values(WriteBatch batch, byte[] key, ShardForgeTestCluster test)
    {
        batch.Put(key, key).Delete(key).Put(key, default).Put(default, default).Put(null!, null!).Delete(default).Delete(null!);
        batch.Put("k", "v").Put("k", null!).Put("k", default!).Delete("k").Put(key: "k", value: "v");
        _ = KeyRange.Prefix(default);
        _ = KeyRange.Prefix(null);
        _ = KeyRange.Prefix(key);
        _ = KeyRange.Prefix("user/"u8.ToArray());
        _ = KeyRange.Between(default, key);
        _ = KeyRange.Between(key, default);
        _ = KeyRange.Between(startInclusive: null, endExclusive: key);
        _ = KeyRange.From(default);
        _ = KeyRange.From(key).Contains("k"u8);
        _ = KeyRange.All.Contains(key);
        _ = KeyRange.All.Contains(default);
        _ = KeyRange.All.Contains(null);
        _ = KeyRange.All.Contains([]);
        _ = test.LeaderOf(key);
        _ = test.LeaderOf(default);
        _ = test.LeaderOf(null);
        _ = new OverloadedException("m");
        _ = new OverloadedException("m", null);
    }

    public static void Groups(
        ShardForgeCluster cluster, ShardForgeTestCluster test, IEnumerable<ReadOnlyMemory<byte>> prefixes, IEnumerable<string> keys)
    {
        Func<ReadOnlyMemory<byte>, KeyRange> prefix = KeyRange.Prefix;
        var inferred = KeyRange.Prefix;
        var between = KeyRange.Between;
        var get = cluster.GetAsync;
        var put = cluster.PutAsync;
        var add = cluster.AddAsync;
        var many = cluster.GetManyAsync;
        var watch = cluster.WatchAsync;
        var scan = cluster.ScanAsync;
        var leader = test.LeaderOf;
        Func<string, string, CancellationToken, ValueTask> text = cluster.PutAsync;
        Func<string, CancellationToken, ValueTask<byte[]?>> read = cluster.GetAsync;
        Func<string, ReadOnlyMemory<byte>, CancellationToken, ValueTask> bytes = cluster.PutAsync;
        _ = prefixes.Select(KeyRange.Prefix);
        _ = prefixes.Select(test.LeaderOf);
        _ = (prefix, inferred, between, get, put, add, many, watch, scan, leader, text, read, bytes, keys);
    }

    public static void Hosting(IServiceCollection services, ShardForgeConfig config)
    {
        services.AddShardForge(config).AddShardForge(new ShardForgeConfig { Durable = false }).AddShardForge(_ => config)
            .AddShardForge(_ => new() { NodeId = "n" }, null).AddShardForge(config, default);
        services.AddShardForge(config: config, options: new());
        services.AddShardForge(
            provider => provider.GetRequiredService<ShardForgeConfig>(), new ShardForgeHostingOptions { WaitUntilReady = false });
        services.AddHealthChecks().AddShardForge().AddShardForge("node").AddShardForge("node", null, ["ready"]).AddShardForge(
            tags: ["ready"]);
        _ = config with { ListenEndPoint = new(IPAddress.Loopback, 0), PeerTls = new() { Certificate = () => null!, TrustedRoots = () => [] } };
    }
}
