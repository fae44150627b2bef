using System.Runtime.CompilerServices;
using ShardForge.Storage;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>
/// A long-lived node must not keep its caller's ambient state alive, such as <see cref="AsyncLocal{T}"/> values or the current activity.
/// </summary>
[NonParallelizable]
public sealed class AmbientContextTests
{
    private static readonly AsyncLocal<object?> s_request = new();

    private static readonly Dictionary<string, Func<ShardForgeCluster, Task>> s_calls = new()
    {
        ["put"] = async node => await node.PutAsync("a", new string('v', 100_000)),
        ["batch over shards"] = async node =>
        {
            WriteBatch batch = new();
            for (int i = 0; i < 100; i++)
                batch.Put($"b{i}", "v");
            await node.WriteAsync(batch);
        },
        ["transaction"] = node => node.RunInTransactionAsync(async (transaction, token) =>
        {
            await transaction.GetForUpdateAsync("c", token);
            for (int i = 0; i < 20; i++)
                await transaction.PutAsync($"c{i}", "v", token);
            return true;
        }),
        ["scan"] = async node => await TestData.ScanAsync(node, KeyRange.All),
        ["reads that may be old"] = async node =>
        {
            ReadOptions options = new() { MaxStaleness = TimeSpan.FromSeconds(10) };
            for (int i = 0; i < 20; i++)
                await node.GetAsync(Bytes($"b{i}"), options);
        },
        ["watch"] = async node =>
        {
            await foreach (ChangeSet set in node.WatchAsync(KeyRange.All, FeedPosition.Beginning))
                break;
        },
        ["split"] = async node => await node.SplitShardAsync(Bytes("a")),
    };

    private static IEnumerable<string> Calls => s_calls.Keys;

    [Test]
    public async Task A_node_does_not_capture_the_execution_context_of_the_request_that_opened_it([Values] bool isBlocking)
    {
        using TempFolder folder = new();
        ShardForgeConfig config = new() { DataDirectory = folder };
        ShardForgeCluster? node = null;
        WeakReference request = await InRequestAsync(
            async () => node = isBlocking ? ShardForgeCluster.Open(config) : await ShardForgeCluster.OpenAsync(config));
        await using (node)
        {
            await UntilForgottenAsync(request);
            await node!.PutAsync("k", "v");
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_cluster_does_not_capture_the_execution_context_of_a_caller([ValueSource(nameof(Calls))] string call)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        WeakReference request = await InRequestAsync(() => s_calls[call](cluster[0]));
        await UntilForgottenAsync(request);
        await cluster[0].PutAsync("k", "v");
    }

    [Test]
    public async Task A_standalone_engine_does_not_capture_the_context_of_its_caller([Values("lsm", "sqlite", "memory")] string name)
    {
        using TempFolder folder = new();
        IStorageEngineFactory factory = name switch
        {
            "lsm" => StorageEngines.Lsm(),
            "sqlite" => StorageEngines.Sqlite(),
            _ => StorageEngines.InMemory(),
        };
        IStorageEngine? engine = null;
        WeakReference request = await InRequestAsync(async () =>
        {
            engine = await factory.OpenAsync(folder);
            await engine.PutAsync(Bytes("k"), new byte[1024 * 1024]);
            await engine.FlushAsync();
            await engine.CompactAsync();
        });
        await using (engine)
            await UntilForgottenAsync(request);
    }

    // This is a separate method so that no reference to the request stays on this thread's stack.
    [MethodImpl(MethodImplOptions.NoInlining)]
    private static Task<WeakReference> InRequestAsync(Func<Task> work) => Task.Run(async () =>
    {
        object request = new();
        s_request.Value = request;
        await work();
        s_request.Value = null;
        return new WeakReference(request);
    });

    private static Task UntilForgottenAsync(WeakReference request) => UntilAsync(
        () =>
        {
            GC.Collect();
            GC.WaitForPendingFinalizers();
            return !request.IsAlive;
        },
        "nobody holds the request any more");
}
