using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Keeps the SSTables of short-lived keys, such as staged writes, out of the compactions of level 0.</summary>
/// <remarks>
/// <code>
/// flush 3    | a |  | range delete |  | versions |      The two outer columns are merged into a deeper level, and the middle one stays.
/// flush 2    | a |  | staged       |  | versions |      The first flush without short-lived keys spans it, so the next compaction takes
/// flush 1    | a |  | staged       |                    it. That one drops what a range delete covers without reading it.
/// </code>
/// Each such SSTable is one more run for whoever reads those keys, and counts towards the stall of writes. So all of level 0 is merged
/// when it is halfway from its trigger to the slowdown.
/// </remarks>
internal static class ShortLivedTables
{
    // Less than this share of level 0 is cheap to merge, and would only keep the count of flushes high.
    private const int KeptShare = 4;

    /// <summary>Counts the flushes in level 0.</summary>
    /// <remarks>
    /// The ages of the SSTables do not tell that here, because a is newer than the rest of its flush. But a replica has its applied index
    /// in every flush, so each flush is one sorted run.
    /// </remarks>
    public static int CountFlushes(LsmVersion version, LsmOptions options) =>
        options.ShortLived is null ? SortedRun.CountFlushes(version) : SortedRun.CountLevelZero(version);

    /// <summary>How full level 0 is. It is due at 1. A flush of mostly short-lived keys counts only towards the higher limit.</summary>
    public static double ScoreOfLevelZero(LsmVersion version, LsmOptions options)
    {
        if (options.ShortLived is null)
            return (double)SortedRun.CountFlushes(version) / options.LevelZeroTables;
        List<SortedRun> flushes = SortedRun.OfLevelZero(version);
        int lasting = flushes.Count(flush => 2 * BytesIn(flush.Tables, options) <= flush.Bytes);
        return Math.Max((double)lasting / options.LevelZeroTables, (double)flushes.Count / FlushesMax(options));
    }

    /// <summary>Returns the SSTables that a merge of level 0 takes, newest first. There is at least one, unless level 0 is empty.</summary>
    public static TableFile[] ChooseInputs(LsmVersion version, LsmOptions options)
    {
        TableFile[] tables = version.Levels[0];
        if (options.ShortLived is not { } keys || CountFlushes(version, options) >= FlushesMax(options)
            || KeptShare * BytesIn(tables, options) < version.LevelBytes(0))
        {
            return tables;
        }

        // An SSTable must not stay above newer data of its range.
        List<TableFile> taken = [];
        foreach (TableFile table in tables)
        {
            if (!IsWithin(table, keys) || taken.Exists(newer => newer.OverlapsGroups(table.GroupStart, table.GroupEnd)))
                taken.Add(table);
        }

        return taken.Count > 0 ? [.. taken] : tables;
    }

    /// <summary>Returns the size of those SSTables that have only short-lived keys.</summary>
    public static long BytesIn(TableFile[] tables, LsmOptions options) =>
        options.ShortLived is { } keys ? tables.Where(table => IsWithin(table, keys)).Sum(static table => table.Bytes) : 0;

    private static bool IsWithin(TableFile table, KeyRange keys) =>
        keys.Contains(table.Smallest) && table.End.AsSpan().SequenceCompareTo(keys.End.Span) <= 0;

    private static int FlushesMax(LsmOptions options) => (options.LevelZeroTables + options.LevelZeroSlowdownTables) / 2;
}
