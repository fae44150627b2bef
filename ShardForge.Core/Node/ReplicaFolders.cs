namespace ShardForge.Node;

/// <summary>Deletes the leftover directories of replicas that this node no longer has.</summary>
internal sealed class ReplicaFolders(NodeCore core)
{
    /// <summary>
    /// Durably deletes a replica's directory before its empty log is created. An interrupted split may have left a copy there, if the
    /// parent replica was moved away meanwhile, and that copy would not match an empty log.
    /// </summary>
    public void Clear(ReplicaId replica)
    {
        if (core.Location.GetReplicaPath(replica) is not { } path || !core.Location.Files.DirectoryExists(path))
            return;
        core.Location.Files.DeleteDirectory(path);
        core.Location.Files.FlushDirectory(Path.GetDirectoryName(path)!);
    }

    /// <summary>
    /// Deletes the directories of replicas that the log does not know: removed replicas that survived a crash, and incomplete split
    /// children.
    /// </summary>
    public void RemoveOrphans()
    {
        string shards = Path.Combine(core.Location.Path, "shards");
        HashSet<string> known = [.. core.Directory.Log.Replicas.Select(static log => log.Replica.ToString())];
        foreach (string folder in core.Location.Files.ListDirectories(shards))
        {
            if (!known.Contains(Path.GetFileName(folder)))
                Delete(folder);
        }
    }

    /// <summary>Deletes a directory, and only logs a failure.</summary>
    private void Delete(string folder)
    {
        try
        {
            core.Location.Files.DeleteDirectory(folder);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The next open tries again.
            core.Logger.LogNotDeleted(core.NodeId, folder, error);
        }
    }

    /// <summary>Deletes the directory of a replica that was removed from the log.</summary>
    public void Delete(ReplicaId replica) => Delete(Path.Combine(core.Location.Path, "shards", replica.ToString()));
}
