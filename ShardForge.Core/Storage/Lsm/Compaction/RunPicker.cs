using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Tiered and universal compaction: merges sorted runs that are adjacent in age into one run, and rewrites nothing else.</summary>
/// <remarks>
/// <code>
/// runs, young to old   0: a | 0: b c | 3: d … | 6: e …           level: tables
/// merge b c, d         result one level above the next older run: 5
/// merge with e         result in the last level
/// merge a, b c         result in level 2, above the next older run in level 3. If that run were in level 0 or 1, the
///                      result would stay in level 0, as one run of several SSTables
/// </code>
/// <para>Tiered: a fixed number of runs of similar size merge into one run of the next size, which gives the least write amplification and
/// the most runs to read. If level 0 is large enough to slow writes, the newest runs are merged regardless of size.</para>
/// <para>Universal (after RocksDB) has three triggers, in this order: space amplification, a run that is no larger than all newer runs
/// together, and the number of runs. In both styles, runs that do not overlap are moved down without a merge.</para>
/// </remarks>
internal static class RunPicker
{
    public static CompactionPick? PickTiered(LsmVersion version, LsmOptions options, IReadOnlyList<CompactionPick> running)
    {
        List<SortedRun> runs = SortedRun.Of(version);
        if (PickMove(version, runs, options, running) is { } move)
            return move;
        int tier = 0, first = 0;
        for (int index = 0; index <= runs.Count; index++)
        {
            // A run that is smaller than a newer one (after many deletes) gets the newer run's tier, so that tiers never decrease with age.
            int own = index < runs.Count ? Math.Max(tier, Tier(runs[index], options)) : int.MaxValue;
            if (own == tier)
                continue;
            if (index - first >= options.LevelZeroTables && TryMerge(version, runs, first, index - 1, running) is { } pick)
                return pick;
            tier = own;
            first = index;
        }

        // No tier is full, but level 0 has enough runs to stall writers. No other rule would ever shrink it.
        int levelZero = runs.FindLastIndex(static run => run.Level == 0) + 1;
        return levelZero >= options.LevelZeroSlowdownTables ? TryMerge(version, runs, 0, options.LevelZeroTables - 1, running) : null;
    }

    public static CompactionPick? PickUniversal(LsmVersion version, LsmOptions options, IReadOnlyList<CompactionPick> running)
    {
        List<SortedRun> runs = SortedRun.Of(version);
        if (PickMove(version, runs, options, running) is { } move)
            return move;
        if (runs.Count < options.LevelZeroTables || runs.Count < 2)
            return null;
        long younger = 0;
        for (int index = 0; index < runs.Count - 1; index++)
            younger += runs[index].Bytes;
        if (younger * 100.0 >= (double)runs[^1].Bytes * options.UniversalSpaceAmplificationPercent
            && TryMerge(version, runs, 0, runs.Count - 1, running) is { } all)
            return all;
        for (int first = 0; first < runs.Count - 1; first++)
        {
            int last = first;
            for (double bytes = runs[first].Bytes;
                last + 1 < runs.Count && runs[last + 1].Bytes <= bytes * (1 + (options.UniversalSizeRatioPercent / 100.0));
                last++)
                bytes += runs[last + 1].Bytes;
            if (last > first && TryMerge(version, runs, first, last, running) is { } similar)
                return similar;
        }

        // Merge enough of the newest runs to get back within the limit on runs.
        return runs.Count > options.LevelZeroTables
            ? TryMerge(version, runs, 0, Math.Max(1, runs.Count - options.LevelZeroTables), running)
            : null;
    }

    private static int Tier(SortedRun run, LsmOptions options)
    {
        double ratio = run.Bytes / (options.MemtableBytes / 4.0);
        return ratio <= 1 ? 0 : (int)Math.Floor(Math.Log(ratio, Math.Max(2, options.LevelZeroTables)));
    }

    /// <summary>Merges the newest runs of level 0, down to the first that is cold, into one run that stays in level 0.</summary>
    public static CompactionPick? PickWithinLevelZero(LsmVersion version, LsmOptions options, IReadOnlyList<CompactionPick> running)
    {
        List<SortedRun> runs = SortedRun.Of(version);
        int count = runs.TakeWhile(static run => run.Level == 0 && run.Tables.All(static table => table.Stub is null)).Count();
        if (count < Math.Max(2, options.LevelZeroTables))
            return null;
        CompactionPick pick = new(
            [.. runs.Take(count).Select(static run => new CompactionInput(0, run.Tables))], OutputLevel: 0,
            [.. runs.Skip(count).Select(static run => run.Tables)], IsMove: false);
        return CompactionPicker.CanRun(pick, running) ? pick : null;
    }

    /// <summary>Picks a trivial move for level 0 SSTables that overlap no other input, as sequential inserts produce.</summary>
    private static CompactionPick? PickMove(
        LsmVersion version, List<SortedRun> runs, LsmOptions options, IReadOnlyList<CompactionPick> running)
    {
        if (runs.Count == 0 || runs[0].Level > 0 || runs[0].Tables.Length < options.LevelZeroTables)
            return null;
        int last = 0;
        while (last + 1 < runs.Count && TableRange.AreDisjoint(runs.Take(last + 2).SelectMany(static run => run.Tables)))
            last++;
        CompactionPick? pick = TryMerge(version, runs, 0, last, running);
        return pick is { IsMove: true } ? pick : null;
    }

    /// <summary>
    /// Builds the compaction of adjacent runs. Returns null if there is nothing to do or it conflicts with a running compaction.
    /// </summary>
    private static CompactionPick? TryMerge(
        LsmVersion version, List<SortedRun> runs, int first, int last, IReadOnlyList<CompactionPick> running)
    {
        int outputLevel = last == runs.Count - 1 ? version.Levels.Length - 1 : Math.Max(0, runs[last + 1].Level - 1);
        List<CompactionInput> inputs = [];
        for (int index = first; index <= last; index++)
            inputs.Add(new(runs[index].Level, runs[index].Tables));
        TableFile[][] older = [.. runs.Skip(last + 1).Select(static run => run.Tables)];
        bool isMove = outputLevel > 0 && TableRange.AreDisjoint(inputs.SelectMany(static input => input.Tables));
        if (isMove)
            inputs.RemoveAll(input => input.Level == outputLevel);
        if (inputs.Count == 0)
            return null;
        CompactionPick pick = new(inputs.ToArray(), outputLevel, older, isMove);
        return CompactionPicker.CanRun(pick, running) ? pick : null;
    }
}
