using System.Net;
using System.Net.Sockets;
using ShardForge.Network;

namespace ShardForge.Metadata.Messages;

/// <summary>How this node's metadata asks others. Safe for concurrent use.</summary>
internal interface IMetadataLink
{
    /// <summary>Asks a node whose address was set.</summary>
    /// <exception cref="PeerUnavailableException">No answer.</exception>
    /// <exception cref="OverloadedException">A queue is full.</exception>
    ValueTask<byte[]> AskAsync(string nodeId, ReadOnlyMemory<byte> request, TimeSpan timeout, CancellationToken cancellationToken);

    /// <summary>Asks whoever listens at an address, about forming or joining a cluster. Errors as of <see cref="AskAsync"/>.</summary>
    ValueTask<byte[]> AskAddressAsync(EndPoint address, ReadOnlyMemory<byte> request, TimeSpan timeout,
        CancellationToken cancellationToken);

    /// <summary>Sets where a node is, as far as the cluster knows; the same again does nothing.</summary>
    void SetAddress(NodeInfo node, EndPoint address);

    /// <summary>Where a node may be as well: tried while it is not found where the cluster knows it.</summary>
    void Suggest(string nodeId, EndPoint address) { }

    /// <summary>The member of a cluster that listens at an address; null: nobody there, or of another cluster.</summary>
    ValueTask<string?> FindNodeAsync(EndPoint address, Guid clusterId, TimeSpan timeout, CancellationToken cancellationToken) =>
        new((string?)null);

    /// <summary>The address of this machine by which it reaches another one; null: not known.</summary>
    ValueTask<IPAddress?> FindLocalAddressAsync(EndPoint other, AddressFamily family, CancellationToken cancellationToken) =>
        new((IPAddress?)null);

    /// <summary>Forgets a node.</summary>
    void Remove(string nodeId);

    /// <summary>Whether a link to a node is open.</summary>
    bool IsConnected(string nodeId);

    /// <summary>Whether a node is connected with that data directory (R38).</summary>
    bool IsConnected(string nodeId, Guid instanceId);
}
