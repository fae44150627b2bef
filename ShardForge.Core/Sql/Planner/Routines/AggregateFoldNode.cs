using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Computes a user-defined aggregate whose functions use tables, for one group.</summary>
/// <remarks>
/// An accumulator cannot wait for the store. So the aggregation only collects each group's arguments in an array, as <c>array_agg</c> does,
/// and this step then calls the functions. <paramref name="inputs"/> reads that array.
/// </remarks>
internal sealed class AggregateFoldNode(RoutineInstance aggregate, UserAggregate.Functions functions, BoundExpression inputs, int slot)
    : PlanNode
{
    /// <summary>The last call's outcome. A window frame that starts with the same rows continues from it, as in PostgreSQL.</summary>
    /// <remarks>A collector creates each record once, so the same instance in the same place means the same rows before it.</remarks>
    private sealed record Folded(int Count, SqlRecord Last, SqlValue State, bool HasState, SqlValue Result);

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, SqlTypes.Unknown)];

    public override bool RunsRowByRow => functions.Transition.Call?.IsVolatile == true || functions.Final?.Call?.IsVolatile == true;

    public override string Describe() => $"Call {aggregate.Routine.Name}";

    /// <summary>Adds the step to a scope, and returns the aggregate's result.</summary>
    public static BoundExpression Bind(
        PlanContext plan, RoutineInstance aggregate, UserAggregate.Functions functions, BoundExpression inputs, Scope scope)
    {
        (int slot, int result) = (plan.Layout.Allocate(), plan.Layout.Allocate());
        QueryPlan query = new(new AggregateFoldNode(aggregate, functions, inputs, slot),
            [new OutputColumn(aggregate.Routine.Name, new SlotValue(aggregate.Result, TypeModifier.None, slot))], IsCorrelated: true);
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, result) { Arguments = [inputs] });
        return new RoutineValue(aggregate.Routine, [inputs], new SlotValue(aggregate.Result, TypeModifier.None, result));
    }

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        row[slot] = await FoldAsync(inputs.Evaluate(seed, run) is { IsNull: false } all ? all.Array.Elements : [], run)
            .ConfigureAwait(false);
        yield return [row];
    }

    private async ValueTask<SqlValue> FoldAsync(SqlValue[] rows, StatementRun run)
    {
        (int first, SqlValue state, bool hasState) = (0, functions.Initial, !functions.Initial.IsNull);
        if (run.FindResult<Folded>(this) is { } known && known.Count <= rows.Length
            && ReferenceEquals(rows[known.Count - 1].Record, known.Last))
        {
            if (known.Count == rows.Length)
                return known.Result;
            (first, state, hasState) = (known.Count, known.State, known.HasState);
        }

        for (int i = first; i < rows.Length; i++)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            SqlValue[] arguments = rows[i].Record.Values;
            if (functions.Skips(arguments))
                continue;
            state = functions.IsStrict && !hasState ? arguments[0]
                : await CallAsync(functions.Transition, [state, .. arguments], run).ConfigureAwait(false);
            hasState = true;
        }

        SqlValue result = functions.Final is { } final
            ? await CallAsync(final, functions.FinalRow(state), run).ConfigureAwait(false) : state;
        if (rows.Length > 0)
            run.KeepResult(this, new Folded(rows.Length, rows[^1].Record, state, hasState, result));
        return result;
    }

    private static async ValueTask<SqlValue> CallAsync(UserAggregate.Part part, SqlValue[] row, StatementRun run) =>
        part.Value.Evaluate(part.Call is { } call ? [await call.CallAsync(row, run).ConfigureAwait(false)] : row, run);

    /// <summary>Collects the arguments of a group as an array of records.</summary>
    internal sealed class Collector(SqlType[] types) : Accumulator
    {
        private readonly List<SqlValue> _rows = [];

        public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) =>
            _rows.Add(SqlValue.From(new SqlRecord(types, [.. arguments])));

        public override SqlValue GetResult() => Cell.Array(SqlTypes.Record, _rows);
    }
}
