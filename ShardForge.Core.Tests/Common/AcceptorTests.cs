using System.Net;
using System.Net.Sockets;
using ShardForge.Common;

namespace ShardForge.Tests.Common;

internal sealed class AcceptorTests
{
    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(1);

    [Test]
    public async Task Closing_the_socket_ends_the_thread_and_frees_the_address([Values] bool isUnix)
    {
        EndPoint address = isUnix ? new UnixDomainSocketEndPoint(Path.Combine(Path.GetTempPath(), Path.GetRandomFileName()))
            : new IPEndPoint(IPAddress.Loopback, 0);
        ProtocolType protocol = isUnix ? ProtocolType.Unspecified : ProtocolType.Tcp;
        for (int round = 0; round < 20; round++)
        {
            using Socket listening = new(address.AddressFamily, SocketType.Stream, protocol);
            using Socket client = new(address.AddressFamily, SocketType.Stream, protocol);
            listening.Bind(address);
            listening.Listen();
            address = isUnix ? address : listening.LocalEndPoint!;
            TaskCompletionSource<Socket> arrived = new(TaskCreationOptions.RunContinuationsAsynchronously);
            SocketException? failure = null;
            Task accepting = Acceptor.Start(listening, arrived.SetResult, error => failure = error);
            await client.ConnectAsync(address);
            using Socket accepted = await arrived.Task.WaitAsync(s_patience);

            await Task.Run(listening.Close).WaitAsync(s_patience);
            await accepting.WaitAsync(s_patience);
            Assert.That(failure, Is.Null);
            await client.SendAsync(new byte[1]);
            Assert.That(await accepted.ReceiveAsync(new byte[1]), Is.EqualTo(1));
        }
    }
}
