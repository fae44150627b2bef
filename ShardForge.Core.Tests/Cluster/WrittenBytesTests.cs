using ShardForge.Node;

namespace ShardForge.Tests.Cluster;

/// <summary>The estimate of what a history hold costs.</summary>
public sealed class WrittenBytesTests
{
    [Test]
    public void The_bytes_since_a_time_are_exact_for_recent_times_and_an_upper_bound_for_old_ones()
    {
        const int Samples = 3_000;
        WrittenBytes written = new();
        Assert.That(written.Since(DateTimeOffset.UnixEpoch), Is.Zero);
        for (int second = 1; second <= Samples; second++)
            written.Add(DateTimeOffset.UnixEpoch.AddSeconds(second), bytes: 10);
        for (int second = 0; second <= Samples; second++)
        {
            long exact = 10 * (Samples - second), slack = second is 0 or > Samples - 100 ? 0 : 10 * 32;
            Assert.That(written.Since(DateTimeOffset.UnixEpoch.AddSeconds(second)), Is.InRange(exact, exact + slack));
        }
    }
}
