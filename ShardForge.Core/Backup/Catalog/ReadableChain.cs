namespace ShardForge.Backup.Catalog;

/// <summary>A chain's backups, split by whether their manifests are readable, so that a corrupt one does not hide the others.</summary>
/// <param name="Backups">The readable manifests, in name order.</param>
/// <param name="Corrupt">The backups with a corrupt or missing manifest, in name order.</param>
internal sealed record ReadableChain(IReadOnlyList<BackupManifest> Backups, IReadOnlyList<CorruptBackup> Corrupt)
{
    /// <summary>
    /// Returns the full backup and the incremental backups up to <paramref name="last"/>, or null if one of them is missing.
    /// </summary>
    public static List<BackupManifest>? StepsTo(IReadOnlyList<BackupManifest> backups, BackupManifest last)
    {
        List<BackupManifest> steps = [last];
        while (steps[0].Follows is { } before)
        {
            if (backups.FirstOrDefault(backup => backup.Name == before) is not { } found)
                return null;
            steps.Insert(0, found);
        }

        return steps;
    }

    /// <summary>Groups each full backup with the incremental backups that depend on it, oldest full backup first.</summary>
    public static List<List<BackupManifest>> GroupsOf(IReadOnlyList<BackupManifest> backups)
    {
        Dictionary<string, List<BackupManifest>> groups = new(StringComparer.Ordinal);
        foreach (BackupManifest backup in backups)
        {
            if (StepsTo(backups, backup) is not [{ } full, ..])
                continue;
            if (!groups.TryGetValue(full.Name, out List<BackupManifest>? group))
                groups.Add(full.Name, group = []);
            group.Add(backup);
        }

        return [.. groups.OrderBy(static group => group.Key, StringComparer.Ordinal).Select(static group => group.Value)];
    }

    /// <summary>
    /// The base for the next incremental backup: the newest backup in the newest full backup's group, or null if there is none.
    /// </summary>
    /// <remarks>
    /// This may not be the newest backup overall. One that was made during a full backup depends on the previous full backup, and is pruned
    /// with it.
    /// </remarks>
    public BackupManifest? Newest => GroupsOf(Backups) is [.., { } group] ? group.MaxBy(static backup => backup.Timestamp) : null;
}

/// <summary>A listed backup whose manifest is corrupt or missing, with the <paramref name="Error"/> from reading it.</summary>
internal sealed record CorruptBackup(string Name, CorruptionException Error);
