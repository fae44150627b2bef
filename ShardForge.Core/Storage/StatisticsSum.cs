namespace ShardForge.Storage;

/// <summary>Aggregates the statistics of a node's engines.</summary>
internal static class StatisticsSum
{
    /// <summary>Sums the statistics. The result has the engines' name if they are all of one kind, otherwise an empty name.</summary>
    public static StorageStatistics Of(IReadOnlyCollection<StorageStatistics> engines) => new()
    {
        Engine = engines.Select(static engine => engine.Engine).Distinct(StringComparer.Ordinal).Count() == 1 ? engines.First().Engine : "",
        Reads = engines.Sum(static engine => engine.Reads),
        Writes = engines.Sum(static engine => engine.Writes),
        UserBytesWritten = engines.Sum(static engine => engine.UserBytesWritten),
        DiskBytesWritten = engines.Sum(static engine => engine.DiskBytesWritten),
        DiskBytes = engines.Sum(static engine => engine.DiskBytes),
        ColdBytes = engines.Sum(static engine => engine.ColdBytes),
        LiveBytesEstimate = engines.Sum(static engine => engine.LiveBytesEstimate),
        MemtableBytes = engines.Sum(static engine => engine.MemtableBytes),
        KeyCountEstimate = engines.Sum(static engine => engine.KeyCountEstimate),
        RangeDeletes = engines.Sum(static engine => engine.RangeDeletes),
        OpenSnapshots = engines.Sum(static engine => engine.OpenSnapshots),
        BlockCacheHits = engines.Sum(static engine => engine.BlockCacheHits),
        BlockCacheMisses = engines.Sum(static engine => engine.BlockCacheMisses),

        // Every engine reports the size of the same shared cache, so the sizes must not be summed.
        BlockCacheBytes = engines.Count == 0 ? 0 : engines.Max(static engine => engine.BlockCacheBytes),
        Flushes = engines.Sum(static engine => engine.Flushes),
        Compactions = engines.Sum(static engine => engine.Compactions),
        CompactionsRunning = engines.Sum(static engine => engine.CompactionsRunning),
        CompactionDebtBytes = engines.Sum(static engine => engine.CompactionDebtBytes),
        TableMoves = engines.Sum(static engine => engine.TableMoves),
        CompactionBytesRead = engines.Sum(static engine => engine.CompactionBytesRead),
        IngestedBytes = engines.Sum(static engine => engine.IngestedBytes),
        CompactionBytesWritten = engines.Sum(static engine => engine.CompactionBytesWritten),
        WriteStallTime = new TimeSpan(engines.Sum(static engine => engine.WriteStallTime.Ticks)),
        Levels = [.. engines.SelectMany(static engine => engine.Levels).GroupBy(static level => level.Level)
            .OrderBy(static level => level.Key).Select(OfLevel)],
    };

    private static StorageLevelStatistics OfLevel(IGrouping<int, StorageLevelStatistics> levels) =>
        new(levels.Key, levels.Sum(static level => level.Files), levels.Sum(static level => level.Bytes))
        {
            Entries = levels.Sum(static level => level.Entries),
            Deletes = levels.Sum(static level => level.Deletes),
            RangeDeletes = levels.Sum(static level => level.RangeDeletes),
            BytesRead = levels.Sum(static level => level.BytesRead),
            BytesWritten = levels.Sum(static level => level.BytesWritten),
        };
}
