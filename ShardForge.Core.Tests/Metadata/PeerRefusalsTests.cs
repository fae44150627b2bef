using System.Diagnostics;
using NUnit.Framework;
using ShardForge.Metadata.Members;

namespace ShardForge.Tests.Metadata;

[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class PeerRefusalsTests
{
    private readonly PeerRefusals _refusals = new();

    [Test]
    public void R38_A_refusal_at_each_start_of_a_peer_does_not_count_against_this_node()
    {
        Assert.That(Add("n3", 0), Is.False);
        Assert.That(Add("n3", 60), Is.False, "it was started again");
        Assert.That(Add("n2", 61), Is.False);
        Assert.That(Add("n2", 120), Is.False);
    }

    [Test]
    public void R38_A_peer_that_accepts_this_node_withdraws_its_earlier_refusal()
    {
        for (int second = 0; second < 10; second++)
        {
            Assert.That(Add("n3", second), Is.False, $"second {second}");
            _refusals.Remove("n3");
        }
    }

    [Test]
    public void R38_A_refusal_that_half_of_the_peers_repeat_continuously_is_permanent()
    {
        foreach (int second in (int[])[0, 2, 3])
            Assert.That(Add("n3", second), Is.False, $"second {second}");
        Assert.That(_refusals.Add("n3", At(4), otherCount: 3), Is.False, "one of three");
        Assert.That(Add("n3", 5), Is.True, "one of two");
    }

    private static long At(int second) => second * Stopwatch.Frequency;

    private bool Add(string peer, int second) => _refusals.Add(peer, At(second), otherCount: 2);
}
