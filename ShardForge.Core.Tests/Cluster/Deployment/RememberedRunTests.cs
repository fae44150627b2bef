using ShardForge.Metadata;
using ShardForge.Metadata.Members;
using ShardForge.Network;
using ShardForge.Node.Membership;
using ShardForge.Testing;
using ShardForge.Tests.Cluster.Disks;

namespace ShardForge.Tests.Cluster.Deployment;

/// <summary>What a start recalls of the node's own runs and of those of its peers (R38).</summary>
public sealed class RememberedRunTests
{
    [Test]
    public async Task R38_Many_starts_that_never_register_do_not_displace_the_run_that_the_peers_know()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config);
        ClusterState state = node.Node.ClusterState;
        NodeInfo own = state.Nodes[0] with { OpenCounter = 100 };
        DirectoryRun[] runs = [.. Enumerable.Range(1, 200).Select(run => new DirectoryRun(own.InstanceId, (ulong)run, (ulong)run, 5))];
        new RunFile(files, "/data/own-runs").TryWrite(runs);

        LogEndExchange exchange = new(node.Core(), Policy());
        exchange.Begin(state with { Nodes = [own] });
        Assert.That(exchange.EarlierRuns.ToList(), Does.Contain(runs[99]).And.Count.AtMost(HandshakeHello.EarlierRunsMax));
    }

    [Test]
    public async Task R38_A_start_recalls_the_last_run_of_every_peer_and_the_first_refusal()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config);
        (Guid a, Guid b) = (Guid.NewGuid(), Guid.NewGuid());
        DirectoryRun[] runs = [new(a, 1, 11, 100), new(a, 2, 12, 200), new(b, 5, 15, 50)];
        new RunFile(files, "/data/peer-runs").TryWrite(runs);
        LogEndExchange first = new(node.Core(), Policy());
        first.Begin(null);
        first.RememberRefusal("First.");
        first.RememberRefusal("Second.");

        MembershipPolicy policy = Policy();
        LogEndExchange next = new(node.Core(), policy);
        next.Begin(null);
        policy.NoteLogEnd(new(11, 900));
        policy.NoteLogEnd(new(15, 60));
        Assert.That((policy.FindRun(a), policy.FindRun(b)), Is.EqualTo((runs[1], runs[2] with { LogEnd = 60 })));
        Assert.That(next.EarlierRefusal?.Message, Does.StartWith("First."));
    }

    private static MembershipPolicy Policy() => new("n1", "test", [], static () => null);
}
