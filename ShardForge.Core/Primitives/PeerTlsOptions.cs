using System.Security.Cryptography.X509Certificates;

namespace ShardForge;

/// <summary>Mutual TLS (mTLS) between nodes: each side presents a certificate and verifies the other's.</summary>
/// <remarks>
/// <para>A peer is authenticated if its certificate chains to one of <see cref="TrustedRoots"/>, or is pinned by
/// <see cref="PinnedThumbprints"/>, and is valid now. The subject name is not checked: whoever holds such a certificate can be any node, so
/// use an authority that signs for this cluster only. A node without them cannot connect to a node with them, unless that one has
/// <c>AllowPeersWithoutTls</c>.</para>
/// <para>The functions are called for each new connection, from any thread, so a certificate can be rotated without a restart by returning
/// the new one. Open connections stay, unless the peer's certificate loses its authority or its pin. Do not dispose returned certificates
/// while the node runs.</para>
/// </remarks>
public sealed record PeerTlsOptions
{
    /// <summary>
    /// This node's certificate, with its private key. It is used as both server and client, so any extended key usages must include both.
    /// </summary>
    /// <remarks>Either this or <see cref="CertificateFile"/> is set.</remarks>
    public Func<X509Certificate2> Certificate { get; init; } = null!;

    /// <summary>
    /// A PEM file to use instead of <see cref="Certificate"/>. It is reloaded when it changes, so a renewal needs no restart.
    /// </summary>
    public string? CertificateFile { get; init; }

    /// <summary>
    /// The PEM file with the private key of <see cref="CertificateFile"/>, or null if the key is in the certificate file.
    /// </summary>
    public string? KeyFile { get; init; }

    /// <summary>The trusted certificate authorities (CAs), or null for none. The machine's trust store is not used.</summary>
    public Func<X509Certificate2Collection>? TrustedRoots { get; init; }

    /// <summary>A PEM file to use instead of <see cref="TrustedRoots"/>. It is read for each new connection.</summary>
    public string? TrustedRootsFile { get; init; }

    /// <summary>The SHA-256 thumbprints, in hex, of certificates that are trusted regardless of their issuer, or null for none.</summary>
    public Func<IReadOnlyCollection<string>>? PinnedThumbprints { get; init; }

    /// <summary>
    /// The SHA-256 thumbprints, in hex, of the certificates that may administer the cluster through this node's port (<c>shardforge
    /// --node</c>), or null for none. Such a certificate needs no trusted CA and does not make its holder a node. A node's certificate does
    /// not make it an administrator.
    /// </summary>
    public Func<IReadOnlyCollection<string>>? AdminCertificates { get; init; }

    /// <summary>Whether certificate revocation is checked, which may contact the CA over the network. By default it is not.</summary>
    public X509RevocationMode Revocation { get; init; } = X509RevocationMode.NoCheck;

    /// <summary>Returns equivalent options in which the file settings are replaced by functions that read the files.</summary>
    /// <exception cref="ConfigurationException">Both a function and its file are set, or no certificate is set.</exception>
    internal PeerTlsOptions WithFilesAsFunctions()
    {
        if (Certificate is null == CertificateFile is null)
            throw Refused("needs one of Certificate and CertificateFile", null);
        if (TrustedRoots is not null && TrustedRootsFile is not null)
            throw Refused("has both TrustedRoots and TrustedRootsFile; set one of them", null);
        if (KeyFile is not null && CertificateFile is null)
            throw Refused("has a KeyFile without a CertificateFile", null);
        return this with
        {
            Certificate = CertificateFile is null ? Certificate! : new PemFiles(CertificateFile, KeyFile).Read,
            CertificateFile = null,
            KeyFile = null,
            TrustedRoots = TrustedRootsFile is null ? TrustedRoots : () => ReadRoots(TrustedRootsFile),
            TrustedRootsFile = null,
        };
    }

    /// <exception cref="ConfigurationException">No peer is trusted, or the certificates cannot be loaded.</exception>
    internal void Validate()
    {
        if (TrustedRoots is null && PinnedThumbprints is null)
            throw Refused("trusts nobody; set TrustedRoots or PinnedThumbprints", null);
        X509Certificate2 certificate;
        try
        {
            certificate = Certificate();
        }
        catch (Exception error) when (error is not OutOfMemoryException)
        {
            throw Refused($"gives no certificate: {error.Message}", error);
        }

        try
        {
            _ = TrustedRoots?.Invoke();
        }
        catch (Exception error) when (error is not OutOfMemoryException)
        {
            throw Refused($"gives no trusted roots: {error.Message}", error);
        }

        if (certificate is null || !certificate.HasPrivateKey)
            throw Refused("gives a certificate without its private key", null);
    }

    private static X509Certificate2Collection ReadRoots(string path)
    {
        X509Certificate2Collection roots = [];
        roots.ImportFromPemFile(path);
        return roots.Count > 0 ? roots : throw new InvalidDataException($"{path} has no certificate in PEM.");
    }

    private static ConfigurationException Refused(string what, Exception? inner) =>
        new("PeerTls", $"PeerTls {what}. Nothing was opened or changed.", inner);
}
