using System.Net;
using System.Net.Sockets;

namespace ShardForge.Tests.Cluster;

/// <summary>Finds free TCP ports on the loopback interface.</summary>
internal static class TestPorts
{
    /// <summary>The cluster secret of this process's nodes, which a peer port needs.</summary>
    public static string Secret { get; } = Guid.NewGuid().ToString();

    /// <summary>Returns distinct addresses for the members n1, n2 and so on.</summary>
    public static Dictionary<string, EndPoint> Members(int count) => Free(count).Index()
        .ToDictionary(static each => $"n{each.Index + 1}", static EndPoint (each) => new IPEndPoint(IPAddress.Loopback, each.Item));

    public static IPEndPoint[] Addresses(int count) => [.. Free(count).Select(static port => new IPEndPoint(IPAddress.Loopback, port))];

    public static int[] Free(int count)
    {
        // All sockets stay bound until every port is known, so that the ports are distinct.
        Socket[] held = [.. Enumerable.Range(0, count).Select(static _ =>
        {
            Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
            socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
            return socket;
        })];
        int[] ports = [.. held.Select(static socket => ((IPEndPoint)socket.LocalEndPoint!).Port)];
        foreach (Socket socket in held)
            socket.Dispose();
        return ports;
    }
}
