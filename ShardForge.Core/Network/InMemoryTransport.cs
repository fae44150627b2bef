using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Net;
using System.Threading.Channels;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>The address space of an in-memory network. Nodes that share an instance can reach each other.</summary>
internal sealed class InMemoryNetwork
{
    private const int FirstPort = 20_000;
    private readonly ConcurrentDictionary<EndPoint, InMemoryTransport.Listener> _listeners = new();
    private int _lastPort = FirstPort;

    /// <summary>Allocates an unused port.</summary>
    public int NextPort() => Interlocked.Increment(ref _lastPort);

    public bool TryAdd(InMemoryTransport.Listener listener) => _listeners.TryAdd(listener.EndPoint, listener);

    public void Remove(InMemoryTransport.Listener listener) => _listeners.TryRemove(new(listener.EndPoint, listener));

    /// <summary>Finds the listener on an address, or on a wildcard address with the same port.</summary>
    public InMemoryTransport.Listener? Find(EndPoint endPoint)
    {
        if (_listeners.TryGetValue(endPoint, out InMemoryTransport.Listener? listener))
            return listener;
        if (endPoint is not IPEndPoint { Port: int port })
            return null;
        return _listeners.TryGetValue(new IPEndPoint(IPAddress.Any, port), out listener)
            || _listeners.TryGetValue(new IPEndPoint(IPAddress.IPv6Any, port), out listener)
            ? listener
            : null;
    }
}

/// <summary>A transport for nodes in one process, which uses pipes with back-pressure instead of sockets.</summary>
internal sealed class InMemoryTransport(InMemoryNetwork network) : ITransport
{
    private const int BufferedBytes = 256 * 1024;
    private const int Backlog = 512;

    public ITransportListener Listen(EndPoint endPoint)
    {
        EndPoint bound = endPoint is IPEndPoint { Port: 0 } address ? new IPEndPoint(address.Address, network.NextPort()) : endPoint;
        Listener listener = new(network, bound);
        if (!network.TryAdd(listener))
            throw new ConfigurationException("ListenEndPoint", $"ListenEndPoint {bound} is in use. Nothing was started.");
        return listener;
    }

    public ValueTask<ITransportConnection> ConnectAsync(EndPoint endPoint, CancellationToken cancellationToken)
    {
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled<ITransportConnection>(cancellationToken);

        IPEndPoint local = new(IPAddress.Loopback, network.NextPort());
        Pipe there = NewPipe(LoopScheduler.Instance), back = NewPipe(PipeScheduler.ThreadPool);
        Connection dialled = new(back, there, local, endPoint), accepted = new(there, back, endPoint, local);
        return network.Find(endPoint)?.TryOffer(accepted) == true
            ? ValueTask.FromResult<ITransportConnection>(dialled)
            : ValueTask.FromException<ITransportConnection>(new IOException($"Connecting to {endPoint} failed: nobody listens there."));
    }

    private static Pipe NewPipe(PipeScheduler reader) => new(new PipeOptions(readerScheduler: reader,
        pauseWriterThreshold: BufferedBytes, resumeWriterThreshold: BufferedBytes / 2, useSynchronizationContext: false));

    /// <summary>Resumes the reads of an accepted connection on the <see cref="EventLoop"/>, as those of a socket are.</summary>
    private sealed class LoopScheduler : PipeScheduler
    {
        public static LoopScheduler Instance { get; } = new();

        public override void Schedule(Action<object?> action, object? state) => EventLoop.Queue(action, state, EventLoop.Main);
    }

    internal sealed class Listener(InMemoryNetwork network, EndPoint endPoint) : ITransportListener
    {
        private readonly Channel<Connection> _offered = Channel.CreateBounded<Connection>(Backlog);

        public EndPoint EndPoint { get; } = endPoint;

        public async ValueTask<ITransportConnection?> AcceptAsync(CancellationToken cancellationToken)
        {
            while (await _offered.Reader.WaitToReadAsync(cancellationToken).ConfigureAwait(false))
            {
                if (_offered.Reader.TryRead(out Connection? connection))
                    return connection;
            }

            return null;
        }

        public bool TryOffer(Connection connection) => _offered.Writer.TryWrite(connection);

        public void Dispose()
        {
            network.Remove(this);
            _offered.Writer.TryComplete();
            while (_offered.Reader.TryRead(out Connection? connection))
                connection.Abort();
        }
    }

    /// <summary>
    /// One end of a connection. An abort cancels the pending reads and flushes of both ends; each end then completes its own reader and
    /// writer, as pipes require.
    /// </summary>
    internal sealed class Connection(Pipe input, Pipe output, EndPoint local, EndPoint remote) : ITransportConnection
    {
        public PipeReader Input => input.Reader;

        public PipeWriter Output => output.Writer;

        public EndPoint? Local { get; } = local;

        public EndPoint? Remote { get; } = remote;

        public void Abort()
        {
            input.Reader.CancelPendingRead();
            input.Writer.CancelPendingFlush();
            output.Reader.CancelPendingRead();
            output.Writer.CancelPendingFlush();
        }

        public async ValueTask DisposeAsync()
        {
            await input.Reader.CompleteAsync().ConfigureAwait(false);
            await output.Writer.CompleteAsync().ConfigureAwait(false);
        }
    }
}
