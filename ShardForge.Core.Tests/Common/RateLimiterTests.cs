using ShardForge.Common;

namespace ShardForge.Tests.Common;

internal sealed class RateLimiterTests
{
    [Test]
    public void Pauses_of_less_than_a_millisecond_do_not_spin()
    {
        const int Calls = 100;
        RateLimiter limiter = RateLimiter.WithoutFirstBurst(bytesPerSecond: 1_000_000);
        int wakeUps = 0;
        for (int i = 0; i < Calls; i++)
            limiter.Wait(bytes: 500, () => wakeUps++, CancellationToken.None);
        Assert.That(wakeUps, Is.LessThanOrEqualTo(Calls));
    }
}
