using System.Globalization;
using System.Net;

namespace ShardForge;

/// <summary>Parses node addresses in settings: <c>10.0.0.5:7400</c>, <c>[::1]:7400</c>, <c>node-1.example:7400</c>.</summary>
/// <remarks>
/// Stricter than <see cref="IPEndPoint.Parse(string)"/>, which takes <c>7400</c> for the address 0.0.28.232 and an address without a port
/// for one with port 0.
/// </remarks>
internal static class AddressSetting
{
    /// <exception cref="FormatException">The text is not a valid address; the message shows the allowed forms.</exception>
    public static EndPoint Parse(string text)
    {
        text = text.Trim();
        int colon = text.LastIndexOf(':');
        string host = colon < 0 ? text : text[..colon];
        if (colon < 0 || !ushort.TryParse(text.AsSpan(colon + 1), NumberStyles.None, CultureInfo.InvariantCulture, out ushort port)
                || host.Contains(':') != host.StartsWith('['))
            throw Refused(text, "an address and a port are expected");
        if (host.StartsWith('['))
            return host.EndsWith(']') && IPAddress.TryParse(host[1..^1], out IPAddress? six) ? new IPEndPoint(six, port)
                : throw Refused(text, "the part in brackets is not an IPv6 address");
        if (IPAddress.TryParse(host, out IPAddress? four))
            return four.ToString() == host ? new IPEndPoint(four, port)
                : throw Refused(text, "the IPv4 address does not have four decimal numbers");
        // The check for a digit rejects 10.0.0.256, which would otherwise pass as a host name. A dot at the end makes a name absolute.
        return Uri.CheckHostName(host) == UriHostNameType.Dns && host.TrimEnd('.').Split('.')[^1] is [not (>= '0' and <= '9'), ..]
            ? new DnsEndPoint(host, port)
            : throw Refused(text, $"'{host}' is neither an address nor a name");
    }

    /// <summary>
    /// Parses a local address to bind. The only host name allowed is <c>localhost</c>, since a name can resolve to several addresses.
    /// </summary>
    /// <exception cref="FormatException">The text is not such an address.</exception>
    public static IPEndPoint ParseIP(string text) => Parse(text) switch
    {
        IPEndPoint address => address,
        DnsEndPoint { Host: "localhost" } name => new IPEndPoint(IPAddress.Loopback, name.Port),
        _ => throw Refused(text, "a listener needs a local IP address (0.0.0.0 for all), not a host name"),
    };

    /// <summary>Parses a list of addresses, which may be empty.</summary>
    /// <exception cref="FormatException">An entry is not a valid address.</exception>
    public static EndPoint[] ParseList(string text) => Array.ConvertAll(SettingLists.SplitAddresses(text), Parse);

    private static FormatException Refused(string text, string why) =>
        new($"'{text}' is not a valid node address: {why}. Write 10.0.0.5:7400, [::1]:7400 or node-1.example:7400.");
}
