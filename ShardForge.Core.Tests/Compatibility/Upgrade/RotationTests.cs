using System.Security.Cryptography.X509Certificates;
using ShardForge.Cli;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A node that is changing its secret and turning on TLS works beside nodes of 0.5, which know of neither.</summary>
public sealed class RotationTests
{
    private const int Operations = 20;
    private static readonly string[] s_nodes = ["n1", "n2", "n3"];

    [Test]
    public async Task The_restart_that_upgrades_a_node_also_gives_it_a_new_secret_and_TLS()
    {
        await using MixedCluster cluster = await MixedCluster.StartAsync([.. s_nodes.Select(static node => (node, Build.Release05))]);
        string[] nodes = await cluster.StopAllAsync(isKilled: false);
        Array.ForEach(nodes, node => cluster.Configure(node, new { ClusterSecret = "old" }));
        await cluster.StartAllAsync(Build.Release05, nodes);
        foreach (string node in nodes)
            await cluster.WorkAsync(node);
        object tls = await MakeCertificatesAsync(cluster.DirectoryOf("tls"));

        foreach (object settings in (object[])
        [
            new { ClusterSecret = "new", AdditionalClusterSecrets = "old", PeerTls = tls, AllowPeersWithoutTls = true },
            new { ClusterSecret = "new", PeerTls = tls },
        ])
        {
            foreach (string node in nodes)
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
