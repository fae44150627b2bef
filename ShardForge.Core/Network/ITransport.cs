using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;

namespace ShardForge.Network;

/// <summary>
/// The byte-stream abstraction under all peer links. Implemented by TCP, in-memory pipes, and fault-injecting wrappers of both.
/// </summary>
internal interface ITransport
{
    /// <summary>Starts listening. Port 0 picks a free port, which <see cref="ITransportListener.EndPoint"/> reports.</summary>
    /// <exception cref="ConfigurationException">ListenEndPoint is in use, or is not an address of this machine.</exception>
    ITransportListener Listen(EndPoint endPoint);

    /// <summary>
    /// Opens a connection. Throws <see cref="IOException"/> on failure, or <see cref="OperationCanceledException"/> if cancelled.
    /// </summary>
    ValueTask<ITransportConnection> ConnectAsync(EndPoint endPoint, CancellationToken cancellationToken);

    /// <summary>
    /// Returns the local IP address from which this machine reaches a peer, in the given family if one is specified. Returns null if it is
    /// unknown or there is no route.
    /// </summary>
    ValueTask<IPAddress?> FindLocalAddressAsync(EndPoint peer, AddressFamily family, CancellationToken cancellationToken) =>
        new((IPAddress?)null);
}

/// <summary>Accepts connections until it is disposed; disposing frees the address and ends a pending accept.</summary>
internal interface ITransportListener : IDisposable
{
    /// <summary>The bound address with its actual port.</summary>
    EndPoint EndPoint { get; }

    /// <summary>
    /// Returns the next connection, or null once the listener is disposed. Connections that fail while being accepted are skipped.
    /// </summary>
    ValueTask<ITransportConnection?> AcceptAsync(CancellationToken cancellationToken);
}

/// <summary>A full-duplex byte stream.</summary>
/// <remarks>
/// One reader of <see cref="Input"/> and one writer of <see cref="Output"/> may run concurrently, and any thread may call
/// <see cref="Abort"/>. After an abort, reads and flushes throw or return as cancelled or completed. Dispose the connection only when
/// neither direction is in use.
/// </remarks>
internal interface ITransportConnection : IAsyncDisposable
{
    PipeReader Input { get; }

    PipeWriter Output { get; }

    /// <summary>The local address, if the transport knows it.</summary>
    EndPoint? Local { get; }

    /// <summary>The remote address, if the transport knows it.</summary>
    EndPoint? Remote { get; }

    /// <summary>Whether nobody else can read or change the bytes, because they are encrypted or go through a local pipe.</summary>
    bool IsPrivate => false;

    /// <summary>Under <see cref="SecretTls"/>, the SHA-256 of the acceptor's certificate. Otherwise it is null.</summary>
    byte[]? ChannelBinding => null;

    /// <summary>Whether the peer's certificate allows it to act as a node. Always true without TLS.</summary>
    bool MayBeNode => true;

    /// <summary>Whether the peer presented an administrator's certificate. Always false without TLS.</summary>
    bool IsAdministrator => false;

    /// <summary>The subject and the thumbprint of the peer's certificate, for the audit log. Null without TLS.</summary>
    string? CertificateName => null;

    /// <summary>Closes both directions at once, discarding undelivered data. May be called more than once.</summary>
    void Abort();
}

/// <summary>Adds encryption (TLS) to a new connection before its first byte, within the handshake's timeout.</summary>
internal interface IConnectionSecurity
{
    /// <summary>Wraps a connection and takes ownership of it.</summary>
    /// <param name="connection">The connection from the transport.</param>
    /// <param name="direction">Which side connected.</param>
    /// <param name="refuse">Tells the peer why it is refused, and returns the exception to throw.</param>
    /// <param name="cancellationToken">Cancelled when the handshake times out.</param>
    /// <exception cref="PeerRefusedException">One side does not trust the other.</exception>
    /// <exception cref="PeerWithoutTlsException">The dialled peer has no certificates, and they are optional.</exception>
    ValueTask<ITransportConnection> SecureAsync(
        ITransportConnection connection, LinkDirection direction, ConnectionRefusal refuse, CancellationToken cancellationToken);
}

/// <summary>Sends only a refusal with its reason over a connection, and returns the exception to throw.</summary>
internal delegate ValueTask<PeerRefusedException> ConnectionRefusal(ITransportConnection connection, string reason);

/// <summary>Who opened a connection.</summary>
internal enum LinkDirection
{
    /// <summary>This node connected, and sends its requests over the connection.</summary>
    Outgoing,

    /// <summary>The peer connected, and sends its requests over the connection.</summary>
    Incoming,
}
