using System.Net;
using System.Net.Sockets;
using ShardForge.Network;

namespace ShardForge.Metadata.Messages;

/// <summary>
/// Carries metadata and formation requests over the node's peer network, and passes incoming ones to a <see cref="MetadataService"/>.
/// </summary>
/// <remarks>Call <see cref="Serve"/> before starting the network, or early requests go unanswered.</remarks>
internal sealed class PeerMetadataLink(PeerNetwork network) : IMetadataLink
{
    private readonly PeerNetwork _network = network;

    /// <summary>Registers the handlers of incoming requests.</summary>
    public void Serve(MetadataService service)
    {
        _network.Register(PeerService.Metadata, new Handler(service.HandleAsync));
        _network.Register(PeerService.Formation, new Handler(service.HandleFormationAsync));
    }

    public async ValueTask<byte[]> AskAsync(string nodeId, ReadOnlyMemory<byte> request, TimeSpan timeout,
        CancellationToken cancellationToken)
    {
        using PeerBuffer answer = await _network.SendAsync(
            nodeId, PeerService.Metadata, PeerBuffer.Copy(request.Span), PeerPriority.Request, timeout,
            cancellationToken).ConfigureAwait(false);
        return answer.Span.ToArray();
    }

    public async ValueTask<byte[]> AskAddressAsync(EndPoint address, ReadOnlyMemory<byte> request, TimeSpan timeout,
        CancellationToken cancellationToken)
    {
        using PeerBuffer answer = await _network.SendToAddressAsync(
            address, PeerService.Formation, PeerBuffer.Copy(request.Span), timeout, cancellationToken).ConfigureAwait(false);
        return answer.Span.ToArray();
    }

    public void SetAddress(NodeInfo node, EndPoint address)
    {
        // Prefer the address from the node's handshake. A node that moved announces it before the cluster state has it, and updating the
        // state may need that node. Repeat, because a handshake may arrive concurrently.
        EndPoint? set = null;
        while (Latest() is var latest && !latest.Equals(set))
            _network.SetAddress(node.NodeId, set = latest);

        EndPoint Latest() => _network.ConnectedHellos(node.NodeId)
            .Where(hello => hello.InstanceId == node.InstanceId && hello.OpenCounter >= node.OpenCounter)
            .MaxBy(static hello => hello.OpenCounter)?.AdvertisedEndPoint ?? address;
    }

    public void Suggest(string nodeId, EndPoint address) => _network.Suggest(nodeId, address);

    public async ValueTask<string?> FindNodeAsync(EndPoint address, Guid clusterId, TimeSpan timeout, CancellationToken cancellationToken)
    {
        try
        {
            HandshakeHello hello = await _network.ProbeAsync(address, timeout, cancellationToken).ConfigureAwait(false);
            return hello.ClusterId == clusterId ? hello.NodeId : null;
        }
        catch (PeerUnavailableException)
        {
            return null;
        }
    }

    public ValueTask<IPAddress?> FindLocalAddressAsync(EndPoint other, AddressFamily family, CancellationToken cancellationToken) =>
        _network.FindLocalAddressAsync(other, family, cancellationToken);

    public void Remove(string nodeId) => _network.Remove(nodeId);

    public bool IsConnected(string nodeId) => _network.IsConnected(nodeId);

    public bool IsConnected(string nodeId, Guid instanceId) =>
        _network.ConnectedHellos(nodeId).Any(hello => hello.InstanceId == instanceId);

    public bool HasClientBelow(int featureLevel) => _network.HasClientBelow(featureLevel);

    private sealed class Handler(Func<string, ReadOnlyMemory<byte>, CancellationToken, ValueTask<byte[]>> answer) : IPeerRequestHandler
    {
        public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken) =>
            PeerReply.Copy(await answer(request.From, request.Payload, cancellationToken).ConfigureAwait(false));
    }
}
