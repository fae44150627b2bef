using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Produce;

/// <summary>Finds the starting point of a new backup: a base for an incremental backup, or an interrupted backup to resume.</summary>
/// <remarks>Only a backup with the same cluster, range and key qualifies, because the two must be restored together.</remarks>
/// <param name="state">The backup chain.</param>
/// <param name="options">The caller's options.</param>
/// <param name="cluster">This cluster's id. Timestamps of two clusters are not comparable, even if one was restored from the other.</param>
/// <param name="isKnown">Whether the cluster has a record of a backup. A cluster whose disks were rolled back to an earlier state has none,
/// and lacks that backup's data.</param>
internal sealed class BackupStart(ChainState state, BackupOptions options, string cluster, Func<BackupManifest, bool> isKnown)
{
    // Only this much of the base is checked, since reading all of it would cost as much as a full backup. That is about one SSTable, and
    // each backup takes another one. Verification finds the rest.
    private const long CheckedBytesMax = 12 * 1024 * 1024, CheckedDraftBytesMax = 64 * 1024 * 1024;

    // The unfinished backups that are newer than every listed one. Older ones have been superseded.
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

    /// <inheritdoc cref="BackupSource.IsEncrypted"/>
    public bool IsSourceEncrypted { get; init; }

    /// <summary>Whether a backup was interrupted, or is being made by another call.</summary>
    public bool HasUnfinished => Unfinished.Any();

    /// <summary>The chain's newest usable backup, or null if there is none.</summary>
    public BackupManifest? Newest { get; } = state.Readable.Newest;

    /// <summary>
    /// Rejects a backup that would change the chain's cluster or key, or narrow its range, unless a full backup was requested.
    /// </summary>
    public async Task CheckAsync(CancellationToken cancellationToken)
    {
        bool takesOver = options.Full && options.MayTakeOver;
        BackupEncryption? key = ChainOwnership.KeyToCheck(state, options.Encryption, IsSourceEncrypted);
        await ChainOwnership.CheckAsync(state, cluster, key, takesOver, cancellationToken).ConfigureAwait(false);
        if (options.Full || Newest is null || await OpenAsync(Newest, cancellationToken).ConfigureAwait(false) is not { } opened)
            return;
        if (!BackupRanges.Covers(options.Range, opened.Details.Range))
            throw new ConfigurationException("Range", $"The chain '{state.Chain}' has the range {opened.Details.Range}, and a backup of "
                + $"{options.Range} would replace it with less. Nothing was written. Use another chain, or set BackupOptions.Full.");
    }

    /// <summary>Returns the base for an incremental backup, or null if the next backup must be a full one.</summary>
    public async Task<BackupManifest?> FindBaseAsync(CancellationToken cancellationToken)
    {
        if (options.Full || Newest is null || !isKnown(Newest) || state.FaultOf(Newest) is not null
            || (await OpenAsync(Newest, cancellationToken).ConfigureAwait(false))?.Details.Range != options.Range)
            return null;
        IEnumerable<BackupManifest> newestFirst = Enumerable.Reverse(ReadableChain.StepsTo(state.Backups, Newest)!);
        ulong first = Newest.Timestamp >> Timestamp.CounterBits;
        bool isSound =
            await state.FindCorruptionAsync(newestFirst, CheckedBytesMax, cancellationToken, first).ConfigureAwait(false) is null;
        return isSound ? Newest : null;
    }

    /// <summary>
    /// Returns an interrupted backup that can be resumed, or null. An incremental one must have <paramref name="follows"/> as its base.
    /// One that has read anything after <paramref name="at"/> lacks the versions that were current at that time.
    /// </summary>
    public async Task<BackupDraft?> FindUnfinishedAsync(BackupManifest? follows, Timestamp at, CancellationToken cancellationToken)
    {
        foreach (string name in Unfinished)
        {
            try
            {
                BackupManifest soFar = await state.Catalog.ReadProgressAsync(state.Chain, name, cancellationToken).ConfigureAwait(false);
                bool isWanted = soFar.IsFull || (!options.Full && soFar.Follows == follows?.Name);
                if (isWanted && IsThere(soFar) && await OpenAsync(soFar, cancellationToken).ConfigureAwait(false) is { } opened
                    && opened.Details is { Covered: { } covered, Tables: { } tables } && opened.Details.Range == options.Range
                    && !covered.Any(part => part.UpTo > at.Value)
                    && await state.FindCorruptionAsync([soFar], CheckedDraftBytesMax, cancellationToken).ConfigureAwait(false) is null)
                    return new BackupDraft(
                        name, soFar.IsFull ? null : follows, opened.Key,
                        [.. soFar.Objects.Zip(tables, static (part, details) => new StoredTable(part, details))], new Coverage(covered));
            }
            catch (CorruptionException)
            {
                // A corrupt draft is ignored, and a new backup is started.
            }
        }

        return null;
    }

    private bool IsThere(BackupManifest soFar) => soFar.Objects.All(part => state.FaultOf(soFar.Folder, part) is null);

    // Returns null if the backup belongs to another cluster or key.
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
