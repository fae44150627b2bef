namespace ShardForge.Storage.Lsm;

/// <summary>Write throttling: decides when writers pause, so that they slow down before they have to stall.</summary>
/// <remarks>
/// <code>
/// level 0    below the slowdown limit: no pause | above: 4 ms per 1 MiB written, more often near the stop limit | at that limit: stall
/// memtables  room for another immutable one: no pause | no room: 20 ms at 1/2 and at 3/4 of the active one | active one full: stall
/// </code>
/// A few long pauses are better than many short ones: only one write in thousands waits, so the usual latency percentiles do not move. A
/// pause ends early when a flush or compaction finishes. The class has no clock or thread, and is called under the write latch.
/// </remarks>
internal sealed class WriteThrottle(int slowdownTables, int stopTables)
{
    public static readonly TimeSpan LevelZeroPause = TimeSpan.FromMilliseconds(4), MemtablePause = TimeSpan.FromMilliseconds(20);

    private const long BurstBytesMax = 1024 * 1024, BurstBytesMin = 32 * 1024;

    private long _burstBytes;
    private int _quartersSeen;

    /// <summary>Resets the state for a new memtable.</summary>
    public void StartMemtable() => _quartersSeen = 0;

    /// <summary>Returns how long the next write must pause after this one, or zero.</summary>
    /// <param name="bytes">The size of this write.</param>
    /// <param name="levelZeroTables">The size of level 0.</param>
    /// <param name="canRotate">Whether there is room for another immutable memtable.</param>
    /// <param name="memtableBytes">The size of the active memtable.</param>
    /// <param name="memtableBytesMax">The size at which the memtable is full.</param>
    public TimeSpan After(int bytes, int levelZeroTables, bool canRotate, long memtableBytes, long memtableBytesMax)
    {
        if (levelZeroTables >= slowdownTables)
        {
            _burstBytes += bytes;
            if (_burstBytes >= BurstBytes(levelZeroTables))
            {
                _burstBytes = 0;
                return LevelZeroPause;
            }
        }

        if (canRotate)
            return TimeSpan.Zero;
        int quarters = (int)(memtableBytes * 4 / memtableBytesMax);
        if (quarters < 2 || quarters <= _quartersSeen)
            return TimeSpan.Zero;
        _quartersSeen = quarters;
        return MemtablePause;
    }

    private long BurstBytes(int levelZeroTables)
    {
        int left = Math.Max(0, stopTables - levelZeroTables), all = Math.Max(1, stopTables - slowdownTables);
        return Math.Max(BurstBytesMin, BurstBytesMax * left / all);
    }
}
