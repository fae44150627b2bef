using System.IO.Pipelines;
using System.Net;
using System.Net.Security;

namespace ShardForge.Network;

/// <summary>A connection whose bytes go through TLS. It owns the stream, which owns the inner connection.</summary>
/// <remarks>
/// Both directions run on the thread that the inner connection gives them, so TLS adds no thread switch. The frames of one flush share
/// their records, and the records share one write to the socket.
/// </remarks>
internal sealed class TlsConnection(ITransportConnection inner, SslStream stream) : ITransportConnection
{
    private const int BufferBytes = 64 * 1024;

    private int _ended;

    public PipeReader Input { get; } =
        PipeReader.Create(stream, new StreamPipeReaderOptions(bufferSize: BufferBytes, minimumReadSize: 4096, leaveOpen: true));

    public PipeWriter Output { get; } =
        PipeWriter.Create(stream, new StreamPipeWriterOptions(minimumBufferSize: BufferBytes, leaveOpen: true));

    public EndPoint? Local => inner.Local;

    public EndPoint? Remote => inner.Remote;

    public bool IsPrivate => true;

    public byte[]? ChannelBinding { get; init; }

    public bool MayBeNode { get; init; } = true;

    public bool IsAdministrator { get; init; }

    public string? CertificateName { get; init; }

    /// <summary>Called when the connection is aborted or disposed, perhaps more than once.</summary>
    public Action<TlsConnection>? OnEnded { get; init; }

    public void Abort()
    {
        OnEnded?.Invoke(this);
        Interlocked.Exchange(ref _ended, 1);
        inner.Abort();
    }

    public async ValueTask DisposeAsync()
    {
        OnEnded?.Invoke(this);
        Exception? unsent = Interlocked.Exchange(ref _ended, 1) == 0 ? null : new IOException("The connection was aborted.");
        await Input.CompleteAsync().ConfigureAwait(false);
        try
        {
            await Output.CompleteAsync(unsent).ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or ObjectDisposedException or InvalidOperationException)
        {
            // The peer has already closed the connection.
        }

        await stream.DisposeAsync().ConfigureAwait(false);
    }
}
