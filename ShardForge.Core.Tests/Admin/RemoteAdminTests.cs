using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using ShardForge.Admin;
using ShardForge.Network;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Network;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Admin;

/// <summary>
/// Tests administration over the peer port, which requires a certificate, and the administration of a multi-node cluster.
/// </summary>
[Parallelizable(ParallelScope.All)]
public sealed class RemoteAdminTests
{
    private static readonly IPEndPoint s_anyPort = new(IPAddress.Loopback, 0);

    private static string Thumbprint(X509Certificate2 certificate) => certificate.GetCertHashString(HashAlgorithmName.SHA256);

    [Test]
    public async Task Only_an_administrator_certificate_grants_access_to_the_node()
    {
        using X509Certificate2 authority = TestCertificates.Authority("a"), node = TestCertificates.SignedBy(authority, "n1"),
            other = TestCertificates.SignedBy(authority, "n2");
        using X509Certificate2 ownAuthority = TestCertificates.Authority("b"),
            administrator = TestCertificates.SignedBy(ownAuthority, "admin");
        PeerTlsOptions tls = new()
        {
            Certificate = () => node,
            TrustedRoots = () => [authority],
            AdminCertificates = () => [Thumbprint(administrator)],
        };
        await using ShardForgeCluster db =
            await ShardForgeCluster.OpenAsync(new() { Durable = false, NodeId = "n1", ListenEndPoint = s_anyPort, PeerTls = tls });
        await using AdminConnection admin = await AdminConnection.OpenAsync(
            db.ListenEndPoint!, new PeerTlsOptions { Certificate = () => administrator, TrustedRoots = () => [authority] });
        await admin.WriteAsync(new WriteBatch().Put("a", "1"));
        Assert.That(Text(await admin.GetAsync(Bytes("a"))), Is.EqualTo("1"));
        Assert.That((await admin.GetStatusAsync()).Node, Is.EqualTo("n1"));

        foreach (X509Certificate2 certificate in new[] { node, other })
        {
            PeerTlsOptions shown = new() { Certificate = () => certificate, TrustedRoots = () => [authority] };
            Assert.That(async () => await AdminConnection.OpenAsync(db.ListenEndPoint!, shown),
                Throws.InstanceOf<ShardForgeException>().With.Message.Contain("AdminCertificates"));
        }

        // An administrator's certificate does not make its holder a node: a join with it is refused.
        await using PeerWorld world = new(TransportKind.Tcp);
        PeerNetwork dialler = world.Add("n2", with: options => options with
        {
            Security = new TlsConnectionSecurity(
                new() { Certificate = () => administrator, TrustedRoots = () => [authority] }, TimeProvider.System),
        });
        Assert.That(async () => await dialler.ProbeAsync(db.ListenEndPoint!, PeerWorld.Patience),
            Throws.InstanceOf<PeerUnavailableException>().With.Message.Contain("makes no node"));
    }

    [Test]
    public async Task Without_certificates_the_peer_port_allows_no_administration()
    {
        using X509Certificate2 authority = TestCertificates.Authority("a"), administrator = TestCertificates.SignedBy(authority, "admin");
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ListenEndPoint = s_anyPort, ClusterSecret = TestPorts.Secret });
        PeerTlsOptions tls = new() { Certificate = () => administrator, TrustedRoots = () => [authority] };
        Assert.That(async () => await AdminConnection.OpenAsync(db.ListenEndPoint!, tls), Throws.InstanceOf<ShardForgeException>());

        PeerDialer anonymous = new(new PeerNetworkOptions
        {
            Transport = new TcpTransport(),
            LocalHello = static () => new HandshakeHello { ClusterName = "shardforge", NodeId = "n9" },
            HasSecretTls = true,
            Policy = new Everybody(),
        }, CancellationToken.None);
        Assert.That(async () => await anonymous.DialAsync(db.ListenEndPoint!, "", HandshakePurpose.Admin, CancellationToken.None),
            Throws.InstanceOf<PeerRefusedException>().With.Message.Contain("AdminCertificates"));
    }

    [Category("Slow")]
    [Test]
    public async Task Any_node_reports_cluster_status_moves_a_leader_and_removes_a_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 3, ShardCount = 3 });
        IClusterAdmin admin = cluster[0].Admin;
        for (int i = 0; i < 20; i++)
            await cluster[0].PutAsync($"k{i}", "v");
        ClusterOverview status = await admin.GetStatusAsync();
        Assert.That(status.Nodes.Select(static node => (node.Id, node.IsConnected, node.Version is not null, node.Replicas)),
            Is.EqualTo(new[] { ("node-1", true, true, 3), ("node-2", true, true, 3), ("node-3", true, true, 3) }));
        Assert.That(status.Shards.SelectMany(static shard => shard.Replicas).Select(static replica => replica.Lag), Has.All.Not.Null);

        ShardOverview shard = status.Shards[0];
        string target = shard.Replicas.First(static replica => !replica.IsLeader).Node;
        Assert.That((await admin.MoveLeaderAsync(shard.Id, target, dryRun: true)).Text,
            Does.Contain($"by node {target} instead of {shard.Leader}"));
        Assert.That((await admin.MoveLeaderAsync(shard.Id, target)).IsDone);
        Assert.That((await admin.GetStatusAsync()).Shards[0].Leader, Is.EqualTo(target));

        Assert.That((await admin.RemoveNodeAsync("node-3", dryRun: true)).IsPossible);
        await using (ShardForgeTransaction transaction = await cluster[1].BeginTransactionAsync())
            Assert.That(await admin.GetTransactionsAsync(), Is.Empty);
        Assert.That((await admin.RemoveNodeAsync("node-3")).IsDone);
        Assert.That((await admin.GetStatusAsync()).Nodes, Has.Count.EqualTo(2));
    }

    private sealed class Everybody : IHandshakePolicy
    {
        public HandshakeVerdict Check(HandshakeHello remote, LinkDirection direction) =>
            HandshakeVerdict.Accept;
    }
}
