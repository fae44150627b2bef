using System.Net.Security;
using System.Security.Cryptography.X509Certificates;

namespace ShardForge.Sql.PgWire.Login;

/// <summary>Provides the listener's current TLS certificate and chain for each new connection. Thread-safe.</summary>
internal sealed class ServerCertificates(PostgresListenerOptions options)
{
    private readonly PemFiles? _files = options.CertificateFile is { } path ? new PemFiles(path, options.KeyFile) : null;
    private volatile Tuple<X509Certificate2[], SslStreamCertificateContext>? _last;

    public bool HasAny => _files is not null || options.ServerCertificate is not null;

    public SslStreamCertificateContext GetCurrent()
    {
        (X509Certificate2 certificate, X509Certificate2Collection chain) =
            _files?.ReadWithChain() ?? (options.ServerCertificate!(), options.ServerCertificateChain?.Invoke() ?? []);

        // Building the chain takes longer than a handshake, so it is cached until the certificates change.
        X509Certificate2[] all = [certificate, .. chain];
        if (_last is not { } last || !last.Item1.SequenceEqual(all, ReferenceEqualityComparer.Instance))
            _last = last = new(all, SslStreamCertificateContext.Create(certificate, chain, offline: chain.Count > 0));
        return last.Item2;
    }
}
