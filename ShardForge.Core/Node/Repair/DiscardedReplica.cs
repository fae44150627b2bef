using System.Globalization;
using ShardForge.Common;

namespace ShardForge.Node.Repair;

/// <summary>Deletes the files of a replica that has fallen behind, if its disk has no room for a current copy beside them (R34).</summary>
/// <remarks>
/// The empty file <c>shards/&lt;replica&gt;/discarded-&lt;generation&gt;</c> keeps the replica closed until it is rebuilt, also after a
/// restart. The replica keeps its log, term and vote.
/// </remarks>
internal static class DiscardedReplica
{
    private const string Prefix = "discarded-";

    /// <summary>Writes the file, and then empties the generation's directory. The replica must be closed.</summary>
    public static void Discard(IFileSystem files, string directory, long generation)
    {
        files.Open(PathOf(directory, generation), FileOpenMode.CreateOrTruncate).Dispose();
        files.FlushDirectory(directory);
        Empty(files, directory, generation);
    }

    /// <summary>Checks a replica that is about to be opened, and deletes the files that are about earlier generations.</summary>
    /// <exception cref="ShardForgeException">The generation was discarded. That counts as corruption, so it is rebuilt.</exception>
    public static void CheckBeforeOpen(IFileSystem files, string directory, long generation)
    {
        foreach (string path in files.ListFiles(directory).Where(
            static path => Path.GetFileName(path).StartsWith(Prefix, StringComparison.Ordinal)))
        {
            if (!string.Equals(path, PathOf(directory, generation), StringComparison.Ordinal))
            {
                files.Delete(path);
                continue;
            }

            // A crash may have left some of the files, and the file that says so may not be durable yet.
            files.FlushDirectory(directory);
            Empty(files, directory, generation);
            throw new ShardForgeException("Its outdated files were deleted to make room for a current copy.", isTransient: false,
                new CorruptionException(directory, 0, "the replica's files were discarded."));
        }
    }

    // The directory itself stays, because it tells on which disk the replica is.
    private static void Empty(IFileSystem files, string directory, long generation)
    {
        string engine = Path.Combine(directory, generation.ToString(CultureInfo.InvariantCulture));
        foreach (string path in files.ListFiles(engine))
            files.Delete(path);
        foreach (string path in files.ListDirectories(engine))
            files.DeleteDirectory(path);
    }

    private static string PathOf(string directory, long generation) =>
        Path.Combine(directory, Prefix + generation.ToString(CultureInfo.InvariantCulture));
}
