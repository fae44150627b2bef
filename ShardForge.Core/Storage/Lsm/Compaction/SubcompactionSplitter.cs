using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Splits a compaction into subcompactions over disjoint key ranges, which run in parallel.</summary>
internal static class SubcompactionSplitter
{
    /// <summary>
    /// Returns ascending split keys, each between two key groups, that give the subcompactions similar input sizes. An empty list means no
    /// split.
    /// </summary>
    /// <param name="pick">The compaction.</param>
    /// <param name="partsMax">The number of workers available for it.</param>
    /// <param name="partBytesMin">The smallest input size that justifies a subcompaction.</param>
    public static List<byte[]> Choose(CompactionPick pick, int partsMax, long partBytesMin)
    {
        List<byte[]> cuts = [];
        long total = pick.Bytes;
        int parts = (int)Math.Min(partsMax, total / Math.Max(1, partBytesMin));
        if (parts < 2 || pick.IsMove)
            return cuts;

        // Count each SSTable's whole size at its first key. This is coarse but needs no I/O, and the parts need not be equal.
        TableFile[] tables = pick.Tables.ToArray();
        Array.Sort(tables, static (left, right) => left.GroupStart.AsSpan().SequenceCompareTo(right.GroupStart));
        long before = 0;
        foreach (TableFile table in tables)
        {
            if (before >= (cuts.Count + 1) * total / parts
                && table.GroupStart.AsSpan().SequenceCompareTo(cuts.Count == 0 ? tables[0].GroupStart : cuts[^1]) > 0)
                cuts.Add(table.GroupStart);
            before += table.Bytes;
        }

        return cuts;
    }
}
