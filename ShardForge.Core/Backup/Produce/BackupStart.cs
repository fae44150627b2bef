using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Produce;

/// <summary>Finds what a new backup can go on from: the one before, or one that was interrupted.</summary>
/// <remarks>Only from what restores together with it: of the same cluster and the same range, and opened by the same key.</remarks>
/// <param name="state">The backup chain.</param>
/// <param name="options">What was asked for.</param>
/// <param name="cluster">Timestamps of two clusters cannot be compared, e.g. of one and of that which was restored from it.</param>
/// <param name="isKnown">Whether the cluster knows that it was backed up so. One whose disks were put back to an earlier state does not: it
/// never had what that backup has.</param>
internal sealed class BackupStart(ChainState state, BackupOptions options, string cluster, Func<BackupManifest, bool> isKnown)
{
    // Reading all of its base would make an incremental backup as expensive as a full one. Verification finds the rest.
    private const long CheckedBytesMax = 64 * 1024 * 1024;

    // Older ones are overtaken: a later backup has all that they have.
    private IEnumerable<string> Unfinished
    {
        get
        {
            ChainContent content = state.Content;
            string newest = content.Listed.LastOrDefault("");
            return content.WithProgress.Except(content.Pruned).Where(name => string.CompareOrdinal(name, newest) > 0)
                .OrderDescending(StringComparer.Ordinal);
        }
    }

    /// <summary>A backup was interrupted, or is being made by another call.</summary>
    public bool HasUnfinished => Unfinished.Any();

    /// <summary>The newest backup of the chain; null: none was found.</summary>
    public BackupManifest? Newest { get; } = state.Readable.Newest;

    /// <summary>Refuses a backup that would make the chain another cluster's, another key's or a smaller range's unasked.</summary>
    public async Task CheckAsync(CancellationToken cancellationToken)
    {
        await ChainOwnership.CheckAsync(state, cluster, options.Encryption, options.Full, cancellationToken).ConfigureAwait(false);
        if (options.Full || Newest is null || await OpenAsync(Newest, cancellationToken).ConfigureAwait(false) is not { } opened)
            return;
        if (!BackupRanges.Covers(options.Range, opened.Details.Range))
            throw new ConfigurationException("Range", $"The chain '{state.Chain}' has the range {opened.Details.Range}, and a backup of "
                + $"{options.Range} would replace it with less. Nothing was written. Use another chain, or set BackupOptions.Full.");
    }

    /// <summary>The backup that an increment goes on from; null: the next one has to be full.</summary>
    public async Task<BackupManifest?> FindBaseAsync(CancellationToken cancellationToken)
    {
        if (options.Full || Newest is null || !isKnown(Newest) || state.FaultOf(Newest) is not null
            || (await OpenAsync(Newest, cancellationToken).ConfigureAwait(false))?.Details.Range != options.Range)
            return null;
        IEnumerable<BackupManifest> newestFirst = Enumerable.Reverse(ReadableChain.StepsTo(state.Backups, Newest)!);
        bool isSound = await state.FindCorruptionAsync(newestFirst, CheckedBytesMax, cancellationToken).ConfigureAwait(false) is null;
        return isSound ? Newest : null;
    }

    /// <summary>An interrupted backup whose tables are all there; null: there is none to go on with.</summary>
    /// <param name="follows">What an increment would go on from now.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    public async Task<BackupDraft?> FindUnfinishedAsync(BackupManifest? follows, CancellationToken cancellationToken)
    {
        foreach (string name in Unfinished)
        {
            try
            {
                BackupManifest soFar = await state.Catalog.ReadProgressAsync(state.Chain, name, cancellationToken).ConfigureAwait(false);
                bool isWanted = soFar.IsFull || (!options.Full && soFar.Follows == follows?.Name);
                if (isWanted && IsThere(soFar) && await OpenAsync(soFar, cancellationToken).ConfigureAwait(false) is { } opened
                    && opened.Details is { Covered: { } covered, Tables: { } tables } && opened.Details.Range == options.Range
                    && await state.FindCorruptionAsync([soFar], CheckedBytesMax, cancellationToken).ConfigureAwait(false) is null)
                    return new BackupDraft(
                        name, soFar.IsFull ? null : follows, opened.Key,
                        [.. soFar.Objects.Zip(tables, static (part, details) => new StoredTable(part, details))], new Coverage(covered));
            }
            catch (CorruptionException)
            {
                // It is begun anew.
            }
        }

        return null;
    }

    private bool IsThere(BackupManifest soFar) => soFar.Objects.All(part => state.FaultOf(soFar.Folder, part) is null);

    // Null if it is of another cluster or key.
    private async Task<(BackupKey? Key, BackupDetails Details)?> OpenAsync(BackupManifest backup, CancellationToken cancellationToken)
    {
        if (backup.Cluster != cluster || (backup.Key is null) != (options.Encryption is null))
            return null;
        try
        {
            BackupKey? key = await BackupKey.OfAsync(options.Encryption, backup.Name, backup.Key, cancellationToken).ConfigureAwait(false);
            BackupDetails details = await BackupDetails.OpenAsync(backup, key, cancellationToken).ConfigureAwait(false);
            return (key, details);
        }
        catch (ConfigurationException)
        {
            return null;
        }
    }
}
