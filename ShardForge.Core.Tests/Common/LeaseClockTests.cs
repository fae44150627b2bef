using ShardForge.Common;

namespace ShardForge.Tests.Common;

internal sealed class LeaseClockTests
{
    [TestCase(100, 100, 100)]
    [TestCase(0, 5_000, 5_000)]
    [TestCase(100, 0, 100)]
    [TestCase(100, -3_600_000, 100)]
    public void R03_The_clock_that_has_moved_further_counts(int monotonic, int wall, int expected)
    {
        TwoClocks clocks = new();
        LeaseClock clock = new(clocks);
        long begun = clock.GetTimestamp();

        clocks.Advance(monotonic, wall);

        Assert.That(clock.GetElapsedTime(begun).TotalMilliseconds, Is.EqualTo(expected).Within(1));
    }

    [Test]
    public void R03_A_suspension_counts_after_the_wall_clock_was_set_back()
    {
        TwoClocks clocks = new();
        LeaseClock clock = new(clocks);
        clocks.Advance(monotonic: 0, wall: -3_600_000);
        long begun = clock.GetTimestamp();

        clocks.Advance(monotonic: 0, wall: 500);

        Assert.That(clock.GetElapsedTime(begun).TotalMilliseconds, Is.EqualTo(500).Within(1));
    }

    [Test]
    public void R03_Short_suspensions_add_up()
    {
        TwoClocks clocks = new();
        LeaseClock clock = new(clocks);
        long begun = clock.GetTimestamp();

        for (int i = 0; i < 300; i++)
        {
            clocks.Advance(monotonic: 0, wall: 1);
            clock.GetTimestamp();
        }

        Assert.That(clock.GetElapsedTime(begun).TotalMilliseconds, Is.EqualTo(300).Within(3));
    }

    private sealed class TwoClocks : TimeProvider
    {
        private long _monotonic = TimeSpan.TicksPerHour;
        private DateTimeOffset _wall = DateTimeOffset.UnixEpoch;

        public override long TimestampFrequency => TimeSpan.TicksPerSecond;

        public override long GetTimestamp() => _monotonic;

        public override DateTimeOffset GetUtcNow() => _wall;

        public void Advance(int monotonic, int wall) =>
            (_monotonic, _wall) = (_monotonic + (monotonic * TimeSpan.TicksPerMillisecond), _wall.AddMilliseconds(wall));
    }
}
