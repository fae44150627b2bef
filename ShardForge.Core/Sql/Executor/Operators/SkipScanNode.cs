using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>Uses an index without a condition on its first column: finds that column's values, and scans the index once for each.</summary>
/// <remarks>
/// Each value costs one short scan, which begins after the entries of the previous value. If there are more than
/// <paramref name="valuesMax"/>, the statistics were wrong, and <paramref name="otherwise"/> runs instead.
/// </remarks>
internal sealed class SkipScanNode(TableScanNode scan, PlanNode otherwise, int valuesMax) : PlanNode
{
    private static readonly ScanOptions s_first = new() { Limit = 1 };

    public override IReadOnlyList<PlanNode> Inputs => [otherwise];

    public override IEnumerable<BoundExpression?> Reads => scan.Reads;

    public override string Describe() => scan.Describe();

    public override IEnumerable<(string Key, string? Value)> DescribeParts() => scan.DescribeParts();

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        List<byte[]>? values = scan.FindOldRows(run) is not null || run.FollowsSettings([.. Reads.OfType<BoundExpression>()]) ? null
            : await FindValuesAsync(run).ConfigureAwait(false);
        await foreach (List<SqlValue[]> rows in (values is null ? otherwise.ReadAsync(run, seed) : scan.RunWithinAsync(values, run, seed))
            .ConfigureAwait(false))
            yield return rows;
    }

    private async ValueTask<List<byte[]>?> FindValuesAsync(StatementRun run)
    {
        IndexLayout layout = scan.Layout;
        KeyRange whole = layout.RangeOf([]);
        List<byte[]> values = [];
        scan.CountScans(run, 1);
        for (ReadOnlyMemory<byte> start = whole.Start; start.Span.SequenceCompareTo(whole.End.Span) < 0;)
        {
            run.Work += CostModel.ScanOfAllShards;
            PlacedRange rest = new(KeyRange.Between(start, whole.End), layout.Home);
            if ((await run.Store.ScanAsync(rest, s_first, run.Cancellation).FirstOrDefaultAsync(run.Cancellation).ConfigureAwait(false))
                .Key is not { } key)
                break;
            if (values.Count == valuesMax)
                return null;
            run.Tally?.Of(scan.Scanned).RowsRead += 1;
            values.Add(FirstColumnOf(key, layout));
            start = layout.RangeOf(values[^1]).End;
        }

        return values;
    }

    private static byte[] FirstColumnOf(byte[] key, IndexLayout layout)
    {
        ReadOnlySpan<byte> rest = key.AsSpan(layout.HeadBytes);
        KeyEncoding.Skip(ref rest, layout.Columns[0]);
        return key[layout.HeadBytes..^rest.Length];
    }
}
