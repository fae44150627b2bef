namespace ShardForge.Network;

/// <summary>The set of a node's open connections, of both directions and all purposes.</summary>
internal sealed class PeerConnections
{
    private const int NodesPerPingTick = 3;

    private readonly Lock _gate = new();
    private readonly HashSet<PeerConnection> _open = [];
    private CloseCause? _closed;
    private int _ticksSincePing;

    public bool Any
    {
        get
        {
            lock (_gate)
                return _open.Count > 0;
        }
    }

    /// <summary>
    /// Starts a connection and tracks it until it is removed. If the node is shutting down, the connection is closed at once with the same
    /// cause as the others.
    /// </summary>
    public void Start(PeerConnection connection)
    {
        CloseCause? closed;
        lock (_gate)
        {
            _open.Add(connection);
            closed = _closed;
        }

        connection.Start();
        if (closed is not null)
            connection.Close(closed);
    }

    public void Remove(PeerConnection connection)
    {
        lock (_gate)
            _open.Remove(connection);
    }

    public int Count(LinkDirection direction)
    {
        int count = 0;
        lock (_gate)
        {
            foreach (PeerConnection connection in _open)
                count += connection.Direction == direction ? 1 : 0;
        }

        return count;
    }

    public List<HandshakeHello> Hellos(string nodeId)
    {
        List<HandshakeHello> hellos = [];
        lock (_gate)
        {
            foreach (PeerConnection connection in _open)
            {
                if (!connection.IsClosed && string.Equals(connection.Remote.NodeId, nodeId, StringComparison.Ordinal))
                    hellos.Add(connection.Remote);
            }
        }

        return hellos;
    }

    public bool HasClientBelow(int featureLevel)
    {
        lock (_gate)
            return _open.Any(open => !open.IsClosed && open.Remote.Role == PeerRole.Client && open.Remote.FeatureLevel < featureLevel);
    }

    /// <summary>Runs the heartbeat and silence check of every connection.</summary>
    /// <param name="passed">The time that this tick counts for.</param>
    /// <param name="silenceMax">The time without a frame after which a connection is closed.</param>
    /// <param name="pingTicksMax">The most ticks between two pings. A node with many peers pings each of them less often.</param>
    public void Tick(TimeSpan passed, TimeSpan silenceMax, int pingTicksMax)
    {
        bool pings = ++_ticksSincePing >= Math.Min((Count(LinkDirection.Outgoing) + 1) / NodesPerPingTick, pingTicksMax);
        if (pings)
            _ticksSincePing = 0;
        foreach (PeerConnection connection in Snapshot())
            connection.Tick(passed, silenceMax, pings);
    }

    /// <summary>Closes the connections with one peer.</summary>
    public void Close(string nodeId, CloseCause cause)
    {
        foreach (PeerConnection connection in Snapshot())
        {
            if (string.Equals(connection.Remote.NodeId, nodeId, StringComparison.Ordinal))
                connection.Close(cause);
        }
    }

    /// <summary>Closes all connections, including any that are started later.</summary>
    public void CloseAll(CloseCause cause)
    {
        lock (_gate)
            _closed ??= cause;
        foreach (PeerConnection connection in Snapshot())
            connection.Close(cause);
    }

    private PeerConnection[] Snapshot()
    {
        lock (_gate)
            return [.. _open];
    }
}
