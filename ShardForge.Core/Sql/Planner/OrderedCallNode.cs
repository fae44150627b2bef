using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Computes an expression as a plan step, in order with other steps; see <see cref="OrderedCalls"/>.</summary>
internal sealed class OrderedCallNode(BoundExpression call, int slot) : PlanNode
{
    public override IEnumerable<BoundExpression?> Reads => [call];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, call.Type)];

    public override bool RunsRowByRow => VolatilityCheck.MayChangeSettings(call);

    public override string Describe() => call is FunctionValue { Function.Name: var name } ? name : "Result";

    public static QueryPlan Plan(PlanContext plan, BoundExpression value)
    {
        SlotValue result = new(value.Type, TypeModifier.None, plan.Layout.Allocate());
        return new QueryPlan(new OrderedCallNode(value, result.Slot), [new OutputColumn("value", result)], IsCorrelated: true);
    }

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        row[slot] = call.Evaluate(seed, run);
        return new List<SqlValue[]>[] { [row] }.ToAsyncEnumerable();
    }
}
