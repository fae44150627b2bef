using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace ShardForge.Cli;

/// <summary>A certificate and its private key, as the texts of their PEM files.</summary>
internal sealed record CertificatePem(string Certificate, string Key);

/// <summary>Makes certificates with new P-256 keys.</summary>
internal sealed class CertificateMaker(DateTimeOffset now, int days)
{
    public const int AuthorityDays = 3_650;

    private const string ServerUsage = "1.3.6.1.5.5.7.3.1", ClientUsage = "1.3.6.1.5.5.7.3.2";
    private const int SerialBytes = 16;

    // The clocks of the nodes may be behind that of this machine.
    private readonly DateTimeOffset _begin = now.AddHours(-1);

    public static bool IsHost(string host) => IPAddress.TryParse(host, out _)
        || Uri.CheckHostName(host.StartsWith("*.", StringComparison.Ordinal) ? host[2..] : host) == UriHostNameType.Dns;

    /// <remarks>Each authority has a name of its own, because the nodes trust two while one replaces the other.</remarks>
    public CertificatePem ForAuthority() => Make($"ShardForge authority {RandomNumberGenerator.GetHexString(8)}", issuer: null,
        AuthorityDays,
        new X509BasicConstraintsExtension(certificateAuthority: true, hasPathLengthConstraint: true, 0, critical: true),
        new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, critical: true));

    /// <remarks>A node both dials and is dialled, so it needs both usages.</remarks>
    public CertificatePem ForNode(X509Certificate2 authority, string name) => Make(name, authority, days, Leaf(ServerUsage, ClientUsage));

    public CertificatePem ForSql(X509Certificate2 authority, string[] hosts)
    {
        SubjectAlternativeNameBuilder names = new();
        foreach (string host in hosts)
        {
            if (IPAddress.TryParse(host, out IPAddress? address))
                names.AddIpAddress(address);
            else
                names.AddDnsName(host);
        }

        return Make("sql", authority, days, [.. Leaf(ServerUsage), names.Build()]);
    }

    /// <remarks>It signs itself, because a certificate of the cluster's authority would let its holder join as a node.</remarks>
    public CertificatePem ForAdministrator(string name) => Make(name, issuer: null, days, Leaf(ClientUsage));

    private static X509Extension[] Leaf(params string[] usages) =>
    [
        X509BasicConstraintsExtension.CreateForEndEntity(critical: true),
        new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true),
        new X509EnhancedKeyUsageExtension([.. usages.Select(static usage => new Oid(usage))], critical: false),
    ];

    private CertificatePem Make(string name, X509Certificate2? issuer, int lifeDays, params X509Extension[] extensions)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        X500DistinguishedNameBuilder subject = new();
        subject.AddCommonName(name);
        CertificateRequest request = new(subject.Build(), key, HashAlgorithmName.SHA256);
        Array.ForEach(extensions, request.CertificateExtensions.Add);
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));
        using X509Certificate2 made =
            issuer is null ? request.CreateSelfSigned(_begin, now.AddDays(lifeDays)) : Sign(request, issuer, now.AddDays(lifeDays));
        return new CertificatePem(made.ExportCertificatePem(), key.ExportPkcs8PrivateKeyPem());
    }

    private X509Certificate2 Sign(CertificateRequest request, X509Certificate2 issuer, DateTimeOffset end)
    {
        (DateTimeOffset first, DateTimeOffset last) = (new DateTimeOffset(issuer.NotBefore), new DateTimeOffset(issuer.NotAfter));
        if (last <= now)
            throw new InvalidOperationException($"The authority expired at {last:u}. Make a new one in another folder.");
        using ECDsa? curve = issuer.GetECDsaPrivateKey();
        using RSA? rsa = issuer.GetRSAPrivateKey();
        X509SignatureGenerator signer = curve is not null ? X509SignatureGenerator.CreateForECDsa(curve)
            : rsa is not null ? X509SignatureGenerator.CreateForRSA(rsa, RSASignaturePadding.Pkcs1)
            : throw new InvalidOperationException("The authority's key is neither ECDSA nor RSA.");
        if (issuer.Extensions.OfType<X509SubjectKeyIdentifierExtension>().FirstOrDefault() is { } identifier)
            request.CertificateExtensions.Add(X509AuthorityKeyIdentifierExtension.CreateFromSubjectKeyIdentifier(identifier));
        return request.Create(issuer.SubjectName, signer, _begin > first ? _begin : first, end < last ? end : last,
            RandomNumberGenerator.GetBytes(SerialBytes));
    }
}
