using System.Runtime.CompilerServices;

using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>Fires the triggers of TRUNCATE: all BEFORE triggers before any table is emptied, and the AFTER triggers at the end.</summary>
internal static class TruncateTriggers
{
    public static bool AreOn(CatalogImage catalog, IEnumerable<Table> tables) =>
        tables.Any(table => catalog.FindRules(table.Id)?.Triggers.Any(static each => each.Has(TriggerType.Truncate)) == true);

    /// <returns>The context for the next step, which knows what the triggers have done to the catalog.</returns>
    public static async ValueTask<DdlContext> FireAsync(DdlContext context, IReadOnlyList<Table> tables, bool isAfter)
    {
        PlanContext plan = context.CreatePlan();
        TriggerSet[] sets = [.. tables.Select(table => new TriggerPlanner(plan).Bind(table, TriggerType.Truncate)).OfType<TriggerSet>()];
        foreach (Table table in tables)
            plan.AddTarget(table.Id, TableLockMode.AccessExclusive);
        StatementRun run = new()
        {
            // The triggers must not alter these tables.
            Access = StatementPlan.OfCopy((QueryPlan)plan.PlanSingleRow(), plan),
            Parameters = [],
            Context = context.Evaluation,
            Store = context.Store,
            Sequences = context.Schema.Session.Sequences,
            Width = plan.Layout.Count,
            TransactionId = context.Store.Id,
            Cancellation = context.Cancellation,
            Memory = context.Schema.Session.Memory,
            References = new ForeignKeyQueue(context.Catalog, context.Store.Deferred),
        };
        await using ConfiguredAsyncDisposable ending = run.ConfigureAwait(false);
        foreach (TriggerSet set in sets)
        {
            if (isAfter)
                await set.EndStatementAsync(run).ConfigureAwait(false);
            else
                await set.BeginStatementAsync(run).ConfigureAwait(false);
        }
        await run.References.CompleteAsync(run).ConfigureAwait(false);
        context.Store.LeaveSnapshot();
        DdlContext next = await context.ReloadAsync().ConfigureAwait(false);
        next.Command = context.Command;
        return next;
    }
}
