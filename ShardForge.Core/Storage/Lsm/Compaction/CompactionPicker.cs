using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Chooses the next compaction according to the configured compaction style. A pure function, without I/O or clock.</summary>
internal static class CompactionPicker
{
    /// <param name="version">The current SSTables.</param>
    /// <param name="options">The compaction style and size limits.</param>
    /// <param name="running">The running compactions, with which the new one must not conflict.</param>
    /// <param name="isCalm">True if the write load is low, which allows optional compactions that reduce read and space
    /// amplification.</param>
    public static CompactionPick? Pick(LsmVersion version, LsmOptions options, IReadOnlyList<CompactionPick> running, bool isCalm) =>
        options.CompactionStyle switch
        {
            LsmCompactionStyle.Leveled => LeveledPicker.Pick(version, options, running, isCalm),
            LsmCompactionStyle.Tiered => RunPicker.PickTiered(version, options, running),
            _ => RunPicker.PickUniversal(version, options, running),
        };

    /// <summary>
    /// Estimates the compaction backlog in bytes to read. Leveled: enough to bring every level within its target size. Other styles: the
    /// input of the next compaction.
    /// </summary>
    public static long EstimateDebt(LsmVersion version, LsmOptions options) => options.CompactionStyle == LsmCompactionStyle.Leveled
        ? LeveledPicker.EstimateDebt(version, options)
        : Pick(version, options, [], isCalm: false)?.Bytes ?? 0;

    /// <summary>
    /// The size of level 0 for write stalls: the number of flushes with leveled compaction, otherwise the number of sorted runs.
    /// </summary>
    public static int LevelZeroLength(LsmVersion version, LsmOptions options) =>
        options.CompactionStyle == LsmCompactionStyle.Leveled ? ShortLivedTables.CountFlushes(version, options)
        : SortedRun.CountLevelZero(version);

    public static bool CanRun(CompactionPick pick, IReadOnlyList<CompactionPick> running) => !running.Any(pick.ConflictsWith);
}
