using System.Net.Sockets;
using System.Runtime.Versioning;
using System.Security.AccessControl;
using System.Security.Cryptography;
using System.Security.Principal;
using System.Text;

namespace ShardForge.Sql.PgWire;

/// <summary>
/// The directory of a private Unix socket. It is created on first use, and only the process's user may enter it. Thread-safe.
/// </summary>
internal sealed class PrivateSocketDirectory(params string[] parents) : IDisposable
{
    /// <summary>The name of the socket that a PostgreSQL client looks for when it is given no port.</summary>
    public const string SocketName = ".s.PGSQL.5432";

    // The limit of macOS, which is the lowest.
    private const int PathBytesMax = 103;

    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    private readonly Lock _gate = new();
    private string? _path;
    private bool _isDisposed;

    /// <summary>Uses the temporary directory, unless its path is too long or it is read-only, as in some containers.</summary>
    public PrivateSocketDirectory()
        : this(OperatingSystem.IsWindows()
            ? [Path.GetTempPath(), Environment.GetFolderPath(Environment.SpecialFolder.CommonApplicationData)]
            : [Path.GetTempPath(), "/tmp", "/dev/shm"])
    {
    }

    public bool IsCreated => Volatile.Read(ref _path) is not null;

    /// <exception cref="IOException">No parent directory can hold the socket.</exception>
    public string GetOrCreate()
    {
        lock (_gate)
        {
            ObjectDisposedException.ThrowIf(_isDisposed, this);
            return _path ??= Create();
        }
    }

    private string Create()
    {
        if (!Socket.OSSupportsUnixDomainSockets)
            throw new PlatformNotSupportedException("This system has no Unix sockets. Set ShardForgeConfig.Postgres to listen on a port.");
        Exception? failure = null;
        foreach (string parent in parents.Where(Directory.Exists))
        {
            // The name cannot be guessed, so nobody has created the directory beforehand. Clients split a list of hosts at commas.
            string path = Path.GetFullPath(Path.Combine(parent, $"shardforge-{RandomNumberGenerator.GetHexString(20, lowercase: true)}"));
            if (Encoding.UTF8.GetByteCount(Path.Combine(path, SocketName)) > PathBytesMax || path.Contains(',', StringComparison.Ordinal))
                continue;
            try
            {
                if (OperatingSystem.IsWindows())
                    CreateOnWindows(path);
                else
                    Directory.CreateDirectory(path, OwnerOnly);
                return path;
            }
            catch (Exception error) when (error is IOException or UnauthorizedAccessException)
            {
                failure = error;
            }
        }

        throw new IOException(
            $"The private socket could not be created in {string.Join(" or ", parents)}. Set the environment variable TMPDIR "
            + "(TMP on Windows) to a writable directory with a short path.", failure);
    }

    [SupportedOSPlatform("windows")]
    private static void CreateOnWindows(string path)
    {
        using WindowsIdentity identity = WindowsIdentity.GetCurrent();
        DirectorySecurity security = new();
        security.SetAccessRuleProtection(isProtected: true, preserveInheritance: false);
        security.AddAccessRule(new FileSystemAccessRule(identity.User!, FileSystemRights.FullControl,
            InheritanceFlags.ContainerInherit | InheritanceFlags.ObjectInherit, PropagationFlags.None, AccessControlType.Allow));
        new DirectoryInfo(path).Create(security);
    }

    public void Dispose()
    {
        lock (_gate)
            _isDisposed = true;
        try
        {
            if (Interlocked.Exchange(ref _path, null) is { } path)
                Directory.Delete(path, recursive: true);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // Something else has cleaned the temporary directory, which must not keep the node from stopping.
        }
    }
}
