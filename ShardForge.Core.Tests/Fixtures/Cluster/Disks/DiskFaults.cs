using ShardForge.Common;
using ShardForge.Replication;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>Breaks disks and files, and writes and checks the data of the disk tests.</summary>
internal static class DiskFaults
{
    public const int KeyCount = 60;

    /// <summary>Acts like a lazy unmount: open files stay usable, and the path is an empty directory.</summary>
    public static void Unmount(this IFileSystem files, string disk)
    {
        files.RenameDirectory(disk, disk + ".unmounted");
        files.CreateDirectory(disk);
    }

    public static void Mount(this IFileSystem files, string disk)
    {
        files.DeleteDirectory(disk);
        files.RenameDirectory(disk + ".unmounted", disk);
    }

    /// <summary>Inverts one byte of a file. A negative offset counts from the end.</summary>
    public static void Flip(this IFileSystem files, string path, long offset)
    {
        using IFile file = files.Open(path, FileOpenMode.ReadWrite);
        byte[] one = new byte[1];
        offset = offset < 0 ? file.Length + offset : offset;
        Assert.That(file.Read(one, offset), Is.EqualTo(1), path);
        one[0] ^= 0xFF;
        file.Write(one, offset);
        file.Flush();
    }

    /// <summary>Compacts a replica, and corrupts the first block of its SSTable. Returns the SSTable's path.</summary>
    public static async Task<string> CorruptAsync(this IFileSystem files, ShardReplica replica)
    {
        await replica.Engine.CompactAsync();
        string table = files.ListFiles(Path.Combine(replica.Options.Directory!, $"{replica.Handle.Generation}"))
            .Where(static path => path.EndsWith(".sst", StringComparison.Ordinal)).Max(StringComparer.Ordinal)!;
        files.Flip(table, 40);
        return table;
    }

    public static ShardReplica Replica(this ShardForgeCluster node, int shard) =>
        node.Node.Replicas.Single(each => each.Shard.Value == shard);

    /// <summary>The number of open replicas below a directory.</summary>
    public static int CountOn(this ShardForgeCluster node, string disk) =>
        node.Node.Replicas.Count(each => each.Options.Directory!.StartsWith(disk + Path.DirectorySeparatorChar, StringComparison.Ordinal));

    public static Task ScrubAsync(this ShardForgeCluster node) => node.Node.Repair.Scrubber.RunPassAsync(null, CancellationToken.None);

    public static async Task FillAsync(this ShardForgeCluster node, string value = "v") =>
        await Task.WhenAll(Enumerable.Range(0, KeyCount)
            .Select(i => UntilServedAsync(() => node.PutAsync($"k{i:D3}", $"{value}{i}").AsTask())));

    public static async Task CheckFilledAsync(this ShardForgeCluster node, string value = "v", string when = "")
    {
        List<string> found = [];
        await UntilServedAsync(async () => found = await ScanAsync(node, KeyRange.Prefix(Bytes("k"))));
        Assert.That(found, Is.EqualTo(Enumerable.Range(0, KeyCount).Select(i => $"k{i:D3}={value}{i}")), when);
    }
}
