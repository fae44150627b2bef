using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>The distinct join keys of an IN or EXISTS subquery. An inner join with these keys is a semi-join.</summary>
internal sealed class DistinctSource(QueryPlan query, BoundExpression[] keys) : QuerySource
{
    public override AccessPath Whole => field ??= Deduplicate(query.Access);

    public override bool IsKnownEmpty(ConstantFoldingEffects constants) => query.Source?.IsKnownEmpty(constants) == true;

    public override bool Accepts(BoundExpression expression) => query.Source?.Accepts(expression) == true;

    public override AccessPath? PushDown(IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        bool isOneKey = keys.All(key => conditions.Any(condition => condition is FunctionValue { Function.Name: "=" }
            && condition.Operands.Contains(key) && !condition.Operands.All(keys.Contains)));
        return conditions.Count == 0 || query.Source?.PushDown(conditions, RowGoal.All) is not { } rows ? null
            : isOneKey ? RowLimit.Any.Apply(rows, []) : Deduplicate(rows);
    }

    public override ColumnEstimate? Describe(BoundExpression column) => query.Source?.Describe(column);

    private AccessPath Deduplicate(AccessPath rows) => rows.Then(new DistinctNode(rows.Node, keys), rows.Rows * CostModel.HashInsert,
        keys.Aggregate(1.0, (count, key) => Math.Min(count * (Describe(key)?.Distinct ?? rows.Rows), rows.Rows)));
}
