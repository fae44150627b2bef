using ShardForge.Sql.Execution.Programs;
using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>ORDER BY. Under a LIMIT it holds only the rows that can still be among the first.</summary>
internal sealed class SortNode(PlanNode input, IReadOnlyList<SortKey> keys, BoundExpression? limit = null, BoundExpression? offset = null)
    : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override string Describe() => limit is null ? "Sort" : "Top-N Sort";

    public SortNode WithLimit(BoundExpression? wanted, BoundExpression? skipped) => new(input, keys, wanted, skipped);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        long wanted = LimitNode.CountWanted(limit, offset, run, seed);
        using ExternalSorter sorter = new(run, keys, wanted);
        IAsyncEnumerable<List<SqlValue[]>> source =
            wanted is > 0 and <= TopStage.CountMax && input.RunsStages && keys.All(static key => PureExpressions.Is(key.Value))
                ? input.ReadThroughAsync(new TopStage(keys, (int)wanted), run, seed) : input.ReadAsync(run, seed);
        await foreach (List<SqlValue[]> rows in source.ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
                sorter.Add(row);
        }

        foreach (List<SqlValue[]> rows in InBatches(sorter.Read(), run))
            yield return rows;
    }
}
