using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Microsoft.Extensions.Configuration;
using Npgsql;
using ShardForge.Hosting;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Network;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>Tests the settings that make the listener safe to expose to other machines.</summary>
public sealed class ListenerSecurityTests
{
    [Test]
    public async Task Certificate_from_settings_is_sent_with_its_chain_and_read_again_after_a_renewal()
    {
        using TempFolder folder = new();
        string certificate = Path.Combine(folder, "server.pem"), key = Path.Combine(folder, "server.key");
        string trusting = $"SSL Mode=VerifyCA;Root Certificate={Path.Combine(folder, "root.pem")}";
        Issue("first", DateTime.UtcNow.AddHours(-1));
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            Read($"CertificateFile={certificate}", $"KeyFile={key}", "RequireTls=true", $"UnixSocketDirectory={folder.Path}"));

        Assert.That(await AskAsync(node, trusting), Is.EqualTo(1));
        Assert.That(await AskAsync(node, "SSL Mode=Disable").StateAsync(), Is.EqualTo("28000"));
        Assert.That(await AskAsync(node, $"Host={folder.Path};Port={((IPEndPoint)node.PostgresEndPoint!).Port}"), Is.EqualTo(1));
        Issue("second", DateTime.UtcNow);
        Assert.That(await AskAsync(node, trusting), Is.EqualTo(1));

        // The client knows only the root, so it needs the intermediate certificate from the server.
        void Issue(string name, DateTime writtenAt)
        {
            using X509Certificate2 root = TestCertificates.Authority($"{name} root");
            using X509Certificate2 intermediate = TestCertificates.SignedBy(root, $"{name} intermediate", isAuthority: true);
            using X509Certificate2 server = TestCertificates.SignedBy(intermediate, "localhost");
            using ECDsa secret = server.GetECDsaPrivateKey()!;
            File.WriteAllText(Path.Combine(folder, "root.pem"), root.ExportCertificatePem());
            File.WriteAllLines(certificate, [server.ExportCertificatePem(), intermediate.ExportCertificatePem()]);
            File.WriteAllText(key, secret.ExportPkcs8PrivateKeyPem());
            File.SetLastWriteTimeUtc(certificate, writtenAt);
        }
    }

    [TestCase(null, false, "28000"), TestCase(null, true, null), TestCase(false, false, null), TestCase(true, true, "28000")]
    public async Task A_client_needs_TLS_unless_it_is_on_loopback(bool? requireTls, bool isLoopback, string? state)
    {
        IPAddress? address = isLoopback ? IPAddress.Loopback : NetworkInterface.GetAllNetworkInterfaces()
            .Where(static each => each.OperationalStatus == OperationalStatus.Up)
            .SelectMany(static each => each.GetIPProperties().UnicastAddresses, static (_, own) => own.Address)
            .FirstOrDefault(static own => own.AddressFamily == AddressFamily.InterNetwork && !IPAddress.IsLoopback(own));
        Assume.That(address, Is.Not.Null, "This machine has only loopback addresses.");
        using X509Certificate2 root = TestCertificates.Authority("root"), certificate = TestCertificates.SignedBy(root, "localhost");
        string password = Guid.NewGuid().ToString();
        await using WireNode node = await WireNode.OpenAsync(options => options with
        {
            EndPoint = new(address!, 0),
            ServerCertificate = () => certificate,
            AdministratorPassword = password,
            RequireTls = requireTls,
        });

        Assert.That(await AskAsync(node.Cluster, $"Password={password};SSL Mode=Disable").StateAsync(), Is.EqualTo(state));
        Assert.That(await AskAsync(node.Cluster, $"Password={password};SSL Mode=Require"), Is.EqualTo(1));
    }

    [TestCase("RequireTls=true", "RequireTls")]
    [TestCase("KeyFile=server.key", "KeyFile")]
    [TestCase("CertificateFile=missing.pem", "missing.pem")]
    [TestCase("SuperuserReservedConnections=-1", "SuperuserReservedConnections")]
    public void Invalid_setting_is_rejected_when_the_node_opens(string setting, string named) => Assert.That(
        () => ShardForgeCluster.OpenAsync(Read(setting)), Throws.InstanceOf<ConfigurationException>().With.Message.Contain(named));

    [Test]
    public async Task Superuser_uses_a_reserved_connection_when_other_roles_have_taken_the_rest()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Read("ConnectionsMax=2", "SuperuserReservedConnections=1"));
        await using (System.Data.Common.DbConnection inside = await node.Sql.OpenConnectionAsync())
            await inside.AskAsync("create role app login");
        await using NpgsqlConnection first = await node.ConnectAsync("Username=app"), second = await node.ConnectAsync("Username=app");

        Assert.That(await node.ConnectAsync("Username=app").StateAsync(), Is.EqualTo("53300"));
        await using NpgsqlConnection administrator = await node.ConnectAsync();
        Assert.That(await node.ConnectAsync().StateAsync(), Is.EqualTo("53300"));
    }

    private static async Task<object?> AskAsync(ShardForgeCluster node, string settings)
    {
        await using NpgsqlConnection connection = await node.ConnectAsync(settings);
        return await connection.AskAsync("select 1");
    }

    private static ShardForgeConfig Read(params string[] settings) => new ConfigurationBuilder()
        .AddCommandLine([.. settings.Concat(["EndPoint=127.0.0.1:0", "TrustLocal=true"])
            .Select(static each => $"--ShardForge:Postgres:{each}"), "--ShardForge:Durable=false"])
        .Build().GetShardForgeConfig();
}
