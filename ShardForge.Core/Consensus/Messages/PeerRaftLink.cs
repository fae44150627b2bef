using ShardForge.Network;

namespace ShardForge.Consensus.Messages;

/// <summary>Carries a node's Raft messages over its peer links. Snapshots use a separate service with the lowest priority.</summary>
internal sealed class PeerRaftLink(PeerNetwork network) : IRaftLink
{
    private readonly PeerNetwork _network = network;

    public void Register(IRaftLinkHandler handler)
    {
        Answerer answerer = new(handler);
        _network.Register(PeerService.Raft, answerer);
        _network.Register(PeerService.Snapshot, answerer);
    }

    public bool IsDown(string nodeId) => _network.IsDown(nodeId);

    public void OnBeat() => _network.TickEarly();

    public ValueTask<PeerBuffer> RequestAsync(
        string nodeId, PeerBuffer message, bool bulk, TimeSpan limit, CancellationToken cancellationToken) =>
        bulk
            ? _network.SendAsync(nodeId, PeerService.Snapshot, message, PeerPriority.Bulk, limit, cancellationToken)
            : _network.SendAsync(nodeId, PeerService.Raft, message, PeerPriority.Raft, limit, cancellationToken);

    public bool TrySend(string nodeId, PeerBuffer message, bool isUrgent) =>
        _network.TrySend(nodeId, PeerService.Raft, message, isUrgent ? PeerPriority.Control : PeerPriority.Raft);

    private sealed class Answerer(IRaftLinkHandler handler) : IPeerRequestHandler
    {
        public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
        {
            if (request.Kind == PeerRequestKind.OneWay)
            {
                handler.Take(request.From, request.Payload);
                return default;
            }

            ValueTask<PeerBuffer> answer = handler.HandleAsync(request.From, request.Payload, cancellationToken);
            return answer.IsCompletedSuccessfully ? new(new PeerReply(answer.Result)) : AwaitAsync(answer);
        }

        private static async ValueTask<PeerReply> AwaitAsync(ValueTask<PeerBuffer> answer) => new(await answer.ConfigureAwait(false));
    }
}
