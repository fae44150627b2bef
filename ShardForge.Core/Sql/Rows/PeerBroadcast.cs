using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Network;

namespace ShardForge.Sql.Rows;

/// <summary>Sends best-effort messages and requests to all other reachable nodes.</summary>
internal sealed class PeerBroadcast(PeerNetwork network, string nodeId, Func<ClusterState> state, CancellationToken stopping)
{
    private static readonly TimeSpan s_answerLimit = TimeSpan.FromSeconds(2);

    public string NodeId => nodeId;

    public ClusterState State => state();

    public PeerNetwork Network => network;

    public Func<IReadOnlyList<NodeInfo>> FindClientNodes { get; init; } = static () => [];

    /// <summary>The other nodes that may have sessions, which are the storage nodes and the client nodes.</summary>
    public IEnumerable<NodeInfo> Others => State.NodesExcept(nodeId).Concat(FindClientNodes().Where(node => node.NodeId != nodeId));

    public bool IsConnected(string node) => network.IsConnected(node);

    public void Register(PeerService service, IPeerRequestHandler handler) => network.Register(service, handler);

    /// <summary>Sends a message that has no answer and may be lost.</summary>
    public void Tell(PeerService service, byte[] message)
    {
        foreach (string node in Others.Select(static node => node.NodeId))
            network.TrySend(node, service, PeerBuffer.Copy(message), PeerPriority.Request);
    }

    /// <returns>The answers of the connected nodes, with null for each node that did not answer.</returns>
    public Task<byte[]?[]> AskAsync(PeerService service, byte[] request) => Task.WhenAll(AskEach(service, request));

    /// <summary>Asks each connected node when the result is enumerated, for a caller that may not need all answers.</summary>
    public IEnumerable<Task<byte[]?>> AskEach(PeerService service, byte[] request) =>
        Others.Where(node => network.IsConnected(node.NodeId)).Select(node => AskAsync(node.NodeId, service, request));

    /// <summary>Like <see cref="AskEach"/>, but leaves out the client nodes.</summary>
    public IEnumerable<Task<byte[]?>> AskStorageNodes(PeerService service, byte[] request) =>
        State.NodesExcept(nodeId).Where(node => network.IsConnected(node.NodeId)).Select(node => AskAsync(node.NodeId, service, request));

    /// <returns>Null if the node did not answer in time.</returns>
    public async Task<byte[]?> AskAsync(string node, PeerService service, byte[] request)
    {
        using RoundTripCounter.Trip trip = RoundTripCounter.Begin();
        try
        {
            using PeerBuffer answer =
                await network.SendAsync(node, service, request, PeerPriority.Request, s_answerLimit, stopping).ConfigureAwait(false);
            return answer.Span.ToArray();
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            return null;
        }
    }
}
