using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Leveled compaction: each level except level 0 is one sorted run, larger than the level above by a fixed multiplier.</summary>
/// <remarks>
/// The level that most exceeds its target goes first (level 0 is measured in SSTables, the others in bytes). All of level 0 is compacted
/// together, so that no older data stays above newer data. From a deeper level, the SSTable with the least overlap in the next level,
/// relative to its size, is chosen. Overlap is measured in key groups (<see cref="KeyGroup"/>). A candidate that conflicts with a running
/// compaction is skipped for the next best.
/// <para>Under a low write load, level 0 is compacted early: as soon as its overlapping SSTables are an eighth of the level 1 data that
/// they merge with. This removes overwritten values soon, at a write amplification of at most nine. Under a high load only required
/// compactions run.</para>
/// </remarks>
internal static class LeveledPicker
{
    private const int CalmShare = 8;

    public static CompactionPick? Pick(LsmVersion version, LsmOptions options, IReadOnlyList<CompactionPick> running, bool isCalm)
    {
        Span<bool> tried = stackalloc bool[LsmOptions.LevelCount];
        while (true)
        {
            int level = MostOverfull(version, options, tried);
            if (level < 0)
                return isCalm && !tried[0] && IsWorthCalm(version) ? PickLevelZero(version, options, running) : null;
            tried[level] = true;
            if ((level == 0 ? PickLevelZero(version, options, running) : PickDeeper(version, level, running)) is { } pick)
                return pick;
        }
    }

    /// <summary>A level's size divided by its target. A score of 1 or more calls for a compaction.</summary>
    public static double Score(LsmVersion version, LsmOptions options, int level) => level == 0
        ? (double)version.Levels[0].Length / options.LevelZeroTables
        : version.LevelBytes(level) / SizeOf(options, level);

    /// <summary>
    /// Estimates the bytes to compact until every level is within its target: each level's excess, plus the proportional share of the next
    /// level.
    /// </summary>
    public static long EstimateDebt(LsmVersion version, LsmOptions options)
    {
        double debt = 0, carried = 0;
        for (int level = 0; level < version.Levels.Length - 1; level++)
        {
            double bytes = version.LevelBytes(level) + carried;
            carried = level == 0
                ? version.Levels[0].Length >= options.LevelZeroTables ? bytes : 0
                : Math.Max(0, bytes - SizeOf(options, level));
            if (carried > 0)
                debt += carried + (version.LevelBytes(level + 1) * (carried / bytes));
        }

        return (long)debt;
    }

    /// <summary>The target size, in bytes, of level 1 or deeper.</summary>
    private static double SizeOf(LsmOptions options, int level) => options.LevelBaseBytes * Math.Pow(options.LevelMultiplier, level - 1);

    /// <summary>Builds the compaction of the given SSTables with the overlapping SSTables of the next level.</summary>
    public static CompactionPick Down(LsmVersion version, int level, TableFile[] inputs, bool mayMove)
    {
        (byte[] start, byte[] end) = TableRange.Of(inputs);
        TableFile[] below = TableRange.Overlapping(version.Levels[level + 1], start, end).ToArray();
        return new(
            [new(level, inputs), new(level + 1, below)], level + 1, version.Levels[(level + 2)..], IsMove: mayMove && below.Length == 0);
    }

    private static int MostOverfull(LsmVersion version, LsmOptions options, ReadOnlySpan<bool> tried)
    {
        int best = -1;
        double bestScore = 0;
        for (int level = 0; level < version.Levels.Length - 1; level++)
        {
            if (tried[level])
                continue;

            // On a tie the upper level wins, because it is closer to stalling writers.
            double score = Score(version, options, level);
            if (score >= 1 && score > bestScore)
            {
                best = level;
                bestScore = score;
            }
        }

        return best;
    }

    private static CompactionPick? PickLevelZero(LsmVersion version, LsmOptions options, IReadOnlyList<CompactionPick> running)
    {
        TableFile[] tables = version.Levels[0];
        TableFile[] movable = Array.FindAll(tables, table =>
            table.Bytes >= options.TableBytes / 2 &&
            !Array.Exists(tables, other => other != table && table.OverlapsGroups(other.GroupStart, other.GroupEnd)) &&
            TableRange.Overlapping(version.Levels[1], table.GroupStart, table.GroupEnd).IsEmpty);
        if (movable.Length > 0)
        {
            // Check each SSTable separately: the gap between two of them may hold level 1 data, or the output of a running compaction.
            movable = Array.FindAll(movable, table => CompactionPicker.CanRun(Down(version, 0, [table], mayMove: true), running));
            if (movable.Length > 0)
                return new([new(0, movable)], 1, version.Levels[2..], IsMove: true);
        }

        CompactionPick pick = Down(version, 0, tables, mayMove: false);
        return CompactionPicker.CanRun(pick, running) ? pick : null;
    }

    /// <summary>Whether enough of level 0 overlaps other SSTables to make an early compaction worthwhile.</summary>
    private static bool IsWorthCalm(LsmVersion version)
    {
        TableFile[] tables = version.Levels[0];
        long overlapping = 0;
        foreach (TableFile table in tables)
        {
            if (Array.Exists(tables, other => other != table && table.OverlapsGroups(other.GroupStart, other.GroupEnd)) ||
                !TableRange.Overlapping(version.Levels[1], table.GroupStart, table.GroupEnd).IsEmpty)
                overlapping += table.Bytes;
        }

        if (overlapping == 0)
            return false;
        (byte[] start, byte[] end) = TableRange.Of(tables);
        return overlapping * CalmShare >= TableRange.Bytes(TableRange.Overlapping(version.Levels[1], start, end));
    }

    private static CompactionPick? PickDeeper(LsmVersion version, int level, IReadOnlyList<CompactionPick> running)
    {
        TableFile[] tables = version.Levels[level];
        (double Ratio, TableFile Table)[] candidates = new (double, TableFile)[tables.Length];
        for (int index = 0; index < tables.Length; index++)
        {
            TableFile table = tables[index];
            long below = TableRange.Bytes(TableRange.Overlapping(version.Levels[level + 1], table.GroupStart, table.GroupEnd));
            candidates[index] = ((double)below / table.Bytes, table);
        }

        Array.Sort(candidates, static (left, right) => left.Ratio.CompareTo(right.Ratio));
        foreach ((_, TableFile table) in candidates)
        {
            CompactionPick pick = Down(version, level, [table], mayMove: true);
            if (CompactionPicker.CanRun(pick, running))
                return pick;
        }

        return null;
    }
}
