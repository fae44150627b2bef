using ShardForge.Storage;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>Measures a database and its key ranges. The caller has entered the database.</summary>
internal static unsafe class RocksDbSizes
{
    private const int LevelCount = 7, SampleEntries = 10_000;

    public static StorageStatistics Measure(RocksDbHandle database, StorageEngineContext context)
    {
        StorageLevelStatistics[] levels = MeasureLevels(database);
        long bytes = levels.Sum(static level => level.Bytes), entries = levels.Sum(static level => level.Entries);
        long live = Math.Max(0, entries - (2 * levels.Sum(static level => level.Deletes)));
        return new StorageStatistics
        {
            Engine = AddOnEngines.RocksDbName,
            DiskBytes = bytes + (context.WriteAheadLog ? MeasureLogs(database.Path) : 0),

            // RocksDB's estimate assumes that upper levels overwrite lower ones. Versions are never overwritten, only deleted.
            LiveBytesEstimate = context.VersionSuffixBytes == 0 ? database.Read("rocksdb.estimate-live-data-size"u8)
                : (long)((double)bytes * live / Math.Max(1, entries)),
            MemtableBytes = database.Read("rocksdb.cur-size-all-mem-tables"u8),
            KeyCountEstimate = database.Read("rocksdb.estimate-num-keys"u8),
            OpenSnapshots = (int)database.Read("rocksdb.num-snapshots"u8),
            CompactionsRunning = (int)database.Read("rocksdb.num-running-compactions"u8),
            CompactionDebtBytes = database.Read("rocksdb.estimate-pending-compaction-bytes"u8),
            Levels = levels,
        };
    }

    /// <summary>Counts the first entries of a range, and scales them by RocksDB's estimates of their share of the range.</summary>
    public static RangeEstimate Estimate(RocksDbHandle database, KeyRange range)
    {
        using RocksDbIterator entries = new(database, range, new StorageScanOptions { BypassesCache = true });
        long count = 0, bytes = 0;
        for (; entries.MoveNext(); count++)
        {
            if (count == SampleEntries)
            {
                double whole = Approximate(database, range.Start.Span, range.End.Span);
                double scale = Math.Max(1, whole / Math.Max(SampleEntries, Approximate(database, range.Start.Span, entries.Key)));
                return new RangeEstimate((long)(bytes * scale), (long)(count * scale), count);
            }

            bytes += entries.Key.Length + entries.Value.Length;
        }

        return new RangeEstimate(bytes, count, count);
    }

    private static long Approximate(RocksDbHandle database, ReadOnlySpan<byte> start, ReadOnlySpan<byte> end)
    {
        nint options = rocksdb_size_approximation_options_create(), error = 0;
        rocksdb_size_approximation_options_set_include_memtables(options, 1);
        nuint startBytes = (nuint)start.Length, endBytes = (nuint)end.Length;
        ulong size = 0;
        fixed (byte* pinnedStart = start, pinnedEnd = end)
        {
            byte* from = pinnedStart, to = pinnedEnd;
            rocksdb_approximate_sizes_with_options(database.Db, options, 1, &from, &startBytes, &to, &endBytes, &size, ref error);
        }

        rocksdb_size_approximation_options_destroy(options);
        RocksDbErrors.Check(error, database.Path);
        return (long)size;
    }

    private static StorageLevelStatistics[] MeasureLevels(RocksDbHandle database)
    {
        StorageLevelStatistics[] levels =
            [.. Enumerable.Range(0, LevelCount).Select(static level => new StorageLevelStatistics(level, 0, 0))];
        nint files = rocksdb_livefiles(database.Db);
        for (int index = 0, count = rocksdb_livefiles_count(files); index < count; index++)
        {
            ref StorageLevelStatistics level = ref levels[rocksdb_livefiles_level(files, index)];
            level = level with
            {
                Files = level.Files + 1,
                Bytes = level.Bytes + (long)rocksdb_livefiles_size(files, index),
                Entries = level.Entries + (long)rocksdb_livefiles_entries(files, index),
                Deletes = level.Deletes + (long)rocksdb_livefiles_deletions(files, index),
            };
        }

        rocksdb_livefiles_destroy(files);
        return levels;
    }

    private static long MeasureLogs(string path) =>
        new DirectoryInfo(path).EnumerateFiles("*.log").Sum(static file => file.Exists ? file.Length : 0);
}
