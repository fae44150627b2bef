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
        using ExternalSorter sorter = new(run, keys, LimitNode.CountWanted(limit, offset, run, seed));
        await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
                sorter.Add(row);
        }

        foreach (List<SqlValue[]> rows in InBatches(sorter.Read(), run))
            yield return rows;
    }
}
