using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;

namespace ShardForge;

/// <summary>Loads a certificate from PEM files, and reloads it when a renewal changes either file.</summary>
/// <remarks>
/// The files belong to the operator and are outside the data directory, so they are read without the file system seam. Their
/// contents are compared, because a renewal need not change their times: in a Kubernetes Secret volume, it replaces a link. Thread-safe.
/// </remarks>
internal sealed class PemFiles(string certificatePath, string? keyPath)
{
    private readonly Lock _gate = new();
    private byte[] _hash = [];
    private X509Certificate2? _certificate;
    private X509Certificate2Collection _chain = [];

    /// <summary>
    /// Returns the certificate with its key. While a renewal has written only one of the two files, it returns the previous certificate.
    /// </summary>
    public X509Certificate2 Read() => ReadWithChain().Certificate;

    /// <summary>Returns the certificate and the issuer chain that follows it in the file.</summary>
    public (X509Certificate2 Certificate, X509Certificate2Collection Chain) ReadWithChain()
    {
        lock (_gate)
        {
            try
            {
                string certificates = File.ReadAllText(certificatePath), key = keyPath is null ? certificates : File.ReadAllText(keyPath);
                byte[] hash = SHA256.HashData(Encoding.UTF8.GetBytes(certificates + key));
                if (!hash.AsSpan().SequenceEqual(_hash))
                {
                    X509Certificate2Collection all = [];
                    all.ImportFromPem(certificates);
                    (_certificate, _chain, _hash) = (Load(certificates, key), [.. all.Skip(1)], hash);
                }
            }
            catch (Exception error)
                when (_certificate is not null
                    && error is IOException or UnauthorizedAccessException or ArgumentException or CryptographicException)
            {
                // The next connection tries again.
            }

            return (_certificate!, _chain);
        }
    }

    private static X509Certificate2 Load(string certificates, string key)
    {
        X509Certificate2 read = X509Certificate2.CreateFromPem(certificates, key);
        if (!OperatingSystem.IsWindows())
            return read;
        // TLS on Windows does not accept an ephemeral (in-memory) private key.
        using (read)
            return X509CertificateLoader.LoadPkcs12(read.Export(X509ContentType.Pkcs12), password: null);
    }
}
