using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using System.Threading.Channels;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>Peer links over TCP.</summary>
/// <remarks>
/// The pipes wrap the socket directly, without copy loops, so reads and writes run on the calling thread or on the socket's completion
/// thread.
/// </remarks>
internal sealed class TcpTransport : ITransport
{
    private const int Backlog = 512;

    /// <summary>Whether the <see cref="EventLoop"/> also waits for dialled connections, which are all that a client node has.</summary>
    public bool PollsDialled { get; init; }

    public ITransportListener Listen(EndPoint endPoint)
    {
        if (endPoint is not IPEndPoint address)
        {
            throw new ConfigurationException(
                "ListenEndPoint", $"ListenEndPoint {endPoint} is not an IP address and port of this machine; names cannot be bound.");
        }

        Socket socket = new(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            // [::] means all addresses, so accept IPv4 peers too.
            if (address.Address.Equals(IPAddress.IPv6Any) && Socket.OSSupportsIPv4)
                socket.DualMode = true;
            socket.Bind(address);
            socket.Listen(Backlog);
            return new TcpListener(socket);
        }
        catch (SocketException error)
        {
            socket.Dispose();
            string reason = error.SocketErrorCode == SocketError.AddressAlreadyInUse ? "is in use" : "cannot be bound";
            throw new ConfigurationException(
                "ListenEndPoint", $"ListenEndPoint {address} {reason} ({error.SocketErrorCode}: {error.Message}). Nothing was started.", error);
        }
    }

    public async ValueTask<ITransportConnection> ConnectAsync(EndPoint endPoint, CancellationToken cancellationToken)
    {
        Socket? socket = null;
        try
        {
            bool isPolled = PollsDialled && EventLoop.Main is not null;
            socket = await TcpDialer.ConnectAsync(endPoint, isPolled, cancellationToken).ConfigureAwait(false);
            return new TcpConnection(socket, isPolled);
        }
        catch (SocketException error)
        {
            socket?.Dispose();
            throw new IOException($"Connecting to {endPoint} failed ({error.SocketErrorCode}: {error.Message}).", error);
        }
    }

    public async ValueTask<IPAddress?> FindLocalAddressAsync(EndPoint peer, AddressFamily family, CancellationToken cancellationToken)
    {
        try
        {
            IPEndPoint? address = peer as IPEndPoint;
            if (peer is DnsEndPoint name)
            {
                IPAddress[] found = await Dns.GetHostAddressesAsync(name.Host, family, cancellationToken).ConfigureAwait(false);
                address = found.Length > 0 ? new(found[0], name.Port) : null;
            }

            if (address is null || (family != AddressFamily.Unspecified && address.AddressFamily != family))
                return null;

            // Connecting a UDP socket sends nothing; the OS only looks up the route.
            using Socket socket = new(address.AddressFamily, SocketType.Dgram, ProtocolType.Udp);
            await socket.ConnectAsync(address, cancellationToken).ConfigureAwait(false);
            return (socket.LocalEndPoint as IPEndPoint)?.Address;
        }
        catch (SocketException)
        {
            return null;
        }
    }

    private sealed class TcpListener : ITransportListener
    {
        private readonly Socket _socket;
        private readonly Channel<(Socket? Accepted, SocketException? Error)> _arrivals =
            Channel.CreateBounded<(Socket?, SocketException?)>(Backlog);

        public TcpListener(Socket socket)
        {
            (_socket, EndPoint) = (socket, socket.LocalEndPoint!);
            _ = Acceptor.Start(socket, Add, error => _arrivals.Writer.TryWrite((null, error)));
        }

        public EndPoint EndPoint { get; }

        public async ValueTask<ITransportConnection?> AcceptAsync(CancellationToken cancellationToken)
        {
            while (await _arrivals.Reader.WaitToReadAsync(cancellationToken).ConfigureAwait(false))
            {
                if (!_arrivals.Reader.TryRead(out (Socket? Accepted, SocketException? Error) arrival))
                    continue;
                if (arrival.Error is { } error)
                    throw new IOException($"Accepting on {EndPoint} failed ({error.SocketErrorCode}: {error.Message}).", error);
                try
                {
                    return new TcpConnection(arrival.Accepted!, isPolled: true);
                }
                catch (SocketException)
                {
                    arrival.Accepted!.Dispose();                                 // gone before it was served
                }
            }

            return null;
        }

        public void Dispose()
        {
            _socket.Dispose();
            _arrivals.Writer.TryComplete();
            while (_arrivals.Reader.TryRead(out (Socket? Accepted, SocketException? Error) arrival))
                arrival.Accepted?.Dispose();
        }

        private void Add(Socket accepted)
        {
            if (!_arrivals.Writer.TryWrite((accepted, null)))
                accepted.Dispose();
        }
    }

    private sealed class TcpConnection : ITransportConnection
    {
        // One read takes at most this many bytes from the socket, and a batch of frames usually fits into one write of this size.
        private const int BufferBytes = 64 * 1024;

        private readonly Socket _socket;
        private readonly NetworkStream _stream;
        private int _ended;

        public TcpConnection(Socket socket, bool isPolled)
        {
            socket.NoDelay = true;
            _socket = socket;
            Local = socket.LocalEndPoint;
            Remote = socket.RemoteEndPoint;

            // A storage node gets requests and nearly all replies over the connections that its peers have opened.
            _stream = isPolled ? new PolledStream(socket) : new NetworkStream(socket, ownsSocket: true);
            Input = PipeReader.Create(
                _stream, new StreamPipeReaderOptions(bufferSize: BufferBytes, minimumReadSize: 4096, leaveOpen: true));
            Output = PipeWriter.Create(_stream, new StreamPipeWriterOptions(minimumBufferSize: BufferBytes, leaveOpen: true));
        }

        public PipeReader Input { get; }

        public PipeWriter Output { get; }

        public EndPoint? Local { get; }

        public EndPoint? Remote { get; }

        public void Abort()
        {
            if (Interlocked.Exchange(ref _ended, 1) != 0)
                return;
            _socket.Close(0);       // resets: the other side is not left waiting
            (_stream as PolledStream)?.Dispose();
        }

        public async ValueTask DisposeAsync()
        {
            bool orderly = Interlocked.Exchange(ref _ended, 1) == 0;
            Exception? unsent = orderly ? null : new IOException("The connection was aborted.");
            await Input.CompleteAsync().ConfigureAwait(false);
            try
            {
                await Output.CompleteAsync(unsent).ConfigureAwait(false);
                if (orderly)
                    _socket.Shutdown(SocketShutdown.Both);
            }
            catch (Exception error) when (error is IOException or SocketException or ObjectDisposedException)
            {
                // The peer has already closed the connection, which is fine.
            }

            await _stream.DisposeAsync().ConfigureAwait(false);
        }
    }
}
