namespace ShardForge.Storage;

/// <summary>An engine's counters since it was opened, and its current sizes. A value that the engine does not track is 0.</summary>
public sealed record StorageStatistics
{
    /// <summary>The name of the engine kind, such as <c>lsm</c>.</summary>
    public string Engine { get; init; } = "";

    /// <summary>The number of point reads.</summary>
    public long Reads { get; init; }

    /// <summary>The number of operations written: puts, deletes and range deletes.</summary>
    public long Writes { get; init; }

    /// <summary>Bytes of keys and values written by callers.</summary>
    public long UserBytesWritten { get; init; }

    /// <summary>Bytes written to files: logs, SSTables and manifests.</summary>
    public long DiskBytesWritten { get; init; }

    /// <summary>The current size of the engine's files, in bytes.</summary>
    public long DiskBytes { get; init; }

    /// <summary>The size of the SSTables that are in cold storage, in bytes. <see cref="DiskBytes"/> counts only their stubs.</summary>
    public long ColdBytes { get; init; }

    /// <summary>The estimated size of the files after a full compaction, in bytes.</summary>
    public long LiveBytesEstimate { get; init; }

    /// <summary>The current size of the memtables, in bytes.</summary>
    public long MemtableBytes { get; init; }

    /// <summary>The estimated number of keys.</summary>
    public long KeyCountEstimate { get; init; }

    /// <summary>The number of range tombstones still stored, counted as non-overlapping fragments.</summary>
    public long RangeDeletes { get; init; }

    /// <summary>The number of open snapshots and transactions. Each one keeps the data it sees from being reclaimed.</summary>
    public int OpenSnapshots { get; init; }

    /// <summary>Block reads served from the cache.</summary>
    public long BlockCacheHits { get; init; }

    /// <summary>Block reads that went to a file.</summary>
    public long BlockCacheMisses { get; init; }

    /// <summary>The current size of the block cache, in bytes, for all engines that share it.</summary>
    public long BlockCacheBytes { get; init; }

    /// <summary>The number of memtable flushes.</summary>
    public long Flushes { get; init; }

    /// <summary>The number of compactions.</summary>
    public long Compactions { get; init; }

    /// <summary>The number of compactions in progress.</summary>
    public int CompactionsRunning { get; init; }

    /// <summary>The compaction backlog: the estimated SSTable bytes that compactions must read before none is due.</summary>
    public long CompactionDebtBytes { get; init; }

    /// <summary>The number of trivial moves: compactions that moved SSTables to another level without rewriting them.</summary>
    public long TableMoves { get; init; }

    /// <summary>SSTable bytes read by compactions.</summary>
    public long CompactionBytesRead { get; init; }

    /// <summary>Bytes of external SSTables ingested.</summary>
    public long IngestedBytes { get; init; }

    /// <summary>SSTable bytes written by compactions.</summary>
    public long CompactionBytesWritten { get; init; }

    /// <summary>The total time for which writes were delayed or stopped (write stalls).</summary>
    public TimeSpan WriteStallTime { get; init; }

    /// <summary>Statistics for each level of the LSM tree, from level 0 down. Empty for engines without levels.</summary>
    public IReadOnlyList<StorageLevelStatistics> Levels { get; init; } = [];

    /// <summary>Bytes written to files per byte written by callers; 0 before the first write.</summary>
    public double WriteAmplification => UserBytesWritten == 0 ? 0 : (double)DiskBytesWritten / UserBytesWritten;

    /// <summary>
    /// Blocks accessed (in the cache or in files) per point read, or 0 before the first read. Blocks accessed by scans and version reads
    /// count too.
    /// </summary>
    public double ReadAmplification => Reads == 0 ? 0 : (double)(BlockCacheHits + BlockCacheMisses) / Reads;

    /// <summary>The size of the files divided by their estimated size after a full compaction, or 0 if that estimate is 0.</summary>
    public double SpaceAmplification => LiveBytesEstimate == 0 ? 0 : (double)(DiskBytes + ColdBytes) / LiveBytesEstimate;

    /// <summary>Share of block reads that the cache served, 0 to 1.</summary>
    public double BlockCacheHitRatio =>
        BlockCacheHits + BlockCacheMisses == 0 ? 0 : (double)BlockCacheHits / (BlockCacheHits + BlockCacheMisses);
}

/// <summary>Statistics of one level of an LSM tree.</summary>
/// <param name="Level">The level number. Level 0 holds the newest data.</param>
/// <param name="Files">The number of SSTables.</param>
/// <param name="Bytes">The total size of the SSTables, in bytes.</param>
public sealed record StorageLevelStatistics(int Level, int Files, long Bytes)
{
    /// <summary>The number of values and tombstones in the level.</summary>
    public long Entries { get; init; }

    /// <summary>The number of tombstones (point deletes) in the level.</summary>
    public long Deletes { get; init; }

    /// <summary>The number of range tombstones in the level, counted as non-overlapping fragments.</summary>
    public long RangeDeletes { get; init; }

    /// <summary>SSTable bytes read by compactions into this level.</summary>
    public long BytesRead { get; init; }

    /// <summary>Bytes written into this level by flushes and compactions.</summary>
    public long BytesWritten { get; init; }
}
