using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>Limits the bytes per second of background work, so that it does not starve clients of disk and network. Thread-safe.</summary>
/// <remarks>
/// After an idle period it allows a burst of a tenth of a second. It uses real time, because disks do not follow a test's clock.
/// </remarks>
/// <param name="bytesPerSecond">The limit, or null or zero for none.</param>
internal sealed class RateLimiter(long? bytesPerSecond)
{
    private const long Unlimited = 0;
    private static readonly long s_burstTicks = Stopwatch.Frequency / 10;
    private static readonly TimeSpan s_sleepMin = TimeSpan.FromMilliseconds(1), s_sleepMax = TimeSpan.FromMilliseconds(20);
    private readonly Lock _gate = new();
    private long _freeAt, _rate = bytesPerSecond ?? Unlimited;

    /// <summary>Creates a limiter that does not count the time before its creation as an idle period.</summary>
    public static RateLimiter WithoutFirstBurst(long? bytesPerSecond) => new(bytesPerSecond) { _freeAt = Stopwatch.GetTimestamp() };

    /// <summary>Changes the limit for future bytes. Null removes it.</summary>
    public void SetRate(long? bytesPerSecond) => Volatile.Write(ref _rate, bytesPerSecond ?? Unlimited);

    /// <summary>Accounts for bytes at the <see cref="Stopwatch"/> timestamp <paramref name="now"/>, and returns how long to wait.</summary>
    public TimeSpan Take(long bytes, long now)
    {
        long rate = Volatile.Read(ref _rate);
        if (rate == Unlimited)
            return TimeSpan.Zero;
        lock (_gate)
        {
            _freeAt = Math.Max(_freeAt, now - s_burstTicks) + (long)((double)bytes / rate * Stopwatch.Frequency);
            return _freeAt > now ? Stopwatch.GetElapsedTime(now, _freeAt) : TimeSpan.Zero;
        }
    }

    /// <summary>Accounts for bytes, and waits for at most <paramref name="pauseMax"/>.</summary>
    public Task WaitAsync(long bytes, TimeSpan pauseMax, CancellationToken cancellationToken) =>
        Task.Delay(TimeSpan.FromTicks(Math.Min(Take(bytes, Stopwatch.GetTimestamp()).Ticks, pauseMax.Ticks)), cancellationToken);

    /// <summary>Accounts for bytes, and blocks the thread. It calls <paramref name="meanwhile"/> at least every 20 ms.</summary>
    /// <remarks>A wait for less than a millisecond would return at once, and spin. So the next call waits for such a rest.</remarks>
    public void Wait(long bytes, Action meanwhile, CancellationToken stop)
    {
        long begun = Stopwatch.GetTimestamp();
        TimeSpan pause = Take(bytes, begun);
        for (TimeSpan left = pause; left >= s_sleepMin && !stop.IsCancellationRequested; left = pause - Stopwatch.GetElapsedTime(begun))
        {
            stop.WaitHandle.WaitOne(left < s_sleepMax ? left : s_sleepMax);
            meanwhile();
        }
    }
}
