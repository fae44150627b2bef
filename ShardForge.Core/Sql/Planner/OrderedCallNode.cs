using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner;

/// <summary>Runs <c>set_config</c>, <c>current_setting</c> or <c>clock_timestamp</c> as a plan step, in order with other steps.</summary>
/// <remarks>
/// Routines and subqueries are steps, which run before the expressions that use their values. In <c>select set_config('app.tenant', …),
/// bill()</c>, a plain call would therefore change the tenant only after the bill. A step also runs for one row at a time.
/// </remarks>
internal sealed class OrderedCallNode(string function, BoundExpression call, int slot) : PlanNode
{
    private const string SetConfig = "set_config";

    public override IEnumerable<BoundExpression?> Reads => [call];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, call.Type)];

    public override bool RunsRowByRow => function == SetConfig;

    public override string Describe() => function;

    /// <summary>Binds a call as a step. Returns null if it is of another function, or if a plain call will do.</summary>
    public static SlotValue? TryBind(PlanContext plan, FunctionCall call, BoundExpression[] arguments, Scope scope)
    {
        string name = call.Name.Name;
        if (name is not (SetConfig or "current_setting" or "clock_timestamp") || call.IsVariadic
            || plan is not { RefusesSteps: false, Written: null, OnlyBinds: false })
        {
            return null;
        }

        if (scope.Calls == CallOrder.Steps || (name == SetConfig && scope.Calls == CallOrder.OutsideSelectList))
            return Bind(plan, call, arguments, scope);
        scope.Calls = name == SetConfig || scope.Calls == CallOrder.PlainChange ? CallOrder.PlainChange : CallOrder.PlainRead;
        return null;
    }

    /// <summary>Returns whether a select list that was bound with plain calls has to be bound again with steps.</summary>
    /// <remarks>Two steps are never the same expression, which GROUP BY and DISTINCT need. So there a mere read stays plain.</remarks>
    public static bool AreNeeded(SelectBody select, Scope scope) => scope.Calls switch
    {
        CallOrder.PlainChange => scope.Subqueries.Count > 0 || scope.Tables.Count > 0,
        CallOrder.PlainRead => select is { GroupBy: [], IsDistinct: false, DistinctOn: [] } && scope.Aggregates!.Calls.Count == 0
            && scope.Subqueries.Exists(static step => step is { IsVolatileCall: true, Query.RunsStatementsOrWaits: true }),
        _ => false,
    };

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        row[slot] = call.Evaluate(seed, run);
        return new List<SqlValue[]>[] { [row] }.ToAsyncEnumerable();
    }

    private static SlotValue Bind(PlanContext plan, FunctionCall call, BoundExpression[] arguments, Scope scope)
    {
        string name = call.Name.Name;
        BoundExpression value = plan.Expressions.Call(OverloadResolver.ResolveFunction(FunctionCatalog.BuiltIn, name,
            Array.ConvertAll(arguments, static argument => argument.Type), call.Position), arguments, call.Position);
        plan.ChangesSettings |= name == SetConfig;
        (int slot, int result) = (plan.Layout.Allocate(), plan.Layout.Allocate());
        QueryPlan query = new(new OrderedCallNode(name, value, slot),
            [new OutputColumn(name, new SlotValue(value.Type, TypeModifier.None, slot))], IsCorrelated: true);
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, result) { Arguments = value.Operands });
        return new SlotValue(value.Type, TypeModifier.None, result);
    }
}
