using System.Buffers.Binary;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Node;
using ShardForge.Storage;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>A data directory of a newer build is refused, and not a byte of it changes.</summary>
public sealed class NewerFormatTests
{
    private const string Root = "/data";

    /// <summary>
    /// Each case gives the engine, the file name, the offset of the format version, the offset of the checksum (from the end if negative),
    /// and the end of the checksummed bytes (0 for the end of the file).
    /// </summary>
    [TestCase("lsm", "node", 8, 12, 0)]
    [TestCase("lsm", "formation", 8, 16, 0)]
    [TestCase("lsm", "topology", 8, 16, 0)]
    [TestCase("lsm", "meta", 8, 16, 0)]
    [TestCase("lsm", "end", 8, 12, 48)]
    [TestCase("lsm", ".seg", 8, 12, 60)]
    [TestCase("lsm", "ENGINE", 8, -4, 0)]
    [TestCase("lsm", "CURRENT", 8, 28, 28)]
    [TestCase("lsm", "MANIFEST-", 8, 28, 28)]
    [TestCase("lsm", ".sst", 8, 12, 12)]
    [TestCase("memory", "ENGINE", 8, -4, 0)]
    [TestCase("memory", "image", 8, 12, 40)]
    [TestCase("sqlite", "ENGINE", 8, -4, 0)]
    [TestCase("sqlite", "data.db", 60, null, 0)]
    public async Task A_newer_file_is_refused_before_anything_changes(string engine, string name, int versionAt, int? crcAt, int coveredEnd)
    {
        InMemoryFileSystem files = await WriteAsync(engine);
        string[] found = [.. AllFiles(files, Root).Where(
            path => Path.GetFileName(path).StartsWith(name, StringComparison.Ordinal)
            || (name[0] == '.' && path.EndsWith(name, StringComparison.Ordinal)))];
        Assert.That(found, Is.Not.Empty);
        byte[] bytes = Read(files, found[^1]);
        bytes[versionAt] = 99;
        if (crcAt is { } at)
        {
            at = at < 0 ? bytes.Length + at : at;
            int end = coveredEnd == 0 ? bytes.Length : coveredEnd;
            uint crc = Crc32C.Compute(bytes.AsSpan(0, at));
            BinaryPrimitives.WriteUInt32LittleEndian(
                bytes.AsSpan(at), end > at + 4 ? Crc32C.Append(crc, bytes.AsSpan((at + 4)..end)) : crc);
        }

        Write(files, found[^1], bytes);
        await AssertRefusedAsync(files, engine);
    }

    [Test]
    public async Task A_cluster_at_a_newer_feature_level_is_refused_before_anything_changes([Values] bool isInTopology)
    {
        InMemoryFileSystem files = await WriteAsync("lsm");
        (string name, ulong magic) = isInTopology
            ? (MetadataFile.TopologyName, MetadataFile.TopologyMagic)
            : (MetadataFile.FormationName, MetadataFile.FormationMagic);
        string path = Path.Combine(Root, name);
        ClusterState state = ClusterStateCodec.Decode(MetadataFile.TryLoad(files, path, magic)!);
        MetadataFile.Save(files, path, magic, ClusterStateCodec.Encode(state with { FeatureLevel = FeatureLevels.Supported + 1 }));
        await AssertRefusedAsync(files, "lsm");
    }

    private static async Task<InMemoryFileSystem> WriteAsync(string engine)
    {
        InMemoryFileSystem files = new();
        for (int life = 0; life < 2; life++)
        {
            await using ShardForgeCluster node = await OpenAsync(files, engine);
            await node.WaitUntilReadyAsync();
            for (int i = 0; i < 100; i++)
                await node.PutAsync(Bytes($"k{life}{i}"), new byte[1000]);
            await TestData.UntilAsync(
                () => engine != "lsm" || AllFiles(files, Root).Any(static path => path.EndsWith(".sst", StringComparison.Ordinal)),
                "a table");
        }

        return files;
    }

    private static async Task AssertRefusedAsync(InMemoryFileSystem files, string engine)
    {
        Dictionary<string, byte[]> before = AllFiles(files, Root).ToDictionary(static path => path, path => Read(files, path));
        ConfigurationException? refusal = null;
        try
        {
            ShardForgeCluster node = await OpenAsync(files, engine);
            await node.DisposeAsync();
        }
        catch (ConfigurationException error)
        {
            refusal = error;
        }

        Assert.That(refusal?.Message, Does.Contain("Nothing was changed").Or.Contain("does not know"));
        Dictionary<string, byte[]> after = AllFiles(files, Root).ToDictionary(static path => path, path => Read(files, path));
        Assert.That(after.Keys, Is.EquivalentTo(before.Keys));
        foreach ((string path, byte[] bytes) in before)
            Assert.That(after[path].AsSpan().SequenceEqual(bytes), path);
    }

    private static Task<ShardForgeCluster> OpenAsync(InMemoryFileSystem files, string engine) => ShardForgeCluster.OpenWithoutWaitAsync(
        new()
        {
            DataDirectory = Root,
            ShardCount = 1,
            StorageEngine = engine switch
            {
                "memory" => StorageEngines.InMemory(),
                "sqlite" => StorageEngines.Sqlite(),
                _ =>
                StorageEngines.Lsm(new LsmOptions { MemtableBytes = 32 * 1024 })
            },
        },
        new NodeEnvironment { FileSystem = files, DiskReserveBytes = 0, Seed = 1 }, CancellationToken.None);

    private static IEnumerable<string> AllFiles(InMemoryFileSystem files, string directory) =>
        files.ListFiles(directory).Concat(files.ListDirectories(directory).SelectMany(inner => AllFiles(files, inner))).Order(StringComparer.Ordinal);

    private static byte[] Read(InMemoryFileSystem files, string path)
    {
        using IFile file = files.Open(path, FileOpenMode.Read);
        byte[] bytes = new byte[file.Length];
        file.Read(bytes, 0);
        return bytes;
    }

    private static void Write(InMemoryFileSystem files, string path, byte[] bytes)
    {
        using IFile file = files.Open(path, FileOpenMode.ReadWrite);
        file.Write(bytes, 0);
    }
}
