using System.Buffers.Binary;

namespace ShardForge.Storage.Lsm.TimeToLive;

/// <summary>Computes expiry times, and tracks the read times of open snapshots.</summary>
/// <remarks>
/// <code>
/// stored value | expiry 8, milliseconds since 1970, little-endian | the user's bytes |
/// </code>
/// A read checks expiry against the current time, or against the creation time of its snapshot or iterator. A compaction drops only values
/// that had expired at the oldest registered read time. Times come from the wall clock, so setting the clock back makes values live longer.
/// </remarks>
internal sealed class ExpiryClock(TimeProvider timeProvider, TimeSpan timeToLive)
{
    public const int HeaderBytes = sizeof(long);

    private readonly Lock _gate = new();
    private readonly SortedDictionary<long, int> _moments = [];    // the times of open snapshots, each with a count

    public long Now => timeProvider.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>The earliest time that any snapshot reads at. A compaction may drop values that had expired by then.</summary>
    public long OldestMoment
    {
        get
        {
            long now = Now;
            lock (_gate)
            {
                foreach (long moment in _moments.Keys)
                    return Math.Min(moment, now);
            }

            return now;
        }
    }

    public static bool IsExpired(ReadOnlySpan<byte> stored, long moment) => BinaryPrimitives.ReadInt64LittleEndian(stored) <= moment;

    /// <summary>Writes the expiry time of a value that is put now. The TTL is rounded up to whole milliseconds.</summary>
    public void WriteExpiry(Span<byte> target) =>
        BinaryPrimitives.WriteInt64LittleEndian(
            target, Now + (long)Math.Min(Math.Ceiling(timeToLive.TotalMilliseconds), long.MaxValue / 4));

    /// <summary>
    /// Registers the current time as a read time until <see cref="Release"/>. Call it before taking the engine's snapshot.
    /// </summary>
    public long Hold()
    {
        lock (_gate)
        {
            long now = Now;
            _moments[now] = _moments.GetValueOrDefault(now) + 1;
            return now;
        }
    }

    public void Release(long moment)
    {
        lock (_gate)
        {
            int left = _moments[moment] - 1;
            if (left == 0)
                _moments.Remove(moment);
            else
                _moments[moment] = left;
        }
    }
}
