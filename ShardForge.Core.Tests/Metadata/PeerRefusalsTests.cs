using System.Diagnostics;
using NUnit.Framework;
using ShardForge.Metadata.Members;
using ShardForge.Network;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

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

    [Test]
    public async Task R38_The_refusals_of_a_client_node_that_has_missed_a_replacement_do_not_count()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(HealthWaits.Mortal);
        await HealthWaits.EventuallyAsync(() =>
        {
            Refuse(cluster[0], by: "web~0123456789ab");
            Refuse(cluster[1], by: cluster[2].NodeId);
            return Task.FromResult(cluster[1].Node.Metadata.Rejection is not null);
        }, "the same refusals of a storage node count");

        Refuse(cluster[0], by: "web~0123456789ab");
        Refuse(cluster[0], by: "web~0123456789ab", RefusalCode.StaleCopy);      // as version 0.5 does after a restore
        Assert.That(cluster[0].Node.Metadata.Rejection, Is.Null);

        static void Refuse(ShardForgeCluster node, string by, RefusalCode code = RefusalCode.InstanceConflict) =>
            node.Node.Metadata.OnPeerRefused(new(by, null, new(code, RefusedBy.Peer, "unknown", "unknown", by)));
    }

    private static long At(int second) => second * Stopwatch.Frequency;

    private bool Add(string peer, int second) => _refusals.Add(peer, At(second), otherCount: 2);
}
