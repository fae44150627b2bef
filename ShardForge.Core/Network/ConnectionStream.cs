using System.Buffers;
using System.IO.Pipelines;
using System.Runtime.CompilerServices;

namespace ShardForge.Network;

/// <summary>Adapts a connection's pipes to the stream that SslStream needs. Owns the connection.</summary>
/// <remarks>
/// SslStream writes each record of 16 KiB by itself, and precedes each read by an empty one. Here, neither costs a system call: writes wait
/// in the pipe for the flush, and an empty read fills the pipe for the next one.
/// </remarks>
internal sealed class ConnectionStream(ITransportConnection connection) : Stream
{
    private int _disposed;
    private bool? _hasReadTls;

    /// <summary>Whether the peer has sent bytes, and the first ones were not those of a TLS record.</summary>
    public bool HasReadPlain => _hasReadTls == false;

    public override bool CanRead => true;

    public override bool CanWrite => true;

    public override bool CanSeek => false;

    public override long Length => throw new NotSupportedException();

    public override long Position { get => throw new NotSupportedException(); set => throw new NotSupportedException(); }

    // The types 0x15 and 0x16 are an alert and a handshake. The third byte of a plain handshake is 0, because its length is below 65,536.
    public static bool IsTlsRecord(ReadOnlySpan<byte> start) => start is [0x15 or 0x16, 0x03, not 0, ..];

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        ReadResult result = await connection.Input.ReadAsync(cancellationToken).ConfigureAwait(false);
        if (result.IsCanceled)
            throw new IOException("The connection was ended.");
        int count = (int)Math.Min(buffer.Length, result.Buffer.Length);
        result.Buffer.Slice(0, count).CopyTo(buffer.Span);
        if (count > 0)
            _hasReadTls ??= IsTlsRecord(buffer.Span[..count]);
        connection.Input.AdvanceTo(result.Buffer.GetPosition(count));
        return count;
    }

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException("Peer links are asynchronous.");

    public override void Write(ReadOnlySpan<byte> buffer) => connection.Output.Write(buffer);

    public override void Write(byte[] buffer, int offset, int count) => Write(buffer.AsSpan(offset, count));

    public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        connection.Output.Write(buffer.Span);
        return ValueTask.CompletedTask;
    }

    public override Task WriteAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        WriteAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override async Task FlushAsync(CancellationToken cancellationToken)
    {
        FlushResult result = await connection.Output.FlushAsync(cancellationToken).ConfigureAwait(false);
        if (result.IsCanceled || result.IsCompleted)
            throw new IOException("The other side closed the connection.");
    }

    // Only the alert of a failed handshake is written synchronously. It leaves with the refusal, or when the connection is disposed.
    public override void Flush() { }

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public override async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _disposed, 1) == 0)
            await connection.DisposeAsync().ConfigureAwait(false);
        await base.DisposeAsync().ConfigureAwait(false);
    }
}
