using ShardForge.Consensus.Entries;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests for whom the writers are slowed, on a model with writers of 100 MB/s and a follower that is 1,000 MB behind.</summary>
public sealed class CatchUpPaceTests
{
    private const long WriterBytes = 100;

    [Test]
    public void R243_A_sound_follower_that_is_slower_than_the_writers_catches_up([Values(65, 80, 100, 110)] int followerBytes)
    {
        (long behind, List<int> pauses) = Run(new CatchUpPace(), followerBytes, seconds: 120);
        Assert.That(behind, Is.Zero);
        Assert.That(pauses.Max(), Is.InRange(1, 50));
    }

    [Test]
    public void R243_A_follower_that_gains_by_itself_or_is_far_too_slow_slows_nobody([Values(0, 10, 33, 130, 500)] int followerBytes) =>
        Assert.That(Run(new CatchUpPace(), followerBytes, seconds: 60).Pauses, Is.All.Zero);

    [Test]
    public void R243_A_follower_that_does_not_gain_at_the_longest_pause_is_given_up() =>
        Assert.That(Run(new CatchUpPace(), followerBytes: 45, seconds: 60).Pauses.Skip(8), Is.All.Zero);

    [Test]
    public void R243_A_follower_that_falls_behind_while_it_is_present_slows_nobody_until_it_has_been_away()
    {
        CatchUpPace pace = new();
        for (int second = 0; second < 10; second++)
            pace.Review(FollowerCondition.Level, WriterBytes, WriterBytes);
        Assert.That(Run(pace, followerBytes: 80, seconds: 60).Pauses, Is.All.Zero);

        pace.Review(FollowerCondition.Absent, WriterBytes, 0);
        Assert.That(Run(pace, followerBytes: 80, seconds: 120).Behind, Is.Zero);
    }

    [Test]
    public void R243_The_pause_ends_when_the_follower_goes_down_or_has_a_bad_disk_or_link([Values] bool isDown)
    {
        CatchUpPace pace = new();
        Assert.That(Run(pace, followerBytes: 80, seconds: 5).Pauses[^1], Is.Positive);
        pace.Review(isDown ? FollowerCondition.Absent : FollowerCondition.Unsound, WriterBytes, 80);
        Assert.That(pace.PausePercent, Is.Zero);
    }

    private static (long Behind, List<int> Pauses) Run(CatchUpPace pace, long followerBytes, int seconds)
    {
        long behind = 1_000;
        List<int> pauses = [];
        while (pauses.Count < seconds && behind > 0)
        {
            long written = WriterBytes * (100 - pace.PausePercent) / 100;
            behind = Math.Max(0, behind + written - followerBytes);
            pace.Review(FollowerCondition.Behind, written, followerBytes);
            pauses.Add(pace.PausePercent);
        }

        return (behind, pauses);
    }
}
