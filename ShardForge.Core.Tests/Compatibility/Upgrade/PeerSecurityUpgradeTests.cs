using System.Security.Cryptography.X509Certificates;
using ShardForge.Cli;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>However a cluster secures its links, it is upgraded node by node while clients work.</summary>
[Category("Upgrade")]
public sealed class PeerSecurityUpgradeTests
{
    private const int Operations = 20;
    private const string Secret = MixedCluster.Secret;
    private static readonly string[] s_nodes = ["n1", "n2", "n3"];

    [Test]
    public async Task A_cluster_with_certificates_is_upgraded_as_usual()
    {
        await using MixedCluster cluster = MixedCluster.Stopped(isListed: true, s_nodes);
        object settings = new { PeerTls = await MakeCertificatesAsync(cluster.DirectoryOf("tls")) };
        await RollAsync(cluster, settings, settings);
    }

    [Test]
    public async Task A_cluster_with_a_secret_is_upgraded_as_usual()
    {
        await using MixedCluster cluster = MixedCluster.Stopped(isListed: true, s_nodes);
        await RollAsync(cluster, new { ClusterSecret = Secret }, new { ClusterSecret = Secret });
    }

    [Test]
    public async Task The_restart_that_upgrades_a_node_also_gives_it_certificates()
    {
        await using MixedCluster cluster = MixedCluster.Stopped(isListed: true, s_nodes);
        object tls = await MakeCertificatesAsync(cluster.DirectoryOf("tls"));
        await RollAsync(cluster, new { ClusterSecret = Secret },
            new { ClusterSecret = Secret, PeerTls = tls, AllowPeersWithoutTls = true }, new { ClusterSecret = Secret, PeerTls = tls });
    }

    /// <summary>Starts the release, restarts all nodes in turn with today's build for each step, and finishes the upgrade.</summary>
    private static async Task RollAsync(MixedCluster cluster, object released, params object[] steps)
    {
        Array.ForEach(s_nodes, node => cluster.Configure(node, released));
        await cluster.StartAllAsync(Build.Previous, s_nodes);
        foreach (string node in s_nodes)
            await cluster.WorkAsync(node);
        foreach (object settings in steps)
        {
            foreach (string node in s_nodes)
            {
                // With one node down, the clients go on only if the other two accept each other.
                await cluster.StopAsync(node);
                await cluster.WaitForWorkAsync(Operations);
                cluster.Configure(node, settings);
                await cluster.RestartAsync(node, Build.Present);
                await cluster.WorkAsync(node);
                await cluster.WaitForWorkAsync(Operations);
            }
        }

        await MixedCluster.UntilAsync(() => cluster["n1"].AskAsync<bool>("finish"), "the upgrade is finished");
        await cluster.WaitForWorkAsync(Operations);
        await cluster.VerifyAsync();
    }

    private static async Task<object> MakeCertificatesAsync(string prefix)
    {
        CertificateMaker maker = new(DateTimeOffset.UtcNow, days: 1);
        CertificatePem authority = maker.ForAuthority();
        using X509Certificate2 issuer = X509Certificate2.CreateFromPem(authority.Certificate, authority.Key);
        CertificatePem node = maker.ForNode(issuer, "node");
        await File.WriteAllTextAsync($"{prefix}-authority.pem", authority.Certificate);
        await File.WriteAllTextAsync($"{prefix}-node.pem", $"{node.Certificate}\n{node.Key}");
        return new { CertificateFile = $"{prefix}-node.pem", TrustedRootsFile = $"{prefix}-authority.pem" };
    }
}
