using System.Diagnostics;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Consensus.Snapshots;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests the rate limit of snapshot transfers, with simulated times.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class TransferPaceTests
{
    private static readonly long s_start = 1000 * Stopwatch.Frequency;

    [Test]
    public void Bytes_over_the_rate_wait_and_later_bytes_wait_longer()
    {
        RateLimiter pace = new(bytesPerSecond: 1000);
        Assert.That(pace.Take(100, s_start), Is.EqualTo(TimeSpan.Zero), "a tenth of a second's worth goes at once");
        Assert.That(pace.Take(200, s_start), Is.EqualTo(TimeSpan.FromMilliseconds(200)));
        Assert.That(pace.Take(300, s_start), Is.EqualTo(TimeSpan.FromMilliseconds(500)));
        Assert.That(pace.Take(100, s_start + Stopwatch.Frequency), Is.EqualTo(TimeSpan.Zero), "a lull saves up no more than that");
        Assert.That(pace.Take(1000, s_start + Stopwatch.Frequency), Is.EqualTo(TimeSpan.FromSeconds(1)));
    }

    [Test]
    public void Without_a_limit_nothing_waits() =>
        Assert.That(new RateLimiter(bytesPerSecond: null).Take(int.MaxValue, s_start), Is.EqualTo(TimeSpan.Zero));
}
