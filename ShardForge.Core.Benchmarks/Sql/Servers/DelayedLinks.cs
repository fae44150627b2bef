using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using ShardForge.Common;

namespace ShardForge.Benchmarks.Sql.Servers;

/// <summary>TCP relays on loopback that hold all bytes for a fixed time, as a network does. They end with the process.</summary>
internal sealed class DelayedLinks(TimeSpan delay)
{
    /// <summary>Returns a new port that leads to the given one.</summary>
    public int To(int port)
    {
        Socket listener = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        listener.Listen();
        Start(listener.Dispose, () =>
        {
            while (true)
                Connect(listener.Accept(), port);
        });
        return ((IPEndPoint)listener.LocalEndPoint!).Port;
    }

    private static void Start(Action end, Action work) => new Thread(() =>
    {
        try
        {
            work();
        }
        catch (Exception error) when (error is SocketException or ObjectDisposedException)
        {
            // One side has closed the connection, or does not listen yet.
        }

        end();
    })
    { IsBackground = true }.Start();

    private void Connect(Socket near, int port) => Start(near.Dispose, () =>
    {
        using Socket far = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        near.NoDelay = far.NoDelay = true;
        far.Connect(IPAddress.Loopback, port);
        Start(far.Dispose, () => Relay(near, far));
        Relay(far, near);
    });

    private void Relay(Socket from, Socket to)
    {
        BlockingCollection<(byte[] Bytes, long ReadAt)> onTheWay = [];
        Start(onTheWay.CompleteAdding, () =>
        {
            byte[] buffer = new byte[64 * 1024];
            while (from.Receive(buffer) is > 0 and int count)
                onTheWay.Add((buffer[..count], Stopwatch.GetTimestamp()));
        });
        foreach ((byte[] bytes, long readAt) in onTheWay.GetConsumingEnumerable())
        {
            if (delay - Stopwatch.GetElapsedTime(readAt) is { Ticks: > 0 } left)
                ShortSleep.For(left);
            to.Send(bytes);
        }
    }
}
