using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;

namespace ShardForge.Network;

/// <summary>TLS for nodes that have a <see cref="ClusterSecret"/> and no certificates.</summary>
/// <remarks>
/// The acceptor shows a self-signed certificate that exists only in its process, and the dialler takes any. The secret's proofs then cover
/// that certificate's hash (channel binding, RFC 5929). Somebody in the middle has another certificate, so a proof that he passes on fails.
/// The class is thread-safe.
/// </remarks>
internal static class SecretTls
{
    /// <summary>The server name (SNI) that tells this kind of TLS from that with certificates.</summary>
    private const string TargetName = "shardforge-secret", Subject = $"CN={TargetName}";

    private static SslStreamCertificateContext? s_own;

    private static SslStreamCertificateContext Own => LazyInitializer.EnsureInitialized(ref s_own, CreateCertificate);

    /// <summary>Makes the process's certificate and loads the system's TLS, so that the first handshake does not wait for that.</summary>
    public static void Prepare() => _ = Own;

    /// <summary>Tells from a dialler's first bytes what it asks for, and leaves them unread.</summary>
    public static async ValueTask<LinkProtection> PeekAsync(PipeReader input, CancellationToken cancellationToken)
    {
        const int HeaderBytes = 5;
        byte[] header = await PeekAsync(input, HeaderBytes, cancellationToken).ConfigureAwait(false);
        if (!ConnectionStream.IsTlsRecord(header))
            return LinkProtection.None;
        int recordBytes = HeaderBytes + BinaryPrimitives.ReadUInt16BigEndian(header.AsSpan(3));
        byte[] clientHello = await PeekAsync(input, recordBytes, cancellationToken).ConfigureAwait(false);
        return clientHello.AsSpan().IndexOf(Encoding.ASCII.GetBytes(TargetName)) >= 0 ? LinkProtection.Secret : LinkProtection.Certificates;
    }

    /// <summary>Wraps a connection and takes ownership of it. The peer is not authenticated until it has proved the secret.</summary>
    /// <exception cref="PeerWithoutTlsException">The dialled peer does not have this kind of TLS.</exception>
    /// <exception cref="IOException">The TLS handshake failed.</exception>
    public static async ValueTask<ITransportConnection> SecureAsync(
        ITransportConnection connection, LinkDirection direction, CancellationToken cancellationToken)
    {
        ConnectionStream plain = new(connection);
        SslStream stream = new(plain, leaveInnerStreamOpen: false);
        try
        {
            if (direction == LinkDirection.Incoming)
            {
                SslServerAuthenticationOptions server = new() { ServerCertificateContext = Own, AllowTlsResume = false };
                await stream.AuthenticateAsServerAsync(server, cancellationToken).ConfigureAwait(false);
                return Bind(connection, stream, Own.TargetCertificate);
            }

            await stream.AuthenticateAsClientAsync(ClientOptions(), cancellationToken).ConfigureAwait(false);
            X509Certificate shown = stream.RemoteCertificate ?? throw new AuthenticationException("No certificate was shown.");
            return Bind(connection, stream, shown);
        }
        catch (Exception error)
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            if (error is AuthenticationException or IOException && plain.HasReadPlain)
                throw new PeerWithoutTlsException(error);
            if (error is OperationCanceledException or IOException or ObjectDisposedException)
                throw;
            throw new IOException($"TLS with {connection.Remote} failed: {error.Message}", error);
        }
    }

    private static TlsConnection Bind(ITransportConnection connection, SslStream stream, X509Certificate acceptor) =>
        new(connection, stream) { ChannelBinding = acceptor.GetCertHash(HashAlgorithmName.SHA256) };

    private static async ValueTask<byte[]> PeekAsync(PipeReader input, int count, CancellationToken cancellationToken)
    {
        ReadResult result = await input.ReadAtLeastAsync(count, cancellationToken).ConfigureAwait(false);
        byte[]? start = result.Buffer.Length >= count ? result.Buffer.Slice(0, count).ToArray() : null;
        input.AdvanceTo(result.Buffer.Start);
        return start ?? throw new IOException("The other side closed the connection during its handshake.");
    }

    private static SslClientAuthenticationOptions ClientOptions() => new()
    {
        TargetHost = TargetName,
        AllowTlsResume = false,

        // A stranger's certificate must not make this node fetch anything.
        CertificateChainPolicy = new()
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            RevocationMode = X509RevocationMode.NoCheck,
            DisableCertificateDownloads = true,
        },
#pragma warning disable CA5359 // The proofs of the secret authenticate the certificate.
        RemoteCertificateValidationCallback = static (_, _, _, _) => true,
#pragma warning restore CA5359
    };

    // The key is random. One that followed from the secret would let any stranger guess the secret offline. Nobody checks the dates.
    private static SslStreamCertificateContext CreateCertificate()
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        X509Certificate2 certificate = new CertificateRequest(Subject, key, HashAlgorithmName.SHA256)
            .CreateSelfSigned(DateTimeOffset.UnixEpoch, DateTimeOffset.UnixEpoch.AddYears(500));
        if (OperatingSystem.IsWindows())
        {
            // Schannel cannot use a key that is only in memory. Disposing the loaded certificate deletes its key's file.
            using X509Certificate2 inMemory = certificate;
            certificate = X509CertificateLoader.LoadPkcs12(inMemory.Export(X509ContentType.Pkcs12), password: null);
            AppDomain.CurrentDomain.ProcessExit += (_, _) => certificate.Dispose();
        }

        return SslStreamCertificateContext.Create(certificate, additionalCertificates: null, offline: true);
    }
}

/// <summary>What encrypts a connection.</summary>
internal enum LinkProtection
{
    None,

    /// <summary><see cref="SecretTls"/>.</summary>
    Secret,

    /// <summary><see cref="TlsConnectionSecurity"/>.</summary>
    Certificates,
}
