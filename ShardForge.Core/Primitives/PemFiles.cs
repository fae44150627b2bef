using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace ShardForge;

/// <summary>Loads a certificate from PEM files, and reloads it when a renewal changes either file.</summary>
/// <remarks>
/// The files belong to the operator and are outside the data directory, so they are read without the file system seam. Thread-safe.
/// </remarks>
internal sealed class PemFiles(string certificatePath, string? keyPath)
{
    private readonly Lock _gate = new();
    private (DateTime Certificate, DateTime Key) _readAt;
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
            (DateTime, DateTime) changedAt =
                (File.GetLastWriteTimeUtc(certificatePath), File.GetLastWriteTimeUtc(keyPath ?? certificatePath));
            if (_certificate is not null && changedAt == _readAt)
                return (_certificate, _chain);
            try
            {
                X509Certificate2Collection all = [];
                all.ImportFromPemFile(certificatePath);
                _certificate = Load();
                _chain = [.. all.Skip(1)];
                _readAt = changedAt;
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

    private X509Certificate2 Load()
    {
        X509Certificate2 read = X509Certificate2.CreateFromPemFile(certificatePath, keyPath);
        if (!OperatingSystem.IsWindows())
            return read;
        // TLS on Windows does not accept an ephemeral (in-memory) private key.
        using (read)
            return X509CertificateLoader.LoadPkcs12(read.Export(X509ContentType.Pkcs12), password: null);
    }
}
