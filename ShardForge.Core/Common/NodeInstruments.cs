using System.Diagnostics;
using System.Diagnostics.Metrics;

namespace ShardForge.Common;

/// <summary>The interface through which a node's components record metrics. Without a listener, recording costs one check.</summary>
/// <remarks>Durations are passed as the <see cref="Stopwatch.GetTimestamp"/> at which they began. Thread-safe.</remarks>
internal sealed class NodeInstruments : IDisposable
{
    /// <summary>
    /// The maximum age of cached readings. They are also refreshed for each collection, which is detected when a gauge is read twice.
    /// </summary>
    private static readonly TimeSpan s_readingsLife = TimeSpan.FromSeconds(1);

    [ThreadStatic]
    private static NodeInstruments? s_onlyObserved;

    private readonly Lock _gate = new();
    private Instruments? _instruments;          // null until the instruments have been created

    private ulong _backedUpTo;
    private int _sqlConnections;

    // Guarded by the gate.
    private Func<NodeReadings?>? _source;
    private NodeReadings? _readings;
    private long _readAt;
    private ulong _shown;                       // a bit for each gauge that has reported the cached readings

    private NodeInstruments(string nodeId, string clusterName)
    {
        // The tag is a string of its own, so that its reference tells this node from one of the same name in another cluster.
        Tag = new(Instruments.NodeTag, new string(nodeId));
        Calls = new CallMeter(Tag, clusterName);
    }

    /// <summary>Instruments that record nothing, for components outside a node, as in tests.</summary>
    public static NodeInstruments None { get; } = new(nodeId: "", clusterName: "");

    /// <summary>Completes when the instruments have been created and recording has begun.</summary>
    public Task Ready { get; private set; } = Task.CompletedTask;

    public KeyValuePair<string, object?> Tag { get; }

    public CallMeter Calls { get; }

    /// <summary>
    /// Creates a node's instruments. The first creation in a process takes about 20 ms of JIT time, so it runs in parallel with the node's
    /// startup.
    /// </summary>
    /// <param name="meters">The host's meter factory, which owns the meter, or null to use the process-wide meter.</param>
    /// <param name="nodeId">The node's id, which tags every measurement.</param>
    /// <param name="clusterName">The cluster's name, which tags client calls.</param>
    public static NodeInstruments Create(IMeterFactory? meters, string nodeId, string clusterName)
    {
        NodeInstruments node = new(nodeId, clusterName);
        node.Ready = Task.Run(() => node.RecordOn(meters is null
            ? Instruments.OfProcess
            : new Instruments(meters.Create(new MeterOptions(Instruments.MeterName)))));
        return node;
    }

    /// <summary>Sets the source of the node's gauge values, until disposal. Call it after <see cref="Ready"/> has completed.</summary>
    /// <param name="source">Called at collection time. Returns null if no readings are available.</param>
    public void Show(Func<NodeReadings?> source)
    {
        lock (_gate)
            _source = source;
        _instruments!.Add(this);
    }

    /// <summary>Collects this node's gauges, without those of the other nodes that share the process-wide meter.</summary>
    public void Observe(MeterListener listener)
    {
        s_onlyObserved = this;
        try
        {
            listener.RecordObservableInstruments();
        }
        finally
        {
            s_onlyObserved = null;
        }
    }

    /// <summary>Returns the readings for one gauge, refreshing them once per collection.</summary>
    /// <param name="gauge">The gauge's index, below 64.</param>
    public NodeReadings? Read(int gauge)
    {
        if (s_onlyObserved is { } only && only != this)
            return null;
        ulong bit = 1UL << gauge;
        if (gauge == 0)
            Calls.RecordRest();
        lock (_gate)
        {
            if ((_shown & bit) != 0 || _readings is null || Stopwatch.GetElapsedTime(_readAt) > s_readingsLife)
            {
                _readings = _source?.Invoke();
                _readAt = Stopwatch.GetTimestamp();
                _shown = 0;
            }

            _shown |= bit;
            return _readings;
        }
    }

    /// <summary>The timestamp up to which this node knows the cluster to be backed up, or zero if it knows of no backup.</summary>
    public Timestamp BackedUpTo => new(Volatile.Read(ref _backedUpTo));

    /// <summary>Records that a backup or an archive segment is complete.</summary>
    public void BackedUp(Timestamp upTo) => Volatile.Write(ref _backedUpTo, Math.Max(upTo.Value, Volatile.Read(ref _backedUpTo)));

    public void Retried() => Count(_instruments?.Retries, Tag);

    public void LeaderChanged() => Count(_instruments?.NewLeaders, Tag);

    /// <summary>The names of the fast paths that a commit takes.</summary>
    public const string EarlyRelease = "early_release";

    public void TookFastPath(string name)
    {
        if (_instruments is { FastPaths.Enabled: true } all)
            Count(all.FastPaths, Tag, new(Instruments.FastPathTag, name));
    }

    public int SqlConnections => Volatile.Read(ref _sqlConnections);

    public void CountSqlConnections(int change) => Interlocked.Add(ref _sqlConnections, change);

    public void SqlFailed(string sqlState) => Count(_instruments?.Errors, Tag, new(CallMeter.StatusTag, sqlState));

    public void WaitedForLocks(TimeSpan wait) => Record(_instruments?.LockWaits, wait);

    public void WaitedForAdmission(TimeSpan wait) => Record(_instruments?.AdmissionWaits, wait);

    public void LogFlushed(long begun) => Record(_instruments?.LogFlushes, begun);

    /// <returns>A value for <see cref="ProposalEnded"/>: the current timestamp, or 0 without reading the clock if there is no
    /// listener.</returns>
    public long ProposalBegins() => _instruments is { Proposals.Enabled: true } ? Stopwatch.GetTimestamp() : 0;

    public void ProposalEnded(long begun)
    {
        if (begun != 0)
            Record(_instruments?.Proposals, begun);
    }

    public void Stalled(long begun) => Record(_instruments?.Stalls, begun);

    public void LinkAnswered(TimeSpan roundTrip) => Record(_instruments?.RoundTrips, roundTrip);

    /// <summary>Removes the node from the gauges. A collection that is in progress gets no readings.</summary>
    public void Dispose()
    {
        _instruments?.Remove(this);
        lock (_gate)
        {
            _source = null;
            _readings = null;
        }
    }

    private void RecordOn(Instruments instruments)
    {
        Volatile.Write(ref _instruments, instruments);
        Calls.RecordOn(instruments);
    }

    private void Record(Histogram<double>? histogram, long begun)
    {
        if (histogram is { Enabled: true })
            Record(histogram, Stopwatch.GetElapsedTime(begun));
    }

    private void Record(Histogram<double>? histogram, TimeSpan time)
    {
        try
        {
            histogram?.Record(time.TotalSeconds, Tag);
        }
        catch (Exception)
        {
            // The listeners are the application's. They run between the steps of the log and the links, which have to go on.
        }
    }

    private static void Count(Counter<long>? counter, params ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        try
        {
            counter?.Add(1, tags);
        }
        catch (Exception)
        {
            // As with a duration, only the measurement is lost.
        }
    }
}
