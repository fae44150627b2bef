using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Finds the inputs of a compaction that can join its output as they are, because it has nothing to merge into them.</summary>
/// <remarks>
/// <code>
/// level 0    a ················································ z        has the keys a, b and z
/// level 1    a ···· c     f ···· k     l ···· p     x ···· z
/// output     | merged |   |untouched|  |untouched|  | merged |
/// </code>
/// The picker goes by the bounds of SSTables, and this goes by their keys. The result is what a merge would give that drops nothing from
/// these SSTables, so it is correct wherever the pick is. The other inputs are merged one gap at a time, so that no output spans one.
/// </remarks>
internal static class UntouchedTables
{
    private const int SmallestShare = 64;

    // The larger an engine, the larger an SSTable must be to join its data as it is, or there would be too many files. One that has an
    // eighth of the usual size is large enough for any engine.
    private const int EngineShare = 512, LargeEnoughShare = 8;

    /// <summary>The size below which an SSTable is always merged with its neighbours.</summary>
    public static long SmallestKept(LsmOptions options) => options.TableBytes / SmallestShare;

    /// <summary>Returns the SSTables in key order. Reads at most a block of each input that overlaps one of them by its bounds.</summary>
    public static TableFile[] Find(CompactionPick pick, LsmVersion version, LsmOptions options)
    {
        // A compaction within one level has the purpose of rewriting it.
        if (pick.IsMove || pick.Inputs[0].Level == pick.OutputLevel)
            return [];

        // The upper levels hold little, so small SSTables pass them as they are, and are merged only once, into the base level.
        bool isUpper = options.CompactionStyle == LsmCompactionStyle.Leveled
            && pick.OutputLevel < new LevelSizes(version, options).DeepestOutput;
        long stayingMin = SmallestKept(options);
        long movingMin = isUpper ? stayingMin : Math.Clamp(version.Bytes / EngineShare, stayingMin, options.TableBytes / LargeEnoughShare);
        TableFile[] all = [.. pick.Tables];
        List<TableFile> untouched = [];
        using TableCursor cursor = new(fillCache: false);
        foreach (CompactionInput input in pick.Inputs)
        {
            // Tombstones are merged, so that they are dropped at the bottom.
            untouched.AddRange(input.Tables.Where(table => table.Bytes >= (input.Level == pick.OutputLevel ? stayingMin : movingMin)
                && table.Summary is { Deletes: 0, Tombstones: 0 }
                && !Array.Exists(all, other => other != table && Touches(other, table.GroupStart, table.GroupEnd, cursor))));
        }

        untouched.Sort(static (left, right) => left.Smallest.AsSpan().SequenceCompareTo(right.Smallest));
        return [.. untouched];
    }

    /// <summary>Whether an SSTable has an entry or a range tombstone in a key range.</summary>
    private static bool Touches(TableFile table, byte[] start, byte[] end, TableCursor cursor)
    {
        if (!table.OverlapsGroups(start, end))
            return false;
        if (table.Smallest.AsSpan().SequenceCompareTo(start) >= 0)
            return true;
        if (table.HasTombstones && table.Reader.Tombstones.Any(
            each => each.Start.AsSpan().SequenceCompareTo(end) < 0 && start.AsSpan().SequenceCompareTo(each.End) < 0))
        {
            return true;
        }

        cursor.Open(table.Reader);
        cursor.Seek(start, EntryTrailer.Newest);
        return cursor.IsValid && cursor.Key.SequenceCompareTo(end) < 0;
    }
}
