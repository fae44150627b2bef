using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Verifies the durable part of a node log while it is in use, by the rules that <see cref="LogRecovery"/> applies.</summary>
internal static class LogScrub
{
    /// <param name="files">The file system.</param>
    /// <param name="directory">The log's directory.</param>
    /// <param name="durablePosition">The log's durable position, which must have been read before this call.</param>
    /// <param name="progress">Receives the size of each batch.</param>
    /// <exception cref="CorruptionException">A durable batch is invalid, so the node could not be restarted.</exception>
    public static void Run(IFileSystem files, string directory, long durablePosition, Action<long> progress)
    {
        (string Path, LogPosition End)? before = null;
        foreach (string path in files.ListFiles(directory).Where(LogSegmentStore.IsSegment).Order(StringComparer.Ordinal))
        {
            try
            {
                using IFile file = files.Open(path, FileOpenMode.Read);
                LogSegment segment = new(path, file, LogSegment.ReadHeader(file, path));
                long durable = durablePosition - segment.StartPosition, at = segment.BlockBytes;
                LogBatchReader reader = new(segment);
                while (at < durable && reader.TryReadBatch(at, out LogPromise promise, out _))
                {
                    // Only the first batch of the next segment tells where a segment ends.
                    if (at == segment.BlockBytes && before is { } last && promise.Durable != last.End && files.FileExists(last.Path))
                        throw Broken(last.Path, last.End.Offset);
                    at += segment.AlignUp(promise.BatchBytes);
                    progress(promise.BatchBytes);
                }

                if (at < durable && durable <= segment.Bytes)
                    throw Broken(path, at);
                before = (path, new LogPosition(segment.Number, at));
            }
            catch (Exception error) when (error is FileNotFoundException or CorruptionException && !files.FileExists(path))
            {
                // The segment was freed and may have been recycled while it was read. Its name is never used again.
                before = null;
            }
        }
    }

    private static CorruptionException Broken(string path, long offset) => new(path, offset, "a durable batch of the node log is invalid.");
}
