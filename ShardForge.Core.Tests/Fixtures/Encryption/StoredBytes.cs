using System.Security.Cryptography;
using System.Text;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Tests.Encryption;

/// <summary>Looks at files as somebody would who has the disk.</summary>
internal static class StoredBytes
{
    /// <summary>An engine that does not compress, so that a search finds whatever is not encrypted.</summary>
    public static IStorageEngineFactory Engine { get; } =
        StorageEngines.Lsm(new LsmOptions { Compression = LsmCompression.None, RestartInterval = 1, TableBytes = 256 * 1024 });

    /// <summary>Reads all files below some folders, apart from locks, sockets and files that vanish meanwhile.</summary>
    public static IEnumerable<(string Path, byte[] Bytes)> ReadAll(params string[] folders)
    {
        foreach (string folder in folders)
        {
            foreach (string path in Try(() => Directory.GetFiles(folder)) ?? [])
            {
                if (Try(() => new FileInfo(path).Length == 0 ? [] : Read(path)) is { } bytes)
                    yield return (path, bytes);
            }

            foreach ((string, byte[]) file in ReadAll(Try(() => Directory.GetDirectories(folder)) ?? []))
                yield return file;
        }
    }

    /// <summary>The files that have a marker, as UTF-8 or as UTF-16.</summary>
    public static string[] Find(string marker, params string[] folders) =>
    [
        .. ReadAll(folders).Where(file => file.Bytes.AsSpan().IndexOf(Encoding.UTF8.GetBytes(marker)) >= 0
            || file.Bytes.AsSpan().IndexOf(Encoding.Unicode.GetBytes(marker)) >= 0).Select(static file => file.Path),
    ];

    /// <summary>The names and hashes of all files.</summary>
    public static string[] Describe(params string[] folders) =>
    [
        .. ReadAll(folders).Select(static file => $"{file.Path} {Convert.ToHexString(SHA256.HashData(file.Bytes))}")
            .Order(StringComparer.Ordinal),
    ];

    private static byte[] Read(string path)
    {
        using IFile file = PhysicalFileSystem.Instance.Open(path, FileOpenMode.Read);
        byte[] bytes = new byte[file.Length];
        return bytes[..file.Read(bytes, 0)];
    }

    private static T? Try<T>(Func<T> read) where T : class
    {
        try
        {
            return read();
        }
        catch (Exception error) when (error is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }
    }
}
