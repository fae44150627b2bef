using System.Net;
using System.Net.Sockets;
using ShardForge.Metadata.Messages;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>
/// This node's advertised address: the configured one or, for a wildcard listener, the local address from which it reaches its peers.
/// </summary>
/// <remarks>
/// The address is found before the first link to a member opens, and is then fixed for the run, because peers treat two addresses in one
/// run as two copies of a directory. If none is found, the node advertises the wildcard, and peers use the address from which it connected.
/// The class is thread-safe.
/// </remarks>
internal sealed class AdvertisedAddress(EndPoint? given)
{
    private volatile EndPoint? _value = given;

    /// <summary>The address, or null if the node has no listener.</summary>
    public EndPoint? Value => _value;

    /// <summary>Whether the address is a wildcard such as 0.0.0.0, which peers cannot dial.</summary>
    public bool IsWildcard => WildcardAddress.Is(_value);

    /// <summary>
    /// Finds the local address from which this machine reaches one of <paramref name="others"/>. A loopback address is returned only as a
    /// last resort.
    /// </summary>
    /// <returns>The address, or null if none of them has a route or resolves.</returns>
    public async ValueTask<IPEndPoint?> FindAsync(IEnumerable<EndPoint> others, IMetadataLink link, CancellationToken cancellationToken)
    {
        if (_value is not IPEndPoint listening)
            return null;
        AddressFamily family = listening.Address.Equals(IPAddress.Any) ? AddressFamily.InterNetwork : AddressFamily.Unspecified;
        IPEndPoint? local = null;
        foreach (EndPoint other in others)
        {
            if (WildcardAddress.Is(other))
                continue;
            if (await link.FindLocalAddressAsync(other, family, cancellationToken).ConfigureAwait(false) is not { } address)
                continue;
            local = new(WildcardAddress.Plain(address), listening.Port);
            if (!IPAddress.IsLoopback(address))
                return local;
        }

        return local;
    }

    /// <summary>Replaces the wildcard with the address that was found.</summary>
    public void Set(IPEndPoint found) => _value = found;
}
