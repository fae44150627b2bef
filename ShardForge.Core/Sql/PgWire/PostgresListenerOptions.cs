using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using ShardForge.Network;

namespace ShardForge.Sql;

/// <summary>
/// Configures the listener for PostgreSQL's wire protocol, through which psql, Npgsql and other PostgreSQL clients connect to a node.
/// </summary>
/// <example><code>
/// PostgresListenerOptions options = new() { EndPoint = IPEndPoint.Parse("127.0.0.1:5432"), AdministratorPassword = password };
/// </code></example>
public sealed record PostgresListenerOptions
{
    /// <summary>The name of these options in <see cref="T:ShardForge.ShardForgeConfig"/>.</summary>
    internal const string Section = "Postgres";

    private const int UnixPathBytesMax = 107;

    /// <summary>
    /// The address to listen on. The default is 127.0.0.1:5432, and any address other than loopback requires a TLS certificate. Port 0
    /// picks a free port, which <see cref="P:ShardForge.ShardForgeCluster.PostgresEndPoint"/> reports.
    /// </summary>
    public IPEndPoint EndPoint { get; init; } = new(IPAddress.Loopback, 5432);

    /// <summary>
    /// An existing directory in which the node also listens on the Unix socket <c>.s.PGSQL.PORT</c>. The default, null, means no Unix
    /// socket.
    /// </summary>
    public string? UnixSocketDirectory { get; init; }

    /// <summary>
    /// The password of the initial superuser role, <c>shardforge</c>. It overrides a password set with <c>ALTER ROLE</c>. With the default,
    /// null, password authentication works only for roles that have been given a password in SQL.
    /// </summary>
    public string? AdministratorPassword { get; init; }

    /// <summary>
    /// Whether clients on this machine (loopback and the Unix socket) connect without a password, like PostgreSQL's <c>trust</c>
    /// authentication. This is meant for development and tests. The default is false.
    /// </summary>
    public bool TrustLocal { get; init; }

    /// <summary>
    /// A callback that returns the TLS certificate with its private key. It is called for each connection, so the certificate can be
    /// renewed while the node runs. Without this or <see cref="CertificateFile"/>, connections are not encrypted and the listener must use
    /// a loopback address.
    /// </summary>
    public Func<X509Certificate2>? ServerCertificate { get; init; }

    /// <summary>
    /// A callback that returns the intermediate certificates to send with <see cref="ServerCertificate"/>, so that clients need to trust
    /// only the root. It is called for each connection. The default, null, uses the machine's certificate store.
    /// </summary>
    public Func<X509Certificate2Collection>? ServerCertificateChain { get; init; }

    /// <summary>
    /// The path of a PEM file with the TLS certificate followed by its intermediate certificates, as an alternative to
    /// <see cref="ServerCertificate"/>. The file is reloaded when it changes, so a renewal needs no restart.
    /// </summary>
    public string? CertificateFile { get; init; }

    /// <summary>
    /// The path of the PEM file with the private key for <see cref="CertificateFile"/>. The default, null, reads the key from that file.
    /// </summary>
    public string? KeyFile { get; init; }

    /// <summary>
    /// Whether TCP clients without TLS are rejected with SQLSTATE 28000, before they are asked for a password. The default, null,
    /// rejects all but those on loopback. True rejects those too, and false none. Clients on the Unix socket never need TLS.
    /// </summary>
    public bool? RequireTls { get; init; }

    /// <summary>
    /// Whether a node that does not lead a client's database reports itself as a hot standby (<c>in_hot_standby</c> and
    /// <c>pg_is_in_recovery()</c>). A client that lists all nodes then finds the leader with <c>Target Session Attributes</c>. Such a
    /// node still takes writes. The default is false.
    /// </summary>
    /// <remarks>The function is false under an empty <c>search_path</c>, so that <c>pg_dump</c> includes unlogged tables.</remarks>
    public bool ReportFollowersAsStandby { get; init; }

    /// <summary>
    /// The maximum number of concurrent clients (<c>max_connections</c>), from 1 to 100,000. Further clients are rejected with SQLSTATE
    /// 53300. The default is 1,000.
    /// </summary>
    public int ConnectionsMax { get; init; } = 1_000;

    /// <summary>
    /// The number of superusers that can still connect when other roles have used up <see cref="ConnectionsMax"/>. The range is 0 to 1,000,
    /// and the effective value is at most <see cref="ConnectionsMax"/>. The default is 3.
    /// </summary>
    public int SuperuserReservedConnections { get; init; } = 3;

    /// <summary>
    /// How long a client may take from connecting to completing authentication: above zero and at most 1 hour. The default is 1 minute.
    /// </summary>
    public TimeSpan LoginTimeout { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>
    /// How long running statements may continue when the node stops, before they are cancelled: zero to 1 hour. The default is 5 seconds.
    /// </summary>
    public TimeSpan StopTimeout { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>Returns the path of the Unix socket, or null if there is none.</summary>
    internal string? FindUnixPath(int port) =>
        UnixSocketDirectory is null ? null : Path.Combine(UnixSocketDirectory, FormattableString.Invariant($".s.PGSQL.{port}"));

    /// <exception cref="ConfigurationException">A value is invalid, or remote clients would connect without encryption.</exception>
    internal void Validate()
    {
        Require(EndPoint is not null, nameof(EndPoint), "is null");
        Require(ConnectionsMax is >= 1 and <= 100_000, nameof(ConnectionsMax), $"is {ConnectionsMax}; it must be from 1 to 100,000");
        Require(LoginTimeout > TimeSpan.Zero && LoginTimeout <= TimeSpan.FromHours(1), nameof(LoginTimeout),
            $"is {LoginTimeout}; it has to be above zero and at most an hour");
        Require(StopTimeout >= TimeSpan.Zero && StopTimeout <= TimeSpan.FromHours(1), nameof(StopTimeout),
            $"is {StopTimeout}; it has to be between zero and an hour");
        Require(AdministratorPassword is null or { Length: > 0 }, nameof(AdministratorPassword), "is empty; leave it null for none");
        Require(!SecretStrength.IsPlaceholder(AdministratorPassword), nameof(AdministratorPassword),
            $"{SecretStrength.PlaceholderFault}. Make a password with `openssl rand -base64 32`");
        Require(SuperuserReservedConnections is >= 0 and <= 1_000, nameof(SuperuserReservedConnections),
            $"is {SuperuserReservedConnections}; it must be from 0 to 1,000");
        ValidateCertificate();
        Require(HasCertificate || IPAddress.IsLoopback(EndPoint!.Address), nameof(ServerCertificate),
            $"is null, and clients of other machines could connect to {EndPoint} without encryption. Set a "
                + $"certificate (in a settings file: {nameof(CertificateFile)}), or a loopback address");
        if (UnixSocketDirectory is null)
            return;
        Require(Socket.OSSupportsUnixDomainSockets, nameof(UnixSocketDirectory), "is given, and this system has no Unix sockets");
        Require(Directory.Exists(UnixSocketDirectory), nameof(UnixSocketDirectory), $"{UnixSocketDirectory} does not exist");
        Require(System.Text.Encoding.UTF8.GetByteCount(FindUnixPath(65_535)!) <= UnixPathBytesMax, nameof(UnixSocketDirectory),
            $"{UnixSocketDirectory} is too long for the path of a socket, which has {UnixPathBytesMax} bytes at most");
    }

    private bool HasCertificate => ServerCertificate is not null || CertificateFile is not null;

    private void ValidateCertificate()
    {
        Require(ServerCertificate is null || CertificateFile is null, nameof(CertificateFile), "conflicts with ServerCertificate");
        Require(KeyFile is null || CertificateFile is not null, nameof(KeyFile), "is set without a CertificateFile");
        Require(ServerCertificateChain is null || ServerCertificate is not null, nameof(ServerCertificateChain),
            "is set without a ServerCertificate");
        Require(RequireTls != true || HasCertificate, nameof(RequireTls), "is set without a CertificateFile or a ServerCertificate");
        try
        {
            if (CertificateFile is not null)
                new PemFiles(CertificateFile, KeyFile).Read().Dispose();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or ArgumentException or CryptographicException)
        {
            Require(false, nameof(CertificateFile), $"{CertificateFile} gives no certificate with its key: {error.Message.TrimEnd('.')}");
        }
    }

    private static void Require(bool holds, string setting, string what)
    {
        string name = $"{Section}.{setting}";
        if (!holds)
            throw new ConfigurationException(name, $"{name} {what}. Nothing was opened or changed.");
    }

    /// <summary>Returns a description that leaves out the password.</summary>
    public override string ToString() => $"{nameof(PostgresListenerOptions)} {{ {nameof(EndPoint)} = {EndPoint} }}";
}
