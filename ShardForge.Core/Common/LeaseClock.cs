namespace ShardForge.Common;

/// <summary>A monotonic clock that also moves forward with the wall clock, so that a lease ends when either has passed it (R03).</summary>
/// <remarks>
/// The monotonic clock can stand still while a machine is suspended. Suppose that a lease of 240 ms begins at 0, and the machine sleeps
/// for 5 s from 100 ms on. The next reading finds that the wall clock has gained 5 s, and returns 5.1 s. A wall clock that is set back is
/// ignored, and one that is set forward only ends the leases early.
/// <para>Only the holder of a lease uses this clock. Whoever waits for another's lease to end must not, because a jump would cut that
/// wait short. Readings of two instances cannot be compared. Thread-safe.</para>
/// </remarks>
internal sealed class LeaseClock(TimeProvider clocks) : TimeProvider
{
    /// <summary>Smaller differences add up until they reach this, which is well within the margin of every lease.</summary>
    private const long ToleranceTicks = 2 * TimeSpan.TicksPerMillisecond;

    /// <summary>One jump counts for no more than this, which outlasts every lease and cannot overflow the clock.</summary>
    private const double JumpSecondsMax = 24 * 60 * 60;

    private readonly Lock _gate = new();
    private long _offset = OffsetAt(clocks, clocks.GetTimestamp());
    private long _gained;

    public LeaseClock()
        : this(System)
    {
    }

    public override long TimestampFrequency => clocks.TimestampFrequency;

    /// <summary>How far this clock was ahead of the monotonic one at its last reading.</summary>
    public long Gained => Volatile.Read(ref _gained);

    public override long GetTimestamp()
    {
        long now = clocks.GetTimestamp();
        return Math.Abs(OffsetAt(clocks, now) - Volatile.Read(ref _offset)) <= ToleranceTicks ? now + Gained : CatchUp();
    }

    private static long OffsetAt(TimeProvider clocks, long now) => clocks.GetUtcNow().UtcTicks - clocks.GetElapsedTime(0, now).Ticks;

    // Both clocks are read again, because a thread that was preempted between them sees a jump that never was.
    private long CatchUp()
    {
        lock (_gate)
        {
            long now = clocks.GetTimestamp(), offset = OffsetAt(clocks, now);
            double seconds = Math.Clamp(new TimeSpan(offset - _offset).TotalSeconds, 0, JumpSecondsMax);

            // In this order, a thread that finds the new offset also finds the gain.
            Volatile.Write(ref _gained, _gained + (long)(seconds * TimestampFrequency));
            Volatile.Write(ref _offset, offset);
            return now + _gained;
        }
    }
}
