using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Ctes;

/// <summary>
/// The root of a statement with data-modifying CTEs. All parts see the tables as they were before the statement, and each CTE runs to
/// completion whether or not its rows are read.
/// </summary>
internal sealed class ModifyingCtesNode(PlanNode main, IReadOnlyList<PlanNode> changes) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [main, .. changes];

    public override string Describe() => "Changes";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        using RowBuffer result = new(run);
        await foreach (List<SqlValue[]> rows in main.ReadAsync(run, seed).ConfigureAwait(false))
            result.Add(rows);

        // As in PostgreSQL, the CTEs that were not read run in reverse order.
        foreach (PlanNode change in changes.Reverse())
        {
            await foreach (List<SqlValue[]> _ in change.ReadAsync(run, seed).ConfigureAwait(false))
                run.Cancellation.ThrowIfCancellationRequested();
        }

        for (long position = 0; result.ReadBatch(ref position) is { Count: > 0 } rows;)
            yield return rows;
    }
}
