using System.Globalization;
using System.Net;
using System.Threading.Channels;
using ShardForge.Network;

namespace ShardForge.Tests.Simulation;

/// <summary>A model of TCP between the simulated machines. An address is only a name here, and no socket is opened.</summary>
internal sealed class SimulatedNetwork(Dice dice)
{
    private const int DialsPerSecondMax = 400;

    private readonly Dictionary<EndPoint, Listener> _listeners = [];
    private readonly Dictionary<(SimulatedProcess From, EndPoint To, long Second), int> _dials = [];
    private int _connectionCount;

    /// <summary>The ends of connections that their processes have not closed.</summary>
    public List<SimulatedConnection> Open { get; } = [];

    /// <summary>Whether no packet is late, as a benchmark needs it.</summary>
    public bool IsSteady { get; init; }

    /// <summary>The faults of links that are in force.</summary>
    public List<LinkFault> Faults { get; } = [];

    /// <summary>The machines that have no power. They neither answer nor refuse.</summary>
    public List<Host> PoweredOff { get; } = [];

    public static IPEndPoint AddressOf(Host host, int port) => new(new IPAddress([127, 0, 0, (byte)(host.Index + 1)]), port);

    public ITransport TransportOf(SimulatedProcess process) => new Transport(this, process);

    /// <summary>Closes the connections of a machine's ended processes, as its kernel does after a kill or a boot.</summary>
    public void CloseAbandoned(Host host)
    {
        foreach (SimulatedConnection end in Open.FindAll(end => end.Process.Host == host && end.Process.IsDead))
            end.Close();
    }

    public bool IsCut(Host from, Host to)
    {
        foreach (LinkFault fault in Faults)
        {
            if (fault.DelayMax is null && from != to && fault.Covers(from, to))
                return true;
        }

        return false;
    }

    public TimeSpan ChooseLatency(Host from, Host to)
    {
        TimeSpan latency = dice.Milliseconds(0.1, IsSteady ? 0.15 : dice.OneIn(50) ? 5 : 0.6);
        foreach (LinkFault fault in Faults)
        {
            if (fault.DelayMax is { } most && from != to && fault.Covers(from, to) && dice.OneIn(fault.DelaysOneIn))
                latency += dice.Milliseconds(0, most.TotalMilliseconds);
        }

        return latency;
    }

    private async ValueTask<ITransportConnection> ConnectAsync(SimulatedProcess process, EndPoint address,
        CancellationToken cancellationToken)
    {
        (SimulatedProcess, EndPoint, long) dial = (process, address, (long)Scheduler.Now.TotalSeconds);
        if (address is IPEndPoint { Port: World.PeerPort } && (_dials[dial] = _dials.GetValueOrDefault(dial) + 1) > DialsPerSecondMax)
            Report.Fail($"{process.Name} dials {address} again and again, without a pause.");
        await Task.Delay(1, cancellationToken);
        Listener? listener;
        while (_listeners.TryGetValue(address, out listener) && listener.Process.Host is var host
            && (PoweredOff.Contains(host) || IsCut(process.Host, host) || IsCut(host, process.Host)))
        {
            await Task.Delay(TimeSpan.FromSeconds(1), cancellationToken);
        }

        if (listener is null || listener.Process.IsDead || listener.IsClosed)
            throw new IOException($"Connecting to {address} failed: nobody listens there.");
        IPEndPoint local = AddressOf(process.Host, 10_000 + (++_connectionCount % 50_000));
        SimulatedConnection here = new(this, process, local, address), there = new(this, listener.Process, address, local);
        (here.Peer, there.Peer) = (there, here);
        Open.AddRange(here, there);
        Scheduler.Post(listener.Process, ChooseLatency(process.Host, listener.Process.Host), () => listener.Offer(there));
        return here;
    }

    private sealed class Transport(SimulatedNetwork network, SimulatedProcess process) : ITransport
    {
        public ITransportListener Listen(EndPoint endPoint)
        {
            IPEndPoint address = AddressOf(process.Host, ((IPEndPoint)endPoint).Port);
            return network._listeners[address] = new Listener(process, address);
        }

        public ValueTask<ITransportConnection> ConnectAsync(EndPoint endPoint, CancellationToken cancellationToken) =>
            network.ConnectAsync(process, endPoint is DnsEndPoint name ? Resolve(name) : endPoint, cancellationToken);

        // The first label is a machine's name, which is a letter and its number.
        private static IPEndPoint Resolve(DnsEndPoint name) =>
            AddressOf(new(int.Parse(name.Host.Split('.')[0][1..], CultureInfo.InvariantCulture) - 1), name.Port);
    }

    private sealed class Listener(SimulatedProcess process, EndPoint address) : ITransportListener
    {
        private readonly Channel<SimulatedConnection> _offered = Channel.CreateUnbounded<SimulatedConnection>();

        public SimulatedProcess Process => process;

        public EndPoint EndPoint => address;

        public bool IsClosed { get; private set; }

        public void Offer(SimulatedConnection end)
        {
            if (!_offered.Writer.TryWrite(end))
                end.Close();
        }

        public async ValueTask<ITransportConnection?> AcceptAsync(CancellationToken cancellationToken) =>
            await _offered.Reader.WaitToReadAsync(cancellationToken) && _offered.Reader.TryRead(out SimulatedConnection? end) ? end : null;

        public void Dispose()
        {
            IsClosed = true;
            _offered.Writer.TryComplete();
            while (_offered.Reader.TryRead(out SimulatedConnection? end))
                end.Close();
        }
    }
}

/// <summary>A fault of some directions between machines.</summary>
/// <param name="Covers">Whether the fault applies from the first machine to the second.</param>
/// <param name="DelayMax">The longest delay of a packet, or null if nothing arrives until the repair.</param>
/// <param name="DelaysOneIn">How rare a delayed packet is. It holds up the later ones of its connection, as a lost one does in TCP.</param>
internal sealed record LinkFault(Func<Host, Host, bool> Covers, TimeSpan? DelayMax = null, int DelaysOneIn = 1);
