using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Calls a routine and produces one row with its result.</summary>
internal sealed class RoutineCallNode(RoutineInstance instance, CatalogImage catalog, IReadOnlyList<BoundExpression> arguments, int slot)
    : PlanNode, ICallNode
{
    public Routine Routine => instance.Routine;

    public bool IsVolatile => instance.Routine.Volatility == Volatility.Volatile;

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, SqlTypes.Unknown)];

    public override string Describe() => $"Call {instance.Routine.Name}";

    public override bool RunsRowByRow => IsVolatile;

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        row[slot] = await CallAsync(seed, run).ConfigureAwait(false);
        run.Context.Server?.FollowSettings();
        yield return [row];
    }

    public ValueTask<SqlValue> CallAsync(SqlValue[] row, StatementRun run)
    {
        SqlValue[] values = RowComparer.KeyOf(arguments, row, run);
        return instance.Routine.IsStrict && Array.Exists(values, static value => value.IsNull) ? default
            : RoutineCall.Language.TryRepeat(instance, values, run, out ValueTask<SqlValue> result) ? result
            : RoutineCall.RunAsync(new RoutineInvocation(instance, values, catalog), run);
    }
}
