using ShardForge.Testing;

namespace ShardForge.Tests.Cluster;

/// <summary>
/// Splits random shards one after another during a test, until the wanted number of shards exists. A split that fails because a node is
/// down or a shard has no leader is retried.
/// </summary>
internal static class SteadySplitter
{
    /// <summary>The timeout that detects a hang, set far above what a busy machine needs.</summary>
    private static readonly TimeSpan s_splitLimit = TimeSpan.FromSeconds(60);

    /// <param name="cluster">The cluster.</param>
    /// <param name="pick">Chooses the node that receives the request.</param>
    /// <param name="random">The seeded source of all choices.</param>
    /// <param name="shards">The number of shards to reach.</param>
    /// <param name="mayGoOn">Decides, from the current number of shards, whether the next split may start.</param>
    /// <param name="log">Receives a line before and after each split.</param>
    public static async Task RunAsync(
        ShardForgeTestCluster cluster, Func<Random, int> pick, Random random, int shards, Func<int, bool> mayGoOn, TestLog log)
    {
        for (int count = 0; count < shards; await Task.Delay(5))
        {
            try
            {
                ShardForgeCluster node = cluster[pick(random)];
                // A node that has just joined does not know any shards yet.
                IReadOnlyList<ShardGroupStatus> known = node.GetStatus().Shards;
                count = known.Count;
                if (count == 0 || count >= shards || !mayGoOn(count))
                    continue;
                int shard = known[random.Next(count)].ShardId;
                log.Write($"==== split {shard}");
                int child = await node.SplitShardAsync(shard).WaitAsync(s_splitLimit);
                log.Write($"==== split {shard}: {child}");
            }
            catch (Exception error) when (error is ShardForgeException { IsTransient: true } or ObjectDisposedException or InvalidOperationException)
            {
                log.Write($"==== no split: {error.Message}");
            }
        }
    }
}
