using System.Text.RegularExpressions;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Tells a node's own files from the user's, by the names that this version and all releases give them.</summary>
/// <remarks>
/// A directory may be shared with the application, as with <c>--data .</c>, so <c>log</c>, <c>shards</c> and <c>tmp</c> are never deleted
/// as a whole. Code that puts something new into <c>tmp</c> must add its name here.
/// </remarks>
internal static partial class NodeFiles
{
    private const int MatchMillisecondsMax = 60_000;

    /// <summary>Lists the directories of replicas in a node's directory.</summary>
    public static IEnumerable<string> ListReplicas(IFileSystem files, string directory) =>
        Matching(files.ListDirectories(Path.Combine(directory, "shards")), Replica);

    /// <summary>Lists the outgoing snapshots, incoming copies and checkpoints for verification in a node's directory.</summary>
    public static IEnumerable<string> ListTemporaryDirectories(IFileSystem files, string directory) =>
        Matching(files.ListDirectories(Path.Combine(directory, "tmp")), TemporaryDirectory);

    /// <summary>Whether a directory in <c>shards</c> or <c>tmp</c> has a name that a node gives.</summary>
    public static bool IsOwnDirectory(string path) => Replica.IsMatch(Path.GetFileName(path))
        || TemporaryDirectory.IsMatch(Path.GetFileName(path));

    /// <summary>Lists a node's own files and directories in <c>tmp</c>, apart from the cache of cold storage.</summary>
    public static IEnumerable<string> ListTemporary(IFileSystem files, string directory) => ListTemporaryDirectories(files, directory)
        .Concat(ListTemporaryFiles(files, directory).Where(static path => Path.GetFileName(path) != "cold-cache"));

    /// <summary>Lists the files, and the roots of the trees of files, that a node with a key encrypts in one of its directories.</summary>
    public static IEnumerable<string> ListEncrypted(IFileSystem files, string directory) => Matching(files.ListFiles(directory), TopFile)
        .Concat(Matching(files.ListFiles(Path.Combine(directory, "log")), LogFile))
        .Concat(ListReplicas(files, directory)).Concat(ListTemporary(files, directory));

    /// <summary>Whether a file is read whole, and is replaced by a rename if at all, so that a copy can take its place.</summary>
    public static bool IsSmall(string path) => !IsHalfWritten(path)
        && (TopFile.IsMatch(Path.GetFileName(path)) || SmallFileOfReplica.IsMatch(Path.GetFileName(path)));

    /// <summary>Whether a file has the name under which it is written before a rename.</summary>
    public static bool IsHalfWritten(string path) => Path.GetExtension(path) is ".new" or ".tmp";

    public static void DeleteTemporary(IFileSystem files, string directory)
    {
        foreach (string path in ListTemporaryDirectories(files, directory))
            files.DeleteDirectory(path);
        foreach (string path in ListTemporaryFiles(files, directory))
            files.Delete(path);
    }

    /// <summary>Deletes the files of a node log, and its directory if nothing else is there.</summary>
    public static void DeleteLog(IFileSystem files, string logDirectory)
    {
        foreach (string path in Matching(files.ListFiles(logDirectory), LogFile))
            files.Delete(path);
        DurableDirectory.DeleteIfEmpty(files, logDirectory);
    }

    /// <summary>Durably deletes the log, the replicas, and everything else that <see cref="FindInTheWay"/> would find.</summary>
    public static void DeleteData(IFileSystem files, string directory)
    {
        foreach (string path in ListReplicas(files, directory))
            files.DeleteDirectory(path);
        foreach (string path in Matching(files.ListFiles(directory), StateFile))
            files.Delete(path);
        DeleteTemporary(files, directory);
        DeleteLog(files, Path.Combine(directory, "log"));
        foreach (string path in ((string[])["shards", "tmp", "log"]).Select(name => Path.Combine(directory, name)).Append(directory))
        {
            if (files.DirectoryExists(path))
                files.FlushDirectory(path);
        }
    }

    /// <summary>Finds something in a directory without an identity file that a node would replace or delete, or returns null.</summary>
    /// <remarks>An interrupted first open leaves none of these, because the identity is written before them.</remarks>
    public static string? FindInTheWay(IFileSystem files, string directory) => Matching(files.ListFiles(directory), StateFile)
        .Concat(ListReplicas(files, directory)).Concat(ListTemporaryDirectories(files, directory))
        .Concat(ListTemporaryFiles(files, directory)).FirstOrDefault();

    private static IEnumerable<string> ListTemporaryFiles(IFileSystem files, string directory) =>
        Matching(files.ListFiles(Path.Combine(directory, "tmp")), TemporaryFile);

    private static IEnumerable<string> Matching(IReadOnlyList<string> paths, Regex name) =>
        paths.Where(path => name.IsMatch(Path.GetFileName(path)));

    [GeneratedRegex(@"\Ar[1-9][0-9]*\z", RegexOptions.None, MatchMillisecondsMax)]
    private static partial Regex Replica { get; }

    [GeneratedRegex(@"\A(?:snapshot(?:-[1-9][0-9]*){2}|copy-r[0-9]+|verify-r[0-9]+-[0-9a-f]{32})\z",
        RegexOptions.None, MatchMillisecondsMax)]
    private static partial Regex TemporaryDirectory { get; }

    [GeneratedRegex(@"\A(?:sql-[1-9][0-9]*\.rows|feed-r[0-9]+-[0-9]+\.changes|cold-cache)\z", RegexOptions.None, MatchMillisecondsMax)]
    private static partial Regex TemporaryFile { get; }

    [GeneratedRegex(@"\A(?:[0-9]{16}\.(?:seg|free|new)|end|end\.new)\z", RegexOptions.None, MatchMillisecondsMax)]
    private static partial Regex LogFile { get; }

    [GeneratedRegex(@"\A(?:formation|topology|events|archives|cold|disks|probe|purge-progress|(?:own|peer)-runs|node\.removed"
        + @"|second-cluster-[0-9a-f-]+)(?:\.new|\.resealed\.new)?\z", RegexOptions.None, MatchMillisecondsMax)]
    private static partial Regex TopFile { get; }

    [GeneratedRegex(@"\A(?:ENGINE|CURRENT|CLOSED|meta|differs-[0-9]+)\z", RegexOptions.None, MatchMillisecondsMax)]
    private static partial Regex SmallFileOfReplica { get; }

    // Windows and macOS ignore case, so the node would replace the user's "Events" too.
    [GeneratedRegex(@"\A(?:reserve|probe|(?:own|peer)-runs|(?:topology|events|archives|cold|disks|purge-progress)(?:\.new)?)\z",
        RegexOptions.IgnoreCase | RegexOptions.CultureInvariant, MatchMillisecondsMax)]
    private static partial Regex StateFile { get; }
}
