using ShardForge.Consensus.Elections;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests how a node detects that it is overloaded and extends its election timeouts.</summary>
internal sealed class BusySlackTests
{
    private static readonly TimeSpan s_timeout = TimeSpan.FromMilliseconds(100);

    [Test]
    public void A_late_node_extends_its_timeouts_until_it_has_kept_up_for_a_while()
    {
        BusySlack slack = new(s_timeout);
        Assert.That((Note(30, 1_000), slack.Value), Is.EqualTo((false, TimeSpan.Zero)));
        Assert.That(
            (Note(100, 1_100), slack.Value), Is.EqualTo((true, 4 * s_timeout)), "followers have heard nothing for an election timeout");
        Assert.That((Note(30, 1_490), slack.Value), Is.EqualTo((false, 4 * s_timeout)));
        Assert.That((Note(150, 1_640), slack.Value), Is.EqualTo((false, 4 * s_timeout)), "late again");
        Assert.That((Note(30, 2_030), slack.Value), Is.EqualTo((false, 4 * s_timeout)));
        Assert.That((Note(30, 2_040), slack.Value), Is.EqualTo((true, TimeSpan.Zero)));

        bool Note(int gap, int now) => slack.Note(TimeSpan.FromMilliseconds(gap), TimeSpan.FromMilliseconds(now));
    }
}
