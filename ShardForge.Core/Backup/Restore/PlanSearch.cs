using System.Runtime.ExceptionServices;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Restore;

/// <summary>Finds a restore plan whose files all exist and can be decrypted, before anything is restored. Used once.</summary>
/// <remarks>
/// An unusable backup or segment is excluded and the search is repeated, because there may be an alternative. For example, an earlier
/// backup plus the archive can reach the same timestamp as a broken backup.
/// </remarks>
/// <param name="state">The backup chain.</param>
/// <param name="range">The keys to restore. SSTables outside this range may be missing.</param>
/// <param name="encryption">The caller's key.</param>
internal sealed class PlanSearch(ChainState state, KeyRange range, BackupEncryption? encryption)
{
    private const int RequestsMax = 16;

    private readonly Dictionary<ArchiveSpan, PlanTable[]> _segments = [];

    // The excluded backups and segments by name, each with the last timestamp that it covers.
    private readonly Dictionary<string, (ulong UpTo, ShardForgeException Error)> _unusable = new(StringComparer.Ordinal);
    private KeyRange _saved;

    /// <summary>Finds a plan for a target, or for the newest restorable timestamp.</summary>
    /// <param name="target">The target, or null for the newest timestamp of the cluster that owns the chain.</param>
    /// <param name="last">The backup that must be the plan's last, or null for any.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="HistoryGoneException">The chain never covered the target, or has a gap before it.</exception>
    /// <exception cref="CorruptionException">A file that is needed is missing or corrupt.</exception>
    /// <exception cref="ConfigurationException">The chain has no backup, or is encrypted with another key.</exception>
    public async Task<PlanReader> FindAsync(RestoreTarget? target, string? last, CancellationToken cancellationToken)
    {
        while (true)
        {
            RestorePlan plan = Choose(target, last);
            int unusable = _unusable.Count;
            List<PlanTable> tables = [];
            foreach (BackupManifest backup in plan.Backups)
                tables.AddRange(await TablesOfAsync(backup, cancellationToken).ConfigureAwait(false));
            if (_unusable.Count > unusable)
                continue;
            await ReadSegmentsAsync(plan.Spans, cancellationToken).ConfigureAwait(false);
            if (_unusable.Count == unusable)
                return new PlanReader(state.Catalog.Store, plan, [.. tables, .. plan.Spans.SelectMany(span => _segments[span])], _saved);
        }
    }

    /// <summary>Finds a plan for the newest state, and fails instead of silently restoring an older one than the chain once had.</summary>
    /// <exception cref="CorruptionException">A file with later data is missing or corrupt.</exception>
    /// <exception cref="ConfigurationException">A later segment has another key, or the chain mixes clusters.</exception>
    public async Task<PlanReader> FindNewestAsync(CancellationToken cancellationToken)
    {
        if (state.ForeignBackup is { } stranger)
            throw new ConfigurationException(
                "Chain", $"{state.DescribeForeignBackup(stranger)} Nothing was restored. Name the moment that you "
                + $"want (--at, RestoreOptions.At): the other cluster's backup is of {new Timestamp(stranger.Timestamp).Time:O}.");
        PlanReader found = await FindAsync(target: null, last: null, cancellationToken).ConfigureAwait(false);
        string advice = $"Nothing was restored. The newest moment that restores is {found.Plan.Target.Time:O}: name it to get it "
            + "(--at, RestoreOptions.At).";
        return await FindShortfallAsync(found.Plan, cancellationToken).ConfigureAwait(false) switch
        {
            null => found,
            CorruptionException error => throw new CorruptionException(error.Path, error.Offset, $"{error.Reason} {advice}", error),
            { } error => throw new ConfigurationException("Encryption", $"{error.Message} {advice}", error),
        };
    }

    private async Task<ShardForgeException?> FindShortfallAsync(RestorePlan plan, CancellationToken cancellationToken)
    {
        ulong reached = plan.Target.Value;
        if (_unusable.Values.FirstOrDefault(part => part.UpTo > reached).Error is { } unusable)
            return unusable;
        if (state.Readable.Corrupt is [.., { } damaged] && string.CompareOrdinal(damaged.Name, BackupCatalog.TimeOf(plan.Target)) > 0)
            return damaged.Error;
        if (state.Backups.LastOrDefault(backup => backup.Cluster == state.Cluster && backup.Timestamp > reached) is { } later)
            return state.FaultOf(later);
        foreach (ArchiveGap gap in state.GapsAfter(reached, state.Cluster!))
        {
            if (await state.FindLossAsync(gap, cancellationToken).ConfigureAwait(false) is { } loss)
                return loss;
        }

        return null;
    }

    private RestorePlan Choose(RestoreTarget? target, string? last)
    {
        BackupManifest[] backups = [.. state.Backups.Where(
            backup => !_unusable.ContainsKey(backup.Name) && (target is not null || backup.Cluster == state.Cluster))];
        try
        {
            return RestorePlan.Find(
                state.Chain, backups, Array.FindAll(state.Spans, span => !_unusable.ContainsKey(span.Name)), target, last);
        }
        catch (ShardForgeException) when (FindCause(target) is { } cause)
        {
            ExceptionDispatchInfo.Throw(cause);
            throw;
        }
        catch (HistoryGoneException error) when (
            Array.FindLast(state.LostSpans, span => span.After < target!.Value.Last.Value) is { } lost)
        {
            throw new HistoryGoneException($"{error.Message} The segment {state.ArchivePath}/{lost.Name} is missing.");
        }
    }

    // Returns the error of the lost file that explains why no plan exists, or null.
    private ShardForgeException? FindCause(RestoreTarget? target)
    {
        if (_unusable.Count > 0)
            return _unusable.Values.First().Error;
        BackupManifest? nearest = state.Backups.LastOrDefault(backup => target is not { } wanted || backup.Timestamp <= wanted.Last.Value);
        return (nearest is null ? null : state.FaultOf(nearest)) ?? (state.Readable.Corrupt is [.., { } damaged] ? damaged.Error : null);
    }

    private async Task<PlanTable[]> TablesOfAsync(BackupManifest backup, CancellationToken cancellationToken)
    {
        // If the alternative to a lost file needs an earlier key, report the lost file and not the key.
        if (_unusable.Count > 0 && backup.Key is not null
            && !await BackupKey.FitsAsync(encryption, backup.Key, cancellationToken).ConfigureAwait(false))
            throw _unusable.Values.First().Error;
        BackupKey? key = await BackupKey.OfAsync(encryption, backup.Folder, backup.Key, cancellationToken).ConfigureAwait(false);
        BackupDetails details = await BackupDetails.OpenAsync(backup, key, cancellationToken).ConfigureAwait(false);
        _saved = details.Range;
        PlanTable[] tables =
        [
            .. backup.Objects
                .Zip(details.Tables, (part, table) => new PlanTable(backup.Folder, part, key) { Backup = backup, Details = table })
                .Where(table => range == KeyRange.All || table.MayHave(range)),
        ];
        if (FaultOf(tables) is { } fault)
            _unusable[backup.Name] = (backup.Timestamp, fault);
        return tables;
    }

    private async Task ReadSegmentsAsync(IEnumerable<ArchiveSpan> spans, CancellationToken cancellationToken)
    {
        foreach (ArchiveSpan[] some in spans.Where(span => !_segments.ContainsKey(span)).Chunk(RequestsMax))
        {
            Task<ArchiveSegment>[] reads = [.. some.Select(span => state.Catalog.ReadSegmentAsync(state.Chain, span, cancellationToken))];
            await ((Task)Task.WhenAll(reads)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            foreach ((ArchiveSpan span, Task<ArchiveSegment> read) in some.Zip(reads))
            {
                try
                {
                    ArchiveSegment segment = await read.ConfigureAwait(false);
                    BackupKey? key = await BackupKey.OfAsync(encryption, $"{state.ArchivePath}/{span.Name}", segment.Key, cancellationToken)
                        .ConfigureAwait(false);
                    _segments[span] = [.. segment.Objects.Select(part => new PlanTable(state.ArchivePath, part, key)
                    {
                        HasOnlyKeys = segment.HasOnlyKeys,
                        FeatureLevel = segment.FeatureLevel,
                    })];
                    if (FaultOf(_segments[span]) is { } fault)
                        _unusable[span.Name] = (span.UpTo, fault);
                }
                catch (ShardForgeException error) when (error is CorruptionException or ConfigurationException { Setting: "Encryption" })
                {
                    _unusable[span.Name] = (span.UpTo, error);
                }
            }
        }
    }

    private CorruptionException? FaultOf(PlanTable[] tables) =>
        tables.Select(table => state.FaultOf(table.Folder, table.Object)).FirstOrDefault(static fault => fault is not null);
}
