using ShardForge.Testing;

namespace ShardForge.Tests.Cluster;

/// <summary>The applied log index of each shard at one time, used to check that nothing was written since.</summary>
internal sealed class ShardEntries
{
    private readonly (long Applied, long Term)[] _shards;

    private ShardEntries((long Applied, long Term)[] shards) => _shards = shards;

    /// <summary>
    /// Takes the indexes once the replicas of each shard agree. A follower learns of the last commit a little later than its leader.
    /// </summary>
    public static async Task<ShardEntries> SettledAsync(ShardForgeTestCluster cluster)
    {
        (long Applied, long Term)[] settled = [];
        await TestData.UntilAsync(() =>
        {
            IGrouping<ShardId, (long Applied, long Term)>[] shards = [.. Enumerable.Range(0, cluster.Count).SelectMany(
                node => cluster[node].Node.Replicas)
                .GroupBy(static replica => replica.Shard, static replica => (replica.AppliedIndex.Value, replica.Status.Term.Value))
                    .OrderBy(static shard => shard.Key)];
            settled = [.. shards.Select(static shard => shard.Max())];
            return shards.All(static shard => shard.Distinct().Count() == 1);
        }, "all replicas have applied what there is, in one term");
        return new(settled);
    }

    /// <summary>Asserts that no entry was added, except one no-op for each new term: elections can happen under load.</summary>
    public void AssertNoneSince(ShardEntries later)
    {
        for (int shard = 0; shard < _shards.Length; shard++)
            Assert.That(
                later._shards[shard].Applied - _shards[shard].Applied,
                Is.LessThanOrEqualTo(later._shards[shard].Term - _shards[shard].Term), $"entries of shard {shard + 1}");
    }
}
