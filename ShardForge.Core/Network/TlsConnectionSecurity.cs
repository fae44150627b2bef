using System.Collections.Concurrent;
using System.Globalization;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace ShardForge.Network;

/// <summary>Mutual TLS for peer connections. No hello is sent or read until both certificates have been validated.</summary>
/// <remarks>
/// <code>
/// dialled, or accepted → TLS (the version that the system chooses; protocol name "shardforge") → hello → frames
/// </code>
/// An unauthenticated client costs one of <see cref="PeerNetworkOptions.HandshakesMax"/> slots for at most
/// <see cref="PeerNetworkOptions.ConnectTimeout"/>, and the buffers of one TLS connection. The client learns this node's certificate and
/// why its own is not trusted; TLS by itself would tell an operator only that the connection was closed.
/// <para>While certificates are optional, a peer that has a bad one is refused all the same, so that a mistake shows before they are
/// required.</para>
/// <para>Thread-safe. The options' callbacks are called for each connection.</para>
/// </remarks>
internal sealed class TlsConnectionSecurity(PeerTlsOptions options, TimeProvider timeProvider) : IConnectionSecurity
{
    private const string TargetName = "shardforge-peer";
    private static readonly List<SslApplicationProtocol> s_protocols = [new("shardforge")];

    private readonly ConcurrentDictionary<TlsConnection, Admission> _open = new();

    /// <summary>Whether a dialled peer may turn out to have no certificates.</summary>
    public bool IsOptional { get; init; }

    public async ValueTask<ITransportConnection> SecureAsync(
        ITransportConnection connection, LinkDirection direction, ConnectionRefusal refuse, CancellationToken cancellationToken)
    {
        ConnectionStream plain = new(connection);
        SslStream stream = new(plain, leaveInnerStreamOpen: false);
        try
        {
            string? fault = "No certificate was shown";
            bool isAdministrator = false;
            (byte[] shown, string? name) = ([], null);
            DateTime now = timeProvider.GetUtcNow().UtcDateTime;
            // Let TLS complete even with a bad certificate, so that the peer can be told why it is refused. Its connection is never
            // returned.
#pragma warning disable CA5359 // The result is checked below.
            RemoteCertificateValidationCallback check = (_, certificate, _, _) =>
            {
                if (certificate is null)
                    return true;
                using X509Certificate2 remote = new(certificate);
                fault = FindFault(remote, now, options.Revocation);
                isAdministrator = direction == LinkDirection.Incoming && IsAdministrator(remote, now);
                (shown, name) = (remote.RawData, $"{remote.Subject} (SHA-256 {remote.GetCertHashString(HashAlgorithmName.SHA256)})");
                return true;
            };
#pragma warning restore CA5359
            if (direction == LinkDirection.Outgoing)
                await stream.AuthenticateAsClientAsync(ClientOptions(check), cancellationToken).ConfigureAwait(false);
            else
                await stream.AuthenticateAsServerAsync(ServerOptions(check), cancellationToken).ConfigureAwait(false);
            TlsConnection secured = new(connection, stream)
            {
                OnEnded = ended => _open.TryRemove(ended, out _),
                MayBeNode = fault is null,
                IsAdministrator = isAdministrator,
                CertificateName = name,
            };
            if (fault is not null && !isAdministrator)
                throw await refuse(secured, $"{fault} (PeerTls).").ConfigureAwait(false);
            _open[secured] = new Admission(shown, now);
            return secured;
        }
        catch (AuthenticationException error) when (IsOptional && direction == LinkDirection.Outgoing && plain.HasReadPlain)
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            throw new PeerWithoutTlsException(error);
        }
        catch (AuthenticationException error)
        {
            // The peer most likely has no TLS, so send the refusal in plain text.
            PeerRefusedException refusal = await refuse(
                connection, $"The TLS handshake failed; set PeerTls on all nodes or on none ({error.Message}).").ConfigureAwait(false);
            await stream.DisposeAsync().ConfigureAwait(false);
            throw refusal;
        }
        catch (Exception error)
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            // An exception from the options' callbacks becomes an I/O error, so that the connection is retried.
            throw error is PeerRefusedException or OperationCanceledException or IOException or ObjectDisposedException
                ? error
                : new IOException($"TLS with {connection.Remote} failed: {error.Message}", error);
        }
    }

    /// <summary>Ends the connections whose certificates have lost their authority or pin, or are no administrator's any more.</summary>
    /// <remarks>
    /// A certificate is judged as of its handshake and without revocation, so that neither an expiry nor an authority that is out of reach
    /// cuts a running cluster apart. This calls the options' functions, and may read files.
    /// </remarks>
    public void CloseUntrusted()
    {
        foreach ((TlsConnection connection, Admission admission) in _open)
        {
            try
            {
                using X509Certificate2 remote = X509CertificateLoader.LoadCertificate(admission.Certificate);
                if ((connection.MayBeNode && FindFault(remote, admission.At, X509RevocationMode.NoCheck) is not null)
                    || (connection.IsAdministrator && !IsAdministrator(remote, admission.At)))
                {
                    connection.Abort();
                }
            }
            catch (Exception)
            {
                // A file is being replaced, or the user's function has failed. The next review tries again.
                return;
            }
        }
    }

    // Neither side resumes a session. The runtime may skip the callback for one, and the trust may have ended since its handshake.
    private SslClientAuthenticationOptions ClientOptions(RemoteCertificateValidationCallback check)
    {
        X509Certificate2 own = options.Certificate();
        return new()
        {
            TargetHost = TargetName,
            AllowTlsResume = false,
            ClientCertificates = [own],
            // Send the certificate even if the server's list of authorities omits its issuer. The server decides whether to trust it.
            LocalCertificateSelectionCallback = (_, _, _, _, _) => own,
            ApplicationProtocols = s_protocols,
            CertificateRevocationCheckMode = X509RevocationMode.NoCheck,        // our own validation checks revocation
            RemoteCertificateValidationCallback = check,
        };
    }

    private SslServerAuthenticationOptions ServerOptions(RemoteCertificateValidationCallback check) => new()
    {
        ServerCertificate = options.Certificate(),
        ClientCertificateRequired = true,
        AllowTlsResume = false,
        ApplicationProtocols = s_protocols,
        CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
        RemoteCertificateValidationCallback = check,
    };

    /// <summary>Returns why the peer's certificate is not trusted, or null if it is trusted.</summary>
    private string? FindFault(X509Certificate2 remote, DateTime now, X509RevocationMode revocation)
    {
        DateTime begin = remote.NotBefore.ToUniversalTime(), end = remote.NotAfter.ToUniversalTime();
        if (!IsValidAt(remote, now))
            return string.Create(CultureInfo.InvariantCulture, $"The certificate {remote.Subject} is valid from {begin:u} to {end:u} only");
        return IsAmong(options.PinnedThumbprints, remote) || ChainsToRoot(remote, now, revocation)
            ? null
            : $"The certificate {remote.Subject} is neither pinned nor of a trusted authority; it was issued by {remote.Issuer}";
    }

    private bool IsAdministrator(X509Certificate2 remote, DateTime now) =>
        IsValidAt(remote, now) && IsAmong(options.AdminCertificates, remote);

    private static bool IsValidAt(X509Certificate2 remote, DateTime now) =>
        now >= remote.NotBefore.ToUniversalTime() && now <= remote.NotAfter.ToUniversalTime();

    private static bool IsAmong(Func<IReadOnlyCollection<string>>? thumbprints, X509Certificate2 remote)
    {
        if (thumbprints is null)
            return false;
        string thumbprint = remote.GetCertHashString(HashAlgorithmName.SHA256);
        foreach (string pinned in thumbprints())
        {
            if (string.Equals(pinned.Replace(":", "", StringComparison.Ordinal), thumbprint, StringComparison.OrdinalIgnoreCase))
                return true;
        }

        return false;
    }

    private bool ChainsToRoot(X509Certificate2 remote, DateTime now, X509RevocationMode revocation)
    {
        if (options.TrustedRoots is null)
            return false;
        using X509Chain chain = new();
        chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        chain.ChainPolicy.CustomTrustStore.AddRange(options.TrustedRoots());
        chain.ChainPolicy.RevocationMode = revocation;
        chain.ChainPolicy.DisableCertificateDownloads = true;
        chain.ChainPolicy.VerificationTime = now;
        bool isTrusted = chain.Build(remote);
        foreach (X509ChainElement element in chain.ChainElements)
            element.Certificate.Dispose();
        return isTrusted;
    }

    /// <summary>The certificate with which a connection was accepted, and when.</summary>
    private sealed record Admission(byte[] Certificate, DateTime At);
}
