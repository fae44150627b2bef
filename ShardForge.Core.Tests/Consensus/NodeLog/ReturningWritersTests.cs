using ShardForge.Consensus.NodeLog;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests when the log thread waits for the writers that it has just acknowledged to write again.</summary>
public sealed class ReturningWritersTests
{
    [TestCase(1, 0, 0, TestName = "No_other_writer_is_expected_with_a_single_writer")]
    [TestCase(1, 1, 2, TestName = "Two_alternating_writers_are_merged_into_one_batch")]
    [TestCase(16, 0, 16, TestName = "Writers_that_share_an_fsync_stay_together")]
    public void Acknowledged_and_waiting_writers_are_expected(int told, int waiting, int expected) =>
        Assert.That(new ReturningWriters().Expect(told, waiting), Is.EqualTo(expected));

    [Test]
    public void Writers_that_do_not_return_are_rarely_awaited_until_they_return_again()
    {
        ReturningWriters writers = new();
        Assert.That(CountWaits(writers, static _ => false), Is.InRange(10, 50));
        Assert.That(CountWaits(writers, static _ => true), Is.GreaterThan(9_700));
    }

    [Test]
    public void Waiting_stops_if_every_second_wait_is_wasted() =>
        Assert.That(CountWaits(new ReturningWriters(), static wait => wait % 2 == 0), Is.LessThan(100));

    [Test]
    public void A_rare_miss_costs_a_few_batches() =>
        Assert.That(CountWaits(new ReturningWriters(), static wait => wait % 50 != 0), Is.GreaterThan(9_000));

    private static int CountWaits(ReturningWriters writers, Func<int, bool> comeInTime)
    {
        int count = 0;
        for (int batch = 0; batch < 10_000; batch++)
        {
            if (writers.Expect(told: 4, waiting: 4) > 0)
                writers.Note(comeInTime(count++));
        }

        return count;
    }
}
