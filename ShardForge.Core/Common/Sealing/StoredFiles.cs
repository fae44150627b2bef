namespace ShardForge.Common;

/// <summary>Reaches the bytes beneath the encryption. Without encryption, they are the data itself.</summary>
internal static class StoredFiles
{
    public static IFileSystem Beneath(this IFileSystem files) => files is SealedFileSystem sealing ? sealing.Stored : files;

    public static IFile Beneath(this IFile file) => file is SealedFile sealing ? sealing.Stored : file;

    /// <summary>Whether the files are those of the operating system, encrypted or not.</summary>
    public static bool IsPhysical(this IFileSystem files) => files.Beneath() is PhysicalFileSystem;

    /// <inheritdoc cref="SealedFileSystem.Unseal"/>
    public static IFile Unseal(this IFileSystem files, IFile stored) => files is SealedFileSystem sealing ? sealing.Unseal(stored) : stored;

    /// <summary>Reads the stored form of a range that begins and ends with a page.</summary>
    /// <remarks>Writing those bytes back is the only way to write a durable page again that a torn write cannot harm (R261).</remarks>
    /// <returns>The bytes, and their offset in the file beneath.</returns>
    public static (byte[] Bytes, long Offset) ReadStored(this IFile file, long offset, long end)
    {
        Invariant.Check(offset % file.PageBytes == 0 && end % file.PageBytes == 0);
        if (file is SealedFile)
            (offset, end) = SealedLayout.StoredRange(offset, end);
        byte[] bytes = new byte[end - offset];
        int read = file.Beneath().Read(bytes, offset);
        return (read == bytes.Length ? bytes : bytes[..read], offset);
    }
}
