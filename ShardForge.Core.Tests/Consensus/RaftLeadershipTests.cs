using NUnit.Framework;
using ShardForge.Consensus.Elections;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests the arithmetic of the leader lease, with explicit times.</summary>
internal sealed class RaftLeadershipTests
{
    private const long LeaseTicks = 80;

    [Test]
    public void Rule08_The_lease_starts_at_the_send_time_that_a_majority_acknowledged()
    {
        RaftLeadership leadership = Create(remoteCount: 2);
        Assert.That(leadership.HasLease(now: 1, LeaseTicks), Is.False, "nobody answered yet");
        leadership.Of(0).OnAnswered(sentAt: 100);
        Assert.That(leadership.HasLease(now: 179, LeaseTicks), Is.True);
        Assert.That(leadership.HasLease(now: 180, LeaseTicks), Is.False);
        leadership.Of(1).OnAnswered(sentAt: 150);
        Assert.That(leadership.HasLease(now: 229, LeaseTicks), Is.True);
        Assert.That(leadership.HasLease(now: 230, LeaseTicks), Is.False);
    }

    [Test]
    public void Rule08_With_five_members_the_second_latest_acknowledgement_counts()
    {
        RaftLeadership leadership = Create(remoteCount: 4);
        leadership.Of(3).OnAnswered(sentAt: 500);
        Assert.That(leadership.HasLease(now: 500, LeaseTicks), Is.False, "two of five");
        leadership.Of(1).OnAnswered(sentAt: 300);
        Assert.That(leadership.HasLease(now: 379, LeaseTicks), Is.True);
        Assert.That(leadership.HasLease(now: 380, LeaseTicks), Is.False);
        leadership.Of(0).OnAnswered(sentAt: 400);
        Assert.That(leadership.HasLease(now: 479, LeaseTicks), Is.True);
        Assert.That(leadership.HasLease(now: 480, LeaseTicks), Is.False);
    }

    [TestCase(1, 1)]
    [TestCase(2, 1)]
    [TestCase(3, 2)]
    [TestCase(4, 2)]
    [TestCase(6, 3)]
    public void Rule08_A_lease_needs_a_majority_including_the_leader(int remoteCount, int needed)
    {
        RaftLeadership leadership = Create(remoteCount);
        for (int member = 0; member < needed; member++)
        {
            Assert.That(leadership.HasLease(now: 100, LeaseTicks), Is.False, $"{member} of {remoteCount} answered");
            leadership.Of(member).OnAnswered(sentAt: 100);
        }

        Assert.That(leadership.HasLease(now: 100, LeaseTicks), Is.True);
    }

    [Test]
    public void A_late_answer_to_an_early_send_does_not_shorten_the_lease()
    {
        RaftLeadership leadership = Create(remoteCount: 2);
        leadership.Of(0).OnAnswered(sentAt: 200);
        leadership.Of(0).OnAnswered(sentAt: 100);
        Assert.That(leadership.HasLease(now: 279, LeaseTicks), Is.True);
    }

    [Test]
    public void R04_A_lease_that_ended_with_the_leadership_does_not_come_back_in_that_term()
    {
        using CancellationTokenSource over = new();
        RaftLeadership leadership = new(new Term(2), new LogIndex(1), remoteCount: 2, over.Token);
        leadership.Of(0).OnAnswered(sentAt: 100);
        over.Cancel();
        Assert.That(leadership.HasLease(now: 101, LeaseTicks), Is.False);
        leadership.Of(0).OnAnswered(sentAt: 200);
        Assert.That(leadership.HasLease(now: 201, LeaseTicks), Is.False);
    }

    [Test]
    public void A_lease_ends_with_the_leadership_even_for_a_sole_replica()
    {
        using CancellationTokenSource over = new();
        RaftLeadership alone = new(new Term(2), new LogIndex(1), remoteCount: 0, over.Token);
        Assert.That(alone.HasLease(now: 1, LeaseTicks), Is.True);
        over.Cancel();
        Assert.That(alone.HasLease(now: 1, LeaseTicks), Is.False);
        Assert.That(alone.AcceptsProposals, Is.False);
    }

    private static RaftLeadership Create(int remoteCount) => new(new Term(2), new LogIndex(1), remoteCount, CancellationToken.None);
}
