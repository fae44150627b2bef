using NUnit.Framework;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Messages;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests which members one round of votes or pre-votes asks, and when the round is decided.</summary>
internal sealed class ElectionRoundTests
{
    private static readonly Term s_term = new(2);

    [Test]
    public void A_majority_of_answers_decides([Values] bool isGranted)
    {
        ElectionRound round = Ask(1, 2, 3);
        round.Report(isGranted);
        Assert.That(round.Decided.IsCancellationRequested, Is.False);
        round.Report(isGranted);
        Assert.That(round.Decided.IsCancellationRequested);
    }

    [Test]
    public void A_member_is_asked_for_its_vote_only_once_per_round()
    {
        ElectionRound round = Ask(1, 2);
        Assert.That(round.TryJoin(RaftMessageKind.PreVote, s_term, new(2)), Is.False);
        Assert.That(round.TryJoin(RaftMessageKind.Vote, s_term, new(3)), Is.False);
        Assert.That(round.TryJoin(RaftMessageKind.PreVote, new(3), new(3)), Is.False);
        Assert.That(round.TryJoin(RaftMessageKind.PreVote, s_term, new(3)));
    }

    // Starts a round in a group of three, and asks the given members.
    private static ElectionRound Ask(params ulong[] members)
    {
        ElectionRound round = new(RaftMessageKind.PreVote, s_term, memberCount: 3);
        foreach (ulong member in members)
            Assert.That(round.TryJoin(RaftMessageKind.PreVote, s_term, new(member)));
        return round;
    }
}
