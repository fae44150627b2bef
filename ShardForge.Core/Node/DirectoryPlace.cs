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
/// A directory that has been moved counts as a copy too, because nothing shows that it has left no original behind.
/// </remarks>
internal static partial class DirectoryPlace
{
    private static bool IsInContainer => Environment.GetEnvironmentVariable("DOTNET_RUNNING_IN_CONTAINER") is "true" or "1"
        || Environment.GetEnvironmentVariable("KUBERNETES_SERVICE_HOST") is not null
        || File.Exists("/.dockerenv") || File.Exists("/run/.containerenv");

    /// <summary>Returns 16 hexadecimal digits for a directory that exists.</summary>
    public static string Of(IFileSystem files, string path)
    {
        string place = !files.IsPhysical() ? path
            : $"{(IsInContainer ? "" : Environment.MachineName)}\n{PipeAddress.Resolve(path)}\n{IdentityOf(path)}";
        return XxHash64.HashToUInt64(Encoding.UTF8.GetBytes(place)).ToString("x16", CultureInfo.InvariantCulture);
    }

    /// <summary>Whether two paths lead to one directory, as through a link or a bind mount.</summary>
    public static bool AreSame(IFileSystem files, string path, string other) => path == other || (files.IsPhysical()
        && (PipeAddress.Resolve(path) == PipeAddress.Resolve(other) || (IdentityOf(path) is [_, ..] own && own == IdentityOf(other))));

    // On Linux, .NET gives the time of the last change as the creation time.
    private static string IdentityOf(string path)
    {
        if (!OperatingSystem.IsLinux())
            return Directory.GetCreationTimeUtc(path).Ticks.ToString(CultureInfo.InvariantCulture);

        // struct statx is the same on all processors: the mask is at byte 0, the inode at 32, and the birth time at 80.
        const int WorkingDirectory = -100;
        const uint Inode = 0x100, BirthTime = 0x800;
        Span<ulong> status = stackalloc ulong[32];
        try
        {
            if (GetStatus(WorkingDirectory, path, flags: 0, Inode | BirthTime, status) != 0)
                return "";
            bool hasBirthTime = ((uint)status[0] & BirthTime) != 0;
            return string.Create(CultureInfo.InvariantCulture, $"{status[4]} {(hasBirthTime ? (status[10], (uint)status[11]) : default)}");
        }
        catch (EntryPointNotFoundException)
        {
            // musl has the call from version 1.2.5 on.
            return "";
        }
    }

    [LibraryImport("libc", EntryPoint = "statx", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int GetStatus(int directory, string path, int flags, uint mask, Span<ulong> status);
}
