using ShardForge.Network;

namespace ShardForge.Tests.Network;

public sealed class LinkProbationTests
{
    private readonly struct Link()
    {
        private readonly LinkProbation _probation = new();

        public bool IsSound(double seconds) => _probation.IsSound(TimeSpan.FromSeconds(seconds));

        public void Silent(double seconds) => _probation.OnSilent(TimeSpan.FromSeconds(seconds));

        public void Pong(double seconds, double roundTrip = 0.001, bool isBusy = false) =>
            _probation.OnPong(TimeSpan.FromSeconds(roundTrip), TimeSpan.FromSeconds(seconds), isBusy);
    }

    [Test]
    public void R117_The_probation_begins_when_the_link_is_back_doubles_with_each_relapse_and_is_forgiven()
    {
        Link link = new();
        Assert.That(link.IsSound(0));
        foreach ((double at, double probation) in new[] { (10.0, 3.0), (50, 6), (100, 12), (1_000, 3) })
        {
            link.Silent(at);
            Assert.That(link.IsSound(at + 19), Is.False);
            link.Pong(at + 20);
            Assert.That((link.IsSound(at + 19.9 + probation), link.IsSound(at + 20.1 + probation)), Is.EqualTo((false, true)), $"at {at}");
        }
    }

    [Test]
    public void R117_Repeated_stalls_are_a_lapse_unless_this_node_is_busy([Values] bool isBusy)
    {
        Link link = new();
        for (int second = 1; second <= 3; second++)
        {
            link.Pong(second - 0.5);
            link.Pong(second, roundTrip: 0.21, isBusy);
        }

        Assert.That(link.IsSound(3), Is.EqualTo(isBusy));
    }

    [Test]
    public void One_pause_and_a_long_route_are_no_lapse()
    {
        Link paused = new(), far = new();
        paused.Pong(1);
        for (int ping = 9; ping > 0; ping--)
            paused.Pong(2, roundTrip: ping / 10.0);
        for (int ping = 0; ping < 100; ping++)
            far.Pong(ping / 10.0, roundTrip: 0.3);

        Assert.That((paused.IsSound(2), far.IsSound(10)), Is.EqualTo((true, true)));
    }
}
