namespace ShardForge.Common;

/// <summary>
/// The file system abstraction. All file I/O except SQLite's goes through it, so that a test can inject lost, torn, failed and slow writes.
/// </summary>
/// <remarks>
/// Paths follow the rules of <see cref="System.IO"/>. All calls are thread-safe, and all but <see cref="ReadAsync"/> block. Errors are
/// those of <see cref="System.IO"/>: <see cref="IOException"/> and its subclasses, and <see cref="UnauthorizedAccessException"/>.
/// <para>A power failure preserves a file's bytes up to its last <see cref="IFile.Flush"/>, and the creations, renames, links and deletions
/// in a directory up to its last <see cref="FlushDirectory"/>. Nothing else is guaranteed, not even the order of other changes.</para>
/// </remarks>
public interface IFileSystem
{
    /// <summary>Opens a file for positional reads and writes. The caller disposes it.</summary>
    /// <param name="path">The file's path.</param>
    /// <param name="mode">Whether to read, write or create the file.</param>
    IFile Open(string path, FileOpenMode mode);

    /// <summary>
    /// Opens an existing file for reads that bypass the page cache (direct I/O). The reads need no alignment. The default implementation,
    /// like a volume without direct I/O, opens the file for ordinary reads.
    /// </summary>
    /// <param name="path">The file's path.</param>
    IFile OpenDirect(string path) => Open(path, FileOpenMode.Read);

    /// <summary>
    /// Starts several reads at once, so that the device can work on them in parallel. The default implementation calls
    /// <see cref="IFile.Read"/> on up to 64 reader threads, which are not those of the thread pool.
    /// </summary>
    /// <param name="reads">Reads of files that this file system has opened. Leave them and their buffers alone until the task ends.</param>
    /// <param name="bytesRead">Receives for each read what <see cref="IFile.Read"/> would return, or -1 if it has failed.</param>
    /// <returns>A task that ends when all reads have ended. If any has failed, the task fails with the first error.</returns>
    Task ReadAsync(ReadOnlyMemory<FileRead> reads, Memory<int> bytesRead) => ReaderThreads.ReadAsync(reads, bytesRead);

    /// <summary>Returns whether a file exists.</summary>
    bool FileExists(string path);

    /// <summary>Returns whether a directory exists.</summary>
    bool DirectoryExists(string path);

    /// <summary>Creates a directory and its parents. Does nothing if the directory exists.</summary>
    void CreateDirectory(string path);

    /// <summary>
    /// Returns the paths of the files directly in a directory, in no particular order. A missing directory gives an empty list.
    /// </summary>
    IReadOnlyList<string> ListFiles(string path);

    /// <summary>
    /// Returns the paths of a directory's immediate subdirectories, in no particular order. A missing directory gives an empty list.
    /// </summary>
    IReadOnlyList<string> ListDirectories(string path);

    /// <summary>
    /// Atomically renames a file, replacing any file at the new path. The rename is durable after <see cref="FlushDirectory"/> of both
    /// directories.
    /// </summary>
    void Rename(string path, string newPath);

    /// <summary>Renames a directory. The new path must not exist.</summary>
    void RenameDirectory(string path, string newPath);

    /// <summary>Creates a hard link to a file. The new path must not exist.</summary>
    void HardLink(string path, string newPath);

    /// <summary>Deletes a file. Does nothing if it does not exist.</summary>
    void Delete(string path);

    /// <summary>Deletes a directory recursively. Does nothing if it does not exist.</summary>
    void DeleteDirectory(string path);

    /// <summary>Fsyncs a directory, which makes its entries durable.</summary>
    void FlushDirectory(string path);

    /// <summary>
    /// Tries to take an exclusive lock on a file, against other processes and other owners in this one. Disposing the result, or exiting
    /// the process, releases it.
    /// </summary>
    /// <returns>The lock, or null if another owner holds it.</returns>
    IDisposable? TryLock(string path);

    /// <summary>Bytes that can still be written to the volume that holds <paramref name="path"/>.</summary>
    long GetFreeBytes(string path);
}

/// <summary>One read of <see cref="IFileSystem.ReadAsync"/>.</summary>
/// <param name="file">The file to read.</param>
/// <param name="offset">Where the read starts, in bytes.</param>
/// <param name="buffer">Receives the bytes. Its length is the number of bytes to read.</param>
public readonly struct FileRead(IFile file, long offset, Memory<byte> buffer)
{
    /// <summary>The file to read.</summary>
    public IFile File => file;

    /// <summary>Where the read starts, in bytes.</summary>
    public long Offset => offset;

    /// <summary>Receives the bytes.</summary>
    public Memory<byte> Buffer => buffer;
}

/// <summary>Specifies how a file is opened.</summary>
public enum FileOpenMode
{
    /// <summary>Opens an existing file for reading.</summary>
    Read,

    /// <summary>Opens an existing file for reading and writing.</summary>
    ReadWrite,

    /// <summary>Creates a new file for reading and writing. The file must not exist.</summary>
    CreateNew,

    /// <summary>Creates a file, or truncates an existing one, for reading and writing.</summary>
    CreateOrTruncate,
}

/// <summary>An open file with positional I/O. Concurrent reads are safe; each region must have only one writer.</summary>
public interface IFile : IDisposable
{
    /// <summary>The path that the file was opened with.</summary>
    string Path { get; }

    /// <summary>The file's length in bytes.</summary>
    long Length { get; }

    /// <summary>
    /// The unit in bytes in which the file is written: 1 by default, and 4,032 if it is encrypted. A power failure during a write can
    /// destroy all of each page that the write touches. So after a <see cref="Flush"/>, append only from the start of a page.
    /// </summary>
    int PageBytes => 1;

    /// <summary>
    /// Reads up to <paramref name="buffer"/>'s length from <paramref name="offset"/>; fewer bytes only at the end of the file.
    /// </summary>
    /// <returns>Bytes read.</returns>
    int Read(Span<byte> buffer, long offset);

    /// <summary>Writes all of <paramref name="bytes"/> at <paramref name="offset"/>, growing the file where needed.</summary>
    void Write(ReadOnlySpan<byte> bytes, long offset);

    /// <summary>Truncates or extends the file. New bytes are zero.</summary>
    void SetLength(long bytes);

    /// <summary>
    /// Allocates disk space for the first <paramref name="bytes"/> bytes, filling new space with zeros, so that later writes there neither
    /// grow the file nor hit a full disk.
    /// </summary>
    void Preallocate(long bytes);

    /// <summary>
    /// Fsyncs the file, which makes its bytes and length durable. A failure is permanent: a later successful call does not make the earlier
    /// writes durable (R35).
    /// </summary>
    void Flush();

    /// <summary>
    /// Memory-maps the first <paramref name="bytes"/> bytes of a zero-filled file, shared and writable. Stores survive a process crash at
    /// once, and a power failure after the next <see cref="Flush"/>.
    /// </summary>
    /// <exception cref="NotSupportedException">The file is encrypted.</exception>
    IMappedRegion Map(long bytes);
}

/// <summary>A memory-mapped part of a file. Disposing unmaps it.</summary>
public interface IMappedRegion : IDisposable
{
    /// <summary>The address of the first byte, valid until the region is disposed.</summary>
    nint Address { get; }

    /// <summary>The region's length in bytes.</summary>
    long Length { get; }
}
