using System.IO.Pipelines;
using System.Net.Sockets;
using ShardForge.Common;
using ShardForge.Network;

namespace ShardForge.Tests.Network;

/// <summary>A client node's connections, for which the event loop waits, open and fail like any others.</summary>
public sealed class PolledDialTests
{
    [Test]
    public async Task A_polled_connection_carries_bytes_and_a_closed_port_refuses_it()
    {
        using IDisposable? loop = EventLoop.TryHold();
        using CancellationTokenSource limit = new(PeerWorld.Patience);
        TcpTransport transport = new() { PollsDialled = true };
        using ITransportListener listener = transport.Listen(PeerWorld.AnyPort);
        await using (ITransportConnection dialled = await transport.ConnectAsync(listener.EndPoint, limit.Token))
        {
            await using ITransportConnection accepted = (await listener.AcceptAsync(limit.Token))!;
            Task<ReadResult> reading = dialled.Input.ReadAsync(limit.Token).AsTask();
            await accepted.Output.WriteAsync(new byte[3], limit.Token);
            Assert.That((await reading).Buffer.Length, Is.EqualTo(3));
            await ThreadPoolYield.OffLoop();
        }

        // A bound socket that does not listen keeps the port from other tests.
        using Socket closed = new(listener.EndPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        closed.Bind(PeerWorld.AnyPort);
        await Assert.ThatAsync(async () => await transport.ConnectAsync(closed.LocalEndPoint!, limit.Token),
            Throws.InstanceOf<IOException>().With.Message.Contains("ConnectionRefused"));
    }
}
