using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Runs a read-only query that a built-in function gets as a string, at the caller's snapshot.</summary>
internal static class QueryText
{
    private const int DepthMax = 1_000;

    /// <summary>Passes on each batch of rows with the types of the columns, which <paramref name="check"/> gets first.</summary>
    public static async Task ReadAsync(
        string function, string text, StatementRun run, Action<SqlType[], List<SqlValue[]>> take, Action<SqlType[]>? check = null)
    {
        // The query can call this function again, so it counts as a call and starts on an empty stack.
        CallFrame frame = new((run.Context.Frame?.Depth ?? 0) + 1, MayWrite: false);
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        try
        {
            EvaluationContext context = frame.Depth <= DepthMax ? run.Context with { Frame = frame } : throw StackGuard.TooDeep();
            StatementPlan plan = Plan(function, text, context);
            SqlType[] types = [.. plan.Rows.Columns.Select(static column => column.Value.Type)];
            check?.Invoke(types);
            await foreach (List<SqlValue[]> rows in ResultRows.ReadAsync(plan, run.ForRoutine(plan, [], context)).ConfigureAwait(false))
            {
                using Interrupts.Scope scope = Interrupts.Watch(run.Cancellation);
                if (rows.Count > 0)
                    take(types, rows);
            }
        }
        catch (SqlException error)
        {
            throw error.Within($"the query of {function}");
        }
    }

    private static StatementPlan Plan(string function, string text, EvaluationContext context)
    {
        using Interrupts.Scope scope = Interrupts.Watch(context.GetCancellation());
        StatementPlan? plan = SqlParser.Parse(text) is [{ Statement: Query query }]
            ? StatementPlan.Create(query, new PlanContext(context.Server!.Catalog, context, new ParameterTable([], names: null))) : null;
        return plan is null or { Writes: true } ? throw SqlException.NotSupported($"Anything but one read-only query in {function}") : plan;
    }
}
