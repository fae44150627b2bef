using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Runtime.InteropServices;

namespace ShardForge.Common;

/// <summary>Samples the durations of gets that the node answers from memory, so that most of them only increment a counter.</summary>
/// <remarks>
/// Such a get takes 400 ns, while two clock reads take 50 ns and a histogram record 20 ns. One get in <see cref="GetsPerTimed"/> is timed,
/// and its duration is recorded for all gets since the previous timed one. The remainder is recorded at collection time, so the count is
/// exact and the durations are a sample.
/// <para>Thread-safe. The counters are striped by thread id.</para>
/// </remarks>
internal sealed class SampledGets
{
    public const int GetsPerTimed = 64;
    private const int LineCount = 64;

    private readonly Line[] _lines = new Line[LineCount];
    private double _lastSeconds;

    /// <summary>Whether the next get on this thread is the one to time.</summary>
    public bool IsTimed => Volatile.Read(ref Own.Count) % GetsPerTimed == GetsPerTimed - 1;

    private ref Line Own => ref _lines[Environment.CurrentManagedThreadId % LineCount];

    /// <summary>Counts a get that was not timed.</summary>
    public void Add() => Interlocked.Increment(ref Own.Count);

    /// <summary>Records a timed get, and the untimed ones before it.</summary>
    public void Record(long begun, Histogram<double> histogram, KeyValuePair<string, object?>[] tags)
    {
        Volatile.Write(ref _lastSeconds, Stopwatch.GetElapsedTime(begun).TotalSeconds);
        Add();
        Record(ref Own, histogram, tags);
    }

    /// <summary>Records the gets that have been counted but not yet recorded.</summary>
    public void RecordRest(Histogram<double> histogram, KeyValuePair<string, object?>[] tags)
    {
        foreach (ref Line line in _lines.AsSpan())
            Record(ref line, histogram, tags);
    }

    private void Record(ref Line line, Histogram<double> histogram, KeyValuePair<string, object?>[] tags)
    {
        double seconds = Volatile.Read(ref _lastSeconds);
        for (long left = line.Take(); left > 0; left--)
            histogram.Record(seconds, tags);
    }

    /// <summary>One counter, padded to two cache lines because CPUs prefetch adjacent lines in pairs.</summary>
    [StructLayout(LayoutKind.Sequential, Size = 128)]
    private struct Line
    {
        public long Count;
        private long _recorded;

        /// <summary>Atomically claims the unrecorded gets and returns their number.</summary>
        public long Take()
        {
            while (true)
            {
                long recorded = Volatile.Read(ref _recorded), count = Volatile.Read(ref Count);
                if (count <= recorded)
                    return 0;
                if (Interlocked.CompareExchange(ref _recorded, count, recorded) == recorded)
                    return count - recorded;
            }
        }
    }
}
