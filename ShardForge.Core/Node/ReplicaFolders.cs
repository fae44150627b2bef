using System.Globalization;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Node.Disks;

namespace ShardForge.Node;

/// <summary>Deletes the leftover directories of replicas that this node no longer has, or has on another disk.</summary>
internal sealed class ReplicaFolders(NodeCore core)
{
    private IFileSystem Files => core.Location.Files;

    /// <summary>
    /// Durably deletes a replica's directory before its log is created. An interrupted split may have left a copy there, if the parent
    /// replica was moved away meanwhile, and that copy would not match the log.
    /// </summary>
    public void Clear(ReplicaId replica)
    {
        foreach (Disk disk in core.Disks.Present.Where(disk => Files.DirectoryExists(disk.DirectoryOf(replica))))
        {
            Files.DeleteDirectory(disk.DirectoryOf(replica));
            Files.FlushDirectory(disk.ShardsDirectory);
        }
    }

    /// <summary>
    /// Deletes the directories of replicas that the log does not know: removed replicas that survived a crash, and incomplete split
    /// children.
    /// </summary>
    public void RemoveOrphans()
    {
        HashSet<string> known = [.. core.Directory.Log.Replicas.Select(static log => log.Replica.ToString())];
        foreach (string folder in core.Disks.Present.SelectMany(disk => NodeFiles.ListReplicas(Files, disk.Path)))
        {
            if (!known.Contains(Path.GetFileName(folder)))
                Delete(folder);
        }
    }

    /// <summary>
    /// Deletes the copies that replicas have left on other disks. No replica may be moved meanwhile. Returns false if a copy was kept,
    /// because its replica has not been opened on the new disk yet.
    /// </summary>
    public bool RemoveOutdated(Func<ReplicaId, bool> isOpen)
    {
        bool isDone = true;
        foreach (Disk disk in core.Disks.Present.Where(static disk => disk.Failure is null))
        {
            foreach (string folder in NodeFiles.ListReplicas(Files, disk.Path))
            {
                if (!ulong.TryParse(Path.GetFileName(folder).AsSpan(1), NumberStyles.None, CultureInfo.InvariantCulture, out ulong number))
                    continue;
                ReplicaId replica = new(number);
                Disk? current = core.Disks.Find(replica);
                if (current == disk)
                    continue;
                if (current is null ? WasRemoved(replica) : isOpen(replica) && core.Disks.Find(replica) == current)
                    Delete(folder);
                else
                    isDone &= current is null;
            }
        }

        return isDone;

        bool WasRemoved(ReplicaId replica) =>
            core.Directory.Log.Replicas.All(log => log.Replica != replica) && core.Metadata.State.IsGone(replica);
    }

    /// <summary>Deletes a directory, and only logs a failure.</summary>
    public void Delete(string folder)
    {
        try
        {
            Files.DeleteDirectory(folder);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The next open tries again.
            core.Logger.LogNotDeleted(core.NodeId, folder, error);
        }
    }

    /// <summary>Deletes the directories of a replica that was removed from the log.</summary>
    public void Delete(ReplicaId replica)
    {
        foreach (Disk disk in core.Disks.Present)
            Delete(disk.DirectoryOf(replica));
        core.Disks.Unplace(replica);
    }
}
