using System.Net;
using System.Net.Sockets;

namespace ShardForge.Network;

/// <summary>A node's RPC layer for talking to other nodes, implemented by <c>PeerNetwork</c>.</summary>
/// <remarks>
/// Each node opens its own link to every peer that it sends requests to, so two nodes that call each other have two connections. A request
/// is delivered at most once (R22); the link never resends it. Thread-safe.
/// </remarks>
internal interface IPeerNetwork : IAsyncDisposable
{
    /// <summary>The bound address with its actual port, or null if the node does not listen.</summary>
    EndPoint? ListenEndPoint { get; }

    /// <summary>
    /// Raised when this node's link to a peer opens (true) or is lost (false). Raised outside all locks; handlers must not block.
    /// </summary>
    event Action<string, bool>? PeerStateChanged;

    /// <summary>
    /// Raised when either side refuses a handshake, or a link is closed for a protocol violation. Raised outside all locks; handlers must
    /// not block.
    /// </summary>
    event Action<PeerRefusal>? PeerRefused;

    /// <summary>Sets or replaces the handler of a service.</summary>
    void Register(PeerService service, IPeerRequestHandler handler);

    /// <summary>Sets a peer's address and starts maintaining a link to it. A different address replaces the existing link.</summary>
    void SetAddress(string nodeId, EndPoint endPoint);

    /// <summary>Closes the link to a peer and forgets its address. Pending requests fail.</summary>
    void Remove(string nodeId);

    /// <summary>Sends a request and waits for the reply, which the caller must dispose.</summary>
    /// <param name="nodeId">A peer whose address was set.</param>
    /// <param name="service">The service that handles the request.</param>
    /// <param name="payload">The request. The network takes ownership, even if the call fails.</param>
    /// <param name="priority">The request's priority on the link.</param>
    /// <param name="timeout">The limit for the whole call, including any wait for the link to open. Must be positive.</param>
    /// <param name="cancellationToken">Stops the wait, not the request.</param>
    /// <exception cref="PeerUnavailableException">There was no reply. The exception says whether the request may have reached the
    /// handler.</exception>
    /// <exception cref="OverloadedException">This node's queue or the peer's is full. The handler does not see the request.</exception>
    /// <exception cref="LimitExceededException">The payload exceeds the message size limit, and was not sent.</exception>
    ValueTask<PeerBuffer> SendAsync(
        string nodeId, PeerService service, PeerBuffer payload, PeerPriority priority, TimeSpan timeout,
        CancellationToken cancellationToken = default);

    /// <summary>Sends a copy of the bytes as a request and waits for the reply, which the caller must dispose.</summary>
    ValueTask<PeerBuffer> SendAsync(
        string nodeId, PeerService service, ReadOnlyMemory<byte> payload, PeerPriority priority, TimeSpan timeout,
        CancellationToken cancellationToken = default) =>
        SendAsync(nodeId, service, PeerBuffer.Copy(payload.Span), priority, timeout, cancellationToken);

    /// <summary>
    /// Sends a one-way message, which is delivered at most once. Returns false if it was dropped because there is no link or the queue is
    /// full.
    /// </summary>
    /// <param name="nodeId">A peer whose address was set.</param>
    /// <param name="service">The service that handles the message.</param>
    /// <param name="payload">The message. The network takes ownership, even if it is dropped.</param>
    /// <param name="priority">The message's priority on the link.</param>
    bool TrySend(string nodeId, PeerService service, PeerBuffer payload, PeerPriority priority);

    /// <summary>
    /// Sends one request to an address over a temporary connection, for forming or joining a cluster. Throws the same errors as SendAsync;
    /// a refusal by either side gives <see cref="PeerFailure.Refused"/> with an inner <see cref="PeerRefusedException"/>.
    /// </summary>
    ValueTask<PeerBuffer> SendToAddressAsync(
        EndPoint endPoint, PeerService service, PeerBuffer payload, TimeSpan timeout, CancellationToken cancellationToken = default);

    /// <summary>Connects to an address, exchanges hellos, disconnects, and returns the peer's hello.</summary>
    /// <exception cref="PeerUnavailableException">The address is unreachable, or either side refused (with an inner
    /// <see cref="PeerRefusedException"/>).</exception>
    ValueTask<HandshakeHello> ProbeAsync(EndPoint endPoint, TimeSpan timeout, CancellationToken cancellationToken = default);

    /// <summary>Whether this node's own link to the peer is open. For a client node, a link to a relay is enough.</summary>
    bool IsConnected(string nodeId);

    /// <summary>Whether the latest attempt to connect to the peer failed. Until an attempt succeeds, requests fail at once.</summary>
    bool IsDown(string nodeId);

    /// <summary>Whether the peer has an open link to this node.</summary>
    bool IsReachedBy(string nodeId);

    /// <summary>Sets an alternative address for a peer, which is tried periodically while the main address is unreachable.</summary>
    void Suggest(string nodeId, EndPoint endPoint);

    /// <summary>
    /// Returns the local IP address from which this machine reaches a peer, or null if it is unknown or there is no route. Sends nothing
    /// except a DNS query.
    /// </summary>
    ValueTask<IPAddress?> FindLocalAddressAsync(EndPoint peer, AddressFamily family, CancellationToken cancellationToken = default);

    /// <summary>
    /// The <see cref="System.Diagnostics.Stopwatch.GetTimestamp"/> of the last valid frame from the peer on any connection. Returns 0 if
    /// there was none since its address was set, or the peer is unknown.
    /// </summary>
    long LastHeard(string nodeId);

    /// <summary>Returns the peer's hello from every open connection with it, in both directions.</summary>
    IReadOnlyList<HandshakeHello> ConnectedHellos(string nodeId);

    /// <summary>Returns the counters of the link to a peer, or null if its address is not set.</summary>
    PeerLinkStatistics? GetStatistics(string nodeId);

    /// <summary>
    /// Simulates kill -9: sends no goodbyes, fails all pending requests and frees the address. The network must still be disposed.
    /// </summary>
    void Kill();
}

/// <summary>A refused handshake or protocol violation, as reported to event handlers.</summary>
/// <param name="NodeId">The peer's node id, or null if the handshake did not get that far.</param>
/// <param name="Remote">The peer's address, if the transport knows it.</param>
/// <param name="Error">Who refused, and why.</param>
internal readonly record struct PeerRefusal(string? NodeId, EndPoint? Remote, PeerRefusedException Error);

/// <summary>Counters of the link to one peer, over all its connections since the address was set.</summary>
internal readonly record struct PeerLinkStatistics
{
    /// <summary>The smoothed round-trip time of pings, or zero before the first pong.</summary>
    public TimeSpan RoundTrip { get; init; }

    public long BytesSent { get; init; }

    public long FramesReceived { get; init; }

    public long DuplicatesDropped { get; init; }

    public long Connects { get; init; }

    public int RequestsPending { get; init; }

    public long QueuedBytes { get; init; }
}
