using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace ShardForge.Cli.Serving;

/// <summary>The web server's certificate, which is loaded again when the contents of its PEM files change. Thread-safe.</summary>
internal sealed class CertificateFiles(string certificatePath, string? keyPath)
{
    private volatile Loaded? _last;

    /// <summary>Returns the current certificate, or the previous one while a renewal is incomplete.</summary>
    public SslStreamCertificateContext Read()
    {
        try
        {
            string certificates = File.ReadAllText(certificatePath);
            if (_last is { } last && last.Certificates == certificates)
                return last.Context;
            X509Certificate2Collection all = [];
            all.ImportFromPem(certificates);
            using X509Certificate2 read = X509Certificate2.CreateFromPem(certificates, File.ReadAllText(keyPath ?? certificatePath));

            // Windows cannot use a key for TLS that was read from PEM, unless it is imported again.
            X509Certificate2 certificate = X509CertificateLoader.LoadPkcs12(read.Export(X509ContentType.Pkcs12), password: null);
            return (_last = new(certificates, SslStreamCertificateContext.Create(certificate, all, offline: true))).Context;
        }
        catch (Exception error) when (_last is { } last
            && error is IOException or UnauthorizedAccessException or ArgumentException or CryptographicException)
        {
            return last.Context;
        }
    }

    private sealed record Loaded(string Certificates, SslStreamCertificateContext Context);
}
