using ShardForge.Network;
using ShardForge.Testing;
using ShardForge.Tests.Network;

namespace ShardForge.Tests.Testing;

[Parallelizable(ParallelScope.All)]
public sealed class TestClusterFaultTests
{
    [Test]
    public async Task The_others_go_on_without_a_paused_leader_and_it_catches_up([Values] TestTransport transport)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Transport = transport });
        await cluster[0].PutAsync("k", "before");
        int paused = Math.Max(cluster.LeaderOf("k"), 0), other = (paused + 1) % 3;
        await PeerWorld.UntilAsync(() => cluster[paused].Node.Network.IsConnected(cluster[other].Node.Config.NodeId));

        await cluster.PauseAsync(paused);
        await cluster[other].PutAsync("k", "meanwhile");
        await PeerWorld.UntilAsync(() => !cluster[other].Node.Network.IsConnected(cluster[paused].Node.Config.NodeId));
        Assert.That(cluster[paused].Node.Network.IsConnected(cluster[other].Node.Config.NodeId), "the paused node has noticed nothing");
        await cluster.ResumeAsync(paused);

        Assert.That(await cluster[paused].GetStringAsync("k"), Is.EqualTo("meanwhile"), $"seed {cluster.Seed}");
    }

    [Test]
    public async Task A_paused_node_receives_on_resume_what_was_sent_over_a_connection_that_is_closed_by_then()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        Handler handler = new((request, _) => new(PeerReply.Copy(request.Payload.Span)));
        cluster[1].Node.Network.Register(PeerService.Transaction, handler);
        await PeerWorld.UntilAsync(() => cluster[0].Node.Network.IsConnected("node-2"));

        await cluster.PauseAsync(1);
        await Assert.ThatAsync(AskAsync, Throws.TypeOf<PeerUnavailableException>());
        Assert.That(handler.Calls, Is.Zero);
        await cluster.ResumeAsync(1);

        await PeerWorld.UntilAsync(() => handler.Calls == 1);

        async Task AskAsync() => await cluster[0].Node.Network.SendAsync(
            "node-2", PeerService.Transaction, PeerBuffer.Copy([1]), PeerPriority.Request, PeerWorld.Patience);
    }

    [Test]
    public async Task A_single_paused_node_writes_nothing_and_can_be_killed()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1 });
        await cluster[0].PutAsync("k", "before");

        await cluster.PauseAsync(0);
        using CancellationTokenSource limit = new(TimeSpan.FromMilliseconds(200));
        await Assert.ThatAsync(
            async () => await cluster[0].PutAsync("k", "paused", cancellationToken: limit.Token),
            Throws.InstanceOf<OperationCanceledException>());
        await cluster.KillAsync(0);
        Assert.That(() => cluster.PauseAsync(0), Throws.InvalidOperationException);
        await cluster.RestartAsync(0);

        Assert.That(await cluster[0].GetStringAsync("k"), Is.EqualTo("before"));
    }

    [Test]
    public async Task A_network_fault_breaks_a_link_until_it_is_healed([Values("isolate", "cut", "flap", "lose", "drop")] string fault)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        PeerNetwork network = cluster[0].Node.Network;
        await PeerWorld.UntilAsync(() => network.IsConnected("node-2"));
        long connects = network.GetStatistics("node-2")!.Value.Connects;

        Action inject = fault switch
        {
            "isolate" => () => cluster.Isolate(1),
            "cut" => () => cluster.CutLink(0, 1),
            "flap" => () => cluster.FlapLinks(1, TimeSpan.FromSeconds(3), TimeSpan.FromMilliseconds(200)),
            "lose" => () => cluster.LosePackets(1, 0.7),
            _ => () => cluster.DropConnections(1),
        };
        inject();
        await PeerWorld.UntilAsync(() => !network.IsConnected("node-2") || network.GetStatistics("node-2")!.Value.Connects > connects);
        if (fault != "drop")
            cluster.Heal();

        await cluster[1].PutAsync("k", "v");
        Assert.That(await cluster[0].GetStringAsync("k"), Is.EqualTo("v"), $"seed {cluster.Seed}");
    }
}
