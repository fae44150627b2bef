namespace ShardForge.Testing;

/// <summary>The kind of a file system call.</summary>
public enum FileOperationKind
{
    /// <summary>Opens a file, perhaps creates it.</summary>
    Open,

    /// <summary>Reads bytes.</summary>
    Read,

    /// <summary>Writes bytes.</summary>
    Write,

    /// <summary>Sets the length or preallocates.</summary>
    Resize,

    /// <summary>Makes a file's bytes durable (fsync).</summary>
    Flush,

    /// <summary>Maps a file into memory.</summary>
    Map,

    /// <summary>Renames a file or a directory.</summary>
    Rename,

    /// <summary>Creates a hard link.</summary>
    Link,

    /// <summary>Removes a file or a directory.</summary>
    Delete,

    /// <summary>Creates a directory.</summary>
    CreateDirectory,

    /// <summary>Makes the names in a directory durable (fsync of the directory).</summary>
    FlushDirectory,

    /// <summary>Reads file system metadata: names, existence, locks or free space.</summary>
    Look,
}

/// <summary>How an operation fails.</summary>
public enum FileFault
{
    /// <summary>
    /// An <see cref="IOException"/>. A write may have written its first half. A failed fsync loses the pages as on Linux: they can still be
    /// read and a later fsync succeeds, but they are gone after a power cut.
    /// </summary>
    Error,

    /// <summary><see cref="UnauthorizedAccessException"/>.</summary>
    Denied,

    /// <summary>The <see cref="IOException"/> of a full disk.</summary>
    DiskFull,

    /// <summary>
    /// The power fails at this operation: it and all later ones throw <see cref="IOException"/> until
    /// <see cref="FaultyFileSystem.PowerOn"/>.
    /// </summary>
    PowerOff,
}

/// <summary>One call of the file system, before it is carried out.</summary>
/// <param name="Number">Counts from 1 over the file system's whole life; <see cref="FileOperationKind.Look"/> and
/// <see cref="FileOperationKind.Read"/> count too.</param>
/// <param name="Kind">The kind of call.</param>
/// <param name="Path">The file or directory.</param>
/// <param name="NewPath">The second path of a rename or link.</param>
/// <param name="Offset">Where a read or write starts; the new length of a resize.</param>
/// <param name="Bytes">How many bytes are read or written.</param>
public readonly record struct FileOperation(long Number, FileOperationKind Kind, string Path, string? NewPath, long Offset, int Bytes)
{
    /// <summary>Formats the operation as one line for a text-based test, with file names instead of full paths.</summary>
    public override string ToString()
    {
        string name = System.IO.Path.GetFileName(Path);
        return Kind switch
        {
            FileOperationKind.Read or FileOperationKind.Write => $"{Lower(Kind)} {name} {Offset}+{Bytes}",
            FileOperationKind.Resize => $"resize {name} {Offset}",
            FileOperationKind.Rename or FileOperationKind.Link => $"{Lower(Kind)} {name} {System.IO.Path.GetFileName(NewPath)}",
            _ => $"{Lower(Kind)} {name}",
        };
    }

    private static string Lower(FileOperationKind kind) => kind switch
    {
        FileOperationKind.CreateDirectory => "create-directory",
        FileOperationKind.FlushDirectory => "flush-directory",
        _ => kind.ToString().ToLowerInvariant(),
    };
}
