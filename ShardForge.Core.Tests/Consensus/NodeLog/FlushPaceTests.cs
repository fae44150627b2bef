using NUnit.Framework;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests when the log thread delays an fsync to collect more records (group commit).</summary>
public sealed class FlushPaceTests
{
    private const long TicksPerSecond = 1_000_000;      // so a tick is a microsecond
    private long _now;

    [Test]
    public void A_single_writer_is_never_delayed()
    {
        GroupCommitDelay pace = NewPace();
        Note(pace, batches: 100, records: 1, flush: 90, apart: 100);
        Assert.That(pace.ShouldPause(1), Is.False);
    }

    [TestCase(1, 150, 200, 150, TestName = "The_thread_stays_awake_for_a_single_fast_writer_as_long_as_an_fsync_takes")]
    [TestCase(1, 5_000, 5_050, 200, TestName = "The_time_awake_is_bounded_when_fsync_is_slow")]
    [TestCase(1, 150, 400, 0, TestName = "The_thread_sleeps_when_the_writer_is_slow")]
    [TestCase(1, 5, 40, 0, TestName = "The_thread_sleeps_when_fsync_costs_nothing")]
    [TestCase(4, 150, 200, 0, TestName = "The_thread_leaves_its_CPU_to_several_writers")]
    public void The_log_thread_stays_awake_only_for_a_single_fast_writer(int records, int flush, int apart, int awake)
    {
        GroupCommitDelay pace = NewPace();
        Note(pace, batches: 100, records, flush, apart);
        Assert.That(pace.Awake.TotalMicroseconds, Is.EqualTo(awake).Within(1));
    }

    [TestCase(5, 0, TestName = "No_writer_is_awaited_when_fsync_costs_nothing")]
    [TestCase(1_000, 500, TestName = "Returning_writers_are_awaited_for_half_an_fsync")]
    [TestCase(1_000_000, 2_000, TestName = "The_wait_for_returning_writers_has_a_bound")]
    public void The_wait_for_returning_writers_follows_the_fsync_time(int flush, int patience)
    {
        GroupCommitDelay pace = NewPace();
        Note(pace, batches: 100, records: 4, flush, apart: flush + 50);
        Assert.That(pace.Patience.TotalMicroseconds, Is.EqualTo(patience).Within(1));
    }

    [Test]
    public void One_hanging_fsync_does_not_delay_the_next_ones()
    {
        GroupCommitDelay pace = NewPace();
        Note(pace, batches: 100, records: 4, flush: 200, apart: 250);
        Note(pace, batches: 1, records: 4, flush: 20_000, apart: 20_050);
        Assert.That(pace.Patience.TotalMicroseconds, Is.LessThan(120));
    }

    [Test]
    public void Many_fast_writers_wait_for_each_other()
    {
        GroupCommitDelay pace = NewPace();
        Note(pace, batches: 30, records: 2, flush: 150, apart: 300);
        Assert.That(pace.ShouldPause(2), Is.True);
    }

    [Test]
    public void Slow_writers_do_not_wait()
    {
        GroupCommitDelay pace = NewPace();
        Note(pace, batches: 30, records: 2, flush: 150, apart: 5_000);
        Assert.That(pace.ShouldPause(2), Is.False);
    }

    [Test]
    public void A_large_batch_does_not_wait()
    {
        GroupCommitDelay pace = NewPace();
        Note(pace, batches: 30, records: 30, flush: 150, apart: 300);
        Assert.Multiple(() =>
        {
            Assert.That(pace.ShouldPause(30), Is.False);
            Assert.That(pace.ShouldPause(3), Is.True);
        });
    }

    [Test]
    public void No_pause_is_added_when_fsync_costs_nothing()
    {
        GroupCommitDelay pace = NewPace();
        Note(pace, batches: 30, records: 3, flush: 5, apart: 100);
        Assert.That(pace.ShouldPause(3), Is.False);
    }

    [Test]
    public void The_first_batches_after_an_idle_period_do_not_wait()
    {
        GroupCommitDelay pace = NewPace();
        Note(pace, batches: 30, records: 3, flush: 150, apart: 300);
        Note(pace, batches: 1, records: 3, flush: 150, apart: 60 * TicksPerSecond);
        Assert.That(pace.ShouldPause(3), Is.False);
        Note(pace, batches: 40, records: 3, flush: 150, apart: 300);
        Assert.That(pace.ShouldPause(3), Is.True);
    }

    [TestCase(90, 100)]
    [TestCase(500, 500)]
    [TestCase(5_000, 800)]
    public void The_pause_grows_with_the_fsync_time_within_bounds(int flush, int pause)
    {
        GroupCommitDelay flushPace = NewPace();
        Note(flushPace, batches: 200, records: 1, flush, apart: flush + 50);
        Assert.That(flushPace.Pause.TotalMicroseconds, Is.EqualTo(pause).Within(1));
    }

    [TestCase(2, 200)]
    [TestCase(3, 300)]
    [TestCase(8, 400)]
    public void The_pause_grows_with_its_benefit_up_to_two_fsync_times(int records, int pause)
    {
        GroupCommitDelay flushPace = NewPace();
        Note(flushPace, batches: 200, records, flush: 200, apart: 400);
        Assert.That(flushPace.Pause.TotalMicroseconds, Is.EqualTo(pause).Within(1));
    }

    [Test]
    public void Without_a_pause_nobody_waits()
    {
        GroupCommitDelay pace = new(TimeSpan.Zero, TicksPerSecond);
        Note(pace, batches: 30, records: 3, flush: 150, apart: 300);
        Assert.That(pace.ShouldPause(3), Is.False);
    }

    private static GroupCommitDelay NewPace() => new(TimeSpan.FromMicroseconds(100), TicksPerSecond);

    private void Note(GroupCommitDelay pace, int batches, int records, long flush, long apart)
    {
        for (int i = 0; i < batches; i++)
        {
            _now += apart;
            pace.Note(records, _now - flush, _now);
        }
    }
}
