namespace ShardForge.Tests.Cluster;

/// <summary>A clock that runs like the real one, and whose wall time and monotonic time a test can move forward together.</summary>
internal sealed class SkippingTime : TimeProvider
{
    private long _skippedSeconds;

    public void Skip(int seconds) => Interlocked.Add(ref _skippedSeconds, seconds);

    public override DateTimeOffset GetUtcNow() => base.GetUtcNow().AddSeconds(Interlocked.Read(ref _skippedSeconds));

    public override long GetTimestamp() => base.GetTimestamp() + (Interlocked.Read(ref _skippedSeconds) * TimestampFrequency);
}
