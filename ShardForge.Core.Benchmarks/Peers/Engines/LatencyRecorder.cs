using System.Diagnostics;
using HdrHistogram;

namespace ShardForge.Benchmarks.Peers.Engines;

/// <summary>
/// Records one thread's latencies in nanoseconds, to three significant digits. The clock is read once per operation, because the end of one
/// operation is the start of the next.
/// </summary>
internal sealed class LatencyRecorder
{
    public const int EntriesPerRecord = 100;
    private const long HighestNanoseconds = 60L * 1_000_000_000;
    private static readonly double s_nanosecondsPerTick = 1e9 / Stopwatch.Frequency;
    private LongHistogram _histogram = new(HighestNanoseconds, 3);
    private long _last;

    public long Operations { get; private set; }

    public LongHistogram Histogram => _histogram;

    /// <summary>The <c>Stopwatch</c> timestamp of the last record.</summary>
    public long Last => _last;

    public void Start() => _last = Stopwatch.GetTimestamp();

    public void Record()
    {
        long now = Stopwatch.GetTimestamp();
        _histogram.RecordValue(Math.Clamp((long)((now - _last) * s_nanosecondsPerTick), 1, HighestNanoseconds));
        _last = now;
        Operations++;
    }

    /// <summary>Records the total time of several operations that are too short to time individually.</summary>
    public void Record(int operations)
    {
        Record();
        Operations += operations - 1;
    }

    public void Reset()
    {
        _histogram = new LongHistogram(HighestNanoseconds, 3);
        Operations = 0;
    }
}
