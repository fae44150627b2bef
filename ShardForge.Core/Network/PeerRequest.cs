namespace ShardForge.Network;

/// <summary>A request from a peer, as its handler sees it.</summary>
/// <param name="From">The sender's node id, from its handshake.</param>
/// <param name="Service">The requested service.</param>
/// <param name="Payload">The request's bytes, valid until the handler's task completes.</param>
/// <param name="Priority">The sender's priority, which the reply also gets.</param>
/// <param name="Kind">Whether the sender waits for an answer.</param>
/// <param name="Peer">The sender's hello. Its <see cref="HandshakeHello.Purpose"/> distinguishes members from nodes that ask to
/// join.</param>
internal readonly record struct PeerRequest(
    string From, PeerService Service, ReadOnlyMemory<byte> Payload, PeerPriority Priority, PeerRequestKind Kind, HandshakeHello Peer);

internal enum PeerRequestKind
{
    /// <summary>The sender waits for the reply.</summary>
    Request,

    /// <summary>The sender does not wait; the reply is dropped.</summary>
    OneWay,
}

/// <summary>A handler's reply. The network takes ownership of its buffer.</summary>
internal readonly struct PeerReply(PeerBuffer? payload)
{
    public static PeerReply Empty => default;

    public PeerBuffer? Payload { get; } = payload;

    /// <summary>Creates a reply from a copy of the bytes.</summary>
    public static PeerReply Copy(ReadOnlySpan<byte> bytes) => new(PeerBuffer.Copy(bytes));
}

/// <summary>Answers the requests for one service.</summary>
internal interface IPeerRequestHandler
{
    /// <summary>
    /// Handles a request. Runs on the connection's read loop, so blocking before the first await stalls the link. A synchronous result is
    /// sent without a thread switch.
    /// </summary>
    /// <remarks>
    /// An exception reaches the sender as <see cref="PeerFailure.HandlerFailed"/>, which means an unknown outcome. Return expected errors
    /// in the reply instead.
    /// </remarks>
    /// <param name="request">The request, whose payload is valid until the returned task completes.</param>
    /// <param name="cancellationToken">Cancelled when the connection or the network closes.</param>
    ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken);
}
