using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>Crash-safe file operations shared by all engines.</summary>
internal static class StorageFiles
{
    /// <summary>The name suffix of a file that is still being written.</summary>
    public const string TemporarySuffix = ".new";

    private const int CopyBufferBytes = 256 * 1024;

    /// <summary>Writes a file atomically and durably: temporary file, fsync, rename, directory fsync.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="path">The final path. An existing file is replaced.</param>
    /// <param name="write">Writes the content.</param>
    /// <returns>The length of the file.</returns>
    public static long WriteAtomically(IFileSystem files, string path, Action<IFile> write)
    {
        string temporary = path + TemporarySuffix;
        long bytes;
        try
        {
            using IFile file = files.Open(temporary, FileOpenMode.CreateOrTruncate);
            write(file);
            file.Flush();
            bytes = file.Length;
        }
        catch (IOException error) when (DiskErrors.IsDiskFull(error))
        {
            // Free the space of the partial file, since the disk is full.
            files.Delete(temporary);
            throw;
        }

        files.Rename(temporary, path);
        files.FlushDirectory(Path.GetDirectoryName(path)!);
        return bytes;
    }

    /// <summary>Creates and fills a checkpoint directory, and removes the partial copy if that fails.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="directory">A missing or empty directory.</param>
    /// <param name="fill">Writes and fsyncs the checkpoint's files.</param>
    /// <exception cref="ArgumentException">The directory is not empty. Nothing was changed.</exception>
    public static void FillCheckpoint(IFileSystem files, string directory, Action fill)
    {
        bool existed = files.DirectoryExists(directory);
        if (files.ListFiles(directory).Count + files.ListDirectories(directory).Count > 0)
        {
            throw new ArgumentException(
                $"The directory of a checkpoint must be absent or empty; {directory} is not. Nothing was changed.", nameof(directory));
        }

        try
        {
            DurableDirectory.Create(files, directory);
            fill();
            files.FlushDirectory(directory);
        }
        catch
        {
            DurableDirectory.Undo(files, directory, existed);
            throw;
        }
    }

    /// <summary>Hard-links a file, or copies it if the target is on another volume or the file system has no hard links.</summary>
    public static void LinkOrCopy(IFileSystem files, string source, string target, CancellationToken cancellationToken)
    {
        try
        {
            files.HardLink(source, target);
        }
        catch (Exception error) when (
            error is IOException or UnauthorizedAccessException && !files.FileExists(target) && files.FileExists(source))
        {
            Copy(files, source, target, cancellationToken);
        }
    }

    /// <summary>Copies a file and fsyncs the copy. Like a hard link, the copy has the same stored bytes, and so the same key.</summary>
    public static void Copy(IFileSystem files, string source, string target, CancellationToken cancellationToken)
    {
        if (files is SealedFileSystem sealing)
        {
            using (sealing.Names.Begin(target))
                Copy(sealing.Stored, source, target, cancellationToken);
            return;
        }

        using IFile from = files.Open(source, FileOpenMode.Read);
        using IFile to = files.Open(target, FileOpenMode.CreateNew);
        byte[] buffer = new byte[CopyBufferBytes];
        for (long offset = 0; ;)
        {
            cancellationToken.ThrowIfCancellationRequested();
            int read = from.Read(buffer, offset);
            if (read == 0)
                break;
            to.Write(buffer.AsSpan(0, read), offset);
            offset += read;
        }

        to.Flush();
    }
}
