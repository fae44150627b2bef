namespace ShardForge.Common;

/// <summary>Creates directories that survive a power failure, and removes them without touching what others have put there.</summary>
internal static class DurableDirectory
{
    /// <summary>
    /// Creates a directory and its missing parents, and fsyncs their directory entries. A directory that has entries is assumed to be
    /// durable, so two owners must not create a common parent concurrently; the node creates those first.
    /// </summary>
    public static void Create(IFileSystem files, string directory)
    {
        List<string> created = [];
        for (string? missing = Path.GetFullPath(directory);
            missing is not null && !files.DirectoryExists(missing);
            missing = Path.GetDirectoryName(missing))
            created.Add(missing);
        if (created.Count == 0)
        {
            // An empty one may be from a process that was killed before its fsync.
            if (IsEmpty(files, directory))
                FlushParents(files, directory);
            return;
        }

        files.CreateDirectory(directory);
        try
        {
            foreach (string path in created)
            {
                if (Path.GetDirectoryName(path) is { } parent)
                    files.FlushDirectory(parent);
            }
        }
        catch
        {
            // Remove the directories, or the next call would assume that they are durable.
            created.ForEach(path => DeleteIfEmpty(files, path));
            throw;
        }
    }

    /// <summary>Fsyncs the parents of a directory that a killed process may have created, as far as they allow that.</summary>
    public static void FlushParents(IFileSystem files, string directory)
    {
        try
        {
            for (string? at = Path.GetDirectoryName(Path.GetFullPath(directory)); at is not null; at = Path.GetDirectoryName(at))
                files.FlushDirectory(at);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The parent is read-only or not readable, so the directory is not the node's own work.
        }
    }

    /// <summary>Deletes a directory unless it has entries, or is a link or a mount point.</summary>
    public static void DeleteIfEmpty(IFileSystem files, string directory)
    {
        if (!IsEmpty(files, directory))
            return;
        try
        {
            // Somebody may have added an entry meanwhile, so a real directory is not deleted recursively.
            if (!files.IsPhysical())
                files.DeleteDirectory(directory);
            else if (new DirectoryInfo(directory) is { Exists: true, LinkTarget: null } real)
                real.Delete();
        }
        catch (IOException) when (files.IsPhysical())
        {
            // It is a mount point, or no longer empty.
        }
    }

    /// <summary>Takes back the filling of a directory that was empty or missing. One that existed is the user's, and stays.</summary>
    public static void Undo(IFileSystem files, string directory, bool existed)
    {
        if (!existed)
            files.DeleteDirectory(directory);
        foreach (string path in files.ListDirectories(directory))
            files.DeleteDirectory(path);
        foreach (string path in files.ListFiles(directory))
            files.Delete(path);
    }

    private static bool IsEmpty(IFileSystem files, string directory) =>
        files.ListFiles(directory).Count == 0 && files.ListDirectories(directory).Count == 0;
}
