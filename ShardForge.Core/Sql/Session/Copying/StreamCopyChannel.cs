using System.Buffers;

namespace ShardForge.Sql.Session.Copying;

/// <summary>A COPY channel over an application's stream, which is left open.</summary>
internal sealed class StreamCopyChannel(Stream stream) : ICopyChannel
{
    private const int ChunkBytes = 32 * 1024;

    private readonly ArrayBufferWriter<byte> _buffer = new(2 * ChunkBytes);

    public ValueTask BeginInputAsync(bool isBinary, int columnCount) => default;

    public async ValueTask<ReadOnlyMemory<byte>> ReadAsync(CancellationToken cancellationToken)
    {
        Memory<byte> memory = _buffer.GetMemory();
        return memory[..await stream.ReadAsync(memory, cancellationToken).ConfigureAwait(false)];
    }

    public void BeginOutput(bool isBinary, int columnCount) => _buffer.ResetWrittenCount();

    public ValueTask WriteAsync(ReadOnlySpan<byte> row, CancellationToken cancellationToken)
    {
        _buffer.Write(row);
        return _buffer.WrittenCount >= ChunkBytes ? SendAsync(cancellationToken) : default;
    }

    public async ValueTask EndOutputAsync(CancellationToken cancellationToken)
    {
        await SendAsync(cancellationToken).ConfigureAwait(false);
        await stream.FlushAsync(cancellationToken).ConfigureAwait(false);
    }

    private async ValueTask SendAsync(CancellationToken cancellationToken)
    {
        await stream.WriteAsync(_buffer.WrittenMemory, cancellationToken).ConfigureAwait(false);
        _buffer.ResetWrittenCount();
    }
}
