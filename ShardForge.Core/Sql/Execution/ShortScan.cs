using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Sql.Execution.Caching;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Execution;

/// <summary>What is shown of a few rows of one index, read on the caller's thread: from the engines, or from the <see cref="RangeCache"/>.
/// </summary>
/// <remarks>Each gives null where something would have to be waited for, or the rows are more than a small batch. Safe for concurrent use.
/// </remarks>
/// <param name="scan">It <see cref="TableScanNode.IsPureRange"/>, and is <see cref="TableScanNode.Showing"/> something.</param>
/// <param name="cache">The node's.</param>
internal sealed class ShortScan(TableScanNode scan, RangeCache cache)
{
    private const int RowsMax = 256;

    private CachedIndex? _cached;
    private bool _readsMany;        // the last call did; about right is enough

    /// <summary>Null: the cache has nothing of its index, or is of no use to it.</summary>
    public CachedRanges? Cached => _readsMany ? _cached?.Ranges : null;

    /// <summary>From the engines.</summary>
    public List<SqlValue[]>? TryRead(SnapshotReads reads, Timestamp readAt, StatementRun run, SqlValue[] seed)
    {
        if (CountWanted(run, seed) is not { } wanted)
            return null;
        using ReadBatch batch = ReadBatch.Rent();
        EntriesToBatch entries = new(batch, scan.Naming, wanted);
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

        if (batch.Count > RowsMax || (scan.Naming is not null && !reads.TryRead(batch, readAt)))
            return null;
        if (TryShow(batch, run, seed) is not { } rows)
            return null;
        if (NoteCount(batch.Count))
            (_cached ??= scan.FindIn(cache))?.NoteRead(batch.Count);
        return rows;
    }

    /// <summary>From the cache, as of a moment within the call. The caller sees that the plan is current before they are shown.</summary>
    public List<PieceSlice>? TryFind(CachedRanges ranges, StatementRun run, SqlValue[] seed) =>
        CountWanted(run, seed) is { } wanted && scan.SingleRangeOf(run, seed) is { } range
            ? ranges.TryRead(range, scan.IsReverse, wanted) : null;

    public List<SqlValue[]>? TryShow(CachedRanges ranges, List<PieceSlice> slices, StatementRun run, SqlValue[] seed)
    {
        (int count, long bytes) = (0, 0);
        foreach ((byte[] piece, int first, int end) in slices)
            (count, bytes) = (count + end - first, bytes + new RangePiece(piece).RowsOf(first, end).Length);
        if (count > RowsMax || bytes > PlanNode.BatchBytesMax)
            return null;
        List<SqlValue[]> rows = new(count);
        foreach ((byte[] packed, int first, int end) in slices)
        {
            RangePiece piece = new(packed);
            Prefetch.Lines(piece.RowsOf(first, end));
            for (int i = first; i < end; i++)
            {
                ReadOnlySpan<byte> value = piece.RowAt(scan.IsReverse ? first + end - 1 - i : i, out ReadOnlySpan<byte> key);
                if (scan.Show(key, value, seed, run) is { } row)
                    rows.Add(row);
            }
        }

        NoteCount(count);
        ranges.Earn(count);
        return rows;
    }

    // Without a limit one more than may come, to see whether there are more.
    private int? CountWanted(StatementRun run, SqlValue[] seed) =>
        scan.Wanted.Limit is null ? RowsMax + 1 : scan.CountWanted(run, seed) is > 0 and <= RowsMax and int wanted ? wanted : null;

    private bool NoteCount(int count)
    {
        bool isMany = count >= CachedIndex.RowsOfQueryMin;
        if (_readsMany != isMany)
            _readsMany = isMany;
        return isMany;
    }

    private List<SqlValue[]>? TryShow(ReadBatch batch, StatementRun run, SqlValue[] seed)
    {
        List<SqlValue[]> rows = new(batch.Count);
        long bytes = 0;
        for (int i = 0; i < batch.Count; i++)
        {
            if (!batch.TryGetValue(i, out ReadOnlySpan<byte> value) || (bytes += value.Length) > PlanNode.BatchBytesMax)
                return null;
            if (scan.Show(batch.KeyAt(i), value, seed, run) is { } row)
                rows.Add(row);
        }

        return rows;
    }
}
