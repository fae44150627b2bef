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
    private readonly PolledStream? _polled;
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
        (_stream, _polled) = (stream, stream.IsPolled ? stream : null);
        Reader = new MessageReader(_stream);
        Writer = new MessageWriter(_stream) { Input = Reader.Input };
    }

    /// <summary>Creates a local channel without a socket, which cannot begin with TLS.</summary>
    public ClientChannel(Stream stream)
    {
        (_stream, IsLocal, Reader) = (stream, true, new MessageReader(stream));
        Writer = new MessageWriter(stream) { Input = Reader.Input };
    }

    public MessageReader Reader { get; private set; }

    public MessageWriter Writer { get; private set; }

    /// <summary>Whether the client is on this machine (loopback or Unix socket).</summary>
    public bool IsLocal { get; }

    /// <summary>Whether the <see cref="EventLoop"/> waits for the socket.</summary>
    public bool IsPolled => _polled is not null;

    /// <inheritdoc cref="PolledStream.HasEnded"/>
    public bool WasSeenToEnd => _polled?.HasEnded == true;

    /// <summary>Whether only <see cref="HasEnded"/> can tell that the client has left while nobody reads.</summary>
    public bool NeedsChecks => _socket is not null && !IsPolled;

    public bool IsUnixSocket => _socket?.AddressFamily == AddressFamily.Unix;

    /// <summary>The server certificate in use, or null if the connection is not encrypted.</summary>
    public X509Certificate2? Certificate { get; private set; }

    /// <summary>Creates a second writer. The caller must dispose it, and must never flush both at once.</summary>
    public MessageWriter CreateWriter() => new(_stream);

    /// <inheritdoc cref="PolledStream.WatchForEnd"/>
    public void WatchForEnd(Action onEnded) => _polled?.WatchForEnd(onEnded);

    /// <summary>Whether the client has closed or reset its socket, which has no unread bytes.</summary>
    public bool HasEnded()
    {
        try
        {
            // A read between the two questions would make any socket look like that.
            int steps = Reader.Input.Steps;
            return steps % 2 == 0 && _socket?.Poll(0, SelectMode.SelectRead) == true && _socket.Available == 0
                && Reader.Input.Steps == steps;
        }
        catch (Exception error) when (error is SocketException or ObjectDisposedException)
        {
            return true;
        }
    }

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
        // The answer to the client's hello is the costly step.
        await PeekAsync(cancellationToken).ConfigureAwait(false);
        await ThreadPoolYield.AsLongWork(LongWork.Logins);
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
        Writer = new MessageWriter(encrypted) { Input = Reader.Input };
    }

    public void Dispose()
    {
        _stream.Dispose();
        _socket?.Dispose();
        Reader.Dispose();
        Writer.Dispose();
    }
}
