using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Backup;
using ShardForge.Backup.Archive;
using ShardForge.Backup.Produce;

namespace ShardForge;

/// <content>Backups of the cluster, to any store.</content>
public sealed partial class ShardForgeCluster
{
    /// <summary>
    /// Makes a backup of the cluster as of one moment, over all shards, while writes go on. The first of a chain is full; later ones hold
    /// what changed since the one before.
    /// </summary>
    /// <param name="store">Where it goes: <see cref="FolderObjectStore"/>, or one of the packages for S3 and Azure.</param>
    /// <param name="options">The chain, and how fast.</param>
    /// <param name="cancellationToken">Ends it. What was written so far is no backup, and is not listed.</param>
    /// <returns>It holds every write that was acknowledged before the call, and none that began after it returned.</returns>
    /// <exception cref="ConfigurationException">The chain cannot have that name, or belongs to another cluster or key: see
    /// <see cref="BackupOptions.Full"/>. Nothing was written.</exception>
    /// <exception cref="IOException">The store could not be written.</exception>
    /// <exception cref="ShardUnavailableException">A shard has no leader. Transient: try again.</exception>
    /// <exception cref="FeatureNotReadyException">A node runs an older version, which cannot be backed up.</exception>
    public Task<BackupInfo> BackupAsync(IObjectStore store, BackupOptions options, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        ArgumentNullException.ThrowIfNull(options);
        _node.ThrowIfDisposed();
        return new BackupJob(_client, store, options, BackupSource.Of(_client, _node.GetStatus())).RunAsync(cancellationToken);
    }

    /// <summary>
    /// Sends every change to a store, a few seconds after it was committed, so that any moment since the last full backup can be restored.
    /// Start it on several nodes: one sends, and another one takes over where that one ends.
    /// </summary>
    /// <param name="store">Where the chain's backups are.</param>
    /// <param name="options">The chain.</param>
    /// <param name="cancellationToken">Ends the start.</param>
    /// <returns>Disposing it sends what is pending, and ends this node's part.</returns>
    /// <exception cref="ConfigurationException">The chain belongs to another cluster or key. Nothing was written.</exception>
    /// <exception cref="CorruptionException">The chain has backups, and all have lost a file. Make a backup first.</exception>
    public async Task<BackupArchive> StartArchiveAsync(
        IObjectStore store, ArchiveOptions options, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        ArgumentNullException.ThrowIfNull(options);
        _node.ThrowIfDisposed();
        ILogger logger = (_node.Config.LoggerFactory ?? NullLoggerFactory.Instance).CreateLogger("ShardForge.Backup");
        string cluster = BackupSource.Of(_client, _node.GetStatus()).Cluster;
        return new BackupArchive(
            await ArchiveSender.StartAsync(_client, store, options, cluster, logger, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Brings back what was at a moment, into a range that is empty: of any number of nodes and shards, and any engine.</summary>
    /// <param name="store">Where the backups are.</param>
    /// <param name="options">The chain, the moment, the range or the tables.</param>
    /// <param name="cancellationToken">Ends it. The same call goes on where it stopped.</param>
    /// <exception cref="InvalidOperationException">The range is not empty, or a table is in the way. Nothing was changed.</exception>
    /// <exception cref="HistoryGoneException">The moment cannot be restored; the message names the nearest ones that can. Nothing was
    /// changed.</exception>
    /// <exception cref="CorruptionException">An object of the backup is damaged or missing. What was restored before it stays; the same
    /// call goes on.</exception>
    /// <exception cref="ConfigurationException"><c>Encryption</c>: the passphrase is missing or another one. <c>Tables</c>: the
    /// backup has no such table. Nothing was changed.</exception>
    public Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        ArgumentNullException.ThrowIfNull(options);
        _node.ThrowIfDisposed();
        return _node.Admin.RestoreAsync(store, options, cancellationToken);
    }
}
