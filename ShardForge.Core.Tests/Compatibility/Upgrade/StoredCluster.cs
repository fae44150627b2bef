using System.Formats.Tar;
using System.IO.Compression;
using System.Text.Json;
using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>The directories, backups and archives of a cluster that a release has written, from <c>Stored/{version}</c>.</summary>
/// <remarks>If that folder lacks them, the release's build writes them now, and <c>SHARDFORGE_REWRITE=1</c> keeps them there.</remarks>
internal static class StoredCluster
{
    private const string NotesFile = "notes.json";

    /// <summary>Returns the cluster with all nodes stopped, and what <paramref name="writeAsync"/> has returned.</summary>
    /// <param name="name">The name of the data among that of the release.</param>
    /// <param name="release">The release that writes it.</param>
    /// <param name="nodes">The members.</param>
    /// <param name="writeAsync">Writes through the running nodes, and returns what a later build has to find. Nodes that it leaves
    /// running are killed.</param>
    public static async Task<(MixedCluster Cluster, string Found)> OpenAsync(
        string name, Build release, string[] nodes, Func<MixedCluster, Task<string>> writeAsync)
    {
        string archive = Path.Combine(RepositoryFiles.Root, "ShardForge.Core.Tests", "Compatibility", "Upgrade", "Stored",
            release.Version, $"{name}.tar.zst");
        if (File.Exists(archive))
            return await UnpackAsync(archive, nodes);

        MixedCluster cluster = await MixedCluster.StartAsync(release.IsAtLeast("0.4.0"), [.. nodes.Select(node => (node, release))]);
        try
        {
            string found = await writeAsync(cluster);
            await cluster.StopAllAsync(isKilled: true);
            if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1")
                await PackAsync(cluster, found, archive);
            return (cluster, found);
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    private static async Task PackAsync(MixedCluster cluster, string found, string archive)
    {
        // The reserve of disk space contains only zeros, and a node recreates it.
        foreach (string file in Directory.GetFiles(cluster.Root, "reserve", SearchOption.AllDirectories))
            File.Delete(file);
        foreach (string file in Directory.GetFiles(cluster.Root, "*.sock", SearchOption.AllDirectories))
            File.Delete(file);
        await File.WriteAllTextAsync(
            Path.Combine(cluster.Root, NotesFile), JsonSerializer.Serialize(new Notes(DateTimeOffset.UtcNow, cluster.Written, found)));
        Directory.CreateDirectory(Path.GetDirectoryName(archive)!);
        await using ZstandardStream packed = new(File.Create(archive), new ZstandardCompressionOptions { Quality = 12, WindowLog2 = 26 });
        await TarFile.CreateFromDirectoryAsync(cluster.Root, packed, includeBaseDirectory: false);
    }

    private static async Task<(MixedCluster Cluster, string Found)> UnpackAsync(string archive, string[] nodes)
    {
        MixedCluster cluster = MixedCluster.Stopped(isListed: true, nodes);
        await using (ZstandardStream unpacked = new(File.OpenRead(archive), CompressionMode.Decompress))
            await TarFile.ExtractToDirectoryAsync(unpacked, cluster.Root, overwriteFiles: false);
        Notes notes = JsonSerializer.Deserialize<Notes>(await File.ReadAllTextAsync(Path.Combine(cluster.Root, NotesFile)))!;

        // Slots and history expire, so the nodes' clocks go on from where they stood.
        (cluster.Written, cluster.ClockLag) = (notes.Written, DateTimeOffset.UtcNow - notes.StoppedAt);
        return (cluster, notes.Found);
    }

    private sealed record Notes(DateTimeOffset StoppedAt, Dictionary<string, string> Written, string Found);
}
