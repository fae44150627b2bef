using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Calls a routine and produces one row with its result. The routine's statements run in the caller's transaction.</summary>
/// <remarks>
/// A stable routine reads the caller's snapshot. Each statement of a volatile routine sees all writes of the transaction, and takes a new
/// snapshot at READ COMMITTED.
/// </remarks>
internal sealed class RoutineCallNode(RoutineInstance instance, IReadOnlyList<BoundExpression> arguments, int slot) : PlanNode
{
    private const int DepthMax = 1_000;

    // After this many nested calls, execution yields and continues on an empty stack.
    private const int LevelsPerStack = 8;

    public IReadOnlyList<BoundExpression> Arguments => arguments;

    public bool IsVolatile => instance.Routine.Volatility == Volatility.Volatile;

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, SqlTypes.Unknown)];

    public override string Describe() => $"Call {instance.Routine.Name}";

    public override bool RunsRowByRow => IsVolatile;

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        SqlValue[] values = RowComparer.KeyOf(arguments, seed, run);
        bool isSkipped = instance.Routine.IsStrict && Array.Exists(values, static value => value.IsNull);
        row[slot] = isSkipped ? SqlValue.Null : await CallAsync(values, run).ConfigureAwait(false);
        yield return [row];
    }

    private async Task<SqlValue> CallAsync(SqlValue[] values, StatementRun run)
    {
        run.Cancellation.ThrowIfCancellationRequested();
        CallFrame outer = run.Context.Frame ?? new CallFrame(0, MayWrite: true);
        CallFrame frame = new(outer.Depth + 1, outer.MayWrite && IsVolatile);
        if (frame.Depth > DepthMax)
            throw StackGuard.TooDeep();
        if (frame.Depth % LevelsPerStack == 0)
            await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        try
        {
            return await RunBodyAsync(values, run, RoutinePlan.Enter(instance.Routine, run.Context) with { Frame = frame })
                .ConfigureAwait(false);
        }
        catch (SqlException error)
        {
            // Throw a new exception, because the position does not refer to the client's text and the stack trace would grow at each level.
            throw error.Within($"SQL function \"{instance.Routine.Name}\"");
        }
    }

    private async ValueTask<SqlValue> RunBodyAsync(SqlValue[] values, StatementRun caller, EvaluationContext context)
    {
        RoutinePlan body = RoutinePlan.Get(instance, context.Server!.Catalog, context);
        bool isSet = instance.Routine.ReturnsSet;
        using StatementMemory.Share memory = caller.Memory.Open();
        List<SqlValue> results = [];
        if (context.Frame!.MayWrite && caller.Store is StoreView { Owner: { Session: not null } owner })
            caller = caller.With(owner);
        for (int index = 0; index < body.Statements.Count; index++)
        {
            if (context.Frame!.MayWrite && caller.Store is TransactionStore { Session: not null } store)
                (body, context) = await BeginStatementAsync(store, index, context, caller.Cancellation).ConfigureAwait(false);
            StatementPlan statement = body.Statements[index];
            CheckWrites(statement, context);
            StatementRun run = caller.ForRoutine(statement, values, context);
            await foreach (List<SqlValue[]> rows in ResultRows.ReadAsync(statement, run).ConfigureAwait(false))
            {
                if (index < body.Statements.Count - 1 || body.Result is null)
                    continue;
                memory.AddAll(rows);
                results.AddRange(rows.Take(isSet ? rows.Count : 1 - results.Count).Select(row => body.Result.Evaluate(row, run)));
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
            RoutinePlan body = RoutinePlan.Get(instance, catalog, context);
            try
            {
                CheckWrites(body.Statements[index], context);
                await store.LockTablesAsync(body.Statements[index], cancellationToken).ConfigureAwait(false);
                return (body, context);
            }
            catch (StatementOutdatedException)
            {
                // The lock is held now, so retry with the new catalog.
            }
        }
    }

    private static void CheckWrites(StatementPlan statement, EvaluationContext context)
    {
        if (!statement.Writes)
            return;
        if (!context.Frame!.MayWrite)
            throw new SqlException(SqlState.FeatureNotSupported, $"{statement.Tag} is not allowed in a non-volatile function");
        context.Server!.SessionAs<IPlannerSession>().Transaction.RequireWritable(statement.Tag, statement.Catalog, statement.Targets);
    }
}
