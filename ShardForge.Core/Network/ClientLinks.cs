using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Text;

namespace ShardForge.Network;

/// <summary>Carries requests to client nodes, which have no listener (R130). Thread-safe.</summary>
/// <remarks>
/// A storage node uses the connection that the client node has opened. Whoever has none, such as another client node, asks the storage
/// nodes in turn to relay the request. It moves on only if the request was certainly not delivered (R22).
/// <code>
/// request | service 2 | time limit in ms 4 | length 1 | client node's id | request |
/// answer  | 0 not delivered |   or   | 1 | answer |   or   | 2 unknown |
/// </code>
/// </remarks>
internal sealed class ClientLinks(PeerNetwork network) : IPeerRequestHandler
{
    private const byte NotDelivered = 0, Answered = 1, Unknown = 2;
    private const int HeaderBytes = 7;

    private readonly ConcurrentDictionary<string, Link> _links = new(StringComparer.Ordinal);

    /// <summary>Tells whether an id is that of a client node which is a member. Set once, before the network starts.</summary>
    public Func<string, bool> IsMember { get; set; } = static _ => false;

    /// <summary>The open connections from client nodes.</summary>
    public IEnumerable<PeerConnection> Connections =>
        _links.Select(static link => link.Value.Connection).Where(static connection => !connection.IsClosed);

    /// <summary>Records a client node's connection, in place of its earlier one.</summary>
    public void Add(PeerConnection connection, PeerCounters counters) =>
        _links[connection.Remote.NodeId] = new Link(connection, counters, Stopwatch.GetTimestamp());

    /// <summary>The open connection from a client node, or null.</summary>
    public PeerConnection? Find(string nodeId) => _links.GetValueOrDefault(nodeId)?.Connection is { IsClosed: false } open ? open : null;

    /// <inheritdoc cref="PeerNetwork.LastHeard"/>
    public long LastHeard(string nodeId) => _links.GetValueOrDefault(nodeId)?.LastHeard ?? 0;

    public bool WasAnyHeardWithin(TimeSpan time) => _links.Any(link => Stopwatch.GetElapsedTime(link.Value.LastHeard) < time);

    /// <summary>Forgets the client nodes that have had no connection for a time.</summary>
    public void ForgetSilent(TimeSpan time)
    {
        foreach (KeyValuePair<string, Link> link in _links)
        {
            if (link.Value.Connection.IsClosed && Stopwatch.GetElapsedTime(link.Value.LastHeard) > time)
                _links.TryRemove(link);
        }
    }

    /// <summary>Whether a request could be sent to a client node, or to a node that may relay it.</summary>
    public bool MayReach(string nodeId) => Find(nodeId) is not null || (IsMember(nodeId) && network.ConnectedNodes.Any());

    /// <inheritdoc cref="PeerNetwork.TrySend"/>
    public bool TrySend(string nodeId, PeerService service, PeerBuffer payload, PeerPriority priority)
    {
        if (Find(nodeId) is { } connection)
            return connection.TrySend(service, payload, priority);
        using (payload)
        {
            return IsMember(nodeId) && network.ConnectedNodes.FirstOrDefault() is { } relay
                && network.TrySend(relay, PeerService.Relay, Wrap(nodeId, service, payload, TimeSpan.Zero), priority);
        }
    }

    /// <summary>Sends a request through a storage node, and takes ownership of its payload.</summary>
    public async ValueTask<PeerBuffer> RelayAsync(
        string nodeId, PeerService service, PeerBuffer payload, PeerPriority priority, TimeSpan timeout, CancellationToken token)
    {
        using (payload)
        {
            foreach (string relay in network.ConnectedNodes)
            {
                using PeerBuffer answer = await network
                    .SendAsync(relay, PeerService.Relay, Wrap(nodeId, service, payload, timeout), priority, timeout, token)
                    .ConfigureAwait(false);
                if (answer.Span is [Answered, ..])
                    return PeerBuffer.Copy(answer.Span[1..]);
                if (answer.Span is not [NotDelivered])
                    throw new PeerUnavailableException(PeerFailure.LinkLost, mayHaveLeft: true, $"{nodeId} did not answer {relay}.");
            }
        }

        throw new PeerUnavailableException(
            PeerFailure.NotConnected, mayHaveLeft: false, $"No storage node has a link with {nodeId}. The request was not sent.");
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        ReadOnlySpan<byte> bytes = request.Payload.Span;
        if (bytes.Length < HeaderBytes || HeaderBytes + bytes[HeaderBytes - 1] is var start && bytes.Length < start)
            throw new InvalidDataException($"A request of {request.From} for a client node is cut off after {bytes.Length} bytes.");
        if (request.Peer.Purpose != HandshakePurpose.Link || Find(Encoding.UTF8.GetString(bytes[HeaderBytes..start])) is not { } target)
            return PeerReply.Copy([NotDelivered]);

        PeerService service = (PeerService)BinaryPrimitives.ReadUInt16LittleEndian(bytes);
        PeerBuffer payload = PeerBuffer.Copy(bytes[start..]);
        if (request.Kind == PeerRequestKind.OneWay)
        {
            target.TrySend(service, payload, request.Priority);
            return PeerReply.Empty;
        }

        try
        {
            long deadline = network.Deadline(TimeSpan.FromMilliseconds(BinaryPrimitives.ReadUInt32LittleEndian(bytes[2..])));
            using PeerBuffer answer =
                await target.CallAsync(service, payload, request.Priority, deadline, cancellationToken).ConfigureAwait(false);
            return PeerReply.Copy([Answered, .. answer.Span]);
        }
        catch (ShardForgeException error)
        {
            return PeerReply.Copy([error is PeerUnavailableException { MayHaveBeenSent: true } ? Unknown : NotDelivered]);
        }
    }

    private static PeerBuffer Wrap(string nodeId, PeerService service, PeerBuffer payload, TimeSpan timeout)
    {
        PeerBuffer wrapped = new(HeaderBytes + HandshakeHello.NameBytesMax + payload.Length);
        Span<byte> head = wrapped.GetSpan(HeaderBytes + HandshakeHello.NameBytesMax);
        BinaryPrimitives.WriteUInt16LittleEndian(head, (ushort)service);
        BinaryPrimitives.WriteUInt32LittleEndian(head[2..], (uint)Math.Min(timeout.TotalMilliseconds, uint.MaxValue));
        head[HeaderBytes - 1] = (byte)Encoding.UTF8.GetBytes(nodeId, head[HeaderBytes..]);
        wrapped.Advance(HeaderBytes + head[HeaderBytes - 1]);
        wrapped.Write(payload.Span);
        return wrapped;
    }

    private sealed record Link(PeerConnection Connection, PeerCounters Counters, long OpenedAt)
    {
        public long LastHeard => Math.Max(OpenedAt, Counters.LastHeard);
    }
}
