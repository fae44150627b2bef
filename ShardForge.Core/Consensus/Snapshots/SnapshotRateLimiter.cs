using System.Diagnostics;

namespace ShardForge.Consensus.Snapshots;

/// <summary>
/// Limits the rate at which a node sends snapshots, over all its groups, so that moving replicas does not starve clients of disk and
/// network.
/// </summary>
/// <remarks>
/// The class only computes delays, and callers do the waiting. After an idle period it allows a burst of a tenth of a second. It uses real
/// time, because disks do not follow a test's clock. The class is thread-safe.
/// </remarks>
/// <param name="bytesPerSecond">The limit, or null for none.</param>
internal sealed class SnapshotRateLimiter(long? bytesPerSecond)
{
    private const long Unlimited = 0;
    private static readonly long s_burstTicks = Stopwatch.Frequency / 10;
    private readonly Lock _gate = new();
    private long _freeAt, _rate = bytesPerSecond ?? Unlimited;

    /// <summary>Creates a limiter for one job, which must not count the time before its start as an idle period.</summary>
    public static SnapshotRateLimiter WithoutFirstBurst(long? bytesPerSecond) => new(bytesPerSecond) { _freeAt = Stopwatch.GetTimestamp() };

    /// <summary>Changes the limit for future chunks. Null removes it.</summary>
    public void SetRate(long? bytesPerSecond) => Volatile.Write(ref _rate, bytesPerSecond ?? Unlimited);

    /// <summary>Accounts for a chunk that is about to be sent.</summary>
    /// <param name="bytes">The chunk's size.</param>
    /// <param name="now">The current <see cref="Stopwatch"/> timestamp.</param>
    /// <returns>How long to wait before sending it, which may be zero.</returns>
    public TimeSpan Take(int bytes, long now)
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
}
