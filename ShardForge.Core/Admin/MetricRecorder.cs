using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using ShardForge.Common;

namespace ShardForge.Admin;

/// <summary>Listens to one node's instruments and keeps their totals, for <see cref="IClusterAdmin.GetMetricsAsync"/>.</summary>
/// <remarks>Listening begins at the first read, so a node that nobody watches measures nothing. Thread-safe.</remarks>
internal sealed class MetricRecorder(string nodeId, NodeInstruments instruments, TimeProvider time) : IDisposable
{
    private const string OperationTag = "db.operation.name", ErrorTag = "error.type";
    private const int TotalsMax = 500;

    private readonly Lock _gate = new();
    private readonly ConcurrentDictionary<(string Name, string? Operation, bool IsError), long[]> _totals = new();
    private int _totalCount;

    // Guarded by the gate. Gauges are observed on the thread that reads.
    private readonly Dictionary<string, double> _gauges = new(StringComparer.Ordinal);
    private MeterListener? _listener;
    private DateTimeOffset _since;
    private bool _isDisposed;

    public NodeMetrics Read()
    {
        lock (_gate)
        {
            _gauges.Clear();
            if (!_isDisposed)
                instruments.Observe(_listener ??= Listen());
            return new NodeMetrics
            {
                Node = nodeId,
                Since = _since,
                At = time.GetUtcNow(),
                ProcessCpuTime = Environment.CpuUsage.TotalTime,
                ProcessMemoryBytes = Environment.WorkingSet,
                Values =
                [
                    .. _gauges.Select(static gauge => new MetricValue { Name = gauge.Key, Value = gauge.Value }),
                    .. _totals.Select(static total => Describe(total.Key, [.. total.Value])),
                ],
            };
        }
    }

    public void Dispose()
    {
        lock (_gate)
        {
            _isDisposed = true;
            _listener?.Dispose();
        }
    }

    private static MetricValue Describe((string Name, string? Operation, bool IsError) key, long[] counts) => new()
    {
        Name = key.Name,
        Operation = key.Operation,
        IsError = key.IsError,
        Value = counts.Sum(),
        Buckets = counts.Length == 1 ? null : counts[..(counts.AsSpan().LastIndexOfAnyExcept(0) + 1)],
    };

    private MeterListener Listen()
    {
        MeterListener listener = new()
        {
            InstrumentPublished = (instrument, self) =>
            {
                if (instrument.Meter.Name == Instruments.MeterName)
                    self.EnableMeasurementEvents(instrument);
            },
        };
        listener.SetMeasurementEventCallback<int>((instrument, value, tags, _) => Record(instrument, value, tags));
        listener.SetMeasurementEventCallback<long>((instrument, value, tags, _) => Record(instrument, value, tags));
        listener.SetMeasurementEventCallback<double>((instrument, value, tags, _) => Record(instrument, value, tags));
        _since = time.GetUtcNow();
        listener.Start();
        return listener;
    }

    private void Record(Instrument instrument, double value, ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        (string Name, string? Operation, bool IsError) key = (instrument.Name, null, false);
        bool isOwn = false;
        foreach ((string name, object? tag) in tags)
        {
            isOwn |= ReferenceEquals(tag, instruments.Tag.Value);
            key.Operation = name == OperationTag ? tag as string : key.Operation;
            key.IsError |= name == ErrorTag;
        }

        if (!isOwn)
            return;
        if (instrument.IsObservable)
        {
            if (double.IsFinite(value))
                _gauges[key.Name] = _gauges.GetValueOrDefault(key.Name) + value;
            return;
        }

        bool isHistogram = instrument is Histogram<double>;
        if (!_totals.TryGetValue(key, out long[]? counts))
        {
            if (Interlocked.Increment(ref _totalCount) > TotalsMax)
                key.Operation = null;
            counts = _totals.GetOrAdd(key, static (_, length) => new long[length], isHistogram ? MetricValue.BucketCount : 1);
        }

        Interlocked.Add(ref counts[isHistogram ? MetricValue.BucketOf(value) : 0], isHistogram ? 1 : (long)value);
    }
}
