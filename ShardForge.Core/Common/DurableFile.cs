namespace ShardForge.Common;

/// <summary>Writes small files whole.</summary>
internal static class DurableFile
{
    /// <summary>Creates or overwrites a file, and fsyncs it. Its name is durable only once its directory is fsynced too.</summary>
    public static void Write(IFileSystem files, string path, ReadOnlySpan<byte> bytes)
    {
        using IFile file = files.Open(path, FileOpenMode.CreateOrTruncate);
        file.Write(bytes, 0);
        file.Flush();
    }
}
