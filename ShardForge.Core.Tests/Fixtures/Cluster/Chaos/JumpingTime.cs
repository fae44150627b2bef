namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// The clocks of one node, which a test can make jump: the wall clock in both directions, and the monotonic clock forwards.
/// </summary>
internal sealed class JumpingTime : TimeProvider
{
    private long _wallTicks, _monotonicTicks;

    public override long TimestampFrequency => TimeSpan.TicksPerSecond;

    public override DateTimeOffset GetUtcNow() => System.GetUtcNow() + TimeSpan.FromTicks(Interlocked.Read(ref _wallTicks));

    public override long GetTimestamp() => System.GetElapsedTime(0, System.GetTimestamp()).Ticks + Interlocked.Read(ref _monotonicTicks);

    public void JumpWall(TimeSpan by) => Interlocked.Add(ref _wallTicks, by.Ticks);

    public void JumpMonotonic(TimeSpan by)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(by, TimeSpan.Zero);
        Interlocked.Add(ref _monotonicTicks, by.Ticks);
    }
}
