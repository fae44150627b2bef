using System.Globalization;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Admin;

/// <summary>
/// Verifies the files of a stopped node, and repairs them by copying the intact data into a new directory. The source is never modified.
/// </summary>
internal static class OfflineRepair
{
    /// <summary>An empty file in a copy that has lost data. The node deletes it when its indexes agree with their tables.</summary>
    public const string UncheckedName = "repair-unchecked";

    private const string LockName = "LOCK", ReserveName = "reserve";

    public static async Task<DataVerification> VerifyAsync(
        StoppedDirectory source, IObjectStore? coldStore, CancellationToken cancellationToken)
    {
        using StorageResources resources = StoppedReplicaSet.CreateResources(coldStore);
        string directory = source.Path;
        IFileSystem files = source.CreateOverlay();
        StoppedDisks disks = new(source);
        List<StorageDamage> damage = [.. disks.Missing];
        List<string> skipped = [];
        int replicas = 0, fileCount = 0, unread = 0;
        long bytes = 0;
        foreach ((string name, ulong magic) in new[] { (MetadataFile.FormationName, MetadataFile.FormationMagic),
            (MetadataFile.TopologyName, MetadataFile.TopologyMagic) })
            CheckMetadata(files, Path.Combine(directory, name), magic, damage);
        Dictionary<string, string> recorded = new(StringComparer.Ordinal);
        if (disks.HasLog && CheckLog(files, disks.LogPath, recorded) is { } broken)
            damage.Add(broken);
        foreach (string path in disks.HasLog ? files.ListFiles(disks.LogPath) : [])
        {
            fileCount++;
            using IFile segment = source.Stored.Open(path, FileOpenMode.Read);
            bytes += segment.Length;
        }

        foreach ((string generation, _) in GenerationsOf(files, disks, recorded))
        {
            cancellationToken.ThrowIfCancellationRequested();
            replicas++;
            if (!files.FileExists(Path.Combine(generation, EngineMarker.FileName)))
            {
                CheckMetadata(files, Path.Combine(generation, MetadataFile.ImageName), MetadataFile.ImageMagic, damage);
                continue;
            }

            LoadEngine(files, generation);
            try
            {
                StorageVerification found = await StorageEngines.VerifyAsync(
                    new StorageEngineContext { Directory = generation, FileSystem = files, Resources = resources },
                    cancellationToken).ConfigureAwait(false);
                damage.AddRange(found.Damage);
                unread += found.UnreadObjects;
                fileCount += found.Files;
                bytes += found.Bytes;
            }
            catch (Exception error) when (error is ConfigurationException or ObjectStoreUnavailableException)
            {
                skipped.Add(error.Message);
            }
        }

        if (unread > 0)
            skipped.Add($"{unread:N0} SSTables are in cold storage. Only their stubs were checked, because no store was given.");
        return new DataVerification { Damage = damage, Replicas = replicas, Files = fileCount, Bytes = bytes, Skipped = skipped };
    }

    public static async Task<DataRepair> RepairAsync(
        StoppedDirectory source, string target, IObjectStore? coldStore, bool withoutManifest, CancellationToken cancellationToken)
    {
        using StorageResources resources = StoppedReplicaSet.CreateResources(coldStore);
        if (Directory.Exists(target) && Directory.EnumerateFileSystemEntries(target).Any())
            throw new InvalidOperationException($"{target} is not empty. Nothing was written.");
        string directory = source.Path;
        IFileSystem files = source.CreateOverlay();
        StoppedDisks disks = new(source);
        Dictionary<string, string> recorded = new(StringComparer.Ordinal);
        if (CheckLog(files, disks.LogPath, recorded) is { } broken)
            throw new CorruptionException(broken.Path, broken.Offset, $"{broken.Reason} Nothing was written.");
        bool existed = Directory.Exists(target);
        List<StorageDamage> damage = [.. disks.Missing];
        int copied = 0, repaired = 0;
        long entries = 0;
        try
        {
            // The mark comes first, so that a repair that is killed leaves no copy without it.
            string mark = Path.Combine(target, UncheckedName);
            FilePermissions.Private.CreateDirectory(target);
            DurableFile.Write(PhysicalFileSystem.Instance, mark, []);
            CopyFiles(directory, target, cancellationToken);
            CopyFiles(disks.LogPath, Path.Combine(target, "log"), cancellationToken);

            // The copy has everything in one directory, and must not lay claim to the original's disks.
            if (NodeIdentity.Read(files, directory) is { HasOtherDisks: true } identity)
                (identity with { HasOtherDisks = false }).Write(PhysicalFileSystem.Instance, target);
            foreach ((string generation, string name) in GenerationsOf(files, disks, recorded).DistinctBy(static each => each.Name))
            {
                string copy = Path.Combine(target, name);
                StorageVerification found = await TryVerifyAsync(files, generation, resources, cancellationToken).ConfigureAwait(false);
                if (found.IsIntact)
                {
                    CopyFiles(generation, copy, cancellationToken);
                    foreach (string inner in files.ListDirectories(generation))
                        CopyFiles(inner, Path.Combine(copy, Path.GetFileName(inner)), cancellationToken);
                    copied++;
                    continue;
                }

                StorageEngineContext context = new()
                {
                    Directory = generation,
                    FileSystem = source.Files,
                    VersionSuffixBytes = MvccKey.SuffixBytes,
                    Resources = resources,
                };
                StorageRepair saved = await StorageEngines.RepairAsync(context, copy, cancellationToken).ConfigureAwait(false);
                if (!saved.ManifestWasIntact && !withoutManifest)
                {
                    throw new InvalidOperationException($"The manifest of {generation} is lost or corrupt. Without it, deleted or "
                        + "overwritten data can come back, and a missing file goes unnoticed. Nothing was written. Restore a backup, or "
                        + "accept that with --without-manifest (withoutManifest).");
                }

                damage.AddRange(saved.Damage);
                entries += saved.EntriesSaved + saved.OperationsSaved;
                repaired++;
            }

            if (damage.Count == 0 && repaired == 0 && !files.FileExists(Path.Combine(directory, UncheckedName)))
                PhysicalFileSystem.Instance.Delete(mark);
        }
        catch
        {
            DurableDirectory.Undo(PhysicalFileSystem.Instance, target, existed);
            throw;
        }

        return new DataRepair { Damage = damage, ReplicasCopied = copied, ReplicasRepaired = repaired, EntriesSaved = entries };
    }

    /// <summary>Returns the corruption that startup would find in the write-ahead log, or null if there is none.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="path">The log's directory.</param>
    /// <param name="recorded">Receives the generation of each replica, both as the names of their directories.</param>
    private static StorageDamage? CheckLog(IFileSystem files, string path, Dictionary<string, string> recorded)
    {
        try
        {
            using LogRecovery? log = LogRecovery.Read(new LogSegmentStore(files, path));
            foreach (RecoveredReplica replica in log?.Replicas ?? [])
                recorded[replica.Replica.ToString()] = replica.Generation.ToString(CultureInfo.InvariantCulture);
            return log is null ? new StorageDamage(path, 0, "the node log is gone.") : null;
        }
        catch (CorruptionException error)
        {
            return new StorageDamage(error.Path, error.Offset, error.Message);
        }
    }

    private static void CheckMetadata(IFileSystem files, string path, ulong magic, List<StorageDamage> damage)
    {
        try
        {
            MetadataFile.TryLoad(files, path, magic);
        }
        catch (CorruptionException error)
        {
            damage.Add(new StorageDamage(error.Path, error.Offset, error.Message));
        }
    }

    /// <summary>Lists the directories of the replicas' generations, each with its name relative to its disk.</summary>
    /// <remarks>
    /// One beside the generation that the log names was being filled or deleted when the node ended, and the next start deletes it.
    /// </remarks>
    private static IEnumerable<(string Path, string Name)> GenerationsOf(
        IFileSystem files, StoppedDisks disks, Dictionary<string, string> recorded) =>
        from disk in disks.Present
        from replica in NodeFiles.ListReplicas(files, disk).Order(StringComparer.Ordinal)
        from generation in files.ListDirectories(replica).Order(StringComparer.Ordinal)
        where !recorded.TryGetValue(Path.GetFileName(replica), out string? live) || live == Path.GetFileName(generation)
            || !files.DirectoryExists(Path.Combine(replica, live))
        select (generation, Path.GetRelativePath(disk, generation));

    /// <summary>Verifies a replica's files. Files of an engine that cannot be verified count as intact and are copied unchanged.</summary>
    private static async Task<StorageVerification> TryVerifyAsync(
        IFileSystem files, string generation, StorageResources resources, CancellationToken cancellationToken)
    {
        LoadEngine(files, generation);
        try
        {
            return await StorageEngines.VerifyAsync(
                new StorageEngineContext { Directory = generation, FileSystem = files, Resources = resources },
                cancellationToken).ConfigureAwait(false);
        }
        catch (ConfigurationException)
        {
            return new StorageVerification();
        }
    }

    /// <summary>Throws if a replica's engine is not installed, so that files which nobody has read do not pass as intact.</summary>
    private static void LoadEngine(IFileSystem files, string generation)
    {
        if (EngineMarker.FindName(files, generation) is AddOnEngines.RocksDbName)
            AddOnEngines.RocksDbFor(generation).Load();
    }

    private static void CopyFiles(string source, string target, CancellationToken cancellationToken)
    {
        FilePermissions.Private.CreateDirectory(target);
        foreach (string file in Directory.EnumerateFiles(source))
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (Path.GetFileName(file) is not (LockName or ReserveName or UncheckedName or DiskMap.FileName))
                File.Copy(file, Path.Combine(target, Path.GetFileName(file)));
        }
    }
}
