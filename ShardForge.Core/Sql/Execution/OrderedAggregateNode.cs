using ShardForge.Sql.Execution.Aggregates;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>GROUP BY of rows that come group after group. Gives the same rows as <see cref="AggregateNode"/>, each as soon as it is whole.
/// </summary>
internal sealed class OrderedAggregateNode(PlanNode input, IReadOnlyList<BoundExpression> keys, IReadOnlyList<AggregateCall> calls)
    : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override string Describe() => "GroupAggregate";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        RowComparer comparer = new(keys.Select(static key => key.Type));
        (SqlValue[] Key, GroupState State)? open = null;
        await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
        {
            foreach (List<SqlValue[]> whole in InBatches(Add(rows), run))
                yield return whole;
        }

        if (open is { } last)
            yield return [last.State.Finish(run)];

        IEnumerable<SqlValue[]> Add(List<SqlValue[]> rows)
        {
            foreach (SqlValue[] row in rows)
            {
                SqlValue[] key = RowComparer.KeyOf(keys, row, run);
                if (open is { } before && !comparer.Equals(before.Key, key))
                {
                    open = null;
                    yield return before.State.Finish(run);
                }

                open ??= (key, new GroupState(row, calls));
                open.Value.State.Add(row, run);
            }
        }
    }
}
