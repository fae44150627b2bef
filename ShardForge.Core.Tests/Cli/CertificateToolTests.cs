using System.Net;
using System.Text.RegularExpressions;
using Npgsql;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Cli;

/// <summary><c>shardforge certificates</c> makes files that nodes, SQL clients and administrators accept.</summary>
public sealed class CertificateToolTests
{
    [Category("Slow")]
    [Test]
    public async Task Its_files_serve_a_node_a_verifying_client_and_an_administrator()
    {
        using TempFolder folder = new();
        string output = await ToolRun.ReadAsync(
            "certificates", folder, "n1", "--sql", "127.0.0.1", "--sql", "db.example", "--admin", "ada");
        string thumbprint = Regex.Match(output, "[0-9A-F]{64}", RegexOptions.None, Connections.Patience).Value;
        PeerTlsOptions tls = new()
        {
            CertificateFile = $"{folder.Path}/n1.pem",
            KeyFile = $"{folder.Path}/n1.key",
            TrustedRootsFile = $"{folder.Path}/authority.pem",
            AdminCertificates = () => [thumbprint],
        };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new()
        {
            Durable = false,
            NodeId = "n1",
            ListenEndPoint = new(IPAddress.Loopback, 0),
            ShardCount = 1,
            PeerTls = tls,
            Postgres = new()
            {
                EndPoint = new(IPAddress.Loopback, 0),
                TrustLocal = true,
                RequireTls = true,
                CertificateFile = $"{folder.Path}/sql.pem",
                KeyFile = $"{folder.Path}/sql.key",
            },
        });

        await using NpgsqlConnection client = await node.ConnectAsync($"SSL Mode=VerifyFull;Root Certificate={tls.TrustedRootsFile}");
        await ToolRun.ReadAsync("status", "--node", $"{node.ListenEndPoint}", "--certificate", $"{folder.Path}/ada.pem",
            "--key-file", $"{folder.Path}/ada.key", "--trust", tls.TrustedRootsFile);
        ShardForgeConfig asNode = new()
        {
            Durable = false,
            NodeId = "ada",
            StorageNodes = $"n1={node.ListenEndPoint}",
            PeerTls = tls with { CertificateFile = $"{folder.Path}/ada.pem", KeyFile = $"{folder.Path}/ada.key" },
        };
        Assert.That(() => ShardForgeCluster.OpenAsync(asNode), Throws.InstanceOf<ConfigurationException>().With.Message.Contain("no node"));
    }

    [Test]
    public async Task It_keeps_the_authority_and_replaces_a_certificate_only_on_request()
    {
        using TempFolder folder = new();
        await ToolRun.ReadAsync("certificates", folder, "n1");
        (string authority, string first) = (Read("authority.key"), Read("n1.pem"));

        ToolRun refused = await ToolRun.CallAsync("certificates", folder, "n2", "n1");
        Assert.That((refused.Code, File.Exists($"{folder.Path}/n2.pem"), Read("n1.pem")), Is.EqualTo((ExitCode.Failed, false, first)));
        await ToolRun.ReadAsync("certificates", folder, "n2", "n1", "--renew");
        Assert.That((Read("authority.key") == authority, Read("n1.pem") == first), Is.EqualTo((true, false)));
        if (!OperatingSystem.IsWindows())
            Assert.That(File.GetUnixFileMode($"{folder.Path}/n1.key"), Is.EqualTo(UnixFileMode.UserRead | UnixFileMode.UserWrite));

        File.Delete($"{folder.Path}/authority.key");
        Assert.That((await ToolRun.CallAsync("certificates", folder, "n3")).Error, Does.Contain("authority.key is missing"));

        string Read(string name) => File.ReadAllText(Path.Combine(folder, name));
    }

    [TestCase("", "at least one node")]
    [TestCase("../n1", "cannot name")]
    [TestCase("n1,n2", "cannot name")]
    [TestCase("Authority --renew", "that of the authority")]
    [TestCase("n1 --admin n1", "twice")]
    [TestCase("--sql db.example:5432", "without a port")]
    [TestCase("n1 --days 0", "--days")]
    public async Task Bad_arguments_write_nothing(string arguments, string expected)
    {
        using TempFolder folder = new();
        ToolRun run = await ToolRun.CallAsync(
            ["certificates", $"{folder.Path}/tls", .. arguments.Split(' ', StringSplitOptions.RemoveEmptyEntries)]);

        Assert.That(run.Error, Does.Contain(expected));
        Assert.That((run.Code, Directory.Exists($"{folder.Path}/tls")), Is.EqualTo((ExitCode.Usage, false)));
    }
}
