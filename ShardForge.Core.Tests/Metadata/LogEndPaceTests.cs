using ShardForge.Metadata;
using ShardForge.Metadata.Members;

namespace ShardForge.Tests.Metadata;

internal sealed class LogEndPaceTests
{
    [TestCase(8)]
    [TestCase(100)]
    public void A_large_cluster_reports_less_than_one_log_end_a_second(int nodes)
    {
        TimeSpan[] pauses = PausesOf(nodes);
        Assert.That(pauses.Sum(static pause => 1 / pause.TotalSeconds), Is.LessThan(1));
        Assert.That(pauses, Is.Unique);
    }

    [Test]
    public void A_small_cluster_reports_each_log_end_at_once() => Assert.That(PausesOf(7), Is.All.EqualTo(TimeSpan.Zero));

    private static TimeSpan[] PausesOf(int nodes)
    {
        ClusterState state = States.Formation(nodes);
        return [.. state.Nodes.Select(node => NodeRegistration.PauseBeforeReport(state, node.NodeId))];
    }
}
