using ShardForge.Backup;
using ShardForge.Backup.Produce;

namespace ShardForge;

/// <content>Backups of the cluster, to any store.</content>
public sealed partial class ShardForgeCluster
{
    /// <summary>
    /// Takes a consistent online backup of all shards while writes continue. The first backup of a chain is a full backup; later ones are
    /// incremental.
    /// </summary>
    /// <param name="store">The destination: a <see cref="FolderObjectStore"/>, or a store from the S3 or Azure package.</param>
    /// <param name="options">The backup chain and the rate limit.</param>
    /// <param name="cancellationToken">Cancels the backup. An incomplete backup is never listed.</param>
    /// <returns>The new backup, which contains every write acknowledged before the call and none that began after it returned.</returns>
    /// <exception cref="ConfigurationException">The chain's name is invalid, or the chain belongs to another cluster or encryption key: see
    /// <see cref="BackupOptions.Full"/>. Or the node is encrypted, and the backup would not be. Nothing was written.</exception>
    /// <exception cref="IOException">The store could not be written.</exception>
    /// <exception cref="ShardUnavailableException">A shard has no leader. Transient: retry.</exception>
    /// <example>
    /// <code>
    /// await cluster.BackupAsync(new FolderObjectStore("/backups"), new BackupOptions { Chain = "nightly" });
    /// </code>
    /// </example>
    public Task<BackupInfo> BackupAsync(IObjectStore store, BackupOptions options, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        ArgumentNullException.ThrowIfNull(options);
        _node.ThrowIfDisposed();
        return new BackupJob(_client, store, options, _node.DescribeForBackup()).RunAsync(cancellationToken);
    }

    /// <summary>
    /// Starts continuous archiving for point-in-time recovery: every change is sent to a store a few seconds after its commit, so that any
    /// time since the last full backup can be restored. Start it on several nodes: one sends, and another takes over if that one stops.
    /// </summary>
    /// <param name="store">The store that holds the chain's backups.</param>
    /// <param name="options">The backup chain to archive into.</param>
    /// <param name="cancellationToken">Cancels the start.</param>
    /// <returns>The running archiver. Disposing it sends pending changes and stops archiving on this node.</returns>
    /// <exception cref="ConfigurationException">The chain belongs to another cluster or key. Or the node is encrypted, and the archive
    /// would not be. Nothing was written.</exception>
    /// <exception cref="CorruptionException">The chain has backups, but each of them is missing a file. Take a new backup
    /// first.</exception>
    public async Task<BackupArchive> StartArchiveAsync(
        IObjectStore store, ArchiveOptions options, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        ArgumentNullException.ThrowIfNull(options);
        _node.ThrowIfDisposed();
        return new BackupArchive(await _node.Archives.StartOwnedAsync(store, options, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>
    /// Restores a backup, or a point in time, into an empty key range. The cluster may have any number of nodes and shards, and any storage
    /// engine.
    /// </summary>
    /// <param name="store">The store that holds the backups.</param>
    /// <param name="options">The chain, the point in time, and the key range or tables to restore.</param>
    /// <param name="cancellationToken">Cancels the restore. Repeating the call resumes it.</param>
    /// <exception cref="InvalidOperationException">The range is not empty, a table conflicts with an existing one, or something would be
    /// left out: see <see cref="RestoreOptions.AcceptDifferences"/>. Nothing was changed.</exception>
    /// <exception cref="HistoryGoneException">The requested time cannot be restored; the message names the nearest times that can. Nothing
    /// was changed.</exception>
    /// <exception cref="CorruptionException">An object of the backup is corrupt or missing. Data restored so far stays, and repeating the
    /// call resumes the restore.</exception>
    /// <exception cref="ConfigurationException"><c>Encryption</c>: the passphrase is missing or wrong. <c>Tables</c>: the backup has no
    /// such table. Nothing was changed.</exception>
    public Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        ArgumentNullException.ThrowIfNull(options);
        _node.ThrowIfDisposed();
        return _node.Admin.RestoreAsync(store, options, cancellationToken);
    }
}
