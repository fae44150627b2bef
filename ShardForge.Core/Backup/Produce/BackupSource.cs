using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Transactions;

namespace ShardForge.Backup.Produce;

/// <summary>The facts about the source cluster that a backup records.</summary>
/// <param name="Cluster">The cluster's id.</param>
/// <param name="PartitionRule">The partition rule, in the text form of the settings.</param>
/// <param name="ShardCount">The number of shards when the backup began.</param>
internal sealed record BackupSource(string Cluster, string PartitionRule, int ShardCount)
{
    /// <summary>Whether this node encrypts its files, or all storage nodes do.</summary>
    public bool IsEncrypted { get; init; }

    public static BackupSource Of(StoreClient client, ClusterStatus status) =>
        new($"{status.ClusterId:N}", (client.Context.Router.Maps.Current?.PartitionRule ?? ShardForge.PartitionRule.WholeKey).ToString(),
            status.Shards.Count);

    /// <summary>Refuses to write encrypted data as plain text, unless the caller has asked for that by name.</summary>
    /// <exception cref="ConfigurationException">The key is missing, a placeholder, or not wanted.</exception>
    public void CheckEncryption(BackupEncryption? encryption, bool unencrypted)
    {
        if (encryption is not null && unencrypted)
        {
            throw new ConfigurationException("Unencrypted",
                "Both a passphrase or key and Unencrypted (--unencrypted) are given. Leave one out. Nothing was written.");
        }

        if (encryption is { IsPlaceholder: true })
        {
            throw new ConfigurationException("Encryption", $"The passphrase {SecretStrength.PlaceholderFault}. Nothing was written. If "
                + "the chain has it already, take a full backup with a new one. The older backups still restore with the old one.");
        }

        if (encryption is null && !unencrypted && IsEncrypted)
        {
            throw new ConfigurationException("Encryption", "The data is encrypted, and without a passphrase or key its backup or archive "
                + "would be plain text. Nothing was written. Set Encryption, or for the command the variable SHARDFORGE_PASSPHRASE. To "
                + "write plain text, set Unencrypted, or give --unencrypted.");
        }
    }

    /// <summary>Returns the level to which the cluster has been raised. Call it after reading the data that it is to cover.</summary>
    public static int FeatureLevelOf(StoreClient client) =>
        Enumerable.Range(FeatureLevels.First, FeatureLevels.Supported).LastOrDefault(client.Context.Features.IsAgreed);
}
