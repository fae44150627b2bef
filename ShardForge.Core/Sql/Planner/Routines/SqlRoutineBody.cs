using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Runs the statements of a routine in the language SQL.</summary>
internal readonly struct SqlRoutineBody(RoutineInvocation call)
{
    public async ValueTask<SqlValue> RunAsync(EvaluationContext context, StatementRun caller)
    {
        try
        {
            return await RunStatementsAsync(context, caller).ConfigureAwait(false);
        }
        catch (SqlException error)
        {
            // Throw a new exception, because the position does not refer to the client's text and the stack trace would grow at each level.
            throw error.Inside($"SQL function \"{call.Instance.Routine.Name}\"");
        }
    }

    private async ValueTask<SqlValue> RunStatementsAsync(EvaluationContext context, StatementRun caller)
    {
        RoutineInstance instance = call.Instance;
        RoutinePlan body = RoutinePlan.Get(instance, context.Server?.Catalog ?? call.Catalog, context);
        bool isSet = instance.Routine.ReturnsSet;
        using StatementMemory.Share memory = caller.Memory.Open();
        List<SqlValue> results = [];
        if (context.Frame!.MayWrite && caller.Store is StoreView { Owner: { Session: not null } owner })
            caller = caller.With(owner);
        for (int index = 0, restarts = 0; index < body.Statements.Count; index++)
        {
            if (body.Statements[index] is (string text, null))
            {
                context = await RoutineCall.Language.RunUtilityAsync(text, call, context, caller).ConfigureAwait(false);
                continue;
            }

            if (context.Frame!.MayWrite && caller.Store is TransactionStore { Session: not null } store)
                (body, context) = await BeginStatementAsync(store, index, context, caller.Cancellation).ConfigureAwait(false);
            StatementPlan statement = body.Statements[index].Plan!;
            RoutineCall.CheckWrites(statement, context);
            StatementRun run = caller.ForRoutine(statement, call.Arguments, context);
            if (await RoutineStatement.TryStartAsync(statement, run, restarts).ConfigureAwait(false) is not { } batches)
            {
                (index, restarts) = (index - 1, restarts + 1);
                continue;
            }

            await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
            {
                if (index < body.Statements.Count - 1 || body.Result is not { } result)
                    continue;
                memory.AddAll(rows);
                results.AddRange(rows.Take(isSet ? rows.Count : 1 - results.Count).Select(row => result.Evaluate(row, run)));
                if (!isSet && results.Count > 0 && !statement.Writes)
                    break;
            }
        }

        return isSet ? SqlValue.From(SqlArray.Of(instance.Result.Base, [.. results])) : results.FirstOrDefault();
    }

    /// <summary>Takes the snapshot and the table locks of a statement. The body is planned again if a table has changed.</summary>
    private async ValueTask<(RoutinePlan Body, EvaluationContext Context)> BeginStatementAsync(
        TransactionStore store, int index, EvaluationContext context, CancellationToken cancellationToken)
    {
        while (true)
        {
            await store.BeginStatementAsync(cancellationToken).ConfigureAwait(false);
            CatalogImage catalog =
                await store.ReadCatalogAsync(store.Session!.Engine.Catalogs, onlyReads: false, cancellationToken).ConfigureAwait(false);
            if (catalog != context.Server!.Catalog)
                context = context with { Host = context.Server!.With(catalog) };
            RoutinePlan body = RoutinePlan.Get(call.Instance, catalog, context);
            RoutineCall.CheckWrites(body.Statements[index].Plan!, context);
            if (await RoutineCall.TryLockAsync(store, body.Statements[index].Plan!, cancellationToken).ConfigureAwait(false))
                return (body, context);
        }
    }
}
