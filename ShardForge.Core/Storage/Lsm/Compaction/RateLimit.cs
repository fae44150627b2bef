using System.Diagnostics;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Limits the bytes per second that the compactions of all engines of a node write together.</summary>
/// <remarks>
/// The worker sleeps on its own thread, at most 20 ms at a time. Uses real time (<see cref="Stopwatch"/>), because a disk does not follow a
/// test's clock.
/// </remarks>
internal sealed class RateLimit(long bytesPerSecond)
{
    private static readonly TimeSpan s_sleepMax = TimeSpan.FromMilliseconds(20);
    private readonly Lock _gate = new();
    private long _freeAt = Stopwatch.GetTimestamp();

    /// <summary>Waits until the rate limit allows the bytes. A burst of up to 100 ms worth of bytes passes without waiting.</summary>
    /// <param name="bytes">The bytes just written or about to be written.</param>
    /// <param name="meanwhile">Called periodically during the wait.</param>
    /// <param name="stop">Ends the wait.</param>
    public void Acquire(long bytes, Action meanwhile, CancellationToken stop)
    {
        if (bytesPerSecond == 0)
            return;
        long until;
        lock (_gate)
        {
            long now = Stopwatch.GetTimestamp();
            _freeAt = Math.Max(_freeAt, now - (Stopwatch.Frequency / 10)) + (long)((double)bytes / bytesPerSecond * Stopwatch.Frequency);
            until = _freeAt;
        }

        while (!stop.IsCancellationRequested)
        {
            TimeSpan left = Stopwatch.GetElapsedTime(Stopwatch.GetTimestamp(), until);
            if (left <= TimeSpan.Zero)
                return;
            stop.WaitHandle.WaitOne(left < s_sleepMax ? left : s_sleepMax);
            meanwhile();
        }
    }
}
