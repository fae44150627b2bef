using System.Net;
using System.Security.Cryptography.X509Certificates;
using Microsoft.Extensions.Configuration;
using ShardForge.Hosting;
using ShardForge.Node.Monitoring;
using ShardForge.Tests.Network;

namespace ShardForge.Tests.Cluster;

/// <summary>A shared secret keeps unknown nodes out.</summary>
public sealed class ClusterSecretTests
{
    private const string Secret = "the secret of the cluster";

    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(1);

    [Category("Slow")]
    [Test]
    public async Task Node_joins_a_new_cluster_only_with_its_secret([Values] bool allowsPeersWithout)
    {
        using CancellationTokenSource limit = new(s_patience);
        IPEndPoint[] addresses = TestPorts.Addresses(3);
        ShardForgeConfig common = new() { Durable = false, ShardCount = 1, AllowPeersWithoutSecret = allowsPeersWithout };
        await using ShardForgeCluster first = await ShardForgeCluster.OpenAsync(
            common with { ListenEndPoint = addresses[0], ClusterSecret = Secret }, limit.Token);
        await first.PutAsync("key", "value");

        ConfigurationException refusal = (await Assert.ThrowsAsync<ConfigurationException>(() => JoinAsync(1, "that of another cluster")))!;

        Assert.That(refusal.Message, Does.Contain("ClusterSecret").And.Not.Contain(Secret));
        Assert.That(await JoinAsync(2, Secret), Is.EqualTo("value"));

        async Task<string?> JoinAsync(int index, string secret)
        {
            ShardForgeConfig config = common with { NodeId = $"new-{index}", ListenEndPoint = addresses[index], Join = [addresses[0]] };
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config with { ClusterSecret = secret }, limit.Token);
            return TestData.Text(await node.GetAsync("key"u8.ToArray()));
        }
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_without_TLS_is_refused_during_an_upgrade_too()
    {
        using CancellationTokenSource limit = new(s_patience);
        IPEndPoint[] addresses = TestPorts.Addresses(2);
        ShardForgeConfig common = new() { Durable = false, ShardCount = 1, ClusterSecret = Secret };
        await using ShardForgeCluster first = await ShardForgeCluster.OpenAsync(
            common with { ListenEndPoint = addresses[0], InitialFeatureLevel = ShardForge.Metadata.FeatureLevels.First }, limit.Token);

        await Assert.ThatAsync(async () =>
        {
            await using ShardForgeCluster plain = await ShardForgeCluster.OpenWithoutWaitAsync(
                common with { NodeId = "plain", ListenEndPoint = addresses[1], Join = [addresses[0]] },
                new() { EncryptsLinks = false }, limit.Token);
            await plain.WaitUntilReadyAsync(limit.Token);
        }, Throws.InstanceOf<ConfigurationException>().With.Message.Contain("no plain link"));
    }

    [Test]
    public void Peers_need_a_secret([Values("ListenEndPoint", "StorageNodes")] string setting, [Values] bool allowsPeersWithout)
    {
        using TempFolder folder = new();
        string directory = Path.Combine(folder, "data");
        IConfiguration settings = new ConfigurationBuilder().AddCommandLine([$"--ShardForge:{setting}=127.0.0.1:7400"]).Build();
        ShardForgeConfig config =
            settings.GetShardForgeConfig() with { DataDirectory = directory, AllowPeersWithoutSecret = allowsPeersWithout };

        Assert.That(() => ShardForgeCluster.Open(config),
            Throws.InstanceOf<ConfigurationException>().With.Message.StartWith($"ClusterSecret is not set, and {setting} needs it"));
        Assert.That(directory, Does.Not.Exist);
    }

    [TestCase(" \n", "is empty")]
    [TestCase("fifteen letters\n", "fewer than 16")]
    [TestCase("00000000000000000000", "repeats")]
    [TestCase("<a long random text>", "placeholder")]
    [TestCase("<the same on all nodes>\n", "placeholder")]
    [TestCase("${SHOP_CLUSTER_SECRET}", "placeholder")]
    [TestCase("$SHOP_CLUSTER_SECRET", "placeholder")]
    [TestCase("$K8S_CLUSTER_SECRET", "placeholder")]
    [TestCase("%SHOP_CLUSTER_SECRET_2%", "placeholder")]
    [TestCase("%SHOP_CLUSTER_SECRET%", "placeholder")]
    [TestCase("$(openssl rand -base64 32)", "placeholder")]
    [TestCase("{{ .Values.clusterSecret }}", "placeholder")]
    [TestCase("#{ShopClusterSecret}#", "placeholder")]
    [TestCase("change-me-in-production", "placeholder")]
    public void A_weak_secret_is_refused_without_being_shown(string secret, string reason) =>
        Assert.That(() => ShardForgeCluster.Open(new() { Durable = false, ClusterSecret = secret }),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain(reason).And.Message.Not.Contain(secret));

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
        Assert.That(Refusal(new() { ClusterSecret = Secret, AdditionalClusterSecrets = ["${OLD_CLUSTER_SECRET}"] }),
            Is.EqualTo("AdditionalClusterSecrets"));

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
            Is.EqualTo(hasTls || address == "127.0.0.1" ? [] : (string[])["Postgres:RequireTls"]));
    }
}
