namespace ShardForge.Backup.Sealing;

/// <summary>The base class of forward-only, read-only streams.</summary>
internal abstract class ReadOnlyStream : Stream
{
    public sealed override bool CanRead => true;

    public sealed override bool CanSeek => false;

    public sealed override bool CanWrite => false;

    public sealed override long Length => throw new NotSupportedException();

    public sealed override long Position { get => throw new NotSupportedException(); set => throw new NotSupportedException(); }

    public abstract override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default);

    public sealed override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    /// <summary>
    /// Reads synchronously, for stores that upload that way. This works because the uploaded content is already in memory.
    /// </summary>
    /// <exception cref="NotSupportedException">The read would have to wait, as for a download.</exception>
    public sealed override int Read(byte[] buffer, int offset, int count)
    {
        Task<int> read = ReadAsync(buffer.AsMemory(offset, count)).AsTask();
        return read.IsCompleted ? read.GetAwaiter().GetResult() : throw new NotSupportedException("Only ReadAsync reads from a store.");
    }

    public sealed override void Flush()
    {
    }

    public sealed override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public sealed override void SetLength(long value) => throw new NotSupportedException();

    public sealed override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();
}
