using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Network;

/// <summary>Certificates in files that are replaced under a running node.</summary>
public sealed class RenewedCertificateTests
{
    [Test]
    [Platform(Exclude = "Win")]
    public async Task A_renewal_in_a_Kubernetes_Secret_volume_is_loaded()
    {
        using TempFolder folder = new();
        string certificate = Path.Combine(folder, "tls.crt"), key = Path.Combine(folder, "tls.key"), data = Path.Combine(folder, "..data");
        Issue("old");
        File.CreateSymbolicLink(certificate, "..data/tls.crt");
        File.CreateSymbolicLink(key, "..data/tls.key");
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            ShardCount = 1,
            Postgres = new() { EndPoint = new(IPAddress.Loopback, 0), CertificateFile = certificate, KeyFile = key, TrustLocal = true },
        });
        Assert.That(await ReadSubjectAsync(db.PostgresEndPoint!), Is.EqualTo("CN=old"));
        Directory.Delete(data);
        Assert.That(await ReadSubjectAsync(db.PostgresEndPoint!), Is.EqualTo("CN=old"), "in the middle of the renewal");
        Issue("new");
        Assert.That(await ReadSubjectAsync(db.PostgresEndPoint!), Is.EqualTo("CN=new"));

        void Issue(string name)
        {
            using X509Certificate2 issued = TestCertificates.SelfSigned(name);
            using ECDsa secret = issued.GetECDsaPrivateKey()!;
            string version = Directory.CreateDirectory(Path.Combine(folder, $"..{name}")).FullName;
            File.WriteAllText(Path.Combine(version, "tls.crt"), issued.ExportCertificatePem());
            File.WriteAllText(Path.Combine(version, "tls.key"), secret.ExportPkcs8PrivateKeyPem());
            Directory.CreateSymbolicLink(data, version);
        }
    }

    private static async Task<string> ReadSubjectAsync(EndPoint listener)
    {
        using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(listener);
        await using NetworkStream plain = new(socket);
        await plain.WriteAsync(new byte[] { 0, 0, 0, 8, 4, 210, 22, 47 });      // SSLRequest
        await plain.ReadExactlyAsync(new byte[1]);
        await using SslStream secure = new(plain, leaveInnerStreamOpen: true, static (_, shown, _, _) => shown is not null);
        await secure.AuthenticateAsClientAsync("localhost");
        return secure.RemoteCertificate!.Subject;
    }
}
