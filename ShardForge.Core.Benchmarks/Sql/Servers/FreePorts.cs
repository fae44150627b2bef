using System.Net;
using System.Net.Sockets;

namespace ShardForge.Benchmarks.Sql.Servers;

/// <summary>Finds ports on loopback that nobody listens on.</summary>
internal static class FreePorts
{
    // An outgoing connection could take an ephemeral port before its server listens. Those begin at 32,768 or above.
    private const int First = 10_000, Count = 15_000;

    private static int s_last = Random.Shared.Next(Count);

    public static int[] Find(int count) =>
        [.. Enumerable.Range(0, Count).Select(static _ => First + (Interlocked.Increment(ref s_last) % Count)).Where(IsFree).Take(count)];

    private static bool IsFree(int port)
    {
        using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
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
