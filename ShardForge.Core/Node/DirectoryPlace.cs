using System.Globalization;
using System.IO.Hashing;
using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Admin;
using ShardForge.Common;

namespace ShardForge.Node;

/// <summary>Tells a directory from its copies, which have the same files, by where it is (R268).</summary>
/// <remarks><code>
/// a copy that is made by                    differs in
/// copying the files                         the directory's inode and birth time
/// a volume snapshot on the same machine     the path, with links followed
/// a volume snapshot on another machine      the machine's name, which a container does not count: each deployment gives it a new one
/// </code>
/// For deletions in cold storage, any other place counts as a copy. Backups must not stop without need, so they go on after a move that
/// has visibly left no original behind, and on a machine with another name. There the store tells a copy (<c>ChainClaims</c>).
/// </remarks>
internal static partial class DirectoryPlace
{
    private const int WorkingDirectory = -100;

    // Where the system names no boot, its minute does. A step of the clock only costs the evidence.
    private static readonly long s_bootMinute =
        (TimeProvider.System.GetUtcNow().ToUnixTimeMilliseconds() - Environment.TickCount64) / 60_000;

    private static bool IsInContainer => Environment.GetEnvironmentVariable("DOTNET_RUNNING_IN_CONTAINER") is "true" or "1"
        || Environment.GetEnvironmentVariable("KUBERNETES_SERVICE_HOST") is not null
        || File.Exists("/.dockerenv") || File.Exists("/run/.containerenv");

    /// <summary>Returns 16 hexadecimal digits for a directory that exists.</summary>
    public static string Of(IFileSystem files, string path)
    {
        string place = !files.IsPhysical() ? path
            : $"{(IsInContainer ? "" : Environment.MachineName)}\n{NameOf(path)}\n{Examine(path).Identity}";
        return XxHash64.HashToUInt64(Encoding.UTF8.GetBytes(place)).ToString("x16", CultureInfo.InvariantCulture);
    }

    /// <summary>Names this boot of the machine, and this attachment of a directory's volume to it, which no snapshot contains.</summary>
    /// <remarks>
    /// Linux gives a detached volume's device number to the next volume, but never repeats its <c>diskseq</c> (from 5.15 on). A file system
    /// without a disk, such as NFS or ZFS, has only the unique id of its mount (from 6.8 on), which a new container changes.
    /// </remarks>
    public static string MountOf(string path)
    {
        if (!OperatingSystem.IsLinux())
            return s_bootMinute.ToString(CultureInfo.InvariantCulture);
        ulong device = Examine(path).Device;
        string disk = $"/sys/dev/block/{(uint)device}:{device >> 32}";

        // .NET would resolve ".." before the link, which leads from a partition to its disk only afterwards.
        string? attachment = TryRead($"{disk}/diskseq") ?? TryRead($"{PipeAddress.Resolve(disk)}/../diskseq");
        return $"{TryRead("/proc/sys/kernel/random/boot_id") ?? $"{s_bootMinute}"}-{device}-{attachment ?? $"m{MountIdOf(path)}"}";
    }

    /// <summary>Returns the place of a directory on disk as a text for <see cref="HasComeFrom"/>.</summary>
    public static string Describe(string path) => $"{Environment.MachineName}\n{Examine(path).Identity}\n{PipeAddress.Resolve(path)}";

    /// <summary>Whether a directory on disk is the one that <see cref="Describe"/> has described earlier, or has replaced it.</summary>
    public static bool HasComeFrom(string path, string earlier)
    {
        if (earlier.Split('\n', 3) is not [string machine, string identity, string former])
            return false;

        // Containers of one name, such as the pods of two namespaces, do not see each other's files. Only the inode tells there.
        if (IsInContainer && identity != Examine(path).Identity)
            return false;
        return AreSame(PhysicalFileSystem.Instance, former, path)
            ? identity == Examine(path).Identity || machine == Environment.MachineName
            : machine == Environment.MachineName && IsGone(former);
    }

    /// <summary>Whether two paths lead to one directory, as through a link or a bind mount.</summary>
    /// <remarks>
    /// A volume snapshot has its original's inodes, on another device. Outside Linux only the creation time is known, which a snapshot
    /// keeps, so only the names count.
    /// </remarks>
    public static bool AreSame(IFileSystem files, string path, string other) => path == other || (files.IsPhysical()
        && (NameOf(path) == NameOf(other)
            || (OperatingSystem.IsLinux() && Examine(path) is { Identity.Length: > 0 } own && own == Examine(other))));

    private static string NameOf(string path) =>
        OperatingSystem.IsWindows() ? PipeAddress.Resolve(path).ToUpperInvariant() : PipeAddress.Resolve(path);

    private static string? TryRead(string path)
    {
        try
        {
            return File.ReadAllText(path).Trim();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    // The id is at byte 144 of struct statx. An older kernel gives the id that it reuses, or none.
    private static ulong MountIdOf(string path)
    {
        const uint UniqueMountId = 0x4000;
        Span<ulong> status = stackalloc ulong[32];
        bool hasCall = Examine(path).Identity.Length > 0;
        return hasCall && GetStatus(WorkingDirectory, path, flags: 0, UniqueMountId, status) == 0 ? status[18] : 0;
    }

    // An empty mount point counts as gone, and a directory that this user may not read does not.
    private static bool IsGone(string path)
    {
        try
        {
            return !Directory.EnumerateFileSystemEntries(path).Any();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return error is DirectoryNotFoundException;
        }
    }

    // On Linux, .NET gives the time of the last change as the creation time. The device's number can change with each mount.
    private static (string Identity, ulong Device) Examine(string path)
    {
        if (!OperatingSystem.IsLinux())
            return (Directory.GetCreationTimeUtc(path).Ticks.ToString(CultureInfo.InvariantCulture), 0);

        // struct statx is the same on all processors: the mask is at byte 0, the inode at 32, the birth time at 80, the device at 136.
        const uint Inode = 0x100, BirthTime = 0x800;
        Span<ulong> status = stackalloc ulong[32];
        try
        {
            if (GetStatus(WorkingDirectory, path, flags: 0, Inode | BirthTime, status) != 0)
                return ("", 0);
            bool hasBirthTime = ((uint)status[0] & BirthTime) != 0;
            (ulong, uint) birth = hasBirthTime ? (status[10], (uint)status[11]) : default;
            return (string.Create(CultureInfo.InvariantCulture, $"{status[4]} {birth}"), status[17]);
        }
        catch (EntryPointNotFoundException)
        {
            // musl has the call from version 1.2.5 on.
            return ("", 0);
        }
    }

    [LibraryImport("libc", EntryPoint = "statx", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int GetStatus(int directory, string path, int flags, uint mask, Span<ulong> status);
}
