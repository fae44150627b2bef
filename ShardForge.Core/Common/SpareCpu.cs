using System.Diagnostics;
using System.Globalization;

namespace ShardForge.Common;

/// <summary>Tells whether the machine has had a CPU to spare lately. It measures only while it is asked. Not thread-safe.</summary>
/// <param name="readIdleTime">Returns the idle time of all CPUs together, or null if that is unknown.</param>
internal sealed class SpareCpu(Func<TimeSpan?> readIdleTime)
{
    // The kernel reports hundredths of a second.
    private static readonly TimeSpan s_sampleMin = TimeSpan.FromMilliseconds(100), s_sampleMax = TimeSpan.FromSeconds(1);

    // The caller uses the CPU that it was told of, which then no longer looks idle.
    private static readonly TimeSpan s_memory = TimeSpan.FromSeconds(2);

    private (TimeSpan At, TimeSpan Idle)? _sample;
    private TimeSpan? _foundAt;

    public SpareCpu()
        : this(ReadUptime)
    {
    }

    public bool Exists() => Exists(Stopwatch.GetElapsedTime(0));

    public bool Exists(TimeSpan now)
    {
        if (now - _foundAt < s_memory)
            return true;
        if (now - _sample?.At < s_sampleMin)
            return false;
        if (readIdleTime() is not { } idle)
            return true;
        bool exists = _sample is var (at, before) && now - at < s_sampleMax && idle - before > (now - at) / 2;
        (_sample, _foundAt) = ((now, idle), exists ? now : null);
        return exists;
    }

    // The second number of this file is the idle time in seconds (proc_uptime(5)).
    private static TimeSpan? ReadUptime()
    {
        try
        {
            return File.ReadAllText("/proc/uptime").Split(' ') is [_, var text]
                && double.TryParse(text, CultureInfo.InvariantCulture, out double seconds) && seconds > 0
                ? TimeSpan.FromSeconds(seconds) : null;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or OutOfMemoryException)
        {
            return null;
        }
    }
}
