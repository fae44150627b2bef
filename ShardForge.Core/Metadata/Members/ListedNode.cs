using System.Net;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>An entry of <c>StorageNodes</c>: <c>db-0.internal:7400</c> or <c>n1=10.0.0.1:7400</c>.</summary>
/// <param name="Name">The name before the equals sign, or else the first label of the host name, or else the whole address.</param>
/// <param name="Address">Where the other nodes reach the node.</param>
/// <param name="IsNamed">Whether the entry has an equals sign.</param>
internal sealed record ListedNode(string Name, EndPoint Address, bool IsNamed)
{
    private const int EntriesMax = 1_000;

    public string Host => Address is DnsEndPoint dns ? dns.Host.TrimEnd('.') : ((IPEndPoint)Address).Address.ToString();

    public bool IsLoopback => Address is IPEndPoint ip ? IPAddress.IsLoopback(ip.Address) : Host is "localhost";

    /// <exception cref="FormatException">The list is empty, or has an invalid or repeated entry.</exception>
    public static ListedNode[] ParseList(string text)
    {
        ListedNode[] parsed = [.. SettingLists.SplitAddresses(text).Select(Parse)];
        if (parsed.Length is 0 or > EntriesMax)
            throw new FormatException($"It has {parsed.Length:N0} entries; allowed are 1 to {EntriesMax:N0}.");

        // The first label does not tell db.east and db.west apart.
        ListedNode[] list = [.. parsed.Select(node => !node.IsNamed && parsed.Count(other => other.Name == node.Name) > 1
            ? node with { Name = EndPointText.Format(node.Address) } : node)];
        string? twice = Repeated(static node => EndPointText.Format(node.Address)) ?? Repeated(static node => node.Name);
        return twice is null ? list : throw new FormatException($"It has {twice} twice.");

        string? Repeated(Func<ListedNode, string> key) =>
            list.CountBy(key, StringComparer.OrdinalIgnoreCase).FirstOrDefault(static count => count.Value > 1).Key;
    }

    /// <summary>The local address to bind so that the others can reach this process at <paramref name="address"/>.</summary>
    public static IPEndPoint? ListenerFor(EndPoint? address) => address is DnsEndPoint dns
        ? new(dns.Host.TrimEnd('.').Split('.')[^1] is "localhost" ? IPAddress.Loopback : IPAddress.Any, dns.Port)
        : address as IPEndPoint;

    /// <summary>Whether a host name or address means this entry's host. Either name may leave out the end of the domain.</summary>
    public bool IsOn(string host) => Address is DnsEndPoint ? IsPrefix(host, Host) || IsPrefix(Host, host) : host == Host;

    public override string ToString() => IsNamed ? $"{Name}={EndPointText.Format(Address)}" : EndPointText.Format(Address);

    private static bool IsPrefix(string labels, string name) => $"{name}.".StartsWith($"{labels}.", StringComparison.OrdinalIgnoreCase);

    private static ListedNode Parse(string entry)
    {
        string[] parts = entry.Split('=', 2, StringSplitOptions.TrimEntries);
        EndPoint address = AddressSetting.Parse(parts[^1]);
        if (WildcardAddress.Is(address))
            throw new FormatException($"'{entry}' is not an address that other nodes can dial.");
        return parts.Length == 2 ? new(parts[0], address, IsNamed: true)
            : new(address is DnsEndPoint { Host: not "localhost" } dns ? dns.Host.Split('.')[0] : parts[0], address, IsNamed: false);
    }
}
