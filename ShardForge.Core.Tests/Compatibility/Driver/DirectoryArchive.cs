using System.Diagnostics;
using System.Formats.Tar;
using System.IO.Compression;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// Writes every directory of <see cref="DirectoryWriter"/> into an archive of its own: <c>{name}.tar.gz</c>, with the manifest in it.
/// </summary>
internal static class DirectoryArchive
{
    private const int KilledExitCode = 137;

    public static async Task WriteAllAsync(string target)
    {
        Directory.CreateDirectory(target);
        foreach (string name in DirectoryWriter.Names)
        {
            DirectoryInfo folder = Directory.CreateTempSubdirectory("shardforge-released-");
            try
            {
                using (Process writer = Process.Start(
                    Environment.ProcessPath!, ["exec", typeof(DirectoryArchive).Assembly.Location, "write", name, folder.FullName]))
                {
                    await writer.WaitForExitAsync();
                    int expected = name.EndsWith("killed", StringComparison.Ordinal) ? KilledExitCode : 0;
                    if (writer.ExitCode != expected)
                        throw new InvalidOperationException($"The writer of {name} ended with {writer.ExitCode}, not {expected}.");
                }

                // The disk space reserve contains only zeros, and a node recreates it.
                foreach (string reserve in Directory.GetFiles(folder.FullName, "reserve", SearchOption.AllDirectories))
                    File.Delete(reserve);
                await using FileStream file = File.Create(Path.Combine(target, $"{name}.tar.gz"));
                await using GZipStream packed = new(file, CompressionLevel.SmallestSize);
                await TarFile.CreateFromDirectoryAsync(folder.FullName, packed, includeBaseDirectory: false);
            }
            finally
            {
                folder.Delete(recursive: true);
            }
        }
    }
}
