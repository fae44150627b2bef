using ShardForge.Mvcc;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Executor;

/// <summary>Reads a few rows of one index synchronously from the local storage engines.</summary>
/// <remarks>Safe for concurrent use.</remarks>
/// <param name="scan">A scan for which <see cref="TableScanNode.IsPureRange"/> is true, as returned by
/// <see cref="TableScanNode.WithProjection"/>.</param>
internal sealed class ShortScan(TableScanNode scan)
{
    private const int RowsMax = 256;

    /// <returns>The result rows, or null if the read would have to wait or the rows do not fit in one small batch.</returns>
    public List<SqlValue[]>? TryRead(SnapshotReads reads, Timestamp readAt, StatementRun run, SqlValue[] seed, out int rowsRead)
    {
        rowsRead = 0;
        if (CountWanted(run, seed) is not { } wanted)
            return null;
        using ReadBatch batch = ReadBatch.Rent();
        EntriesToBatch entries = new(batch, scan.SecondaryIndex, wanted);
        if (scan.IsUniqueLookup)
        {
            byte[]? entry = null, only = scan.SingleKeyOf(run, seed);
            if (only is not null && !reads.TryGet(only, readAt, out entry))
                return null;
            if (entry is not null)
                entries.Add(only, entry);
        }
        else if (scan.SingleRangeOf(run, seed) is { } range
            && (!reads.TryScan(range, readAt, scan.IsReverse, entries, out bool hasMore) || (hasMore && batch.Count != wanted)))
        {
            return null;
        }

        if (batch.Count > RowsMax || (scan.SecondaryIndex is not null && !reads.TryRead(batch, readAt)))
            return null;
        rowsRead = batch.Count;
        return TryShow(batch, run, seed);
    }

    // Without a LIMIT, read one row more than the maximum, to detect that there are too many.
    private int? CountWanted(StatementRun run, SqlValue[] seed) =>
        scan.PushedLimit.Limit is null ? RowsMax + 1 : scan.CountWanted(run, seed) is > 0 and <= RowsMax and int wanted ? wanted : null;

    private List<SqlValue[]>? TryShow(ReadBatch batch, StatementRun run, SqlValue[] seed)
    {
        List<SqlValue[]> rows = new(batch.Count);
        long bytes = 0;
        for (int i = 0; i < batch.Count; i++)
        {
            if (!batch.TryGetValue(i, out ReadOnlySpan<byte> value) || (bytes += value.Length) > PlanNode.BatchBytesMax
                || scan.NeedsLargeValues(value))
                return null;
            if (scan.Project(batch.KeyAt(i), value, seed, run) is { } row)
                rows.Add(row);
        }

        return rows;
    }
}
