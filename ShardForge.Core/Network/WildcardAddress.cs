using System.Net;

namespace ShardForge.Network;

/// <summary>
/// Handles the wildcard addresses <c>0.0.0.0</c> and <c>[::]</c>, which a node can listen on but a peer cannot connect to.
/// </summary>
internal static class WildcardAddress
{
    public static bool Is(EndPoint? endPoint) =>
        endPoint is IPEndPoint ip
            && (ip.Address.Equals(IPAddress.Any) || ip.Address.Equals(IPAddress.IPv6Any) || ip.Address.Equals(s_mappedAny));

    private static readonly IPAddress s_mappedAny = IPAddress.Any.MapToIPv6();

    /// <summary>Replaces a wildcard in a hello's advertised address with the address at which the peer was actually reached.</summary>
    /// <param name="hello">The hello as received.</param>
    /// <param name="metAt">The remote end of the connection.</param>
    /// <param name="isDialled">True if this node connected to that address. Otherwise only its IP address is used, with the advertised
    /// port.</param>
    public static HandshakeHello Replace(HandshakeHello hello, EndPoint? metAt, bool isDialled)
    {
        if (!Is(hello.AdvertisedEndPoint) || metAt is null)
            return hello;
        if (isDialled)
            return hello with { AdvertisedEndPoint = metAt };
        return metAt is IPEndPoint ip
            ? hello with { AdvertisedEndPoint = new IPEndPoint(Plain(ip.Address), ((IPEndPoint)hello.AdvertisedEndPoint!).Port) }
            : hello;
    }

    /// <summary>Unwraps an IPv4-mapped address, which is how a dual-mode socket reports an IPv4 peer.</summary>
    public static IPAddress Plain(IPAddress address) => address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address;
}
