using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;

namespace ShardForge.Network;

/// <summary><content>Alternative addresses of peers, and how peers reach this node.</content></summary>
internal sealed partial class PeerNetwork
{
    private readonly ConcurrentDictionary<string, EndPoint> _otherAddresses = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, EndPoint> _fixedAddresses = new(StringComparer.Ordinal);

    /// <summary>Opens a link to a peer at an address that <see cref="SetAddress"/> does not change.</summary>
    public void FixAddress(string nodeId, EndPoint endPoint) => SetAddress(nodeId, _fixedAddresses[nodeId] = endPoint);

    /// <summary>Ends the pause before the next attempt on every link that is down.</summary>
    public void RedialNow()
    {
        foreach (PeerLink link in _links.Values)
            link.TryNow();
    }

    /// <summary>Sets an alternative address for a peer, which is tried periodically while the main address is unreachable.</summary>
    public void Suggest(string nodeId, EndPoint endPoint) => _otherAddresses[nodeId] = endPoint;

    /// <summary>
    /// Returns the local IP address from which this machine reaches a peer, or null if it is unknown or there is no route. Sends nothing
    /// except a DNS query.
    /// </summary>
    public ValueTask<IPAddress?> FindLocalAddressAsync(
        EndPoint peer, AddressFamily family, CancellationToken cancellationToken = default) =>
        Options.Transport.FindLocalAddressAsync(peer, family, cancellationToken);

    /// <summary>Whether the peer has an open link to this node.</summary>
    public bool IsReachedBy(string nodeId) => _counters.TryGetValue(nodeId, out PeerCounters? counters) && counters.IsLinkedBack;

    /// <summary>Returns the address to try while a peer is unreachable at its main address, or null if there is none.</summary>
    internal EndPoint? OtherAddressOf(string nodeId) => _otherAddresses.GetValueOrDefault(nodeId);
}
