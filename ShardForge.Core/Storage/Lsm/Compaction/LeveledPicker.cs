using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Leveled compaction: each level except level 0 is one sorted run, of a size that <see cref="LevelSizes"/> gives.</summary>
/// <remarks>
/// The level that most exceeds its target goes first (level 0 is measured in flushes, the others in bytes). All of level 0 is compacted
/// together (but see <see cref="ShortLivedTables"/>), with the upper levels that it passes, so that no older data stays above newer data.
/// From a deeper level, the SSTable with the least overlap in the next level, relative to its size, is chosen. Overlap is measured in
/// key groups (<see cref="KeyGroup"/>). A candidate that conflicts with a running compaction is skipped for the next best.
/// <para>Under a low write load, level 0 and the upper levels are compacted early: as soon as their overlapping SSTables are an eighth of
/// the data that they merge with. This removes overwritten values soon, and leaves fewer runs to read. Under a high load only required
/// compactions run.</para>
/// </remarks>
internal static class LeveledPicker
{
    private const int CalmShare = 8;

    public static CompactionPick? Pick(LsmVersion version, LsmOptions options, IReadOnlyList<CompactionPick> running, bool isCalm)
    {
        LevelSizes sizes = new(version, options);
        if (PickDescent(version, sizes, running) is { } descent)
            return descent;
        Span<bool> tried = stackalloc bool[LsmOptions.LevelCount];
        while (true)
        {
            int level = MostOverfull(version, options, sizes, tried);
            if (level < 0)
                return isCalm && !tried[0] ? PickCalm(version, sizes, running) : null;
            tried[level] = true;
            if ((level == 0 ? PickLevelZero(version, options, sizes, running) : PickDeeper(version, sizes, level, running)) is { } pick)
                return pick;
        }
    }

    /// <summary>
    /// Estimates the bytes to compact until every level is within its target: each level's excess, plus the proportional share of the next
    /// level.
    /// </summary>
    public static long EstimateDebt(LsmVersion version, LsmOptions options)
    {
        LevelSizes sizes = new(version, options);
        int output = Score(version, options, sizes, 0) >= 1 ? sizes.OutputOfLevelZero() : 0;
        double debt = 0, carried = 0;
        for (int level = 0; level < output; level++)
            carried += version.LevelBytes(level);
        if (output > 0)
            debt = carried + version.LevelBytes(output);
        for (int level = Math.Max(1, output); level < LevelSizes.Last; level++)
        {
            double bytes = version.LevelBytes(level) + carried;
            carried = Math.Max(0, bytes - sizes.TargetOf(level));
            if (carried > 0)
                debt += carried + (version.LevelBytes(level + 1) * (carried / bytes));
        }

        return (long)debt;
    }

    /// <summary>The most bytes that an early compaction would read, or 0 if there is nothing above the base level.</summary>
    public static long EstimateCalmBytes(LsmVersion version, LsmOptions options)
    {
        int deepest = new LevelSizes(version, options).DeepestOutput;
        long bytes = 0;
        for (int level = 0; level < deepest; level++)
            bytes += version.LevelBytes(level);
        return bytes == 0 ? 0 : bytes + version.LevelBytes(deepest);
    }

    /// <summary>Builds the compaction of the given SSTables with those that they overlap in each level down to the output level.</summary>
    public static CompactionPick Down(LsmVersion version, int level, TableFile[] inputs, int output, bool mayMove) =>
        Down(version, [new(level, inputs)], output, mayMove);

    /// <summary>Builds the merge of everything above a level, which must not be nothing, into that level.</summary>
    /// <remarks>If <paramref name="levelZero"/> is given, it takes only those SSTables of level 0.</remarks>
    public static CompactionPick AllInto(LsmVersion version, int output, TableFile[]? levelZero = null)
    {
        List<CompactionInput> inputs = [];
        for (int level = 0; level < output; level++)
        {
            if (version.Levels[level].Length > 0)
                inputs.Add(new(level, level == 0 && levelZero is not null ? levelZero : version.Levels[level]));
        }

        return Down(version, inputs, output, mayMove: false);
    }

    // The range grows from level to level, because each input passes the levels below it and must not get below older data.
    private static CompactionPick Down(LsmVersion version, List<CompactionInput> inputs, int output, bool mayMove)
    {
        for (int level = inputs[^1].Level + 1; level <= output; level++)
        {
            (byte[] start, byte[] end) = TableRange.Of(inputs.SelectMany(static input => input.Tables));
            TableFile[] below = TableRange.Overlapping(version.Levels[level], start, end).ToArray();
            mayMove &= below.Length == 0;
            if (below.Length > 0)
                inputs.Add(new(level, below));
        }

        return new([.. inputs], output, version.Levels[(output + 1)..], mayMove);
    }

    /// <summary>A level's size divided by its target. A score of 1 or more calls for a compaction.</summary>
    private static double Score(LsmVersion version, LsmOptions options, LevelSizes sizes, int level) => level == 0
        ? ShortLivedTables.ScoreOfLevelZero(version, options)
        : version.LevelBytes(level) / sizes.TargetOf(level);

    private static int MostOverfull(LsmVersion version, LsmOptions options, LevelSizes sizes, ReadOnlySpan<bool> tried)
    {
        int best = -1;
        double bestScore = 0;
        for (int level = 0; level < version.Levels.Length - 1; level++)
        {
            if (tried[level])
                continue;

            // On a tie the upper level wins, because it is closer to stalling writers.
            double score = Score(version, options, sizes, level);
            if (score >= 1 && score > bestScore)
            {
                best = level;
                bestScore = score;
            }
        }

        return best;
    }

    /// <summary>Moves a whole level that is too large for its place down through the empty levels below it. Nothing is rewritten.</summary>
    private static CompactionPick? PickDescent(LsmVersion version, LevelSizes sizes, IReadOnlyList<CompactionPick> running)
    {
        for (int level = LevelSizes.Last - 1, empty = 0; level > 0; level--)
        {
            empty = version.Levels[level + 1].Length == 0 ? empty + 1 : 0;
            if (empty > 0 && version.LevelBytes(level) >= sizes.TargetOf(level)
                && Down(version, level, version.Levels[level], level + empty, mayMove: true) is var pick
                && CompactionPicker.CanRun(pick, running))
                return pick;
        }

        return null;
    }

    private static CompactionPick? PickLevelZero(
        LsmVersion version, LsmOptions options, LevelSizes sizes, IReadOnlyList<CompactionPick> running)
    {
        // Check each SSTable separately: the gap between two of them may hold deeper data, or the output of a running compaction.
        TableFile[] tables = version.Levels[0];
        int deepest = sizes.DeepestOutput;
        TableFile[] movable = Array.FindAll(tables, table =>
            table.Bytes >= options.TableBytes / 2 &&
            !Array.Exists(tables, other => other != table && table.OverlapsGroups(other.GroupStart, other.GroupEnd)) &&
            Down(version, 0, [table], deepest, mayMove: true) is { IsMove: true } move && CompactionPicker.CanRun(move, running));
        if (movable.Length > 0)
            return new([new(0, movable)], deepest, version.Levels[(deepest + 1)..], IsMove: true);

        CompactionPick pick = AllInto(version, sizes.OutputOfLevelZero(), ShortLivedTables.ChooseInputs(version, options));
        return CompactionPicker.CanRun(pick, running) ? pick : null;
    }

    /// <summary>Picks an early compaction into the base level or, if that is too large, into the last upper level that has data.</summary>
    private static CompactionPick? PickCalm(LsmVersion version, LevelSizes sizes, IReadOnlyList<CompactionPick> running)
    {
        int deepest = sizes.DeepestOutput;
        int upper = Array.FindLastIndex(version.Levels, deepest - 1, static level => level.Length > 0);
        if (upper < 0)
            return null;
        CompactionPick pick = AllInto(version, deepest);
        if (!IsWorthCalm(pick))
        {
            if (upper == 0 || Array.FindIndex(version.Levels, static level => level.Length > 0) == upper)
                return null;
            pick = AllInto(version, upper);
        }

        return IsWorthCalm(pick) && CompactionPicker.CanRun(pick, running) ? pick : null;
    }

    /// <summary>Whether enough of what a compaction brings down overlaps other SSTables to make it worthwhile before it is due.</summary>
    private static bool IsWorthCalm(CompactionPick pick)
    {
        TableFile[] all = [.. pick.Tables];
        long overlapping = 0, rewritten = 0;
        foreach (CompactionInput input in pick.Inputs)
        {
            foreach (TableFile table in input.Tables)
            {
                if (input.Level == pick.OutputLevel)
                    rewritten += table.Bytes;
                else if (Array.Exists(all, other => other != table && table.OverlapsGroups(other.GroupStart, other.GroupEnd)))
                    overlapping += table.Bytes;
            }
        }

        return overlapping > 0 && overlapping * CalmShare >= rewritten;
    }

    private static CompactionPick? PickDeeper(LsmVersion version, LevelSizes sizes, int level, IReadOnlyList<CompactionPick> running)
    {
        // An upper level bypasses the small ones below it, which would each rewrite its SSTables.
        int output = level + 1;
        while (output < sizes.Base && version.LevelBytes(output) < sizes.TargetOf(output))
            output++;
        TableFile[] tables = version.Levels[level];
        (double Ratio, TableFile Table)[] candidates = new (double, TableFile)[tables.Length];
        for (int index = 0; index < tables.Length; index++)
        {
            TableFile table = tables[index];
            long below = TableRange.Bytes(TableRange.Overlapping(version.Levels[output], table.GroupStart, table.GroupEnd));
            candidates[index] = ((double)below / table.Bytes, table);
        }

        Array.Sort(candidates, static (left, right) => left.Ratio.CompareTo(right.Ratio));
        foreach ((_, TableFile table) in candidates)
        {
            CompactionPick pick = Down(version, level, [table], output, mayMove: true);
            if (CompactionPicker.CanRun(pick, running))
                return pick;
        }

        return null;
    }
}
