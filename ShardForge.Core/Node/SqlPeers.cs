using ShardForge.Network;
using ShardForge.Sql.Session.Clients;

namespace ShardForge.Node;

/// <summary>Sends and answers the requests between nodes about their SQL clients. Nodes of a release without SQL are not asked.</summary>
internal sealed class SqlPeers(NodeRuntime node) : ISqlPeers, IPeerRequestHandler
{
    private static readonly TimeSpan s_answerLimit = TimeSpan.FromSeconds(3);

    public IEnumerable<string> Nodes => node.Metadata.Current?.NodesExcept(node.Config.NodeId)
        .Concat(node.Metadata.ClientNodes.Nodes.Where(client => client.NodeId != node.Config.NodeId))
        .Where(peer => !peer.IsRemoved && !node.Network.IsDown(peer.NodeId))
        .Select(static peer => peer.NodeId) ?? [];

    public async Task<byte[]> AskAsync(string peer, byte[] request, CancellationToken cancellationToken)
    {
        try
        {
            using PeerBuffer answer = await node.Network.SendAsync(
                peer, PeerService.SqlClients, PeerBuffer.Copy(request), PeerPriority.Request, s_answerLimit, cancellationToken)
                .ConfigureAwait(false);
            return answer.Span.ToArray();
        }
        catch (ShardForgeException)
        {
            return [];
        }
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        // Members only: the answers contain statements.
        if (request.Peer.Purpose != HandshakePurpose.Link)
            return PeerReply.Empty;
        byte[] question = request.Payload.ToArray();
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        return PeerReply.Copy(node.Sql.Clients.Answer(question));
    }
}
