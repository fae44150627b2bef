using System.Net;
using System.Security.Cryptography.X509Certificates;
using Microsoft.Extensions.Configuration;
using ShardForge.Hosting;
using ShardForge.Node.Monitoring;
using ShardForge.Tests.Network;

namespace ShardForge.Tests.Cluster;

/// <summary>A shared secret keeps unknown nodes out of a cluster without TLS, and a running cluster can adopt one.</summary>
public sealed class ClusterSecretTests
{
    private const string Secret = "the secret of the cluster";

    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(1);

    [Category("Slow")]
    [TestCase(Secret, null)]
    [TestCase(Secret, "another one")]
    [TestCase(null, Secret)]
    public async Task Node_joins_only_with_the_cluster_secret(string? ofCluster, string? ofStranger)
    {
        using CancellationTokenSource limit = new(s_patience);
        IPEndPoint[] addresses = TestPorts.Addresses(3);
        await using ShardForgeCluster first = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ListenEndPoint = addresses[0], ShardCount = 1, ClusterSecret = ofCluster }, limit.Token);
        await first.PutAsync("key", "value");

        ConfigurationException refusal = (await Assert.ThrowsAsync<ConfigurationException>(() => JoinAsync(1, ofStranger)))!;

        Assert.That(refusal.Message, Does.Contain("ClusterSecret").And.Not.Contain(Secret));
        Assert.That(await JoinAsync(2, ofCluster), Is.EqualTo("value"));

        async Task<string?> JoinAsync(int index, string? secret)
        {
            ShardForgeConfig config =
                new() { Durable = false, NodeId = $"new-{index}", ListenEndPoint = addresses[index], Join = [addresses[0]] };
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config with { ClusterSecret = secret }, limit.Token);
            return TestData.Text(await node.GetAsync("key"u8.ToArray()));
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Running_cluster_adopts_a_secret_in_a_rolling_restart()
    {
        using CancellationTokenSource limit = new(s_patience * 3);
        using TempFolder folder = new();
        IPEndPoint[] addresses = TestPorts.Addresses(3);
        ShardForgeCluster[] nodes = await Task.WhenAll(Enumerable.Range(0, 3).Select(index => OpenAsync(index, null, allows: false)));
        try
        {
            foreach (bool allows in (bool[])[true, false])
            {
                for (int index = 0; index < nodes.Length; index++)
                {
                    await nodes[index].DisposeAsync();

                    // With one node down, a write succeeds only if the other two can communicate under their current settings.
                    await TestData.UntilServedAsync(() => nodes[(index + 1) % 3].PutAsync("key", $"{allows} {index}").AsTask());
                    nodes[index] = await OpenAsync(index, Secret, allows);
                }
            }

            await nodes[0].DisposeAsync();
            Assert.That(() => OpenAsync(0, null, allows: false),
                Throws.InstanceOf<ConfigurationException>().With.Message.Contain("ClusterSecret"));
            Assert.That(limit.IsCancellationRequested, Is.False, "the node says so by itself, not when its caller gives up");
        }
        finally
        {
            await Task.WhenAll(nodes.Select(static node => node.DisposeAsync().AsTask()));
        }

        Task<ShardForgeCluster> OpenAsync(int index, string? secret, bool allows) => ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            NodeId = $"n{index}",
            DataDirectory = Path.Combine(folder, $"n{index}"),
            ListenEndPoint = addresses[index],
            Members = addresses.Index().ToDictionary(static each => $"n{each.Index}", static each => (EndPoint)each.Item),
            ShardCount = 1,
            ClusterSecret = secret,
            AllowPeersWithoutSecret = allows,
        }, limit.Token);
    }

    [Test]
    public void Secret_comes_from_settings_is_not_printed_and_cannot_be_blank()
    {
        ShardForgeConfig config = new ConfigurationBuilder()
            .AddCommandLine([$"--ShardForge:ClusterSecret={Secret}", "--ShardForge:AllowPeersWithoutSecret=true"]).Build()
            .GetShardForgeConfig();

        Assert.That((config.ClusterSecret, config.AllowPeersWithoutSecret), Is.EqualTo((Secret, true)));
        Assert.That(config.ToString(), Does.Contain("NodeId = node-1").And.Not.Contain(Secret));
        Assert.That(() => ShardForgeCluster.OpenAsync(config with { ClusterSecret = "" }), Throws.InstanceOf<ConfigurationException>());
    }

    [TestCase("AdditionalClusterSecrets=a, b; c", "a, b; c")]
    [TestCase("AdditionalClusterSecrets:0=a, b|AdditionalClusterSecrets:1=c", "a, b|c")]
    [TestCase("AdditionalClusterSecrets=", "")]
    public void Additional_secrets_are_one_text_or_an_array(string settings, string expected)
    {
        ShardForgeConfig config = new ConfigurationBuilder()
            .AddCommandLine([.. settings.Split('|').Append("ClusterSecret=x").Select(static setting => $"--ShardForge:{setting}")]).Build()
            .GetShardForgeConfig();

        Assert.That(string.Join('|', config.AdditionalClusterSecrets), Is.EqualTo(expected));
        Assert.That(config.ToString(), Does.Not.Contain("a, b"));
    }

    [Test]
    public void Settings_that_would_admit_a_stranger_are_refused()
    {
        using X509Certificate2 own = TestCertificates.SelfSigned("n1");
        PeerTlsOptions tls = new() { Certificate = () => own, TrustedRoots = () => [own] };

        Assert.That(Refusal(new() { PeerTls = tls, AllowPeersWithoutTls = true }), Is.EqualTo("AllowPeersWithoutTls"));
        Assert.That(Refusal(new() { AdditionalClusterSecrets = [Secret] }), Is.EqualTo("AdditionalClusterSecrets"));
        Assert.That(Refusal(new() { ClusterSecret = Secret, AdditionalClusterSecrets = [" "] }), Is.EqualTo("AdditionalClusterSecrets"));

        static string Refusal(ShardForgeConfig config) =>
            Assert.Throws<ConfigurationException>(() => ShardForgeCluster.Open(config))!.Setting;
    }

    [Test]
    public void Tls_is_recommended_for_a_listener_beyond_loopback([Values("127.0.0.1", "0.0.0.0")] string address, [Values] bool hasTls)
    {
        IPEndPoint listener = new(IPAddress.Parse(address), 7400);
        ShardForgeConfig config = new()
        {
            Durable = false,
            ListenEndPoint = listener,
            PeerTls = hasTls ? new() : null,
            Postgres = new() { EndPoint = listener, RequireTls = hasTls },
        };

        Assert.That(SecurityAdvice.For(config).Select(static advice => advice.Split(' ')[1]),
            Is.EqualTo(hasTls || address == "127.0.0.1" ? [] : (string[])["PeerTls", "Postgres:RequireTls"]));
    }
}
