using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>Decides how many rows a <see cref="TableScanNode"/> asks for at a time.</summary>
internal static class ScanSizes
{
    /// <summary>Returns a limit plus its offset, or null if there is no limit or the sum is out of range.</summary>
    public static int? CountOf((BoundExpression? Limit, BoundExpression? Offset) pushed, StatementRun run, SqlValue[] seed)
    {
        if (pushed.Limit?.Evaluate(seed, run) is not { IsNull: false } limit)
            return null;
        Int128 count = (Int128)limit.Integer + (pushed.Offset?.Evaluate(seed, run).Integer ?? 0);
        return count >= 0 && count < int.MaxValue ? (int)count : null;
    }

    public static long MeanBytesOf(byte[]?[] values)
    {
        long bytes = 0;
        foreach (byte[]? value in values)
            bytes += value?.Length ?? 0;
        return bytes / values.Length;
    }

    // Sizes the next batch from the previous batch, because index entries do not tell how large their rows are. The stored size
    // counts too: a batch fetches whole rows, even if it decodes few columns or the filter rejects them all.
    public static int NextBatchRows(int batchRows, List<SqlValue[]> rows, long storedBytes) => (int)Math.Clamp(
        PlanNode.BatchBytesMax / Math.Max(storedBytes + 1, rows.Count == 0 ? 0 : StatementMemory.SizeOf(rows[^1])),
        1, Math.Min(4 * batchRows, PlanNode.BatchRowsMax));
}
