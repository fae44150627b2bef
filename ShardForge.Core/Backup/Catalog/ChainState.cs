using ShardForge.Backup.Runs;

namespace ShardForge.Backup.Catalog;

/// <summary>
/// The backups and archive segments that a chain has or has lost, from one listing of the store and the backups' manifests.
/// </summary>
/// <remarks>
/// Every backup, verification, restore and pruning starts from this state, so they agree on which backups are restorable.
/// </remarks>
internal sealed class ChainState
{
    private readonly Dictionary<string, long> _lengths;
    private readonly HashSet<ArchiveSpan> _unmarked;

    private ChainState(BackupCatalog catalog, string chain, ChainContent content, ReadableChain readable, IEnumerable<ArchiveSpan> known)
    {
        (Catalog, Chain, Content, Readable) = (catalog, chain, content, readable);
        _lengths = content.Objects.ToDictionary(static part => part.Name, static part => part.Bytes, StringComparer.Ordinal);
        int folder = ArchivePath.Length + 1;
        Spans = [.. content.ObjectsOf(BackupCatalog.ArchiveFolder).Select(part => ArchiveSpan.Parse(part.Name[folder..]))
            .OfType<ArchiveSpan>()];
        LostSpans = [.. known.Except(Spans)];
        _unmarked = [.. Spans.Except(known)];
    }

    public BackupCatalog Catalog { get; }

    public string Chain { get; }

    public string ArchivePath => $"{Chain}/{BackupCatalog.ArchiveFolder}";

    public ChainContent Content { get; }

    public ReadableChain Readable { get; }

    /// <summary>The listed backups whose manifests can be read, oldest first.</summary>
    public IReadOnlyList<BackupManifest> Backups => Readable.Backups;

    /// <summary>The segments of the archive, in the order in which they begin.</summary>
    public ArchiveSpan[] Spans { get; }

    /// <summary>The segments that were written and are no longer in the store.</summary>
    public ArchiveSpan[] LostSpans { get; }

    /// <summary>The cluster of the newest backup, which the chain belongs to; null if no manifest can be read.</summary>
    public string? Cluster => Backups is [.., { } newest] ? newest.Cluster : null;

    /// <summary>A backup of another cluster from which <see cref="Cluster"/> did not explicitly take the chain over, or null.</summary>
    /// <remarks>
    /// Older manifests lack <see cref="BackupManifest.FormerClusters"/>. Their cluster is assumed to be a restored successor, unless all
    /// its backups are empty.
    /// </remarks>
    public BackupManifest? ForeignBackup
    {
        get
        {
            if (Backups is not [.., { } newest])
                return null;
            IEnumerable<BackupManifest> others = Backups.Where(backup => backup.Cluster != newest.Cluster);
            if (newest.FormerClusters is { } former)
                return others.LastOrDefault(backup => !former.Contains(backup.Cluster, StringComparer.Ordinal));
            return Backups.Any(backup => backup.Cluster == newest.Cluster && backup.Keys > 0) ? null : others.LastOrDefault();
        }
    }

    public static async Task<ChainState> ReadAsync(BackupCatalog catalog, string chain, CancellationToken cancellationToken)
    {
        // The markers are listed first. A segment is written before its marker, so a concurrent upload cannot look like a lost segment.
        BackupCatalog.CheckChain(chain);
        List<string> known = await catalog.NamesAsync(chain, BackupCatalog.KnownSegmentsFolder, cancellationToken).ConfigureAwait(false);
        ChainContent content = await catalog.ListContentAsync(chain, cancellationToken).ConfigureAwait(false);
        ReadableChain readable = await catalog.ReadReadableAsync(chain, content, cancellationToken).ConfigureAwait(false);

        // A backup that finished during the listing may be listed only in part.
        readable = readable with { Backups = [.. readable.Backups.Where(backup => content.WithManifest.Contains(backup.Name))] };
        return new ChainState(catalog, chain, content, readable, known.Select(ArchiveSpan.OfMarker).OfType<ArchiveSpan>());
    }

    public string DescribeForeignBackup(BackupManifest stranger) =>
        $"The chain '{Chain}' mixes two clusters: {Chain}/{stranger.Name} is of the cluster {stranger.Cluster}, and the newest backup, "
        + $"{Backups[^1].Name}, is of {Cluster}.";

    /// <summary>
    /// Describes a segment after the newest backup whose cluster has no backup in the chain, so that it is unusable. Null if there is none.
    /// </summary>
    public string? DescribeForeignSegment() =>
        Backups is [.., { } newest]
        && Array.FindLast(Spans, span => span.After > newest.Timestamp && !Backups.Any(backup => span.IsOf(backup.Cluster))) is { } foreign
            ? $"{ArchivePath}/{foreign.Name} has changes of another cluster, of which the chain has no backup. They cannot be restored."
            : null;

    /// <summary>Returns the error for an object that is missing or has the wrong length, or null.</summary>
    public CorruptionException? FaultOf(string folder, ManifestObject part)
    {
        string path = $"{folder}/{part.Name}";
        if (!_lengths.TryGetValue(path, out long bytes))
            return new CorruptionException(path, 0, "the file is missing.");
        return bytes == part.Bytes ? null
            : new CorruptionException(path, bytes, $"it has {bytes:N0} bytes, and had {part.Bytes:N0} when it was written.");
    }

    /// <summary>
    /// Returns the reason why a backup cannot be restored, or null if the listing shows all its objects and those of its bases.
    /// </summary>
    public CorruptionException? FaultOf(BackupManifest backup)
    {
        for (BackupManifest step = backup; ;)
        {
            foreach (ManifestObject part in step.Objects)
            {
                if (FaultOf(step.Folder, part) is { } fault)
                    return fault;
            }

            if (step.Follows is not { } before)
                return null;
            if (Backups.FirstOrDefault(other => other.Name == before) is not { } found)
                return MissingBaseOf(step);
            step = found;
        }
    }

    /// <summary>The error for an incremental backup whose base is not among <see cref="Backups"/>.</summary>
    public CorruptionException MissingBaseOf(BackupManifest backup) =>
        Readable.Corrupt.FirstOrDefault(damaged => damaged.Name == backup.Follows)?.Error
        ?? new CorruptionException(
            BackupCatalog.ManifestPath(Chain, backup.Follows!), 0, $"this backup is missing or was pruned, and {backup.Name} needs it.");

    /// <summary>Reads the SSTables of backups and verifies their checksums.</summary>
    /// <param name="backups">The backups, in the order in which to read them.</param>
    /// <param name="bytesMax">The read budget. SSTables that would exceed it are skipped.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <param name="first">The SSTable of each backup to begin with, modulo their number.</param>
    /// <returns>The first corruption, or null.</returns>
    public async Task<CorruptionException?> FindCorruptionAsync(
        IEnumerable<BackupManifest> backups, long bytesMax, CancellationToken cancellationToken, ulong first = 0)
    {
        foreach (BackupManifest backup in backups)
        {
            int skipped = (int)(first % (ulong)Math.Max(1, backup.Objects.Count));
            foreach (ManifestObject part in backup.Objects.Skip(skipped).Concat(backup.Objects.Take(skipped))
                .Where(part => part.Bytes <= bytesMax))
            {
                bytesMax -= part.Bytes;
                try
                {
                    await RunReader.CheckAsync(Catalog.Store, backup.Folder, part, cancellationToken).ConfigureAwait(false);
                }
                catch (CorruptionException error)
                {
                    return error;
                }
            }
        }

        return null;
    }

    /// <summary>
    /// Returns the gaps in a cluster's archive after a timestamp: intervals without a segment that later segments follow or once followed.
    /// </summary>
    public IEnumerable<ArchiveGap> GapsAfter(ulong moment, string cluster)
    {
        ulong reached = moment;
        foreach (ArchiveSpan span in Spans.Where(span => span.IsOf(cluster)))
        {
            if (span.After > reached)
                yield return new ArchiveGap(cluster, reached, span.After, span);
            reached = Math.Max(reached, span.UpTo);
        }

        ulong written = LostSpans.Where(span => span.IsOf(cluster)).Select(static span => span.UpTo).DefaultIfEmpty().Max();
        if (written > reached)
            yield return new ArchiveGap(cluster, reached, written, Next: null);
    }

    /// <summary>Whether a pruning may have begun to delete a segment: it has no marker, and is older than its cluster's backups.</summary>
    public bool MayBeHalfPruned(ArchiveSpan span) =>
        _unmarked.Contains(span) && !Backups.Any(backup => span.IsOf(backup.Cluster) && backup.Timestamp <= span.UpTo);

    /// <summary>Returns the error for the lost segment that caused a gap, or null if archiving was simply not running then.</summary>
    public async Task<CorruptionException?> FindLossAsync(ArchiveGap gap, CancellationToken cancellationToken)
    {
        ArchiveSpan[] lost = Array.FindAll(LostSpans, span => span.IsOf(gap.Cluster) && span.After < gap.To && span.UpTo > gap.From);
        if (lost.Length > 0)
            return new CorruptionException($"{ArchivePath}/{lost[0].Name}", 0,
                $"the file is missing{(lost.Length > 1 ? $", and so are {lost.Length - 1:N0} after it" : "")}. The archive has {gap}.");

        // Segments from older versions have no marker and no IsFirst. Such a segment counts as a start if none precedes it, or if it begins
        // at a backup.
        ArchiveSegment next = await Catalog.ReadSegmentAsync(Chain, gap.Next!, cancellationToken).ConfigureAwait(false);
        bool isFirst = next.IsFirst ?? (!Spans.Any(span => span.IsOf(gap.Cluster) && span.After < gap.To)
            || Backups.Any(backup => backup.Timestamp == gap.To));
        return isFirst ? null : new CorruptionException(
            $"{ArchivePath}/*-{gap.To:x16}-*.json", 0, $"the segment before {gap.Next!.Name} is missing. The archive has {gap}.");
    }
}

/// <summary>An interval that an archive does not cover.</summary>
/// <param name="Cluster">The cluster whose archive it is.</param>
/// <param name="From">The exclusive start of the gap.</param>
/// <param name="To">The inclusive end of the gap.</param>
/// <param name="Next">The segment after it, or null if the last segments are lost.</param>
internal sealed record ArchiveGap(string Cluster, ulong From, ulong To, ArchiveSpan? Next)
{
    public override string ToString() => $"a gap from {new Timestamp(From).Time:O} to {new Timestamp(To).Time:O}";
}
