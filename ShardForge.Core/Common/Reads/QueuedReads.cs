namespace ShardForge.Common;

/// <summary>The reads of one call of <see cref="IFileSystem.ReadAsync"/>. The task completes when the last of them has ended.</summary>
internal sealed class QueuedReads : TaskCompletionSource
{
    private readonly ReadOnlyMemory<FileRead> _reads;
    private readonly Memory<int> _bytesRead;
    private Exception? _error;
    private int _left;

    public QueuedReads(ReadOnlyMemory<FileRead> reads, Memory<int> bytesRead)
        : base(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(bytesRead.Length, reads.Length, nameof(bytesRead));
        foreach (FileRead read in reads.Span)
        {
            if (read.File is null || read.Offset < 0)
                throw new ArgumentException("Every read needs a file, and an offset that is not negative.", nameof(reads));
        }

        _reads = reads;
        _bytesRead = bytesRead;
        _left = reads.Length;
        if (reads.IsEmpty)
            SetResult();
    }

    public int Count => _reads.Length;

    public FileRead this[int index] => _reads.Span[index];

    /// <summary>Carries out one read on this thread. Never throws.</summary>
    public void Run(int index)
    {
        int bytes;
        try
        {
            FileRead read = this[index];
            bytes = read.File.Read(read.Buffer.Span, read.Offset);
        }
        catch (Exception error)
        {
            Fail(index, error);
            return;
        }

        Complete(index, bytes);
    }

    public void Fail(int index, Exception error)
    {
        Interlocked.CompareExchange(ref _error, error, null);
        Complete(index, -1);
    }

    public void Complete(int index, int bytes)
    {
        _bytesRead.Span[index] = bytes;
        if (Interlocked.Decrement(ref _left) > 0)
            return;
        if (_error is null)
        {
            SetResult();
            return;
        }

        // An abandoned read-ahead is never awaited, and must not raise UnobservedTaskException in the host.
        FullHeap.Fail(this, _error);
        _ = Task.Exception;
    }
}

/// <summary>A file that can read without waiting for its device.</summary>
internal interface INonBlockingFile
{
    /// <summary>Fills the whole buffer if its bytes are in memory. Returns false if they are not, or if the file ends first.</summary>
    bool TryReadNow(Span<byte> buffer, long offset);

    /// <summary>Asks the operating system to bring into memory only what is read.</summary>
    void DisableReadAhead() { }
}

/// <summary>A file system that can carry out single reads of a batch, so that a wrapper can fail the others.</summary>
internal interface IReadQueue
{
    /// <summary>Starts one read of a batch, on a file of this file system.</summary>
    void Start(QueuedReads reads, int index, IFile file);
}
