using System.Net;
using System.Net.Sockets;
using ShardForge.Network;

namespace ShardForge.Metadata.Messages;

/// <summary>The transport that the metadata layer uses to reach other nodes. Implementations are thread-safe.</summary>
internal interface IMetadataLink
{
    /// <summary>Sends a request to a node whose address was set, and returns the response.</summary>
    /// <exception cref="PeerUnavailableException">No response arrived.</exception>
    /// <exception cref="OverloadedException">A queue is full.</exception>
    ValueTask<byte[]> AskAsync(string nodeId, ReadOnlyMemory<byte> request, TimeSpan timeout, CancellationToken cancellationToken);

    /// <summary>Sends a formation or join request to whichever node listens at an address. Throws like <see cref="AskAsync"/>.</summary>
    ValueTask<byte[]> AskAddressAsync(EndPoint address, ReadOnlyMemory<byte> request, TimeSpan timeout,
        CancellationToken cancellationToken);

    /// <summary>Sets a node's address from the cluster state. Setting the same address again does nothing.</summary>
    void SetAddress(NodeInfo node, EndPoint address);

    /// <summary>Adds an alternative address for a node, which is tried while the node cannot be reached at its recorded one.</summary>
    void Suggest(string nodeId, EndPoint address) { }

    /// <summary>
    /// Returns the id of the cluster's member that listens at an address, or null if there is none or it belongs to another cluster.
    /// </summary>
    ValueTask<string?> FindNodeAsync(EndPoint address, Guid clusterId, TimeSpan timeout, CancellationToken cancellationToken) =>
        new((string?)null);

    /// <summary>
    /// Returns the local IP address from which this machine reaches <paramref name="other"/>, or null if that is unknown.
    /// </summary>
    ValueTask<IPAddress?> FindLocalAddressAsync(EndPoint other, AddressFamily family, CancellationToken cancellationToken) =>
        new((IPAddress?)null);

    /// <summary>Forgets a node.</summary>
    void Remove(string nodeId);

    /// <summary>Whether a link to a node is open.</summary>
    bool IsConnected(string nodeId);

    /// <summary>Whether a node is connected and runs on the data directory <paramref name="instanceId"/> (R38).</summary>
    bool IsConnected(string nodeId, Guid instanceId);

    /// <summary>Whether a client node is connected whose build does not support a feature level (R42).</summary>
    bool HasClientBelow(int featureLevel) => false;
}
