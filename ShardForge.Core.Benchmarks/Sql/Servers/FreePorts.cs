using System.Net;
using System.Net.Sockets;

namespace ShardForge.Benchmarks.Sql.Servers;

/// <summary>Finds ports on loopback that nobody listens on.</summary>
internal static class FreePorts
{
    public static int[] Find(int count)
    {
        Socket[] sockets = [.. Enumerable.Range(0, count).Select(static _ => new Socket(SocketType.Stream, ProtocolType.Tcp))];
        try
        {
            Array.ForEach(sockets, static socket => socket.Bind(new IPEndPoint(IPAddress.Loopback, 0)));
            return Array.ConvertAll(sockets, static socket => ((IPEndPoint)socket.LocalEndPoint!).Port);
        }
        finally
        {
            Array.ForEach(sockets, static socket => socket.Dispose());
        }
    }
}
