using ShardForge.Storage;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Table;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests estimates and manual compactions. Levels are separated by |, and an SSTable is <c>number:first-last:bytes</c>.</summary>
public sealed class CompactionPlanTests
{
    private static readonly LsmOptions s_options = new() { LevelZeroTables = 2, LevelBaseBytes = 10_000, TableBytes = 100 };

    [TestCase("3:a-z:500 |||||| 1:a-z:900", ExpectedResult = new long[] { 0, 900 })]
    [TestCase("4:a-z:500 3:a-z:500 |||||| 1:a-z:900", ExpectedResult = new long[] { 1_900, 900 })]
    [TestCase("4:x-z:300 |||||| 1:a-c:900 2:d-f:50", ExpectedResult = new long[] { 0, 1_250 })]
    [TestCase("||||| 2:a-z:20000 | 1:a-z:50000", ExpectedResult = new long[] { 35_000, 50_000 })]
    [TestCase("4:a-z:5000 3:a-z:5000 ||||| 2:a-z:10000 | 1:a-z:50000", ExpectedResult = new long[] { 55_000, 50_000 })]
    public long[] The_backlog_and_the_live_bytes_follow_from_the_levels(string levels) =>
        [CompactionPicker.EstimateDebt(Parse(levels), s_options), SortedRun.EstimateLiveBytes(Parse(levels))];

    // A step takes at most 800 bytes here, and the SSTables from number 8 on were written after the compaction began.
    [TestCase("|||||| 1:a-b:10 2:c-d:10 3:e-f:10 4:g-h:10", "d", "g", ExpectedResult = "2 3 to 6")]
    [TestCase("|||||| 1:a-b:400 2:c-d:400 3:e-f:400", "a", "z", ExpectedResult = "1 2 to 6")]
    [TestCase("|||||| 8:a-b:10 2:c-d:10 9:e-f:10 4:g-h:10", "a", "z", ExpectedResult = "2 to 6")]
    [TestCase("9:a-z:10 |||||| 8:a-z:10", "a", "z", ExpectedResult = "done")]
    [TestCase("2:x-z:10 |||||| 1:a-b:10", "c", "x", ExpectedResult = "done")]
    [TestCase("9:a-b:10 || 2:c-d:10 |||| 1:a-z:10", "c", "d", ExpectedResult = "9 2 1 to 6")]
    [TestCase("||||| 3:a-b:100 4:c-d:100 | 1:a-b:400 2:c-d:400 5:x-z:20000", "a", "e", ExpectedResult = "3 1 to 6")]
    public string A_step_of_a_manual_compaction_takes_a_bounded_piece_of_the_old_SSTables(string levels, string start, string end)
    {
        ManualCompaction manual = new(KeyRange.Between(Bytes(start), Bytes(end)), s_options, progress: null, CancellationToken.None);
        manual.Begin(Parse(levels), nextFileNumber: 8);
        manual.Begin(Parse(levels), nextFileNumber: 20);
        return manual.Next(Parse(levels)) is { } pick
            ? $"{string.Join(' ', pick.Tables.Select(static table => table.Number))} to {pick.OutputLevel}" : "done";
    }

    private static LsmVersion Parse(string text) => new([.. text.Split('|').Select(static level =>
        level.Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(static table => ParseTable(table.Split(':', '-'))).ToArray())]);

    private static TableFile ParseTable(string[] parts)
    {
        ulong number = ulong.Parse(parts[0]);
        TableSummary summary = new(long.Parse(parts[3]), Bytes(parts[1]), Bytes(parts[2]), false, number, number, 1, 0, 0);
        return new TableFile(null!, number, summary, suffixBytes: 0);
    }
}
