using ShardForge.Network;

namespace ShardForge.Consensus.Messages;

/// <summary>
/// The transport between the Raft groups of different nodes. <see cref="PeerRaftLink"/> uses the network, and tests use an in-process one.
/// </summary>
/// <remarks>A message is delivered at most once, and may be lost, delayed or reordered. Implementations are thread-safe.</remarks>
internal interface IRaftLink
{
    /// <summary>Sets the handler of incoming messages. Call this once.</summary>
    void Register(IRaftLinkHandler handler);

    /// <summary>Whether the node is known to be unreachable, so that a request to it would fail at once.</summary>
    bool IsDown(string nodeId) => false;

    /// <summary>Called after the node has queued its heartbeats, so that the link's own pings can share their messages.</summary>
    void OnBeat()
    {
    }

    /// <summary>Sends a request and waits for the response, which the caller must dispose.</summary>
    /// <param name="nodeId">The target node.</param>
    /// <param name="message">The request. The link takes ownership, even if the call fails.</param>
    /// <param name="bulk">Whether this is part of a large transfer, which has the lowest priority.</param>
    /// <param name="limit">The timeout of the whole call.</param>
    /// <param name="cancellationToken">Stops the wait, but not the request.</param>
    /// <exception cref="PeerUnavailableException">No response arrived.</exception>
    /// <exception cref="OverloadedException">A queue is full.</exception>
    ValueTask<PeerBuffer> RequestAsync(string nodeId, PeerBuffer message, bool bulk, TimeSpan limit, CancellationToken cancellationToken);

    /// <summary>Sends a one-way message. Returns false if it was dropped locally; true does not guarantee delivery.</summary>
    /// <param name="nodeId">The target node.</param>
    /// <param name="message">The message. The link takes ownership, even if it drops the message.</param>
    /// <param name="isUrgent">Whether to send the message at once, ahead of all other traffic.</param>
    bool TrySend(string nodeId, PeerBuffer message, bool isUrgent);
}

/// <summary>Handles Raft messages from other nodes. <see cref="RaftNode"/> implements it.</summary>
internal interface IRaftLinkHandler
{
    /// <param name="from">The sender's node id, as authenticated by the link.</param>
    /// <param name="message">The request, which is valid until the task completes.</param>
    /// <param name="cancellationToken">Cancelled when the link closes.</param>
    /// <returns>The response, of which the link takes ownership.</returns>
    ValueTask<PeerBuffer> HandleAsync(string from, ReadOnlyMemory<byte> message, CancellationToken cancellationToken);

    /// <summary>Handles a one-way message, and must return quickly.</summary>
    /// <param name="from">The sender's node id, as authenticated by the link.</param>
    /// <param name="message">The message, which is valid until the call returns.</param>
    void Take(string from, ReadOnlyMemory<byte> message);
}
