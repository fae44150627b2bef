using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Security.AccessControl;
using System.Security.Cryptography;
using System.Security.Principal;
using System.Text;

namespace ShardForge.Sql.PgWire;

/// <summary>
/// The directory of a private Unix socket. It is created on first use, and only the process's user may enter it. Thread-safe.
/// </summary>
internal sealed partial class PrivateSocketDirectory(params string[] parents) : IDisposable
{
    // The limit of macOS, which is the lowest.
    private const int PathBytesMax = 103;

    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    private readonly Lock _gate = new();
    private string? _path;
    private bool _isDisposed;

    /// <summary>Uses the temporary directory, unless its path is too long or it is read-only, as in some containers.</summary>
    public PrivateSocketDirectory()
        : this(TemporaryParents)
    {
    }

    private static string[] TemporaryParents => OperatingSystem.IsWindows()
        ? [Path.GetTempPath(), Environment.GetFolderPath(Environment.SpecialFolder.CommonApplicationData)]
        : [Path.GetTempPath(), "/tmp", "/dev/shm"];

    /// <summary>Whether the directory will be named, with a port, in a connection string's list of hosts.</summary>
    public bool IsForHostList { get; init; }

    public bool IsCreated => Volatile.Read(ref _path) is not null;

    /// <summary>Returns the path at which a PostgreSQL client looks for the socket of a port number.</summary>
    public static string PathOf(string directory, int port) => Path.Combine(directory, FormattableString.Invariant($".s.PGSQL.{port}"));

    /// <summary>Returns the directory that all processes of this user share, or null if the user has no fit home directory.</summary>
    /// <remarks>Its name is known, so it must be where no other user can create it first.</remarks>
    public static string? TryCreateInHome()
    {
        string home = Environment.GetFolderPath(Environment.SpecialFolder.UserProfile), path = Path.Combine(home, ".shardforge-sockets");
        try
        {
            if (home.Length == 0 || !Fits(path)
                || (!OperatingSystem.IsWindows()
                    && (File.GetUnixFileMode(home) & (UnixFileMode.GroupWrite | UnixFileMode.OtherWrite)) != UnixFileMode.None))
            {
                return null;
            }

            // Root can enter any user's directory, and under sudo its HOME may be that of a user who could then replace the socket.
            if (new DirectoryInfo(path).LinkTarget is not null
                || (!OperatingSystem.IsWindows() && Environment.IsPrivilegedProcess && home is not ("/root" or "/var/root")))
            {
                return null;
            }

            CreatePrivate(path);
            return OperatingSystem.IsWindows() || (File.GetUnixFileMode(path) & ~UnixFileMode.SetGroup) == OwnerOnly ? path : null;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>Returns a private temporary directory with a known name, or null if there can be none.</summary>
    public static string? TryClaimTemporary(string name)
    {
        foreach (string parent in TemporaryParents.Where(Directory.Exists))
        {
            try
            {
                return Claim(Path.GetFullPath(Path.Combine(parent, $"shardforge-{name}")));
            }
            catch (Exception error) when (error is IOException or UnauthorizedAccessException)
            {
                // The next parent may do.
            }
        }

        return null;
    }

    /// <summary>Creates a private directory with a known name, or checks the one that exists, which anybody may have created.</summary>
    /// <exception cref="IOException">The path is too long, or another user could enter the directory.</exception>
    public static string Claim(string path)
    {
        if (!Fits(path))
            throw new IOException($"The path {path} has a comma, or is too long for a socket of at most {PathBytesMax} bytes in it.");
        CreatePrivate(path);
        return new DirectoryInfo(path).LinkTarget is null && IsPrivate(path) ? path
            : throw new IOException($"{path} is a link, belongs to another user, or is open to other users.");
    }

    private static bool IsPrivate(string path)
    {
        if (OperatingSystem.IsWindows())
        {
            using WindowsIdentity identity = WindowsIdentity.GetCurrent();
            DirectorySecurity security = new DirectoryInfo(path).GetAccessControl();
            IdentityReference? owner = security.GetOwner(typeof(SecurityIdentifier));
            bool isPrivate = owner == identity.User || owner == identity.Owner;
            foreach (AuthorizationRule rule in security.GetAccessRules(true, true, typeof(SecurityIdentifier)))
                isPrivate &= rule.IdentityReference == identity.User;
            return isPrivate;
        }

        Span<uint> status = stackalloc uint[64];
        return GetStatus(path, status) == 0 && status[2] == GetUserId()
            && (File.GetUnixFileMode(path) & ~UnixFileMode.SetGroup) == OwnerOnly;
    }

    // .NET does not tell a file's owner. Unlike struct stat, the runtime's own struct begins alike everywhere: flags, mode, user id.
    [LibraryImport("libSystem.Native", EntryPoint = "SystemNative_LStat", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int GetStatus(string path, Span<uint> status);

    [LibraryImport("libc", EntryPoint = "geteuid")]
    private static partial uint GetUserId();

    /// <summary>Deletes a directory if that is possible. A failure must not keep the node from stopping.</summary>
    public static void TryDelete(string? path, bool recursive)
    {
        try
        {
            if (path is not null)
                Directory.Delete(path, recursive);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // Another node still has its socket there, or something has cleaned the temporary directory.
        }
    }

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
            // The name cannot be guessed, so nobody has created the directory beforehand.
            string path = Path.GetFullPath(Path.Combine(parent, $"shardforge-{RandomNumberGenerator.GetHexString(20, lowercase: true)}"));

            // Npgsql takes a host with a second colon, such as C:\temp:5432, for an IPv6 address without a port, unless a bracket closes
            // between the colons.
            if (IsForHostList && path.Contains(':', StringComparison.Ordinal))
                path += "[]";
            if (!Fits(path))
                continue;
            try
            {
                CreatePrivate(path);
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

    // Clients split a list of hosts at commas.
    private static bool Fits(string directory) =>
        Encoding.UTF8.GetByteCount(PathOf(directory, ushort.MaxValue)) <= PathBytesMax
            && !directory.Contains(',', StringComparison.Ordinal);

    private static void CreatePrivate(string path)
    {
        if (!OperatingSystem.IsWindows())
        {
            Directory.CreateDirectory(path, OwnerOnly);
            return;
        }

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
        TryDelete(Interlocked.Exchange(ref _path, null), recursive: true);
    }
}
