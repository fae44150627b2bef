using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>
/// A sorted run: SSTables with disjoint key ranges, so that a lookup checks at most one of them. Runs are totally ordered by age.
/// </summary>
/// <remarks>
/// Each level except level 0 is one run. In level 0, SSTables that are adjacent in age and share no key group form one run.
/// </remarks>
internal sealed record SortedRun(int Level, TableFile[] Tables)
{
    public long Bytes { get; } = TableRange.Bytes(Tables);

    /// <summary>Returns a version's runs from newest to oldest.</summary>
    public static List<SortedRun> Of(LsmVersion version)
    {
        List<SortedRun> runs = OfLevelZero(version);
        for (int level = 1; level < version.Levels.Length; level++)
        {
            if (version.Levels[level].Length > 0)
                runs.Add(new(level, version.Levels[level]));
        }

        return runs;
    }

    public static int CountLevelZero(LsmVersion version) => OfLevelZero(version).Count;

    /// <summary>Counts the SSTables of level 0, but those of one flush (<see cref="FlushSplitter"/>) only once.</summary>
    public static int CountFlushes(LsmVersion version)
    {
        int count = 0;
        for (int first = 0; first < version.Levels[0].Length; first = BehindSameAge(version.Levels[0], first))
            count++;
        return count;
    }

    /// <summary>
    /// Estimates the size after a full compaction: starting with the oldest run, sums the SSTables that overlap none already counted.
    /// </summary>
    /// <remarks>
    /// The other SSTables are assumed to hold newer values of the same keys. This follows RocksDB's estimate of live data.
    /// </remarks>
    public static long EstimateLiveBytes(LsmVersion version)
    {
        long bytes = 0;
        List<TableFile> counted = [];    // in key order
        List<SortedRun> runs = Of(version);
        for (int index = runs.Count - 1; index >= 0; index--)
        {
            TableFile[] alone = Array.FindAll(runs[index].Tables, table => !OverlapsAny(counted, [table]));
            counted.AddRange(alone);
            counted.Sort(ByStart.Instance);
            bytes += TableRange.Bytes(alone);
        }

        return bytes;
    }

    public static List<SortedRun> OfLevelZero(LsmVersion version)
    {
        TableFile[] tables = version.Levels[0];
        List<SortedRun> runs = [];
        List<TableFile> open = [];    // in key order
        for (int first = 0, behind; first < tables.Length; first = behind)
        {
            // SSTables of the same age stay in one run, so that a compaction of two always includes everything between them in age.
            behind = BehindSameAge(tables, first);
            ReadOnlySpan<TableFile> together = tables.AsSpan(first, behind - first);
            if (OverlapsAny(open, together))
            {
                runs.Add(new(0, open.ToArray()));
                open.Clear();
            }

            foreach (TableFile table in together)
                open.Insert(Place(open, table), table);
        }

        if (open.Count > 0)
            runs.Add(new(0, open.ToArray()));
        return runs;
    }

    // The outputs of one flush or compaction may have interleaved sequence numbers.
    private static int BehindSameAge(TableFile[] levelZero, int first)
    {
        int behind = first + 1;
        ulong oldest = levelZero[first].Summary.SmallestSequence;
        for (; behind < levelZero.Length && levelZero[behind].Summary.LargestSequence >= oldest; behind++)
            oldest = Math.Min(oldest, levelZero[behind].Summary.SmallestSequence);
        return behind;
    }

    private static bool OverlapsAny(List<TableFile> run, ReadOnlySpan<TableFile> tables)
    {
        foreach (TableFile table in tables)
        {
            int at = Place(run, table);
            if ((at < run.Count && table.OverlapsGroups(run[at].GroupStart, run[at].GroupEnd)) ||
                (at > 0 && table.OverlapsGroups(run[at - 1].GroupStart, run[at - 1].GroupEnd)))
            {
                return true;
            }
        }

        return false;
    }

    private static int Place(List<TableFile> run, TableFile table)
    {
        int at = run.BinarySearch(table, ByStart.Instance);
        return at < 0 ? ~at : at;
    }

    private sealed class ByStart : IComparer<TableFile>
    {
        public static ByStart Instance { get; } = new();

        public int Compare(TableFile? x, TableFile? y) => x!.Smallest.AsSpan().SequenceCompareTo(y!.Smallest);
    }
}
