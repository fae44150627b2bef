using System.Text;
using ShardForge.Network;
using ShardForge.Node.Clients;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Rows;
using ShardForge.Transactions.Reads;

namespace ShardForge.Node;

/// <summary>Carries revocations of the catalog lease from the leader of the catalog's shard to the nodes that hold one (R81).</summary>
/// <remarks>
/// A new leader does not know the holders, so it asks all nodes and sends their names along, one on each line. A node that knows of a
/// further member answers 0 instead of 1, and the leader then waits until every earlier lease has expired.
/// <para>A holder that the leader has no link to got its lease through a third node, and the revocation takes the same way. That request
/// is a zero byte, the holder's name, a zero byte and the revocation. The answer is 2 if the holder has answered 1, which no older build
/// says.</para>
/// </remarks>
internal sealed class CatalogLeaseRevocation(KeyLease lease, TableLeaseService tables, PeerBroadcast peers, ClientMembership clients)
    : IKeyLeaseHolders, IPeerRequestHandler
{
    private const byte Relayed = 2;

    public byte[] Key => lease.Key;

    public bool IsAlone => !peers.State.NodesExcept(peers.NodeId).Any() && !clients.MayHoldCatalogLease;

    public async Task<bool> RevokeAsync(string node)
    {
        bool isOfAll = node is LeaderState.UnknownHolders;
        if (isOfAll && clients.MayHoldCatalogLease)
            return false;
        if (clients.HasLeft(node))
            return true;
        string[] holders = isOfAll ? [peers.NodeId, .. peers.State.NodesExcept(peers.NodeId).Select(static each => each.NodeId)] : [node];
        byte[] request = isOfAll ? Encoding.UTF8.GetBytes(string.Join('\n', holders)) : [];
        if (holders.Contains(peers.NodeId, StringComparer.Ordinal))
            lease.Revoke();
        bool[] revoked = await Task.WhenAll(holders.Except([peers.NodeId], StringComparer.Ordinal)
            .Select(holder => RevokeAtAsync(holder, request))).ConfigureAwait(false);
        return !revoked.Contains(false);
    }

    public Task<bool> RevokeTableAsync(string node, KeyRange? rows) =>
        rows is { } table ? tables.RevokeAsync(node, table) : tables.RevokeAllAsync();

    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Payload.Span is [0, .. var rest] && rest.IndexOf((byte)0) is >= 0 and int end)
            return RelayAsync(Encoding.UTF8.GetString(rest[..end]), rest[(end + 1)..].ToArray());
        lease.Revoke();
        string[] asked = Encoding.UTF8.GetString(request.Payload.Span).Split('\n');
        bool isComplete = request.Payload.IsEmpty
            || (!clients.MayHoldCatalogLease
                && peers.State.NodesExcept(peers.NodeId).All(node => asked.Contains(node.NodeId, StringComparer.Ordinal)));
        return new(PeerReply.Copy([isComplete ? (byte)1 : (byte)0]));
    }

    private async Task<bool> RevokeAtAsync(string holder, byte[] request)
    {
        if (await peers.AskAsync(holder, PeerService.CatalogLease, request).ConfigureAwait(false) is { } direct)
            return direct is [1];
        byte[] relayed = [0, .. Encoding.UTF8.GetBytes(holder), 0, .. request];
        IEnumerable<Task<byte[]?>> asked = peers.AskStorageNodes(PeerService.CatalogLease, relayed);
        await foreach (Task<byte[]?> answer in Task.WhenEach(asked).ConfigureAwait(false))
        {
            if (await answer.ConfigureAwait(false) is [Relayed])
                return true;
        }

        return false;
    }

    private async ValueTask<PeerReply> RelayAsync(string holder, byte[] request) =>
        await peers.AskAsync(holder, PeerService.CatalogLease, request).ConfigureAwait(false) is [1]
            ? PeerReply.Copy([Relayed]) : PeerReply.Empty;
}
