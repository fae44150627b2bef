using System.Buffers;
using System.Threading.Channels;
using ShardForge.Sql.Session.Copying;
using ShardForge.Sql.Syntax;

namespace ShardForge.Admin;

/// <summary>Puts the standard output of COPY among the other parts of a result. The statement waits while the reader is behind.</summary>
internal sealed class CopyOutParts : ICopyChannel
{
    private const int PartBytes = 256 * 1024;

    private readonly Channel<SqlPart> _parts = Channel.CreateBounded<SqlPart>(1);
    private readonly ArrayBufferWriter<byte> _rows = new();

    /// <summary>Returns all parts, until <see cref="PassOnAsync"/> has ended or failed.</summary>
    public IAsyncEnumerable<SqlPart> ReadPartsAsync() => _parts.Reader.ReadAllAsync(CancellationToken.None);

    /// <summary>Runs the statements whose COPY writes to this channel.</summary>
    public async Task PassOnAsync(IAsyncEnumerable<SqlPart> parts, CancellationToken cancellationToken)
    {
        try
        {
            await foreach (SqlPart part in parts.WithCancellation(cancellationToken).ConfigureAwait(false))
                await _parts.Writer.WriteAsync(part, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _parts.Writer.Complete();
        }
    }

    public void BeginOutput(bool isBinary, int columnCount) => _rows.ResetWrittenCount();

    public ValueTask WriteAsync(ReadOnlySpan<byte> row, CancellationToken cancellationToken)
    {
        _rows.Write(row);
        return _rows.WrittenCount >= PartBytes ? SendAsync(cancellationToken) : default;
    }

    public ValueTask EndOutputAsync(CancellationToken cancellationToken) => SendAsync(cancellationToken);

    public ValueTask BeginInputAsync(bool isBinary, int columnCount) => throw NoInput();

    public ValueTask<ReadOnlyMemory<byte>> ReadAsync(CancellationToken cancellationToken) => throw NoInput();

    private static SqlException NoInput() => SqlException.NotSupported("COPY FROM STDIN in a call that sends no data");

    private ValueTask SendAsync(CancellationToken cancellationToken)
    {
        SqlPart part = new() { Data = _rows.WrittenSpan.ToArray() };
        _rows.ResetWrittenCount();
        return _parts.Writer.WriteAsync(part, cancellationToken);
    }
}
