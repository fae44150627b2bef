using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Catalog;

/// <summary>Applies a retention policy to a chain: removes old backups, and the archive segments that are useless without them.</summary>
/// <remarks>
/// Backups are unlisted now and deleted by a call at least a day later, so that a running restore can finish. A backup with a corrupt
/// manifest is kept unless <c>Force</c> is set, because its role is unknown. Only restorable full backups count towards the policy. The
/// last one of each cluster is kept, because the newer cluster may be an empty one that was meant to be restored from it.
/// </remarks>
internal sealed class Pruning(BackupCatalog catalog, string chain, BackupRetention retention, TimeProvider timeProvider)
{
    private static readonly TimeSpan s_grace = TimeSpan.FromDays(1);

    // An unfinished backup that started this long before the newest one will never be resumed.
    private static readonly TimeSpan s_unfinishedAge = TimeSpan.FromDays(7);

    // The full backups that cannot be restored, by name.
    private readonly Dictionary<string, CorruptionException> _broken = new(StringComparer.Ordinal);

    // The full backups that the caller's key cannot decrypt.
    private readonly HashSet<string> _locked = new(StringComparer.Ordinal);

    /// <summary>Backups from before this timestamp may be those of the cluster's original (R268).</summary>
    public ulong OwnedSince { get; init; }

    /// <summary>The original's retention. Its backups leave only if that has expired them too.</summary>
    public TimeSpan? InheritedKeepFor { get; init; }

    /// <summary>The timestamp of the newest backup that has stayed only for <see cref="OwnedSince"/>, or null.</summary>
    public ulong? Withheld { get; private set; }

    /// <returns>The number of backups that were unlisted.</returns>
    public async Task<int> RunAsync(CancellationToken cancellationToken)
    {
        DateTimeOffset now = timeProvider.GetUtcNow();
        ChainState state = await ChainState.ReadAsync(catalog, chain, cancellationToken).ConfigureAwait(false);
        await FindLockedAsync(state, cancellationToken).ConfigureAwait(false);
        await FindBrokenAsync(state, cancellationToken).ConfigureAwait(false);
        if (!retention.Force && !state.Backups.Any(IsSoundFull))
            await RefuseAsync(state, cancellationToken).ConfigureAwait(false);
        List<BackupManifest> expired = Choose(state.Backups);
        BackupManifest[] withheld = [.. expired.Except(Choose(state.Backups, InheritedKeepFor)).Where(each => each.Timestamp < OwnedSince)];
        Withheld = withheld.Max(static backup => (ulong?)backup.Timestamp);
        List<string> leaving = [.. expired.Except(withheld).Select(static backup => backup.Name)];
        if (retention.Force)
            leaving.AddRange(state.Readable.Corrupt.Select(static backup => backup.Name));

        // The newest goes first, so that an interrupted call leaves no listed backup without its base.
        foreach (string name in leaving.OrderDescending(StringComparer.Ordinal))
            await catalog.MarkPrunedAsync(chain, name, now, cancellationToken).ConfigureAwait(false);
        await DeleteAsync(now, cancellationToken).ConfigureAwait(false);
        await PruneArchiveAsync(cancellationToken).ConfigureAwait(false);
        return leaving.Count;
    }

    private bool IsSoundFull(BackupManifest backup) => backup.IsFull && !_broken.ContainsKey(backup.Name) && !_locked.Contains(backup.Name);

    // Searches back from the newest full backup to the first that the key decrypts. Older ones may have had an earlier key.
    private async Task FindLockedAsync(ChainState state, CancellationToken cancellationToken)
    {
        if (retention.Encryption is not { } encryption)
            return;
        foreach (BackupManifest full in state.Backups.Where(backup => backup.IsFull && backup.Cluster == state.Cluster).Reverse())
        {
            if (full.Key is null || await BackupKey.FitsAsync(encryption, full.Key, cancellationToken).ConfigureAwait(false))
                return;
            _locked.Add(full.Name);
        }

        if (_locked.Count > 0)
            throw new ConfigurationException("Encryption", $"The passphrase or key opens no backup of '{chain}'. Nothing was removed.");
    }

    // The listing shows missing files, but corruption shows only in the content. So before anything is removed, each cluster's full backups
    // are read, newest first, until an intact one is found.
    private async Task FindBrokenAsync(ChainState state, CancellationToken cancellationToken)
    {
        foreach (BackupManifest full in state.Backups.Where(static backup => backup.IsFull))
        {
            if (state.FaultOf(full) is { } fault)
                _broken.Add(full.Name, fault);
        }

        if (state.Content.Pruned.Count == 0 && Choose(state.Backups).Count == 0)
            return;
        foreach (IGrouping<string, BackupManifest> fulls in state.Backups.Where(IsSoundFull).GroupBy(static backup => backup.Cluster))
        {
            foreach (BackupManifest full in fulls.Reverse())
            {
                if (await state.FindCorruptionAsync([full], long.MaxValue, cancellationToken).ConfigureAwait(false) is not { } fault)
                    break;
                _broken.Add(full.Name, fault);
            }
        }
    }

    // No listed backup is restorable. Those that an earlier call unlisted may be all that is left, so they are listed again.
    private async Task RefuseAsync(ChainState state, CancellationToken cancellationToken)
    {
        CorruptionException? fault = _broken.Values.LastOrDefault()
            ?? (state.Backups is [.., { } newest] ? state.FaultOf(newest) : state.Readable.Corrupt is [.., { } last] ? last.Error : null);
        if (fault is null)
            return;
        string[] saved = [.. state.Content.Pruned.Intersect(state.Content.WithManifest, StringComparer.Ordinal)];
        foreach (string name in saved)
            await catalog.UnmarkPrunedAsync(chain, name, cancellationToken).ConfigureAwait(false);
        throw new CorruptionException(fault.Path, fault.Offset, $"{fault.Reason} No listed backup of the chain '{chain}' restores, so "
            + $"nothing was removed{(saved.Length > 0 ? ", and the pruned backups that were not deleted yet are listed again" : "")}. "
            + "Make a full backup.", fault);
    }

    /// <summary>
    /// Chooses the backups to remove, oldest first, in groups of a full backup and its incremental backups. It does no I/O.
    /// </summary>
    /// <remarks>
    /// Ages count from the newest backup, not from now, so that a stopped schedule or a wrong clock cannot expire all backups.
    /// </remarks>
    public List<BackupManifest> Choose(IReadOnlyList<BackupManifest> backups, TimeSpan? keepFor = null)
    {
        List<List<BackupManifest>> groups = ReadableChain.GroupsOf(backups).FindAll(group => IsSoundFull(group[0]));
        if (groups.Count == 0)
            return retention.Force ? [.. backups] : [];
        int kept = groups.Count;
        if (retention.KeepCount is { } count)
            kept = Math.Min(kept, count);
        if ((keepFor ?? retention.KeepFor) is { } age)
        {
            // The oldest group needed has the last full backup from before the recovery window. If there is none, all groups are needed.
            DateTimeOffset oldest = new Timestamp(backups.Max(static backup => backup.Timestamp)).Time - age;
            int needed = groups.FindLastIndex(group => new Timestamp(group[0].Timestamp).Time <= oldest);
            int byAge = needed < 0 ? groups.Count : groups.Count - needed;
            kept = retention.KeepCount is null ? Math.Min(kept, byAge) : Math.Max(kept, Math.Min(groups.Count, byAge));
        }

        if (!retention.Force)
            kept = Math.Max(kept, 1);
        HashSet<BackupManifest> staying = [.. groups.Skip(groups.Count - kept).SelectMany(static group => group)];
        if (staying.Count == 0)
            return [.. backups];

        // A broken full backup, or an incremental one without its full backup, is useless and is removed once it is older than all kept
        // ones.
        HashSet<BackupManifest> whole = [.. groups.SelectMany(static group => group)];
        ulong first = staying.Min(static backup => backup.Timestamp);
        if (!retention.Force)
            staying.UnionWith(groups.GroupBy(static group => group[0].Cluster).SelectMany(static ofCluster => ofCluster.Last()));
        return [.. backups.Where(backup => !staying.Contains(backup) && (whole.Contains(backup) || backup.Timestamp < first))];
    }

    private async Task DeleteAsync(DateTimeOffset now, CancellationToken cancellationToken)
    {
        ChainContent content = await catalog.ListContentAsync(chain, cancellationToken).ConfigureAwait(false);
        foreach (string name in content.Pruned)
        {
            if (retention.Force || await IsOverAsync(name, now, cancellationToken).ConfigureAwait(false))
                await catalog.DeleteAsync(chain, name, content, cancellationToken).ConfigureAwait(false);
        }

        string newest = content.Listed.LastOrDefault("");
        foreach (string name in content.Unfinished)
        {
            if (BackupCatalog.BegunAt(newest) - BackupCatalog.BegunAt(name) > s_unfinishedAge)
                await catalog.DeleteAsync(chain, name, content, cancellationToken).ConfigureAwait(false);
        }
    }

    private async Task<bool> IsOverAsync(string name, DateTimeOffset now, CancellationToken cancellationToken)
    {
        DateTimeOffset? since = await catalog.PrunedSinceAsync(chain, name, cancellationToken).ConfigureAwait(false);
        if (since is { } at && at <= now)
            return now - at >= s_grace;

        // The marker is corrupt or in the future, so the grace period restarts now.
        await catalog.MarkPrunedAsync(chain, name, now, cancellationToken).ConfigureAwait(false);
        return false;
    }

    // Deletes the segments that are older than their cluster's oldest backup. An unlisted backup counts until it is deleted, because a
    // restore may be using it. A backup whose cluster is unknown counts for every cluster.
    private async Task PruneArchiveAsync(CancellationToken cancellationToken)
    {
        ChainState state = await ChainState.ReadAsync(catalog, chain, cancellationToken).ConfigureAwait(false);
        string[] names = [.. state.Content.Known.Union(state.Content.WithManifest).Order(StringComparer.Ordinal)];
        if (names.Length == 0 && !retention.Force)
            return;
        Dictionary<string, string> clusters = state.Backups.ToDictionary(
            static backup => backup.Name, static backup => backup.Cluster, StringComparer.Ordinal);
        foreach (ArchiveSpan span in state.Spans.Concat(state.LostSpans))
        {
            string? oldest = Array.Find(names, name => !clusters.TryGetValue(name, out string? cluster) || span.IsOf(cluster))
                ?? names.FirstOrDefault();
            if (oldest is null || string.CompareOrdinal(BackupCatalog.TimeOf(new Timestamp(span.UpTo)), oldest) < 0)
                await catalog.DeleteSegmentAsync(chain, span, cancellationToken).ConfigureAwait(false);
        }
    }
}
