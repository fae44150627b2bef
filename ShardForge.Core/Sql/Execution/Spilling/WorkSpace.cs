using ShardForge.Common;

namespace ShardForge.Sql.Execution.Spilling;

/// <summary>The memory and the temporary folder that all SQL statements of a node share. Safe for concurrent use.</summary>
/// <remarks><code>
/// WorkSpace (node) ─► StatementMemory (session) ─► Share (operator)
/// ExternalSorter, RowBuffer, JoinTable ─► SpillFile ─► SpillCodec ─► (disk)
/// </code>
/// The folder is emptied when the node opens, so a crash leaves nothing to recover.</remarks>
internal sealed class WorkSpace(IFileSystem files, string folder, long bytesMax)
{
    // The file system of a test cluster keeps a deleted file open until its folder is flushed: a power cut could bring it back.
    private const int FilesBetweenFlushes = 128;

    private long _bytes;
    private long _lastFile;

    public IFileSystem Files => files;

    public long BytesMax => bytesMax;

    /// <summary>The node has no data directory, so its files count as memory.</summary>
    public required bool IsInMemory { get; init; }

    /// <summary>Whether that many bytes can be written without taking the room that the node needs for its data.</summary>
    public required Func<long, bool> HasRoomFor { get; init; }

    public long Bytes => Volatile.Read(ref _bytes);

    /// <returns>The bytes in use afterwards.</returns>
    public long Add(long bytes) => Interlocked.Add(ref _bytes, bytes);

    public IFile CreateFile()
    {
        files.CreateDirectory(folder);
        long number = Interlocked.Increment(ref _lastFile);
        if (number % FilesBetweenFlushes == 0)
            files.FlushDirectory(folder);
        return files.Open(Path.Combine(folder, $"sql-{number}.rows"), FileOpenMode.CreateOrTruncate);
    }
}
