using System.Formats.Tar;
using System.IO.Compression;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Chaos;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// A data directory that a released build wrote, unpacked into a folder of its own. Its <see cref="Manifest"/> says what is in it.
/// </summary>
internal sealed class ReleasedDirectory : IDisposable
{
    private const string ArchiveSuffix = ".tar.gz", ManifestFile = "manifest.json";
    private readonly TempFolder _folder = new();

    public ReleasedDirectory(string name)
    {
        using FileStream archive = File.OpenRead(System.IO.Path.Combine(ArchiveFolder, name + ArchiveSuffix));
        using GZipStream unpacked = new(archive, CompressionMode.Decompress);
        TarFile.ExtractToDirectory(unpacked, _folder, overwriteFiles: false);
        Manifest = DirectoryManifest.Read(System.IO.Path.Combine(_folder, ManifestFile));
    }

    public DirectoryManifest Manifest { get; }

    private static string ArchiveFolder => System.IO.Path.Combine(AppContext.BaseDirectory, "Compatibility", "Released");

    /// <summary>Returns the names of all archived directories of a kind.</summary>
    public static IEnumerable<string> Find(string kind) => Directory.GetFiles(ArchiveFolder, $"{kind}.*{ArchiveSuffix}")
        .Select(static path => System.IO.Path.GetFileName(path)[..^ArchiveSuffix.Length]).Order(StringComparer.Ordinal);

    /// <summary>Returns the path of the data of one node, or of the standalone engine.</summary>
    public string Path(string part) => System.IO.Path.Combine(_folder, part);

    /// <summary>Returns a running clock that starts <paramref name="age"/> after the directory was written.</summary>
    public TimeProvider TimeAt(TimeSpan age)
    {
        JumpingTime time = new();
        time.JumpWall(Manifest.Written + age - TimeProvider.System.GetUtcNow());
        return time;
    }

    public void Dispose() => _folder.Dispose();
}
