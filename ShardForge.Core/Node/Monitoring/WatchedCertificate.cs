using System.Security.Cryptography.X509Certificates;

namespace ShardForge.Node.Monitoring;

/// <summary>One of a node's TLS certificates, which is reported when it is invalid or about to expire. Thread-safe.</summary>
/// <param name="subject">How the problem's sentence begins.</param>
/// <param name="remedy">What to do about the problem.</param>
/// <param name="load">Calls the user's function or reads a file.</param>
internal sealed class WatchedCertificate(string subject, string remedy, Func<X509Certificate2> load)
{
    /// <summary>A certificate is reported this long before it expires, or in the last tenth of its life if that is shorter.</summary>
    private static readonly TimeSpan s_warning = TimeSpan.FromDays(14);

    private volatile Validity? _validity;

    private sealed record Validity(DateTime From, DateTime Until, string? Error);

    public static IEnumerable<WatchedCertificate> AllOf(ShardForgeConfig config)
    {
        if (config.PeerTls is { } tls)
        {
            yield return new($"The certificate of node {config.NodeId}",
                "Give the node a valid certificate in PeerTls. Without one, it cannot open new connections to other nodes.",
                tls.Certificate);
        }

        if ((config.Postgres?.CertificateFile is { } path ? new PemFiles(path, config.Postgres.KeyFile).Read
            : config.Postgres?.ServerCertificate) is { } ofListener)
        {
            yield return new($"The certificate of the PostgreSQL listener of node {config.NodeId}",
                "Give the listener a valid certificate. Without one, clients that verify it cannot connect.", ofListener);
        }
    }

    /// <summary>Loads the certificate, which may have been renewed.</summary>
    public void Load()
    {
        try
        {
            X509Certificate2 certificate = load();
            _validity = new Validity(certificate.NotBefore.ToUniversalTime(), certificate.NotAfter.ToUniversalTime(), Error: null);
        }
        catch (Exception error)
        {
            _validity = new Validity(default, default, error.Message);
        }
    }

    public HealthProblem? FindProblem(string nodeId, DateTime now) =>
        Describe(now) is { } fault ? HealthProblem.Degraded(HealthProblemKinds.Certificate, nodeId, $"{subject} {fault}", remedy) : null;

    private string? Describe(DateTime now)
    {
        if (_validity is not { } valid)
            return null;
        if (valid.Error is { } error)
            return $"cannot be loaded: {ProblemText.Sentence(error)}";
        TimeSpan left = valid.Until - now;
        return now < valid.From ? $"is not valid before {valid.From:u}."
            : left <= TimeSpan.Zero ? $"expired at {valid.Until:u}."
            : left < s_warning && left < (valid.Until - valid.From) / 10 ? $"expires at {valid.Until:u}."
            : null;
    }
}
