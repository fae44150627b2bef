using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Node.Disks;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Node.Purge;

/// <summary>Reads from the headers of a node's files which data keys they are under. All methods block.</summary>
internal sealed class KeySurvey(NodeCore core)
{
    private const string Plain = "plain";

    /// <summary>A count is reused for this many times its duration, so that a status costs little on a large node.</summary>
    private const int ReuseFactor = 20;

    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(10);

    private volatile Count? _last;
    private volatile int _era;

    private IFileSystem Files => core.Location.Files;

    /// <summary>Returns the stored bytes under each key, or nothing for a node without encryption. Thread-safe.</summary>
    public IReadOnlyDictionary<string, long> CountBytes()
    {
        int era = _era;
        if (_last is { } last && last.Era == era && Stopwatch.GetElapsedTime(last.EndedAt) < ReuseFactor * last.Took)
            return last.Bytes;
        SortedDictionary<string, long> bytes = new(StringComparer.Ordinal);
        long begun = Stopwatch.GetTimestamp();
        try
        {
            foreach (string path in core.Keys is null ? [] : ListOwn().SelectMany(ListFiles))
            {
                if (Inspect(path) is (string key, long length))
                    bytes[key] = bytes.GetValueOrDefault(key) + length;
            }
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or ShardForgeException)
        {
            // A failing disk is a health problem of its own.
            return _last?.Era == era ? _last.Bytes : bytes;
        }

        _last = new(bytes, era, Stopwatch.GetTimestamp(), Stopwatch.GetElapsedTime(begun));
        return bytes;
    }

    /// <summary>Outdates the last count, and also one that is being made. One caller at a time.</summary>
    public void Forget() => _era++;

    /// <summary>
    /// Yields every file that is not under the newest key. If the caller has replaced or deleted each, none can appear any more.
    /// </summary>
    public IEnumerable<string> FindOlder(SealedFileSystem files, CancellationToken cancellationToken)
    {
        string newest = DataKey.NameOf(files.Keys.Newest.Id);
        files.Names.Start();
        try
        {
            foreach (string path in ListOwn().Concat(TakeChanged()).SelectMany(ListFiles))
            {
                cancellationToken.ThrowIfCancellationRequested();
                if (Inspect(path) is (string key, _) && key != newest)
                    yield return path;
            }
        }
        finally
        {
            files.Names.Stop();
        }

        IEnumerable<string> TakeChanged()
        {
            while (files.Names.TryTake(out string? path))
            {
                cancellationToken.ThrowIfCancellationRequested();
                if (path is null)
                    Thread.Sleep(s_look);
                else
                    yield return path;
            }
        }
    }

    /// <summary>Makes all deletions and renames in the node's directories durable.</summary>
    public void FlushDirectories()
    {
        foreach (Disk disk in core.Disks.Present)
        {
            IEnumerable<string> inner =
                NodeFiles.ListReplicas(Files, disk.Path).Concat(NodeFiles.ListTemporaryDirectories(Files, disk.Path));

            // A parent comes after its children, which may have been deleted meanwhile.
            foreach (string directory in inner.SelectMany(ListDirectories)
                .Concat([disk.ShardsDirectory, disk.TemporaryDirectory, disk.LogDirectory, disk.Path]))
            {
                try
                {
                    if (Files.DirectoryExists(directory))
                        Files.FlushDirectory(directory);
                }
                catch (IOException) when (!Files.DirectoryExists(directory))
                {
                    continue;
                }
            }
        }
    }

    /// <summary>The node's files and the roots of its trees of files. A directory may also have the application's.</summary>
    private IEnumerable<string> ListOwn() => core.Disks.Present.SelectMany(disk => NodeFiles.ListEncrypted(Files, disk.Path));

    private IEnumerable<string> ListDirectories(string path) =>
        Listed(Files.ListDirectories, path).SelectMany(ListDirectories).Append(path);

    private IEnumerable<string> ListFiles(string path) =>
        Files.DirectoryExists(path) ? ListDirectories(path).SelectMany(directory => Listed(Files.ListFiles, directory)) : [path];

    private static IReadOnlyList<string> Listed(Func<string, IReadOnlyList<string>> list, string directory)
    {
        try
        {
            return list(directory);
        }
        catch (DirectoryNotFoundException)
        {
            return [];
        }
    }

    /// <summary>Returns a file's key and stored size, or null if it is gone or needs no key. A stub stands for its object.</summary>
    private (string Key, long Bytes)? Inspect(string path)
    {
        try
        {
            if (Path.GetFileName(path) == EngineMarker.LockFileName)
                return null;
            using IFile file = ColdFile.OpenStored(Files, path, objects: null);
            return SealedLayout.ReadHeader(file, stackalloc byte[SealedLayout.HeaderUsedBytes], out ulong keyId) switch
            {
                StoredKind.Sealed => (DataKey.NameOf(keyId), file.Length),
                StoredKind.Unreadable => null,
                _ => (Plain, file.Length),
            };
        }
        catch (Exception error) when (error is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }
    }

    private sealed record Count(IReadOnlyDictionary<string, long> Bytes, int Era, long EndedAt, TimeSpan Took);
}
