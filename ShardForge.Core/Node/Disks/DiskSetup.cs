using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Settings;
using ShardForge.Storage;

namespace ShardForge.Node.Disks;

/// <summary>Carries out a <see cref="DiskPlan"/> before the node log is opened: locks and adds directories, and moves the log.</summary>
/// <remarks><code>
/// step                                               after a crash at this point
/// 1. lock every directory, or else leave them as found
/// 2. give a new node its log and identity            it is an ordinary data directory
/// 3. write the identity file of each new directory   the next open finds the identity, and adds the directory
/// 4. write the disk map, and flag the identity       builds that know only one directory refuse the node
/// 5. copy the log, and fsync the copy                the copy is deleted, and made again
/// 6. write the disk map with the log's new disk      the move is done
/// 7. delete the log on every other disk              the next open deletes it
/// </code></remarks>
internal static class DiskSetup
{
    /// <returns>The plan, whose present disks are locked.</returns>
    public static async Task<DiskPlan> RunAsync(
        ShardForgeConfig config, DataLocation location, NodeLogOptions logOptions, SeededRandom random, ILogger logger)
    {
        IFileSystem files = location.Files;
        if (location.Plan.Disks.Count == 1 && ReferenceEquals(location.Plan.Stored, DiskMap.HomeOnly))
            return location.Plan;

        // The node takes this lock again when it opens the directory. Until then, the locks of the other disks keep a second opener out.
        using DirectoryLock held = DirectoryLock.Take(files, location.Path, nameof(config.DataDirectory));
        List<DirectoryLock> locks = [held];
        DiskPlan plan = location.Plan;
        try
        {
            NodeIdentity? identity = NodeIdentity.Read(files, location.Path);
            plan = new(config, files, location.Path, identity, random);
            foreach (Disk disk in plan.Disks.Where(static disk => disk is { IsHome: false, Missing: null }))
            {
                locks.Add(DirectoryLock.Take(files, disk.Path, DiskPlan.SettingOf(disk, plan.LogDisk)));
                disk.Held = locks[^1];
            }

            locks.ForEach(static taken => taken.Keep());
            foreach (Disk disk in plan.Disks.Where(static disk => disk.Missing is null))
                MakeNamesDurable(files, disk, hasLog: disk == plan.LogDisk);
            identity ??= await CreateNodeAsync(config, files, plan.Disks[0], logOptions).ConfigureAwait(false);
            Arrange(plan, files, identity, logger);
            return plan;
        }
        catch (Exception error)
        {
            // The first lock that needed a common parent has created it, so the last one is undone first.
            foreach (DirectoryLock taken in Enumerable.Reverse(locks))
                taken.Undo();
            if (error is not (IOException or UnauthorizedAccessException))
                throw;
            throw new ConfigurationException(
                plan.LogDisk == plan.StoredLogDisk ? nameof(config.ShardDirectories) : nameof(config.LogDirectory),
                $"The node's directories could not be set up: {error.Message} No data was lost; remove the cause, and open it again.",
                error);
        }
    }

    public static DiskMap MapOf(IReadOnlyList<Disk> disks, Disk logDisk) => new(logDisk.Id, disks[0].IsListed,
        [.. disks.Skip(1).Select(static disk => new DiskRecord(disk.Id, disk.Path, disk.IsListed, disk.Missing is not null))])
    {
        Home = disks[0].Path,
    };

    private static async Task<NodeIdentity> CreateNodeAsync(ShardForgeConfig config, IFileSystem files, Disk home, NodeLogOptions options)
    {
        await NodeLog.Open(files, home.LogDirectory, options with { MustBeFresh = true, PreparesInBackground = false }).DisposeAsync()
            .ConfigureAwait(false);
        NodeIdentity identity = new()
        {
            NodeId = config.NodeId,
            ClusterName = config.ClusterName,
            Engine = config.StorageEngine.Name,
            InstanceId = config.Encryption is null ? Guid.NewGuid() : EncryptedNodes.NewInstance(),
        };
        identity.Write(files, home.Path);
        return identity;
    }

    // Each step relies on the names of the steps before it, and an earlier run may have been killed just before their fsync.
    private static void MakeNamesDurable(IFileSystem files, Disk disk, bool hasLog)
    {
        try
        {
            files.FlushDirectory(disk.Path);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException && !hasLog && !disk.IsHome)
        {
            disk.Failure = error.Message;
        }
    }

    private static void Arrange(DiskPlan plan, IFileSystem files, NodeIdentity identity, ILogger logger)
    {
        (Disk home, Disk from, Disk to) = (plan.Disks[0], plan.StoredLogDisk, plan.LogDisk);
        if (from != to)
        {
            using LogRecovery intact = LogRecovery.Read(new LogSegmentStore(files, from.LogDirectory))
                ?? throw new CorruptionException(from.LogDirectory, 0, "the node log is gone.");
        }

        foreach (Disk disk in plan.Blank)
            new DiskIdentity(identity.InstanceId, disk.Id, identity.NodeId).Write(files, disk.Path);
        DiskMap map = MapOf(plan.Disks, from);
        if (map.IsHomeListed != plan.Stored.IsHomeListed || !map.Others.SequenceEqual(plan.Stored.Others)
            || (map.Others.Count > 0 && map.Home != plan.Stored.Home))
            map.Write(files, home.Path);
        bool hasOthers = map.Others.Count > 0;
        if (identity.HasOtherDisks != hasOthers)
            (identity with { HasOtherDisks = hasOthers }).Write(files, home.Path);
        if (!hasOthers)
            files.Delete(Path.Combine(home.Path, DiskMap.FileName));
        if (from != to)
        {
            CopyLog(files, from.LogDirectory, to.LogDirectory);
            MapOf(plan.Disks, to).Write(files, home.Path);
            logger.LogLogMoved(identity.NodeId, from.Path, to.Path);
        }

        foreach (Disk disk in plan.Disks.Where(static disk => disk.Missing is null))
            Tidy(files, disk, hasLog: disk == to);
    }

    private static void CopyLog(IFileSystem files, string from, string to)
    {
        NodeFiles.DeleteLog(files, to);
        try
        {
            DurableDirectory.Create(files, to);
            foreach (string path in files.ListFiles(from).Where(static path => LogSegmentStore.IsSegment(path) || LogEndFile.Is(path)))
                StorageFiles.Copy(files, path, Path.Combine(to, Path.GetFileName(path)), CancellationToken.None);
            files.FlushDirectory(to);
        }
        catch
        {
            NodeFiles.DeleteLog(files, to);
            throw;
        }
    }

    private static void Tidy(IFileSystem files, Disk disk, bool hasLog)
    {
        try
        {
            if (!hasLog && files.DirectoryExists(disk.LogDirectory))
            {
                NodeFiles.DeleteLog(files, disk.LogDirectory);
                files.FlushDirectory(disk.Path);
            }

            NodeFiles.DeleteTemporary(files, disk.Path);
            DurableDirectory.Create(files, disk.ShardsDirectory);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException && !hasLog && !disk.IsHome)
        {
            // A disk that can be read but not written must not keep the node from starting.
            disk.Failure = error.Message;
        }
    }
}
