using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>Sorts rows that come sorted by the first <paramref name="presorted"/> keys, and returns some before all are read.</summary>
/// <remarks>After each batch of the input, the rows before the last change of those keys are complete.</remarks>
internal sealed class IncrementalSortNode(
    PlanNode input, IReadOnlyList<SortKey> keys, int presorted, BoundExpression? limit = null, BoundExpression? offset = null) : PlanNode
{
    private readonly BoundExpression[] _leading = [.. keys.Take(presorted).Select(static key => key.Value)];

    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override IEnumerable<BoundExpression?> Reads => [limit, offset, .. keys.Select(static key => key.Value)];

    public override IReadOnlyList<SortKey> Order => keys;

    public override IEnumerable<(PlanNode Input, IReadOnlyList<SortKey> Order)> RequiredOrders => [(input, [.. keys.Take(presorted)])];

    public override string Describe() => "Incremental Sort";

    public IncrementalSortNode WithLimit(BoundExpression? wanted, BoundExpression? skipped) => new(input, keys, presorted, wanted, skipped);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        long wanted = LimitNode.CountWanted(limit, offset, run, seed);
        RowComparer comparer = new(_leading.Select(static value => value.Type));
        ExternalSorter sorter = new(run, keys, wanted);
        try
        {
            SqlValue[]? open = null;
            await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
            {
                if (rows.Count == 0)
                    continue;
                SqlValue[] last = RowComparer.KeyOf(_leading, rows[^1], run);
                int complete = rows.FindLastIndex(row => !comparer.Equals(last, RowComparer.KeyOf(_leading, row, run))) + 1;
                if (complete > 0 || (open is not null && !comparer.Equals(open, last)))
                {
                    rows.GetRange(0, complete).ForEach(sorter.Add);
                    foreach (List<SqlValue[]> sorted in InBatches(sorter.Read(), run))
                        yield return sorted;
                    sorter.Dispose();
                    sorter = new(run, keys, wanted);
                }

                rows.GetRange(complete, rows.Count - complete).ForEach(sorter.Add);
                open = last;
            }

            foreach (List<SqlValue[]> sorted in InBatches(sorter.Read(), run))
                yield return sorted;
        }
        finally
        {
            sorter.Dispose();
        }
    }
}
