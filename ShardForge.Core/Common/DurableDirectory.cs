namespace ShardForge.Common;

/// <summary>Creates directories that survive a power failure.</summary>
internal static class DurableDirectory
{
    /// <summary>
    /// Creates a directory and its missing parents, and fsyncs their directory entries. An existing directory is assumed to be durable, so
    /// two owners must not create a common parent concurrently; the node creates those first.
    /// </summary>
    public static void Create(IFileSystem files, string directory)
    {
        List<string> created = [];
        for (string? missing = Path.GetFullPath(directory);
            missing is not null && !files.DirectoryExists(missing);
            missing = Path.GetDirectoryName(missing))
            created.Add(missing);
        if (created.Count == 0)
            return;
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
            files.DeleteDirectory(created[^1]);
            throw;
        }
    }
}
