namespace ShardForge.Metadata.Timestamps;

/// <summary>Tells each node how long to pause before it asks the oracle again (R02). It has no clock. Thread-safe.</summary>
/// <remarks>
/// The callers of one node share a request, but nodes share none, so without pauses the oracle's work would grow with the cluster. Each
/// request books a turn, and its sender pauses until all booked turns have passed. Below the oracle's rate, no turns pile up. At that
/// rate, 25 busy nodes ask an oracle with one CPU every 4 ms. A node needs only one turn, so a small cluster never pauses.
/// </remarks>
/// <param name="cpus">The CPUs of the oracle's node.</param>
internal sealed class OraclePace(int cpus)
{
    // A request takes up to a third of a turn, mostly for its two packets.
    private static readonly TimeSpan s_turnOfOneCpu = TimeSpan.FromMicroseconds(160), s_longestPause = TimeSpan.FromMilliseconds(8);

    private readonly TimeSpan _turn = s_turnOfOneCpu / cpus;
    private readonly Lock _gate = new();
    private TimeSpan _bookedUntil;

    /// <summary>Books a turn for a request, and returns its sender's pause in milliseconds, which is the resolution of timers.</summary>
    /// <param name="now">The time on a monotonic clock.</param>
    /// <param name="nodes">The number of storage nodes.</param>
    public int Book(TimeSpan now, int nodes)
    {
        long ticksMax = Math.Min(nodes * _turn.Ticks, s_longestPause.Ticks);
        if (ticksMax < TimeSpan.TicksPerMillisecond)
            return 0;
        lock (_gate)
        {
            TimeSpan booked = new(Math.Min(Math.Max((_bookedUntil - now).Ticks, 0) + _turn.Ticks, ticksMax));
            _bookedUntil = now + booked;
            return (int)booked.TotalMilliseconds;
        }
    }
}
