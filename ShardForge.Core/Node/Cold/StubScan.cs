using ShardForge.Backup.Stores;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Node.Cold;

/// <summary>The stubs below some directories, whether they belong to a replica, a split's child, a checkpoint or a snapshot.</summary>
internal sealed class StubScan
{
    private StubScan()
    {
    }

    /// <summary>One stub for each object that is named.</summary>
    public Dictionary<string, ColdStub> Named { get; } = new(StringComparer.Ordinal);

    /// <summary>The directories that have SSTables or stubs.</summary>
    public HashSet<string> Directories { get; } = new(StringComparer.Ordinal);

    /// <summary>The first error that may have hidden a stub, or null.</summary>
    public Exception? Error { get; private set; }

    /// <summary>Reads the head of every SSTable. Blocks.</summary>
    /// <remarks>A stub counts wherever it is, but an error only outside the user's folders in <c>shards</c> and <c>tmp</c>.</remarks>
    public static StubScan Of(IFileSystem files, IEnumerable<string> roots, CancellationToken cancellationToken)
    {
        StubScan scan = new();
        Stack<(string Path, bool IsRoot, bool IsOwn)> left = new(roots.Select(static root => (root, true, true)));
        while (left.TryPop(out (string Path, bool IsRoot, bool IsOwn) next))
        {
            (string directory, Exception? before) = (next.Path, scan.Error);
            scan.Try(() =>
            {
                foreach (string inner in files.ListDirectories(directory))
                    left.Push((inner, false, next.IsRoot ? NodeFiles.IsOwnDirectory(inner) : next.IsOwn));
                foreach (string path in files.ListFiles(directory).Where(ColdStore.IsTable))
                {
                    cancellationToken.ThrowIfCancellationRequested();
                    scan.Directories.Add(directory);
                    scan.Try(() =>
                    {
                        using IFile file = files.Beneath().Open(path, FileOpenMode.Read);
                        if (ColdStub.TryRead(file) is { } stub)
                            scan.Named[stub.Name] = stub;
                    });
                }
            });
            if (!next.IsOwn)
                scan.Error = before;
        }

        return scan;
    }

    /// <summary>Runs a step on a file or directory that a compaction or a snapshot may delete at any time.</summary>
    public void Try(Action step)
    {
        try
        {
            step();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or ShardForgeException)
        {
            if (error is not (FileNotFoundException or DirectoryNotFoundException))
                Error ??= error;
        }
    }
}
