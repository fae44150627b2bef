using System.Diagnostics;
using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;

namespace ShardForge.Tests.Common;

/// <summary>The timers of an idle node share their wake-ups, and none is lost.</summary>
public sealed class LoopTimeTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(90);

    [TestCase(7_003, 1_000, 8_000)]
    [TestCase(7_499, 1_000, 8_000)]
    [TestCase(7_501, 1_000, 9_000)]
    [TestCase(7_003, 500, 7_500)]
    [TestCase(7_003, 2_000, 9_000)]
    [TestCase(7_003, 10_000, 15_000)]
    [TestCase(7_003, 1_300, 8_250)]
    [TestCase(7_003, 40, 7_043)]
    public void A_round_is_due_at_the_nearest_common_moment(long nowMilliseconds, int pauseMilliseconds, long dueMilliseconds)
    {
        long due = LoopTime.Round(nowMilliseconds * Stopwatch.Frequency / 1_000, TimeSpan.FromMilliseconds(pauseMilliseconds));
        Assert.That(Math.Round(Stopwatch.GetElapsedTime(0, due).TotalMilliseconds), Is.EqualTo(dueMilliseconds));
    }

    [Test]
    public async Task A_timer_is_neither_lost_nor_early_when_its_loop_ends()
    {
        TimeSpan pause = TimeSpan.FromMilliseconds(30);
        long begun = Stopwatch.GetTimestamp();
        Task due;
        using (EventLoop.TryHold())
            due = Task.Delay(pause, LoopTime.Exact(TimeProvider.System));
        await due.WaitAsync(s_limit);
        Assert.That(Stopwatch.GetElapsedTime(begun), Is.GreaterThanOrEqualTo(pause));
    }

    [Test]
    public async Task A_job_that_blocks_the_loop_stops_no_tick()
    {
        using IDisposable? loop = EventLoop.TryHold();
        using SemaphoreSlim ticks = new(0);
        using Ticker ticker = new(TimeProvider.System, (_, _) => ticks.Release());
        await Task.Delay(TimeSpan.FromMilliseconds(1), LoopTime.Jobs).ConfigureAwait(false);
        ticker.Review(static () => TimeSpan.FromMilliseconds(10));
        bool hasTicked = ticks.Wait(s_limit);
        ticker.Review(static () => TimeSpan.Zero);
        await ThreadPoolYield.OffLoop();
        Assert.That(hasTicked);
    }

    [Test]
    public void An_early_tick_replaces_the_next_one_and_counts_only_its_own_time()
    {
        FakeTimeProvider time = new();
        List<double> passed = [];
        using Ticker ticker = new(time, (since, _) => passed.Add(since.TotalMilliseconds));
        ticker.Review(static () => TimeSpan.FromMilliseconds(90));

        foreach (int milliseconds in (int[])[40, 20, 40])
        {
            time.Advance(TimeSpan.FromMilliseconds(milliseconds));
            ticker.TickEarly();
        }

        Assert.That(passed, Is.EqualTo([60]));
        time.Advance(TimeSpan.FromMinutes(1));
        Assert.That(passed, Is.EqualTo([60, 90]), "A pause of the process counts as one interval.");
    }
}
