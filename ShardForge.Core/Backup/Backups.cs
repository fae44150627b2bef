using System.Runtime.CompilerServices;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Verify;

namespace ShardForge.Backup;

/// <summary>Lists, verifies and prunes backups without a cluster.</summary>
public static class Backups
{
    /// <summary>Lists the backups in a store by chain, oldest first. No passphrase is needed.</summary>
    /// <param name="store">The store that holds the backups.</param>
    /// <param name="chain">The chain to list, or null for all chains.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="CorruptionException">A backup is listed in the chain, and its manifest is corrupt or lost. It is thrown after all
    /// the other backups.</exception>
    public static async IAsyncEnumerable<BackupInfo> ListAsync(
        IObjectStore store, string? chain = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        BackupCatalog catalog = new(store);
        CorruptionException? corrupt = null;
        foreach (string name in chain is null ? await catalog.ChainsAsync(cancellationToken).ConfigureAwait(false) : [chain])
        {
            ChainState state = await ChainState.ReadAsync(catalog, name, cancellationToken).ConfigureAwait(false);
            foreach (BackupManifest manifest in state.Backups)
                yield return new BackupInfo(manifest) { Problem = state.FaultOf(manifest)?.Message };
            corrupt ??= state.Readable.Corrupt is [{ } first, ..] ? first.Error : null;
        }

        if (corrupt is not null)
            throw corrupt;
    }

    /// <summary>Checks the backups of a chain, and its archive.</summary>
    /// <param name="store">The store that holds the backups.</param>
    /// <param name="chain">The backup chain.</param>
    /// <param name="check">How thoroughly to verify.</param>
    /// <param name="encryption">The chain's key. Every check tries it if it is given; <see cref="BackupCheck.Restore"/> needs it.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="ConfigurationException">The key does not open the newest backup.</exception>
    public static Task<BackupVerification> VerifyAsync(
        IObjectStore store, string chain, BackupCheck check = BackupCheck.Content, BackupEncryption? encryption = null,
            CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        return ChainVerification.RunAsync(store, chain, check, encryption, cancellationToken);
    }

    /// <summary>Applies a retention policy: removes old full backups together with everything that depends on them.</summary>
    /// <param name="store">The store that holds the backups.</param>
    /// <param name="chain">The backup chain.</param>
    /// <param name="retention">The retention policy.</param>
    /// <param name="cancellationToken">Cancels the pruning; repeating the call resumes it.</param>
    /// <returns>How many backups are no longer listed.</returns>
    /// <exception cref="CorruptionException">No backup of the chain restores. Nothing was removed.</exception>
    /// <exception cref="ConfigurationException">A key was given, and opens no backup. Nothing was removed.</exception>
    /// <remarks>
    /// The newest full backup that is kept is verified first. Removed backups are unlisted immediately, and deleted by a call at least a
    /// day later, so that a running restore can finish.
    /// </remarks>
    public static Task<int> PruneAsync(
        IObjectStore store, string chain, BackupRetention retention, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        ArgumentNullException.ThrowIfNull(retention);
        if (retention.KeepCount < 0 || retention.KeepFor < TimeSpan.Zero)
            throw new ArgumentOutOfRangeException(
                nameof(retention), retention, "KeepCount and KeepFor must not be negative. Nothing was removed.");
        return new Pruning(new BackupCatalog(store), chain, retention, TimeProvider.System).RunAsync(cancellationToken);
    }
}
