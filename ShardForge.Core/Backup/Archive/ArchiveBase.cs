using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Archive;

/// <summary>What an archive goes on from. Its segments are of use only if a backup and the segments before them lead there.</summary>
/// <param name="Backups">The names of the finished backups. While they stay the same, so do the chain's cluster and key.</param>
/// <param name="Sent">Where the cluster's last segment ends; zero if there is none with this key.</param>
/// <param name="Restorable">The newest moment that restores with this key; zero if none does.</param>
/// <param name="Fault">Why none does, or null.</param>
internal sealed record ArchiveBase(IReadOnlyList<string> Backups, Timestamp Sent, Timestamp Restorable, string? Fault)
{
    /// <exception cref="ConfigurationException">The chain belongs to another cluster or key.</exception>
    public static async Task<ArchiveBase> ReadAsync(
        BackupCatalog catalog, ArchiveOptions options, string cluster, CancellationToken cancellationToken)
    {
        List<string> backups = await catalog.KnownAsync(options.Chain, cancellationToken).ConfigureAwait(false);
        ChainState state = await ChainState.ReadAsync(catalog, options.Chain, cancellationToken).ConfigureAwait(false);
        await ChainOwnership.CheckAsync(state, cluster, options.Encryption, takesOver: false, cancellationToken).ConfigureAwait(false);
        Timestamp sent = await FindSentAsync(state, cluster, options.Encryption, cancellationToken).ConfigureAwait(false);
        if (state.Backups.Count == 0)
            return new ArchiveBase(backups, sent, Restorable: default, $"The chain '{options.Chain}' has no backup.");
        try
        {
            PlanReader newest = await new PlanSearch(state, KeyRange.All, options.Encryption)
                .FindAsync(target: null, last: null, cancellationToken).ConfigureAwait(false);
            return new ArchiveBase(backups, sent, newest.Plan.Target, Fault: null);
        }
        catch (ShardForgeException error) when (error is CorruptionException or ConfigurationException)
        {
            return new ArchiveBase(backups, sent, Restorable: default, error.Message);
        }
    }

    /// <summary>Why the changes after a moment cannot be restored, or null if they can.</summary>
    public string? ProblemAt(Timestamp start) => Restorable >= start ? null
        : $"{Fault ?? $"The archive has a gap after {Restorable.Time:O}: a segment is missing, or the archive was not running."} "
        + "The changes that are archived cannot be restored until a backup is made.";

    private static async Task<Timestamp> FindSentAsync(
        ChainState state, string cluster, BackupEncryption? encryption, CancellationToken cancellationToken)
    {
        if (state.Spans.Where(span => span.IsOf(cluster)).MaxBy(static span => span.UpTo) is not { } last)
            return default;
        try
        {
            ArchiveSegment segment = await state.Catalog.ReadSegmentAsync(state.Chain, last, cancellationToken).ConfigureAwait(false);
            if (!await BackupKey.FitsAsync(encryption, segment.Key, cancellationToken).ConfigureAwait(false))
                return default;
        }
        catch (CorruptionException)
        {
            // Its name still says where it ends.
        }

        return new Timestamp(last.UpTo);
    }
}
