using System.Globalization;
using ShardForge.Common;
using ShardForge.Replication;

namespace ShardForge.Node.Repair;

/// <summary>Keeps a replica closed until it is rebuilt, after a majority of its shard has agreed on another hash (R66).</summary>
/// <remarks>
/// The empty file <c>shards/&lt;replica&gt;/differs-&lt;generation&gt;</c> carries the verdict over a restart. A rebuild makes a new
/// generation, and so ends it.
/// </remarks>
internal static class OutvotedReplica
{
    private const string Prefix = "differs-";

    /// <summary>Stops the replica, and then writes the file.</summary>
    public static void Stop(ShardReplica replica, long generation, string verdict)
    {
        (IFileSystem files, string? directory) = (replica.Options.FileSystem, replica.Options.Directory);
        replica.Stop(new ReplicaDiffersException(verdict, directory ?? "memory"));
        if (directory is null)
            return;
        files.Open(PathOf(directory, generation), FileOpenMode.CreateOrTruncate).Dispose();
        files.FlushDirectory(directory);
    }

    /// <summary>Checks a replica that is about to be opened, and deletes the files that are about earlier generations.</summary>
    /// <exception cref="ReplicaDiffersException">The generation was outvoted, and is not the only copy of its shard.</exception>
    public static void CheckBeforeOpen(NodeCore core, ShardId shard, string directory, long generation)
    {
        IFileSystem files = core.Location.Files;
        foreach (string path in files.ListFiles(directory).Where(
            static path => Path.GetFileName(path).StartsWith(Prefix, StringComparison.Ordinal)))
        {
            if (!string.Equals(path, PathOf(directory, generation), StringComparison.Ordinal))
            {
                files.Delete(path);
            }
            else if (core.Metadata.Current?.FindShard(shard) is not { Group.Replicas.Count: 1 })
            {
                throw new ReplicaDiffersException(
                    $"The replica of shard {shard.Value} on node {core.NodeId} differs from the others, as {path} records.", directory);
            }
        }
    }

    private static string PathOf(string directory, long generation) =>
        Path.Combine(directory, Prefix + generation.ToString(CultureInfo.InvariantCulture));
}

/// <summary>A replica was outvoted in a comparison. That counts as corruption, so it stays closed and is rebuilt.</summary>
internal sealed class ReplicaDiffersException(string verdict, string directory) : ShardForgeException(
    verdict, isTransient: false, new CorruptionException(directory, 0, "its data differs from that of a majority of the replicas."));
