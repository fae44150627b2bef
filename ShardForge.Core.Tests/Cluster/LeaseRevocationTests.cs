using System.Diagnostics;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Node;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Rows;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>A leader takes leases for revoked only if no holder can have been missed.</summary>
public sealed class LeaseRevocationTests
{
    private const byte Notice = 2, RevokeAll = 3;

    [Test]
    public async Task R96_One_silent_member_counts_as_a_holder_only_after_a_start_or_after_its_notice()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        Stopwatch watch = Stopwatch.StartNew();
        TableLeaseService one = TableLeasesOf(node, "b"), two = TableLeasesOf(node, "b", "c");
        Assert.That(!await one.RevokeAllAsync() || watch.Elapsed >= TableLeaseGrants.Life);
        await EventuallyAsync(one.RevokeAllAsync, "the forgotten notices to expire");
        await EventuallyAsync(async () => await AskAsync(two, [RevokeAll, .. "b\nc"u8]) is [RevokeAll], "the same on the other service");
        Assert.That(await two.RevokeAllAsync(), Is.False);
        Assert.That(await one.RevokeAsync("b", KeyRange.All), Is.False);
        Assert.That(await AskAsync(two, [RevokeAll, .. "b"u8]), Is.EqualTo(new[] { RevokeAll, (byte)'c' }), "a member that is unknown");

        watch.Restart();
        Assert.That(await AskAsync(one, [Notice]), Is.EqualTo(new[] { Notice }));
        Assert.That(!await one.RevokeAllAsync() || watch.Elapsed >= TableLeaseGrants.Life);
    }

    [Test]
    public async Task R96_A_new_leader_lets_the_leases_expire_if_a_peer_names_a_member_that_it_does_not_know()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with { Nodes = 2, ShardCount = 1 });
        cluster[1].Node.Network.Register(PeerService.TableLeases, new FixedAnswer([RevokeAll, .. "newcomer"u8]));
        TableLeaseService leader = TableLeasesOf(cluster[0]);

        // The notice makes the leader wait for this peer's answer.
        Stopwatch watch = Stopwatch.StartNew();
        await AskAsync(leader, [Notice], from: cluster[1].NodeId);
        Assert.That(!await leader.RevokeAllAsync() || watch.Elapsed >= TableLeaseGrants.Life);
    }

    [Category("Slow")]
    [Test]
    public async Task R81_A_revocation_of_the_catalog_lease_counts_only_if_it_has_reached_every_member()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with { ShardCount = 1 });
        CatalogLeaseRevocation first = (CatalogLeaseRevocation)cluster[0].Node.LeaseHolders;
        (string a, string b, string c) = (cluster[0].NodeId, cluster[1].NodeId, cluster[2].NodeId);
        await EventuallyAsync(() => first.RevokeAsync(""), "all members to answer");
        Assert.That(await AskAsync(first, Bytes($"{a}\n{b}\n{c}")), Is.EqualTo(new[] { 1 }));
        Assert.That(await AskAsync(first, Bytes($"{a}\n{b}")), Is.EqualTo(new[] { 0 }));
        await EventuallyAsync(async () => await AskAsync(first, Bytes($"\0{c}\0")) is [2], "a relayed revocation");
        Assert.That(await first.RevokeAsync("unreachable"), Is.False);

        cluster[2].Node.Network.Register(PeerService.CatalogLease, new FixedAnswer([0]));
        Assert.That(await first.RevokeAsync(""), Is.False);
        Assert.That(await AskAsync(first, Bytes($"\0{c}\0")), Is.Null);
        await EventuallyAsync(() => first.RevokeAsync(b), "the other member to answer");
    }

    [Test]
    public async Task A_caller_that_is_no_member_is_told_nothing_about_leases_locks_or_sessions()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        IPeerRequestHandler[] handlers =
            [TableLeasesOf(node), new SqlPeers(node.Node), (RowLockRecovery)node.Node.Replicas.Single().Options.LockHolders!];
        foreach (IPeerRequestHandler handler in handlers)
            Assert.That(await AskAsync(handler, [Notice], purpose: HandshakePurpose.Call), Is.Null);
    }

    private static TableLeaseService TableLeasesOf(ShardForgeCluster node, params string[] silent)
    {
        ClusterState real = node.Node.ClusterState;
        ClusterState state = real with { Nodes = [.. real.Nodes, .. silent.Select(id => real.Nodes[0] with { NodeId = id })] };
        PeerBroadcast peers = new(node.Node.Network, node.NodeId, () => state, CancellationToken.None);
        return new(node.Node.Transactions, peers, static _ => null);
    }

    private static async Task<byte[]?> AskAsync(
        IPeerRequestHandler handler, byte[] message, string from = "b", HandshakePurpose purpose = HandshakePurpose.Link)
    {
        HandshakeHello hello = new() { ClusterName = "", NodeId = from, Purpose = purpose };
        PeerRequest request = new(from, default, message, PeerPriority.Request, PeerRequestKind.Request, hello);
        using PeerBuffer? answer = (await handler.HandleAsync(request, CancellationToken.None)).Payload;
        return answer?.Span.ToArray();
    }

    private sealed class FixedAnswer(byte[] answer) : IPeerRequestHandler
    {
        public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken) => new(PeerReply.Copy(answer));
    }
}
