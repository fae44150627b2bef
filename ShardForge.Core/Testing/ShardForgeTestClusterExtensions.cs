namespace ShardForge.Testing;

/// <summary>Test cluster overloads that take keys as UTF-8 strings.</summary>
public static class ShardForgeTestClusterExtensions
{
    /// <summary>Returns the index of the node that leads the key's shard, or -1 if the shard has no leader now.</summary>
    public static int LeaderOf(this ShardForgeTestCluster cluster, string key)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.LeaderOf(Utf8Text.ToBytes(key));
    }
}
