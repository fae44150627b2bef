using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Aggregates;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>
/// Streaming aggregation of input that is sorted by the grouping keys. Returns the same rows as <see cref="AggregateNode"/>, each as soon
/// as its group is complete.
/// </summary>
internal sealed class OrderedAggregateNode(PlanNode input, IReadOnlyList<BoundExpression> keys, IReadOnlyList<AggregateCall> calls)
    : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    private AggregateCall[] Calls => field ??= [.. calls];

    public override IEnumerable<BoundExpression?> Reads => [.. keys, .. calls.SelectMany(static call => call.Needs)];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => calls.Select(static call => (call.Slot, SqlTypes.Unknown));

    public IReadOnlyList<BoundExpression> Keys => keys;

    public override IReadOnlyList<AggregateCall> Aggregates => calls;

    public override string Describe() => "GroupAggregate";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        RowComparer comparer = new(keys.Select(static key => key.Type));
        using GroupMemory memory = new(Calls, run);
        (SqlValue[] Key, GroupState State)? open = null;
        await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
        {
            foreach (List<SqlValue[]> whole in InBatches(Add(rows), run))
                yield return whole;
        }

        if (open is { } last)
            yield return [last.State.Finish(run.Context)];

        IEnumerable<SqlValue[]> Add(List<SqlValue[]> rows)
        {
            foreach (SqlValue[] row in rows)
            {
                SqlValue[] key = RowComparer.KeyOf(keys, row, run);
                if (open is { } before && !comparer.Equals(before.Key, key))
                {
                    open = null;
                    yield return before.State.Finish(run.Context);
                }

                open ??= (key, new GroupState(row, Calls, memory));
                open.Value.State.Add(row, run);
            }
        }
    }
}
