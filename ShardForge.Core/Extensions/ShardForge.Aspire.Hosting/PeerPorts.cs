using System.Net;
using System.Net.Sockets;
using System.Text.Json;

namespace Aspire.Hosting;

/// <summary>Gives each storage node a port, and keeps it in a file beside the nodes' directories for the next run.</summary>
/// <remarks>These are not endpoints of Aspire, whose replicas share one proxy, because a node dials a certain peer.</remarks>
internal static class PeerPorts
{
    // An outgoing connection could take an ephemeral port before its node listens. Those begin at 32,768 or above.
    private const int First = 20_000, Count = 12_000;

    public static Dictionary<string, int> Assign(string folder, IReadOnlyList<string> nodes, int? firstPort)
    {
        if (firstPort is { } first)
            return nodes.Index().ToDictionary(static node => node.Item, node => first + node.Index, StringComparer.Ordinal);

        string path = Path.Combine(folder, "ports.json");
        Dictionary<string, int> ports =
            JsonSerializer.Deserialize<Dictionary<string, int>>(File.Exists(path) ? File.ReadAllText(path) : "{}")!;
        int start = Random.Shared.Next(Count);
        foreach (string node in nodes.Where(node => !ports.ContainsKey(node)))
        {
            ports[node] = Enumerable.Range(start, Count).Select(static step => First + (step % Count))
                .First(port => !ports.ContainsValue(port) && IsFree(port));
        }

        File.WriteAllText($"{path}.tmp", JsonSerializer.Serialize(ports));
        File.Move($"{path}.tmp", path, overwrite: true);
        return nodes.ToDictionary(static node => node, node => ports[node], StringComparer.Ordinal);
    }

    private static bool IsFree(int port)
    {
        using Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            socket.Bind(new IPEndPoint(IPAddress.Loopback, port));
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
