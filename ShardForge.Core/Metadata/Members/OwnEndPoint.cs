using System.Net;
using System.Net.Sockets;
using ShardForge.Metadata.Messages;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>The address that others dial to reach this node: the configured one, or, where the node listens on all its addresses, the one
/// by which it reaches the others.</summary>
/// <remarks>The address is found before the first link to another member is opened, and then stays for the run: members take a node that
/// says two addresses in one run for two copies of its directory. Where nothing is found the node says that it listens everywhere, and
/// whoever it is linked to takes the address at which it was met. Threads: any.</remarks>
internal sealed class OwnEndPoint(EndPoint? given)
{
    private volatile EndPoint? _value = given;

    /// <summary>Null: the node has no listener.</summary>
    public EndPoint? Value => _value;

    /// <summary>Whether it is an address of every machine, which nobody else can dial.</summary>
    public bool IsWildcard => WildcardAddress.Is(_value);

    /// <summary>The address of this machine by which it reaches one of those; one that only this machine itself can dial where there is
    /// no other.</summary>
    /// <returns>Null: none of them can be reached, or their names are not known.</returns>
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

    /// <summary>Sets what was found.</summary>
    public void Set(IPEndPoint found) => _value = found;
}
