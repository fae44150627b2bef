using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Procedures;

/// <summary>What the routines that are running have in common. <paramref name="ChangedTables"/>: their callers update or delete rows
/// there.</summary>
internal sealed record CallFrame(int Depth, bool MayWrite, IReadOnlyList<long> ChangedTables);

/// <summary>One row with the result of a routine, whose statements run in the transaction and at the snapshot of the caller.</summary>
internal sealed class RoutineCallNode(RoutineInstance instance, IReadOnlyList<BoundExpression> arguments, IReadOnlySet<long> changedTables,
    int slot) : PlanNode
{
    private const int DepthMax = 1_000;

    // Every so many levels the calls go on with an empty stack.
    private const int LevelsPerStack = 8;

    public IReadOnlyList<BoundExpression> Arguments => arguments;

    public bool IsVolatile => instance.Routine.Volatility == Volatility.Volatile;

    public override string Describe() => $"Call {instance.Routine.Name}";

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
        CallFrame outer = run.Context.Frame ?? new CallFrame(0, MayWrite: true, []);
        CallFrame frame = new(outer.Depth + 1, outer.MayWrite && IsVolatile, [.. outer.ChangedTables.Union(changedTables)]);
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
            // A new exception: the position is not one of the client's text, and a stack trace would grow with each level.
            throw error.Within($"SQL function \"{instance.Routine.Name}\"");
        }
    }

    private async ValueTask<SqlValue> RunBodyAsync(SqlValue[] values, StatementRun caller, EvaluationContext context)
    {
        RoutinePlan body = RoutinePlan.Get(instance, context.Server!.Catalog, context);
        bool isSet = instance.Routine.ReturnsSet;
        using StatementMemory.Share memory = caller.Memory.Open();
        List<SqlValue> results = [];
        foreach ((int index, StatementPlan statement) in body.Statements.Index())
        {
            CheckWrites(statement, context);
            if (statement.Targets.Count > 0 && caller.Store is TransactionStore store)
                await store.Writer(context.Server.Session).EnterAsync(statement.Targets, caller.Cancellation).ConfigureAwait(false);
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

    private static void CheckWrites(StatementPlan statement, EvaluationContext context)
    {
        if (!statement.Writes)
            return;
        if (!context.Frame!.MayWrite)
            throw new SqlException(SqlState.FeatureNotSupported, $"{statement.Tag} is not allowed in a non-volatile function");
        context.Server!.Session.Transaction.RequireWritable(statement.Tag, statement.Catalog, statement.Targets);

        // The caller has read its rows already, and would derive index entries from values that are no longer there.
        List<long> reached = [.. statement.ChangedTables];
        for (int i = 0; i < reached.Count && context.Frame.ChangedTables.Count > 0; i++)
        {
            if (context.Frame.ChangedTables.Contains(reached[i]))
                throw SqlException.NotSupported("A function that updates or deletes rows of the table that its caller changes");
            reached.AddRange([.. statement.Catalog.ReferencesTo(reached[i])
                .Where(each => each.Key.OnUpdate >= ReferentialAction.Cascade
                    || (statement.Tag != "UPDATE" && each.Key.OnDelete >= ReferentialAction.Cascade))
                .Select(static each => each.Table.Id).Except(reached)]);
        }
    }
}
