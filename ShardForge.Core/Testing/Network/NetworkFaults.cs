using System.Collections.Concurrent;
using System.Net;

namespace ShardForge.Testing.Network;

/// <summary>The network faults injected between the nodes of one test, shared by their <see cref="FaultyTransport"/>s.</summary>
/// <remarks>
/// A blocked direction holds bytes back, as a real partition does with TCP: nothing fails and nothing arrives, not even a close, until it
/// is healed or a timeout expires. Dropped frames are lost permanently, and the receiver detects the gap. Changes apply to open connections
/// from the next frame. Randomness is seeded. The handshake is never dropped or duplicated, so that nodes can reconnect. Thread-safe.
/// </remarks>
internal sealed class NetworkFaults(int seed, TimeProvider? timeProvider = null)
{
    // Linux's minimum retransmission timeout, and its timeout for the first packet of a connection. Both double with each loss in a row.
    private static readonly TimeSpan s_retransmission = TimeSpan.FromMilliseconds(200), s_connectRetransmission = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan s_retransmissionsMax = TimeSpan.FromMinutes(2);

    private readonly Lock _gate = new();
    private readonly ConcurrentDictionary<EndPoint, int> _owners = new();
    private readonly HashSet<FaultyConnection> _connections = [];
    private readonly Random _random = new(seed);
    private readonly HashSet<(int From, int To)> _blocked = [];
    private readonly Dictionary<int, int> _groups = [];
    private readonly HashSet<int> _isolated = [];
    private readonly Dictionary<int, (long Since, TimeSpan Down, TimeSpan Up)> _flapping = [];
    private readonly Dictionary<int, double> _losses = [];
    private readonly HashSet<FaultyConnection> _dropped = [];
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private TimeSpan _delay;
    private double _dropProbability, _duplicateProbability;
    private bool _isPartitioned;
    private bool _isActive;

    public TimeProvider TimeProvider { get; } = timeProvider ?? TimeProvider.System;

    /// <summary>Whether any fault is active. If none is, frames are forwarded without inspection.</summary>
    public bool IsActive => Volatile.Read(ref _isActive);

    public TimeSpan Delay
    {
        get
        {
            lock (_gate)
                return _delay;
        }
    }

    /// <summary>
    /// Partitions the network: nodes in different groups cannot communicate. Unlisted nodes form one more group. Replaces an earlier
    /// partition.
    /// </summary>
    public void Partition(params int[][] groups) => Change(() =>
    {
        _groups.Clear();
        for (int group = 0; group < groups.Length; group++)
        {
            foreach (int node in groups[group])
                _groups[node] = group;
        }

        _isPartitioned = true;
    });

    /// <summary>Blocks traffic from one node to another, but not in the opposite direction.</summary>
    public void BlockLink(int from, int to) => Change(() => _blocked.Add((from, to)));

    /// <summary>Blocks all traffic to and from a node.</summary>
    public void Isolate(int node) => Change(() => _isolated.Add(node));

    /// <summary>Isolates a node and reconnects it in turns, beginning with the isolation.</summary>
    public void Flap(int node, TimeSpan down, TimeSpan up) => Change(() => _flapping[node] = (TimeProvider.GetTimestamp(), down, up));

    /// <summary>Loses a share of the packets to and from a node. TCP sends them again, so they are only late.</summary>
    public void LosePackets(int node, double share) => Change(() => _losses[node] = share);

    /// <summary>Blocks the connections that a node has now, but not later ones.</summary>
    public void DropConnections(int node) =>
        Change(() => _dropped.UnionWith(_connections.Where(connection => connection.Dialler == node || connection.Acceptor == node)));

    /// <summary>Draws the time that the next packet between two nodes spends waiting for retransmissions.</summary>
    public TimeSpan NextRetransmissions(int from, int to, bool isConnecting = false)
    {
        lock (_gate)
        {
            double arrives = (1 - _losses.GetValueOrDefault(from)) * (1 - _losses.GetValueOrDefault(to));
            TimeSpan total = TimeSpan.Zero, timeout = isConnecting ? s_connectRetransmission : s_retransmission;
            for (; arrives < 1 && total < s_retransmissionsMax && _random.NextDouble() >= arrives; timeout *= 2)
                total += timeout;
            return total;
        }
    }

    /// <summary>Adds latency to every frame.</summary>
    public void DelayLinks(TimeSpan delay) => Change(() => _delay = delay);

    /// <summary>Drops or duplicates each frame with the given probabilities.</summary>
    public void DamageFrames(double dropProbability, double duplicateProbability) => Change(() =>
    {
        _dropProbability = dropProbability;
        _duplicateProbability = duplicateProbability;
    });

    /// <summary>Removes all faults.</summary>
    public void Heal() => Change(() =>
    {
        _groups.Clear();
        _blocked.Clear();
        _isolated.Clear();
        _flapping.Clear();
        _losses.Clear();
        _dropped.Clear();
        _isPartitioned = false;
        _delay = TimeSpan.Zero;
        _dropProbability = _duplicateProbability = 0;
    });

    /// <summary>Breaks the open connections between two nodes, whoever dialled; they may be opened again at once.</summary>
    public void Cut(int first, int second)
    {
        List<FaultyConnection> cut = [];
        lock (_gate)
        {
            foreach (FaultyConnection connection in _connections)
            {
                (int dialler, int acceptor) = (connection.Dialler, connection.Acceptor);
                if ((dialler == first && acceptor == second) || (dialler == second && acceptor == first))
                    cut.Add(connection);
            }
        }

        foreach (FaultyConnection connection in cut)
            connection.Abort();
    }

    public bool IsBlocked(int from, int to)
    {
        lock (_gate)
            return IsBlockedLocked(from, to);
    }

    /// <summary>Waits until frames may go from one node to the other.</summary>
    public async ValueTask WaitUntilOpenAsync(int from, int to, CancellationToken cancellationToken, FaultyConnection? over = null)
    {
        while (true)
        {
            Task changed;
            TimeSpan flap;
            lock (_gate)
            {
                if (!IsBlockedLocked(from, to) && !(over is not null && _dropped.Contains(over)))
                    return;
                changed = _changed.Task;
                flap = DownTimeLeftLocked(from) is var left && left > TimeSpan.Zero ? left : DownTimeLeftLocked(to);
            }

            await changed.WaitAsync(flap > TimeSpan.Zero ? flap : s_retransmission, TimeProvider, cancellationToken)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            cancellationToken.ThrowIfCancellationRequested();
        }
    }

    /// <summary>How often the next frame arrives: 0, 1 or 2 times.</summary>
    public int NextCopies()
    {
        lock (_gate)
        {
            if (_dropProbability > 0 && _random.NextDouble() < _dropProbability)
                return 0;
            return _duplicateProbability > 0 && _random.NextDouble() < _duplicateProbability ? 2 : 1;
        }
    }

    /// <summary>The node that listens on an address, or null if it is not part of the test.</summary>
    public int? OwnerOf(EndPoint endPoint)
    {
        if (_owners.TryGetValue(endPoint, out int owner))
            return owner;
        if (endPoint is not IPEndPoint { Port: int port })
            return null;
        return _owners.TryGetValue(new IPEndPoint(IPAddress.Any, port), out owner)
            || _owners.TryGetValue(new IPEndPoint(IPAddress.IPv6Any, port), out owner)
            ? owner
            : null;
    }

    public void SetOwner(EndPoint endPoint, int node) => _owners[endPoint] = node;

    public void Add(FaultyConnection connection)
    {
        lock (_gate)
            _connections.Add(connection);
    }

    public void Remove(FaultyConnection connection)
    {
        lock (_gate)
            _connections.Remove(connection);
    }

    private void Change(Action change)
    {
        TaskCompletionSource changed;
        lock (_gate)
        {
            change();
            bool damages = _dropProbability > 0 || _duplicateProbability > 0;
            int faults = _blocked.Count + _isolated.Count + _flapping.Count + _losses.Count + _dropped.Count;
            Volatile.Write(ref _isActive, _isPartitioned || faults > 0 || _delay > TimeSpan.Zero || damages);
            (changed, _changed) = (_changed, new(TaskCreationOptions.RunContinuationsAsynchronously));
        }

        changed.SetResult();
    }

    private bool IsBlockedLocked(int from, int to) =>
        _blocked.Contains((from, to)) || IsCutOffLocked(from) || IsCutOffLocked(to)
        || (_isPartitioned && _groups.GetValueOrDefault(from, -1) != _groups.GetValueOrDefault(to, -1));

    private bool IsCutOffLocked(int node) => _isolated.Contains(node) || DownTimeLeftLocked(node) > TimeSpan.Zero;

    /// <summary>The time until a flapping node is connected again, which is not positive while it is connected.</summary>
    private TimeSpan DownTimeLeftLocked(int node) => _flapping.TryGetValue(node, out (long Since, TimeSpan Down, TimeSpan Up) flap)
        ? flap.Down - new TimeSpan(TimeProvider.GetElapsedTime(flap.Since).Ticks % (flap.Down + flap.Up).Ticks)
        : TimeSpan.Zero;
}
