using ShardForge.Common;

namespace ShardForge.Backup.Stores;

/// <summary>A read-only stream over a file or a part of it.</summary>
/// <param name="file">The file, which the stream disposes.</param>
/// <param name="offset">The start of the part.</param>
/// <param name="length">The maximum length of the part, or null for the rest of the file.</param>
internal sealed class FileContent(IFile file, long offset = 0, long? length = null) : Stream
{
    private readonly IFile _file = file;
    private readonly long _start = offset, _end = length is { } bytes && bytes < file.Length - offset
        ? offset + bytes
        : Math.Max(offset, file.Length);
    private long _at = offset;

    public override bool CanRead => true;

    public override bool CanSeek => true;

    public override bool CanWrite => false;

    public override long Length => _end - _start;

    public override long Position
    {
        get => _at - _start;
        set
        {
            ArgumentOutOfRangeException.ThrowIfNegative(value);
            _at = _start + value;
        }
    }

    public override int Read(Span<byte> buffer)
    {
        int wanted = (int)Math.Clamp(_end - _at, 0, buffer.Length), read = wanted == 0 ? 0 : _file.Read(buffer[..wanted], _at);
        _at += read;
        return read;
    }

    public override int Read(byte[] buffer, int offset, int count) => Read(buffer.AsSpan(offset, count));

    public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
        cancellationToken.IsCancellationRequested ? ValueTask.FromCanceled<int>(cancellationToken) : new(Read(buffer.Span));

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override long Seek(long offset, SeekOrigin origin) => Position = origin switch
    {
        SeekOrigin.Begin => offset,
        SeekOrigin.Current => Position + offset,
        _ => Length + offset,
    };

    public override void Flush()
    {
    }

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        if (disposing)
            _file.Dispose();
        base.Dispose(disposing);
    }
}
