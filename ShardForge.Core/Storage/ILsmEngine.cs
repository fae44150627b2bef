namespace ShardForge.Storage;

/// <summary>
/// Operations that only the <c>lsm</c> engine has. Cast an engine opened through <see cref="StorageEngines.Lsm(LsmOptions?)"/> to this
/// interface.
/// </summary>
public interface ILsmEngine : IStorageEngine
{
    /// <summary>Compacts a key range, which removes deleted and overwritten entries, and reports progress.</summary>
    /// <param name="range">The keys to compact. The default value means all keys.</param>
    /// <param name="progress">Called on a background worker after each step; may be null. An exception from it fails the returned task, not
    /// the compaction.</param>
    /// <param name="cancellationToken">Stops the compaction. Steps that have finished stay in effect.</param>
    ValueTask CompactAsync(KeyRange range, IProgress<StorageCompactionProgress>? progress, CancellationToken cancellationToken = default);

    /// <summary>Ingests external SSTables (bulk load) as one atomic write: all their puts and deletes become visible together.</summary>
    /// <remarks>
    /// All checksums are verified first. Files on the engine's volume are hard-linked into its directory instead of copied, so the
    /// originals must not be modified afterwards. The memtable is flushed first, and writes wait while the SSTables are installed. The data
    /// is durable when the task completes.
    /// </remarks>
    /// <param name="paths">Files written by <see cref="LsmTableWriter"/> on the engine's file system, in any order. Their key ranges must
    /// not overlap.</param>
    /// <param name="cancellationToken">Cancels the ingestion, without writing anything, until the SSTables are installed.</param>
    /// <exception cref="ArgumentException">Two files have overlapping key ranges, or a file is missing or an engine's own.</exception>
    /// <exception cref="CorruptionException">A file is corrupt, or is not an SSTable.</exception>
    ValueTask IngestAsync(IReadOnlyList<string> paths, CancellationToken cancellationToken = default);
}
