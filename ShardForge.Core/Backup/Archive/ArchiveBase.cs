using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Archive;

/// <summary>
/// The state of a chain from which archiving resumes. A new segment is only useful if a backup and earlier segments lead up to it.
/// </summary>
/// <param name="Backups">The names of the finished backups. While they are unchanged, so are the chain's cluster and key.</param>
/// <param name="Sent">The end of the cluster's last segment, or zero if there is none with this key.</param>
/// <param name="Restorable">The newest timestamp that can be restored with this key, or zero if none can.</param>
/// <param name="Fault">The reason why nothing can be restored, or null.</param>
internal sealed record ArchiveBase(IReadOnlyList<string> Backups, Timestamp Sent, Timestamp Restorable, string? Fault)
{
    /// <summary>The timestamps of the cluster's backups that are newer than its last segment, oldest first.</summary>
    public IReadOnlyList<Timestamp> LaterBackups { get; init; } = [];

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
            return new ArchiveBase(backups, sent, newest.Plan.Target, Fault: null)
            {
                LaterBackups = [.. state.Backups.Where(backup => backup.Cluster == cluster && backup.Timestamp > sent.Value)
                    .Select(static backup => backup.Timestamp).Order().Select(static at => new Timestamp(at))],
            };
        }
        catch (ShardForgeException error) when (error is CorruptionException or ConfigurationException)
        {
            return new ArchiveBase(backups, sent, Restorable: default, error.Message);
        }
    }

    /// <summary>Returns the reason why changes after a timestamp could not be restored, or null if they could.</summary>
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
            // The segment's name still gives its end timestamp.
        }

        return new Timestamp(last.UpTo);
    }
}
