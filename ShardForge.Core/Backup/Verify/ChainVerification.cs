using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Verify;

/// <summary>Verifies that a backup chain is complete and intact, and reports all problems instead of stopping at the first.</summary>
internal sealed class ChainVerification(ChainState state, BackupCheck check, BackupEncryption? encryption)
{
    private readonly List<string> _problems = [], _warnings = [];

    // Anything that was stored unencrypted after this backup was written without the chain's key, which is a problem.
    private readonly BackupManifest? _firstEncrypted = state.Backups.FirstOrDefault(static backup => backup.Key is not null);

    public static async Task<BackupVerification> RunAsync(
        IObjectStore store, string chain, BackupCheck check, BackupEncryption? encryption, CancellationToken cancellationToken)
    {
        ChainState state = await ChainState.ReadAsync(new BackupCatalog(store), chain, cancellationToken).ConfigureAwait(false);
        return await new ChainVerification(state, check, encryption).RunAsync(cancellationToken).ConfigureAwait(false);
    }

    private async Task<BackupVerification> RunAsync(CancellationToken cancellationToken)
    {
        await CheckKeyAsync(cancellationToken).ConfigureAwait(false);
        await CheckBackupsAsync(cancellationToken).ConfigureAwait(false);
        await CheckSegmentsAsync(cancellationToken).ConfigureAwait(false);
        await CheckGapsAsync(cancellationToken).ConfigureAwait(false);
        if (_problems.Count == 0 && (check == BackupCheck.Restore || encryption is not null))
            await TryAsync(() => CheckNewestAsync(cancellationToken)).ConfigureAwait(false);
        return new BackupVerification(_problems.Count == 0, [.. _problems.Distinct(StringComparer.Ordinal)]) { Warnings = _warnings };
    }

    private async Task CheckKeyAsync(CancellationToken cancellationToken)
    {
        if (state.Backups is not [.., { } newest] || (encryption is null && _firstEncrypted is null))
            return;
        if (encryption is null && check != BackupCheck.Restore)
        {
            _warnings.Add("The chain is encrypted, and no passphrase or key was given: it is not known whether yours opens it.");
            return;
        }

        await BackupKey.OfAsync(encryption, newest.Folder, newest.Key, cancellationToken).ConfigureAwait(false);
        foreach (BackupManifest full in state.Backups.Where(static backup => backup.IsFull))
        {
            if (!await BackupKey.FitsAsync(encryption, full.Key, cancellationToken).ConfigureAwait(false))
                _warnings.Add($"{full.Folder} {(full.Key is null ? "is not encrypted" : "needs another passphrase or key")}.");
        }
    }

    private async Task CheckBackupsAsync(CancellationToken cancellationToken)
    {
        _problems.AddRange(state.Readable.Corrupt.Select(static backup => backup.Error.Message));
        if (state.Backups.Count == 0 && _problems.Count == 0)
            _problems.Add($"The store has no backup of the chain '{state.Chain}'.");
        if (state.ForeignBackup is { } stranger)
            _problems.Add(state.DescribeForeignBackup(stranger));
        foreach (BackupManifest backup in state.Backups)
        {
            await CheckObjectsAsync(backup.Folder, backup.Objects, cancellationToken).ConfigureAwait(false);
            if (backup.Follows is { } before && !state.Backups.Any(other => other.Name == before))
                _problems.Add(state.MissingBaseOf(backup).Message);
            if (backup.Key is null && backup.Timestamp > _firstEncrypted?.Timestamp)
                _problems.Add($"{backup.Folder} is plain text in an encrypted chain.");
        }

        await CheckMarkersAsync(BackupCatalog.KnownFolder, cancellationToken).ConfigureAwait(false);
    }

    private async Task CheckSegmentsAsync(CancellationToken cancellationToken)
    {
        foreach (ArchiveSpan span in state.Spans.Where(span => !state.MayBeHalfPruned(span)))
        {
            await TryAsync(async () =>
            {
                ArchiveSegment segment = await state.Catalog.ReadSegmentAsync(state.Chain, span, cancellationToken).ConfigureAwait(false);
                await CheckObjectsAsync(state.ArchivePath, segment.Objects, cancellationToken).ConfigureAwait(false);

                // Newer versions, which write IsFirst, check the key and stop archiving unencrypted once an encrypted backup has finished.
                if (segment is { Key: null, IsFirst: null, Objects.Count: > 0 } && segment.After >= _firstEncrypted?.Timestamp)
                    _problems.Add($"{state.ArchivePath}/{span.Name} is plain text in an encrypted chain.");
            }).ConfigureAwait(false);
        }

        if (state.DescribeForeignSegment() is { } foreign)
            _problems.Add(foreign);
        if (check != BackupCheck.Files)
            await CheckMarkersAsync(BackupCatalog.KnownSegmentsFolder, cancellationToken).ConfigureAwait(false);
    }

    // A gap from a time when archiving was off is a problem only until a backup makes the later changes restorable.
    private async Task CheckGapsAsync(CancellationToken cancellationToken)
    {
        foreach (IGrouping<string, ulong> moments in state.Backups.GroupBy(static it => it.Cluster, static it => it.Timestamp))
        {
            foreach (ArchiveGap gap in state.GapsAfter(moments.Min(), moments.Key))
            {
                await TryAsync(async () =>
                {
                    if (await state.FindLossAsync(gap, cancellationToken).ConfigureAwait(false) is { } loss)
                        _problems.Add(loss.Message);
                    else if (moments.Max() < gap.To && moments.Key == state.Cluster)
                        _problems.Add($"{state.ArchivePath}/{gap.Next!.Name} comes after {gap}, and cannot be restored. Make a backup.");
                    else
                        _warnings.Add($"The archive has {gap}. Of that time, only the moments of backups can be restored.");
                }).ConfigureAwait(false);
            }
        }
    }

    private async Task CheckNewestAsync(CancellationToken cancellationToken)
    {
        try
        {
            PlanReader newest = await new PlanSearch(state, KeyRange.All, encryption).FindNewestAsync(cancellationToken)
                .ConfigureAwait(false);
            if (check == BackupCheck.Restore)
                await TrialRestore.RunAsync(newest, encryption, _problems, cancellationToken).ConfigureAwait(false);
        }
        catch (ConfigurationException error) when (error.Setting == "Encryption" && encryption is not null)
        {
            // The key decrypts the newest backup, but not a segment after it.
            _problems.Add(error.Message);
        }
    }

    private async Task CheckMarkersAsync(string folder, CancellationToken cancellationToken)
    {
        foreach (StoredObject marker in state.Content.ObjectsOf(folder))
            await TryAsync(() => state.Catalog.CheckMarkerAsync(marker.Name, cancellationToken)).ConfigureAwait(false);
    }

    private async Task CheckObjectsAsync(string folder, IReadOnlyList<ManifestObject> wanted, CancellationToken cancellationToken)
    {
        foreach (ManifestObject part in wanted)
        {
            if (state.FaultOf(folder, part) is { } fault)
                _problems.Add(fault.Message);
            else if (check != BackupCheck.Files)
                await TryAsync(() => RunReader.CheckAsync(state.Catalog.Store, folder, part, cancellationToken)).ConfigureAwait(false);
        }
    }

    private async Task TryAsync(Func<Task> read)
    {
        try
        {
            await read().ConfigureAwait(false);
        }
        catch (CorruptionException error)
        {
            _problems.Add(error.Message);
        }
    }
}
