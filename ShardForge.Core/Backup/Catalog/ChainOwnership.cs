using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Catalog;

/// <summary>Decides who may write to a chain: the cluster of its newest backup, with the key of its newest encrypted backup.</summary>
/// <remarks>A chain without backups belongs to the cluster that wrote its last archive segment.</remarks>
internal static class ChainOwnership
{
    private const string TakeOver = "a full backup (--full, BackupOptions.Full)", Unchanged = "Nothing was written.";

    /// <param name="state">The backup chain.</param>
    /// <param name="cluster">The cluster that wants to write.</param>
    /// <param name="encryption">Its key, or null for plain text.</param>
    /// <param name="takesOver">True for an explicit full backup, which may change the cluster and key, but not turn encryption off.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="ConfigurationException">The chain belongs to another cluster or key.</exception>
    /// <exception cref="CorruptionException">No manifest is readable, so the chain's owner is unknown.</exception>
    public static async Task CheckAsync(
        ChainState state, string cluster, BackupEncryption? encryption, bool takesOver, CancellationToken cancellationToken)
    {
        string chain = state.Chain;
        if (await FindOwnerAsync(state, cancellationToken).ConfigureAwait(false) is not { } owner)
        {
            if (!takesOver && state.Readable.Corrupt is [.., { } damaged])
                throw new CorruptionException(damaged.Error.Path, 0, $"it is missing or corrupt, so the cluster and the key of the chain "
                    + $"'{chain}' are not known. {Unchanged} To begin the chain again, make {TakeOver}.", damaged.Error);
            return;
        }

        if (owner.Key is not null && encryption is null)
            throw new ConfigurationException("Encryption", $"The chain '{chain}' is encrypted ({owner.Path}), and no passphrase or key "
                + $"was given. {Unchanged} Give it, or use another chain for backups that are not encrypted.");
        if (takesOver)
            return;
        if (owner.Cluster != cluster)
            throw new ConfigurationException("Chain", $"The chain '{chain}' belongs to another cluster ({owner.Cluster}; this one is "
                + $"{cluster}). {Unchanged} Restore from it first if this cluster replaces that one, and then take the chain over with "
                + $"{TakeOver}. Otherwise use another chain.");
        if (state.ForeignBackup is { } stranger)
            throw new ConfigurationException(
                "Chain", $"{state.DescribeForeignBackup(stranger)} {Unchanged} To keep it so, make {TakeOver}.");
        if (owner.Key is null && encryption is not null)
            throw new ConfigurationException("Encryption", $"The chain '{chain}' is not encrypted ({owner.Path}), and a passphrase or "
                + $"key was given. {Unchanged} To encrypt it from now on, make {TakeOver}.");
        if (!await BackupKey.FitsAsync(encryption, owner.Key, cancellationToken).ConfigureAwait(false))
            throw new ConfigurationException("Encryption", $"The chain '{chain}' is encrypted with another passphrase or key "
                + $"({owner.Path}). {Unchanged} To change the key, make {TakeOver}.");
    }

    /// <summary>
    /// Returns the key with which a backup is checked. An encrypted node needs a key, so it may bring one to a plain chain unasked. Its
    /// backup then finds no base with that key, and is full.
    /// </summary>
    public static BackupEncryption? KeyToCheck(ChainState state, BackupEncryption? encryption, bool isSourceEncrypted) =>
        isSourceEncrypted && state.Backups.Count > 0 && state.Backups.All(static backup => backup.Key is null) ? null : encryption;

    private static async Task<Owner?> FindOwnerAsync(ChainState state, CancellationToken cancellationToken)
    {
        if (state.Backups is [.., { } newest])
        {
            BackupManifest keyed = state.Backups.LastOrDefault(static backup => backup.Key is not null) ?? newest;
            return new Owner(newest.Cluster, keyed.Key, keyed.Folder);
        }

        for (int i = state.Spans.Length - 1; i >= 0; i--)
        {
            try
            {
                ArchiveSegment segment = await state.Catalog.ReadSegmentAsync(state.Chain, state.Spans[i], cancellationToken)
                    .ConfigureAwait(false);
                return new Owner(segment.Cluster, segment.Key, $"{state.ArchivePath}/{state.Spans[i].Name}");
            }
            catch (CorruptionException)
            {
                // An earlier segment identifies the owner too.
            }
        }

        return null;
    }

    private sealed record Owner(string Cluster, ManifestKey? Key, string Path);
}
