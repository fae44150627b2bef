using System.Text;
using ShardForge.Network;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Rows;
using ShardForge.Transactions.Reads;

namespace ShardForge.Node;

/// <summary>Carries revocations of the catalog lease from the leader of the catalog's shard to the nodes that hold one (R81).</summary>
/// <remarks>
/// A new leader does not know the holders, so it asks all nodes and sends their names along, one on each line. A node that knows of a
/// further member answers 0 instead of 1, and the leader then waits until every earlier lease has expired.
/// </remarks>
internal sealed class CatalogLeaseRevocation(KeyLease lease, TableLeaseService tables, PeerBroadcast peers)
    : IKeyLeaseHolders, IPeerRequestHandler
{
    public byte[] Key => lease.Key;

    public bool IsAlone => !peers.State.NodesExcept(peers.NodeId).Any();

    public async Task<bool> RevokeAsync(string node)
    {
        bool isOfAll = node is LeaderState.UnknownHolders;
        string[] holders = isOfAll ? [peers.NodeId, .. peers.State.NodesExcept(peers.NodeId).Select(static each => each.NodeId)] : [node];
        byte[] request = isOfAll ? Encoding.UTF8.GetBytes(string.Join('\n', holders)) : [];
        if (holders.Contains(peers.NodeId, StringComparer.Ordinal))
            lease.Revoke();
        byte[]?[] answers = await Task.WhenAll(holders.Except([peers.NodeId], StringComparer.Ordinal)
            .Select(holder => peers.AskAsync(holder, PeerService.CatalogLease, request))).ConfigureAwait(false);
        return Array.TrueForAll(answers, static answer => answer is [1]);
    }

    public Task<bool> RevokeTableAsync(string node, KeyRange? rows) =>
        rows is { } table ? tables.RevokeAsync(node, table) : tables.RevokeAllAsync();

    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        lease.Revoke();
        string[] asked = Encoding.UTF8.GetString(request.Payload.Span).Split('\n');
        bool isComplete = request.Payload.IsEmpty
            || peers.State.NodesExcept(peers.NodeId).All(node => asked.Contains(node.NodeId, StringComparer.Ordinal));
        return new(PeerReply.Copy([isComplete ? (byte)1 : (byte)0]));
    }
}
