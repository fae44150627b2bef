using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>A FULL JOIN, which preserves the unmatched rows of both sides. It is always planned as a hash join.</summary>
/// <remarks><paramref name="queries"/> are the subqueries in the join condition. They run for each row of the probe side.</remarks>
internal sealed class FullJoinItem(JoinItem left, JoinItem right, IReadOnlyList<BoundExpression> on, IReadOnlyList<Subquery> queries)
    : JoinItem
{
    private AccessPath? _whole;

    public override IReadOnlyList<ScopeTable> Tables { get; } = [.. left.Tables, .. right.Tables];

    public override IReadOnlyList<JoinItem> Parts => [StackGuard.Descend(left), right];

    protected override IEnumerable<BoundExpression> Conditions => on;

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        (_whole ??= PlanWhole(plan)).Filter(conditions, Selectivity.Unknown);

    private bool IsReadByQueries(JoinItem side) => SlotFinder.All(queries.SelectMany(static query => query.Inputs)).Any(side.Owns);

    private AccessPath PlanWhole(PlanContext plan)
    {
        StackGuard.Check();
        plan.Estimates.AffectPlan = true;
        (AccessPath probe, AccessPath build, JoinItem built) = (left.Plan(plan, [], RowGoal.All), right.Plan(plan, [], RowGoal.All), right);
        if (IsReadByQueries(left) && IsReadByQueries(right))
            throw SqlException.NotSupported("A subquery that reads both sides in the condition of a full join");
        if (IsReadByQueries(right) || (build.Rows > 2 * probe.Rows && !IsReadByQueries(left)))
            (probe, build, built) = (build, probe, left);
        probe = probe.Compute(queries);
        JoinKeys keys = new(built, on);
        PlanNode node = new HashJoinNode(probe.Node, keys.Outer, new JoinSide(build.Node, keys.Own, built.Tables), keys.Rest)
        {
            KeepsProbe = true,
            KeepsBuild = true,
        };
        return probe.Then(node, build.CostOf(1) + (build.Rows * CostModel.HashInsert), probe.Rows + build.Rows);
    }
}
