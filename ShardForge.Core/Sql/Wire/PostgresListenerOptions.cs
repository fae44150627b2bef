using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace ShardForge.Sql;

/// <summary>Where and to whom a node speaks PostgreSQL's protocol, so that psql, Npgsql and their kin can use it.</summary>
public sealed record PostgresListenerOptions
{
    /// <summary>Its name in <see cref="T:ShardForge.ShardForgeConfig"/>.</summary>
    internal const string Section = "Postgres";

    private const int UnixPathBytesMax = 107;

    /// <summary>The address at which clients connect; port 0: any that is free, see <see cref="P:ShardForge.ShardForgeCluster.PostgresEndPoint"/>.
    /// Default 127.0.0.1:5432.</summary>
    public IPEndPoint EndPoint { get; init; } = new(IPAddress.Loopback, 5432);

    /// <summary>A directory that gets a socket <c>.s.PGSQL.PORT</c> as well, for clients on this machine. It must exist. Null:
    /// none.</summary>
    public string? UnixSocketDirectory { get; init; }

    /// <summary>The password of the role <c>shardforge</c>, which owns everything at first. It counts in place of one that <c>ALTER ROLE</c>
    /// gives it. Null: nobody gets in by a password until a role has one.</summary>
    public string? AdministratorPassword { get; init; }

    /// <summary>Clients on this machine (loopback and the Unix socket) need no password. For development and tests. Default
    /// false.</summary>
    public bool TrustLocal { get; init; }

    /// <summary>The certificate for TLS, with its private key. Asked for at each connection, so it can be renewed while the node runs. With
    /// neither this nor <see cref="CertificateFile"/>, connections are not encrypted and the listener must stay on this machine.</summary>
    public Func<X509Certificate2>? ServerCertificate { get; init; }

    /// <summary>The intermediate certificates that are sent with <see cref="ServerCertificate"/>, so that clients need to know only the
    /// root. Asked for at each connection. Null: those that the machine knows.</summary>
    public Func<X509Certificate2Collection>? ServerCertificateChain { get; init; }

    /// <summary>Instead of <see cref="ServerCertificate"/>: a PEM file with the certificate, followed by the intermediate certificates. It
    /// is read again when it has changed, so a renewal needs no restart.</summary>
    public string? CertificateFile { get; init; }

    /// <summary>The PEM file with the private key of <see cref="CertificateFile"/>. Null: the key is in that file.</summary>
    public string? KeyFile { get; init; }

    /// <summary>Whether a TCP client without TLS is refused with 28000, before it is asked for a password. That includes clients on this
    /// machine, except those on the Unix socket. Default false.</summary>
    public bool RequireTls { get; init; }

    /// <summary>Clients that are connected at the same time; one more is refused with 53300. Default 1,000.</summary>
    public int ConnectionsMax { get; init; } = 1_000;

    /// <summary>How many superusers can be connected although other roles have used up <see cref="ConnectionsMax"/>, so that an
    /// administrator can still get in. 0 to 1,000, and never more than <see cref="ConnectionsMax"/> in effect. Default 3.</summary>
    public int SuperuserReservedConnections { get; init; } = 3;

    /// <summary>How long a client may take from the connection to the end of its login. Default 1 minute.</summary>
    public TimeSpan LoginTimeout { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>How long statements that are running may go on when the node stops; then they are cancelled. Default 5 seconds.</summary>
    public TimeSpan StopTimeout { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>The file of the Unix socket; null: there is none.</summary>
    internal string? FindUnixPath(int port) =>
        UnixSocketDirectory is null ? null : Path.Combine(UnixSocketDirectory, FormattableString.Invariant($".s.PGSQL.{port}"));

    /// <exception cref="ConfigurationException">A value cannot be used, or a password would travel without encryption.</exception>
    internal void Validate()
    {
        Require(EndPoint is not null, nameof(EndPoint), "is null");
        Require(ConnectionsMax is >= 1 and <= 100_000, nameof(ConnectionsMax), $"is {ConnectionsMax}; allowed are 1 to 100,000");
        Require(LoginTimeout > TimeSpan.Zero && LoginTimeout <= TimeSpan.FromHours(1), nameof(LoginTimeout),
            $"is {LoginTimeout}; it has to be above zero and at most an hour");
        Require(StopTimeout >= TimeSpan.Zero && StopTimeout <= TimeSpan.FromHours(1), nameof(StopTimeout),
            $"is {StopTimeout}; it has to be between zero and an hour");
        Require(AdministratorPassword is null or { Length: > 0 }, nameof(AdministratorPassword), "is empty; leave it null for none");
        Require(SuperuserReservedConnections is >= 0 and <= 1_000, nameof(SuperuserReservedConnections),
            $"is {SuperuserReservedConnections}; allowed are 0 to 1,000");
        ValidateCertificate();
        Require(HasCertificate || IPAddress.IsLoopback(EndPoint!.Address), nameof(ServerCertificate),
            $"is null, and clients of other machines could connect to {EndPoint}: their passwords and data would travel openly. Give a "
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
        Require(ServerCertificate is null || CertificateFile is null, nameof(CertificateFile), "is set beside ServerCertificate; set one");
        Require(KeyFile is null || CertificateFile is not null, nameof(KeyFile), "is set without a CertificateFile");
        Require(ServerCertificateChain is null || ServerCertificate is not null, nameof(ServerCertificateChain),
            "is set without a ServerCertificate");
        Require(!RequireTls || HasCertificate, nameof(RequireTls), "is set without a CertificateFile or a ServerCertificate");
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

    /// <summary>Without the password.</summary>
    public override string ToString() => $"{nameof(PostgresListenerOptions)} {{ {nameof(EndPoint)} = {EndPoint} }}";
}
