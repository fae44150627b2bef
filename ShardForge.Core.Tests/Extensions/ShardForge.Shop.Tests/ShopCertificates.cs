using System.Security.Cryptography.X509Certificates;
using ShardForge.Cli;

namespace ShardForge.Tests.Shop;

/// <summary>The files that the manifests take from <c>shardforge certificates tls shop</c>, made by the same code.</summary>
internal static class ShopCertificates
{
    public static Dictionary<string, string> Files { get; } = Make();

    private static Dictionary<string, string> Make()
    {
        CertificateMaker maker = new(DateTimeOffset.UtcNow, days: 365);
        CertificatePem authority = maker.ForAuthority();
        using X509Certificate2 issuer = X509Certificate2.CreateFromPem(authority.Certificate, authority.Key);
        CertificatePem node = maker.ForNode(issuer, "shop");
        return new() { ["authority.pem"] = authority.Certificate, ["shop.pem"] = node.Certificate, ["shop.key"] = node.Key };
    }
}
