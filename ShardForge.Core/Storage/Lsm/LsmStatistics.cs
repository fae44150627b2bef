using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm;

/// <summary>Collects the public statistics of an LSM engine from its counters and current version.</summary>
internal static class LsmStatistics
{
    public static StorageStatistics Read(LsmEnvironment environment, LsmContents contents, CompactionScheduler compactions)
    {
        using ReadState state = contents.AcquireState();
        LsmVersion version = state.Version;
        LsmCounters counters = environment.Counters;
        CompactionCounters merges = environment.CompactionCounters;
        long entries = state.MemtableEntries, deletes = 0, rangeDeletes = 0;
        StorageLevelStatistics[] levels = new StorageLevelStatistics[version.Levels.Length];
        for (int level = 0; level < levels.Length; level++)
        {
            levels[level] = OfLevel(version, level, merges);
            entries += levels[level].Entries;
            deletes += levels[level].Deletes;
            rangeDeletes += levels[level].RangeDeletes;
        }

        long coldBytes = 0, stubBytes = 0;
        foreach (TableFile table in environment.Shared.Cold is null ? [] : version.Levels.SelectMany(static level => level))
        {
            if (table.Stub is { } stub)
                (coldBytes, stubBytes) = (coldBytes + table.Bytes, stubBytes + stub.FileBytes);
        }

        return new StorageStatistics
        {
            Engine = LsmEngine.EngineName,
            Reads = counters.Reads,
            Writes = counters.Writes,
            UserBytesWritten = counters.UserBytesWritten,
            DiskBytesWritten = counters.DiskBytesWritten,
            DiskBytes = version.Bytes - coldBytes + stubBytes + contents.Versions.ManifestEndOffset + (contents.Log?.DiskBytes ?? 0),
            ColdBytes = coldBytes,
            LiveBytesEstimate = SortedRun.EstimateLiveBytes(version),
            MemtableBytes = state.MemtableBytes,
            KeyCountEstimate = Math.Max(0, entries - (2 * deletes)),
            RangeDeletes = rangeDeletes,
            OpenSnapshots = environment.Snapshots.Count,
            BlockCacheHits = counters.BlockCacheHits,
            BlockCacheMisses = counters.BlockCacheMisses,
            BlockCacheBytes = environment.Shared.Cache.UsedBytes,
            Flushes = counters.Flushes,
            Compactions = counters.Compactions,
            CompactionsRunning = compactions.RunningCount,
            CompactionDebtBytes = CompactionPicker.EstimateDebt(version, environment.Options),
            TableMoves = merges.Moves,
            CompactionBytesRead = levels.Sum(static level => level.BytesRead),
            CompactionBytesWritten = counters.CompactionBytesWritten,
            IngestedBytes = merges.IngestedBytes,
            WriteStallTime = counters.StallTime,
            Levels = levels,
        };
    }

    private static StorageLevelStatistics OfLevel(LsmVersion version, int level, CompactionCounters merges)
    {
        long entries = 0, deletes = 0, rangeDeletes = 0;
        foreach (TableFile table in version.Levels[level])
        {
            entries += table.Summary.Entries;
            deletes += table.Summary.Deletes;
            rangeDeletes += table.Summary.Tombstones;
        }

        return new(level, version.Levels[level].Length, version.LevelBytes(level))
        {
            Entries = entries,
            Deletes = deletes,
            RangeDeletes = rangeDeletes,
            BytesRead = merges.BytesRead(level),
            BytesWritten = merges.BytesWritten(level),
        };
    }
}
