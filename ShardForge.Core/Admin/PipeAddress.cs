using System.Security.Cryptography;
using System.Text;

namespace ShardForge.Admin;

/// <summary>
/// Derives the address of a node's admin pipe from the path of its data directory, so that node and client find the same one.
/// </summary>
/// <remarks><code>
/// Windows    the pipe shardforge-HASH
/// elsewhere  the socket FOLDER/shardforge-HASH; FOLDER: /tmp, the data directory, the temporary one
///   HASH     24 hexadecimal digits: SHA-256 of the directory's full path, links followed
/// </code>
/// The node takes the first folder in which a socket can be made, and a client tries all. The temporary folder comes last, because a
/// service often has another TMPDIR than an interactive user. A path that is too long for a socket is left out: systems allow 104 bytes, or
/// a few more.
/// </remarks>
internal static class PipeAddress
{
    private const int SocketPathBytesMax = 103;

    public static IReadOnlyList<string> Candidates(string dataDirectory, string kind = "shardforge")
    {
        string path = Resolve(Path.GetFullPath(dataDirectory));
        byte[] hash = SHA256.HashData(Encoding.UTF8.GetBytes(OperatingSystem.IsWindows() ? path.ToUpperInvariant() : path));
        string name = $"{kind}-{Convert.ToHexStringLower(hash.AsSpan(0, 12))}";
        if (OperatingSystem.IsWindows())
            return [name];
        string[] folders = ["/tmp", path, Path.GetTempPath()];
        return [.. folders.Select(folder => Path.Combine(folder, name)).Distinct(StringComparer.Ordinal).Where(static socket =>
            Encoding.UTF8.GetByteCount(socket) <= SocketPathBytesMax)];
    }

    /// <summary>Resolves symbolic links in the existing part of a path, so that every path to a directory gives the same name.</summary>
    public static string Resolve(string path)
    {
        path = Path.TrimEndingDirectorySeparator(path);
        if (Path.GetDirectoryName(path) is not { } parent)
            return path;
        string resolved = Path.Combine(Resolve(parent), Path.GetFileName(path));
        try
        {
            return Directory.ResolveLinkTarget(resolved, returnFinalTarget: true) is { } target ? Resolve(target.FullName) : resolved;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return resolved;
        }
    }
}
