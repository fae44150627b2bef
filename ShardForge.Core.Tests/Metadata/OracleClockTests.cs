using NUnit.Framework;
using ShardForge.Metadata.Timestamps;

namespace ShardForge.Tests.Metadata;

[Parallelizable(ParallelScope.All)]
internal sealed class OracleClockTests
{
    private static readonly TimeSpan s_second = TimeSpan.FromSeconds(1);

    [Test]
    public void R01_a_new_cluster_starts_at_the_wall_clock_and_follows_it()
    {
        ScriptedTime time = new();
        OracleClock clock = Start(time, known: null);
        Assert.That(clock.Milliseconds(), Is.EqualTo(time.WallMilliseconds));
        time.Advance(s_second);
        Assert.That(clock.Milliseconds(), Is.EqualTo(time.WallMilliseconds));
    }

    [Test]
    public void R01_a_wall_clock_an_hour_ahead_is_approached_at_most_at_double_speed()
    {
        ScriptedTime time = new();
        OracleClock clock = Start(time, known: null);
        long before = clock.Milliseconds();
        time.Wall += TimeSpan.FromHours(1);
        time.Advance(s_second);
        Assert.That(clock.Milliseconds() - before, Is.EqualTo(2_000));
        time.Advance(TimeSpan.FromHours(2));
        Assert.That(clock.Milliseconds(), Is.EqualTo(time.WallMilliseconds));
    }

    [Test]
    public void R01_a_wall_clock_an_hour_behind_is_waited_for_at_half_speed()
    {
        ScriptedTime time = new();
        OracleClock clock = Start(time, known: null);
        long before = clock.Milliseconds();
        time.Wall -= TimeSpan.FromHours(1);
        time.Advance(s_second);
        Assert.That(clock.Milliseconds() - before, Is.EqualTo(500));
        time.Advance(TimeSpan.FromHours(2));
        Assert.That(clock.Milliseconds(), Is.EqualTo(time.WallMilliseconds));
    }

    [Test]
    public void R01_a_new_leader_with_a_different_wall_clock_continues_from_the_cluster_time()
    {
        ScriptedTime time = new();
        long known = time.WallMilliseconds - 3_600_000;
        OracleClock clock = Start(time, known);
        Assert.That(clock.Milliseconds(), Is.EqualTo(known));
        time.Advance(s_second);
        Assert.That(clock.Milliseconds(), Is.EqualTo(known + 2_000));
    }

    [Test]
    public void A_frozen_clock_stands_still_whatever_the_wall_clock_does()
    {
        ScriptedTime time = new();
        OracleClock clock = Start(time, known: null);
        long before = clock.Milliseconds();
        time.Wall += TimeSpan.FromDays(1);
        Assert.That(clock.Milliseconds(), Is.EqualTo(before));
    }

    [Test]
    public void Steps_shorter_than_a_millisecond_add_up()
    {
        ScriptedTime time = new();
        OracleClock clock = Start(time, known: null);
        long before = clock.Milliseconds();
        for (int i = 0; i < 10_000; i++)
        {
            time.Advance(TimeSpan.FromTicks(1_000));
            clock.Milliseconds();
        }

        Assert.That(clock.Milliseconds() - before, Is.EqualTo(1_000));
    }

    [Test]
    public void R01_the_first_leader_after_a_long_downtime_jumps_to_the_current_time()
    {
        ScriptedTime time = new();
        long evening = time.WallMilliseconds;
        time.Wall += TimeSpan.FromHours(10);
        OracleClock clock = new(time);
        clock.Restart(evening);
        Assert.That(clock.Milliseconds(), Is.EqualTo(time.WallMilliseconds));
    }

    [Test]
    public void R01_a_forward_clock_step_is_followed_immediately_in_the_first_minutes_and_later_at_double_speed()
    {
        ScriptedTime time = new();
        OracleClock clock = new(time);
        clock.Restart(time.WallMilliseconds);       // at 22:00 by a clock that stood still while the machine was off
        time.Advance(s_second * 30);
        time.Wall += TimeSpan.FromHours(10);        // the network has set it
        time.Advance(s_second);
        Assert.That(clock.Milliseconds(), Is.EqualTo(time.WallMilliseconds));
        time.Advance(OracleClock.SettlingTime);
        long before = clock.Milliseconds();
        time.Wall += TimeSpan.FromHours(10);
        time.Advance(s_second);
        Assert.That(clock.Milliseconds() - before, Is.EqualTo(2_000));
    }

    [Test]
    public void R01_a_clock_that_ran_ahead_before_the_start_is_waited_for_at_half_speed()
    {
        ScriptedTime time = new();
        long ahead = time.WallMilliseconds + 8 * 3_600_000;
        OracleClock clock = new(time);
        clock.Restart(ahead);
        Assert.That(clock.Milliseconds(), Is.EqualTo(ahead));
        time.Advance(s_second);
        Assert.That(clock.Milliseconds(), Is.EqualTo(ahead + 500));
        time.Advance(TimeSpan.FromHours(16));
        Assert.That(clock.Milliseconds(), Is.EqualTo(time.WallMilliseconds));
    }

    // Two of three nodes are off for the night, the third waits for a majority.
    [Test]
    public void R01_a_leader_that_waited_catches_up_only_the_elapsed_time_that_it_observed()
    {
        ScriptedTime time = new();
        OracleClock clock = new(time);
        clock.NoteOtherLeader();
        clock.NoteTime();
        long evening = time.WallMilliseconds;
        time.Advance(TimeSpan.FromHours(8));
        clock.Restart(evening);
        Assert.That(clock.Milliseconds(), Is.EqualTo(time.WallMilliseconds));
        clock.NoteTime();
        time.Wall += TimeSpan.FromHours(5);
        time.Advance(s_second);
        clock.Restart(clock.Milliseconds());
        Assert.That(time.WallMilliseconds - clock.Milliseconds(), Is.GreaterThan(5 * 3_600_000 - 5_000));
    }

    // Starts a clock as in a running cluster, where another leader has been seen.
    private static OracleClock Start(ScriptedTime time, long? known)
    {
        OracleClock clock = new(time);
        clock.NoteOtherLeader();
        clock.NoteTime();
        clock.Restart(known);
        return clock;
    }
}
