using ShardForge.Common;
using ShardForge.Transactions;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>The memory and the temporary folder that all SQL statements of a node share. Safe for concurrent use.</summary>
/// <remarks><code>
/// WorkSpace (node) ─► StatementMemory (session) ─► Share (operator)
/// ExternalSorter, RowBuffer, JoinTable ─► SpillFile ─► SpillCodec ─► (disk)
/// </code>
/// The folder is emptied when the node opens, so a crash leaves nothing to recover.</remarks>
internal sealed class WorkSpace(IFileSystem files, string folder, long bytesMax)
{
    // A test cluster's file system retains a deleted file until its folder is fsynced, because a simulated power cut could bring it back.
    private const int FilesBetweenFlushes = 128;

    // The limit is 18 % of a node's budget, so waiting messages may take about as much as the process has beside that budget.
    private const int WaitingFactor = 8;

    private long _bytes, _bufferBytes;
    private long _lastFile;

    public IFileSystem Files => files;

    public long BytesMax => bytesMax;

    /// <summary>Whether the node has no data directory, so that temporary files count as memory.</summary>
    public required bool IsInMemory { get; init; }

    /// <summary>Tells whether a number of bytes can be written without using the disk space that the node needs for its data.</summary>
    public required Func<long, bool> HasRoomFor { get; init; }

    /// <summary>The memory in use, of rows and of <see cref="StatementBuffers"/>.</summary>
    public long Bytes => Volatile.Read(ref _bytes) + BufferBytes;

    public long BufferBytes => Volatile.Read(ref _bufferBytes);

    /// <summary>The memory of the large statements and parameters that clients send. It is counted apart, against the same limit.</summary>
    public MemoryAccount Messages { get; } = new(bytesMax);

    /// <summary>The memory of large messages that wait for a lock or their client, and so are not in <see cref="Messages"/>.</summary>
    public MemoryAccount WaitingMessages { get; } = new(Math.Min(bytesMax, long.MaxValue / WaitingFactor) * WaitingFactor);

    public MemoryQueue MessageQueue => field ?? Interlocked.CompareExchange(ref field, new MemoryQueue(Messages), null) ?? field;

    /// <summary>Adjusts the memory of rows, and returns its new total in bytes.</summary>
    public long Add(long bytes) => Interlocked.Add(ref _bytes, bytes);

    public void AddBuffers(long bytes) => Interlocked.Add(ref _bufferBytes, bytes);

    public IFile CreateFile()
    {
        files.CreateDirectory(folder);
        long number = Interlocked.Increment(ref _lastFile);
        if (number % FilesBetweenFlushes == 0)
            files.FlushDirectory(folder);
        return files.Open(Path.Combine(folder, $"sql-{number}.rows"), FileOpenMode.CreateOrTruncate);
    }
}
