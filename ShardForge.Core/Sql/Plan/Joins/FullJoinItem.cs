using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Joins;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>FULL JOIN: every row of both sides stays.</summary>
/// <remarks><paramref name="merged"/>: the columns of USING, which are computed as <paramref name="mergedValues"/>.</remarks>
internal sealed class FullJoinItem(JoinItem left, JoinItem right, IReadOnlyList<BoundExpression> on, ScopeTable merged,
    IReadOnlyList<BoundExpression> mergedValues) : JoinItem
{
    private Access? _whole;

    public override IReadOnlyList<ScopeTable> Tables { get; } = [.. left.Tables, .. right.Tables, merged];

    public override IReadOnlyList<JoinItem> Parts => [left, right];

    protected override IEnumerable<BoundExpression> Conditions => on;

    public override Access Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        (_whole ??= PlanWhole(plan)).Filter(conditions, Selectivity.Unknown);

    private Access PlanWhole(PlanContext plan)
    {
        plan.Estimates.Matter = true;
        (Access probe, Access build, JoinItem built) = (left.Plan(plan, [], RowGoal.All), right.Plan(plan, [], RowGoal.All), right);
        if (build.Rows > 2 * probe.Rows)
            (probe, build, built) = (build, probe, left);
        JoinKeys keys = new(built, on);
        PlanNode node = new HashJoinNode(probe.Node, keys.Outer, new JoinSide(build.Node, keys.Own, built.Tables), keys.Rest)
        {
            KeepsProbe = true,
            KeepsBuild = true,
        };
        if (mergedValues.Count > 0)
            node = new ProjectNode(node, mergedValues, [.. merged.Columns.Select(static column => column.Slot)]);
        return probe.Then(node, build.CostOf(1) + (build.Rows * CostModel.HashInsert), probe.Rows + build.Rows);
    }
}
