using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using ShardForge.Common;
using ShardForge.Sql.PgWire.Messages;

namespace ShardForge.Sql.PgWire.Login;

/// <summary>A client's socket, with or without TLS, and its message reader and writer.</summary>
internal sealed class ClientChannel : IDisposable
{
    private static readonly SslApplicationProtocol s_protocol = new("postgresql");

    private readonly Socket? _socket;
    private Stream _stream;

    public ClientChannel(Socket socket)
    {
        _socket = socket;
        if (socket.AddressFamily != AddressFamily.Unix)
        {
            socket.NoDelay = true;
            socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        }

        IsLocal = socket.RemoteEndPoint is not IPEndPoint address || IPAddress.IsLoopback(address.Address);
        PolledStream stream = new(socket, isClient: true);
        (_stream, IsPolled) = (stream, stream.IsPolled);
        Reader = new MessageReader(_stream);
        Writer = new MessageWriter(_stream);
    }

    /// <summary>Creates a local channel without a socket, which cannot begin with TLS.</summary>
    public ClientChannel(Stream stream) =>
        (_stream, IsLocal, Reader, Writer) = (stream, true, new MessageReader(stream), new MessageWriter(stream));

    /// <summary>The stream below the reader and the writer.</summary>
    public Stream Stream => _stream;

    public MessageReader Reader { get; private set; }

    public MessageWriter Writer { get; private set; }

    /// <summary>Whether the client is on this machine (loopback or Unix socket).</summary>
    public bool IsLocal { get; }

    /// <summary>Whether the <see cref="EventLoop"/> waits for the socket.</summary>
    public bool IsPolled { get; }

    public bool IsUnixSocket => _socket?.AddressFamily == AddressFamily.Unix;

    /// <summary>The server certificate in use, or null if the connection is not encrypted.</summary>
    public X509Certificate2? Certificate { get; private set; }

    /// <summary>Creates a second writer. The caller must dispose it, and must never flush both at once.</summary>
    public MessageWriter CreateWriter() => new(_stream);

    /// <summary>Returns the first byte without consuming it, or 0 if the client has disconnected.</summary>
    public async ValueTask<byte> PeekAsync(CancellationToken cancellationToken)
    {
        if (_socket is null)
            return 0;

        // A wait in the socket itself would make the runtime's polling thread watch it too, and wake up for every message.
        if (IsPolled)
            _ = await _stream.ReadAsync(Memory<byte>.Empty, cancellationToken).ConfigureAwait(false);
        byte[] first = new byte[1];
        int count = await _socket.ReceiveAsync(first, SocketFlags.Peek, cancellationToken).ConfigureAwait(false);
        return count == 0 ? (byte)0 : first[0];
    }

    /// <summary>
    /// Runs the TLS handshake. With <paramref name="isDirect"/>, the client sent no SSLRequest, so it must name the protocol by ALPN.
    /// </summary>
    public async Task EncryptAsync(SslStreamCertificateContext certificate, bool isDirect, CancellationToken cancellationToken)
    {
        SslStream encrypted = new(_stream);
        _stream = encrypted;
        SslServerAuthenticationOptions options = new()
        {
            ServerCertificateContext = certificate,
            EnabledSslProtocols = SslProtocols.None,
            ApplicationProtocols = [s_protocol],
        };
        await encrypted.AuthenticateAsServerAsync(options, cancellationToken).ConfigureAwait(false);
        if (isDirect && encrypted.NegotiatedApplicationProtocol != s_protocol)
            throw new AuthenticationException("A direct TLS connection must use the ALPN protocol postgresql.");
        Reader.Dispose();
        Writer.Dispose();
        Certificate = certificate.TargetCertificate;
        Reader = new MessageReader(encrypted);
        Writer = new MessageWriter(encrypted);
    }

    public void Dispose()
    {
        _stream.Dispose();
        _socket?.Dispose();
        Reader.Dispose();
        Writer.Dispose();
    }
}
