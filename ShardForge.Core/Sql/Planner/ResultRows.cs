using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Projects a plan's internal rows, which have a slot for every value, to the result columns that a client sees.</summary>
internal static class ResultRows
{
    public static ResultColumn[] Describe(StatementPlan plan) => plan.Description ??= ColumnsOf(plan);

    private static ResultColumn[] ColumnsOf(StatementPlan plan) =>
        [.. plan.Rows.Columns.Select((column, i) => new ResultColumn(
            column.Name, column.Value.Type, plan.Modifiers[i], (column.Value as SlotValue)?.Origin ?? default))];

    /// <summary>
    /// Describes a statement that is not running yet. See <see cref="ConstantFoldingEffects"/> for why this differs.
    /// </summary>
    public static IReadOnlyList<ResultColumn> DescribeAsWritten(StatementPlan plan) =>
        [.. Describe(plan).Select((column, i) => column with { Modifier = plan.Rows.Columns[i].Value.Modifier })];

    public static SqlValue[] Project(StatementPlan plan, SqlValue[] row, StatementRun run)
    {
        IReadOnlyList<OutputColumn> columns = plan.Rows.Columns;
        SqlValue[] shown = columns.Count == 0 ? [] : new SqlValue[columns.Count];
        for (int i = 0; i < shown.Length; i++)
            shown[i] = columns[i].Value.Evaluate(row, run);
        return shown;
    }

    public static IAsyncEnumerable<List<SqlValue[]>> ReadAsync(StatementPlan plan, StatementRun run) =>
        plan.FastPaths.HasAny(FastPaths.CatalogResult) && run.Profile is null
            ? plan.CatalogResult!.ReadAsync(ComputeAsync(plan, run), run) : ComputeAsync(plan, run);

    private static async IAsyncEnumerable<List<SqlValue[]>> ComputeAsync(StatementPlan plan, StatementRun run)
    {
        await using ConfiguredAsyncDisposable ending = run.ConfigureAwait(false);
        await foreach (List<SqlValue[]> rows in plan.Rows.Node.ReadAsync(run, new SqlValue[run.Width]).ConfigureAwait(false))
        {
            // Computed columns can be far larger than their input rows, so a large batch is returned in parts.
            (int first, long bytes) = (0, 0);
            for (int r = 0; r < rows.Count; r++)
            {
                if (plan.LargeValues is { LeavesUnread: true } large)
                    rows[r] = await large.LoadShownAsync(rows[r], run).ConfigureAwait(false);
                rows[r] = Project(plan, rows[r], run);
                if (r + 1 == rows.Count || (bytes += StatementMemory.SizeOf(rows[r])) < PlanNode.BatchBytesMax)
                    continue;
                run.Cancellation.ThrowIfCancellationRequested();
                yield return rows[first..(r + 1)];
                for (bytes = 0; first <= r; first++)
                    rows[first] = [];
            }

            yield return first == 0 ? rows : rows[first..];
        }

        if (run.References is { } references)
            await references.CompleteAsync(run).ConfigureAwait(false);
    }
}
