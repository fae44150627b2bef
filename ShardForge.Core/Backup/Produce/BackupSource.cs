using ShardForge.Metadata;
using ShardForge.Transactions;

namespace ShardForge.Backup.Produce;

/// <summary>The facts about the source cluster that a backup records.</summary>
/// <param name="Cluster">The cluster's id.</param>
/// <param name="PartitionRule">The partition rule, in the text form of the settings.</param>
/// <param name="ShardCount">The number of shards when the backup began.</param>
internal sealed record BackupSource(string Cluster, string PartitionRule, int ShardCount)
{
    public static BackupSource Of(StoreClient client, ClusterStatus status) =>
        new($"{status.ClusterId:N}", (client.Context.Router.Maps.Current?.PartitionRule ?? ShardForge.PartitionRule.WholeKey).ToString(),
            status.Shards.Count);

    /// <summary>Returns the level to which the cluster has been raised. Call it after reading the data that it is to cover.</summary>
    public static int FeatureLevelOf(StoreClient client) =>
        Enumerable.Range(FeatureLevels.First, FeatureLevels.Supported).LastOrDefault(client.Context.Features.IsAgreed);
}
