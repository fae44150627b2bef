using System.Net;
using System.Net.Sockets;

namespace ShardForge.Tests.Processes;

/// <summary>Finds ports for nodes that are killed and started again.</summary>
internal static class ProcessPorts
{
    /// <summary>
    /// Returns ports that are free now. They are below the ephemeral port range, so the operating system will not hand them out.
    /// A fixture that runs beside this one leaves the first ports to it by <paramref name="skipped"/>.
    /// </summary>
    public static Dictionary<string, int> Find(IEnumerable<WriteRecord> records, int skipped = 0)
    {
        const int First = 20_000, Count = 12_000;
        int port = First + (((Environment.ProcessId * 37) + skipped) % Count);
        Dictionary<string, int> ports = [];
        foreach (WriteRecord record in records)
        {
            do
                port = First + ((port - First + 1) % Count);
            while (!IsFree(port));
            ports.Add(record.NodeId, port);
        }

        return ports;
    }

    private static bool IsFree(int port)
    {
        try
        {
            using Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            socket.Bind(new IPEndPoint(IPAddress.Loopback, port));
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
