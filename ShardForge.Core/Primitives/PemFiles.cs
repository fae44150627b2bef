using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace ShardForge;

/// <summary>A certificate from files that somebody renews: read again when one of them has changed.</summary>
/// <remarks>The files are the operator's, outside of the data directory, so they are read directly. Threads: safe for concurrent
/// use.</remarks>
internal sealed class PemFiles(string certificatePath, string? keyPath)
{
    private readonly Lock _gate = new();
    private (DateTime Certificate, DateTime Key) _readAt;
    private X509Certificate2? _certificate;
    private X509Certificate2Collection _chain = [];

    /// <summary>The certificate with its key. While a renewal has written only one of two files: the one before.</summary>
    public X509Certificate2 Read() => ReadWithChain().Certificate;

    /// <summary>The same with the certificates that follow it in its file, which are those of its issuers.</summary>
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
        // There, TLS does not take a key that lives in memory alone.
        using (read)
            return X509CertificateLoader.LoadPkcs12(read.Export(X509ContentType.Pkcs12), password: null);
    }
}
