using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// A LEFT JOIN, which preserves the unmatched rows of the left side. A RIGHT JOIN is bound as this with its sides swapped.
/// </summary>
internal sealed class OuterJoinItem(JoinItem left, JoinItem right, IReadOnlyList<BoundExpression> on) : JoinItem
{
    public JoinItem Left => StackGuard.Descend(left);

    public JoinItem Right => StackGuard.Descend(right);

    public IReadOnlyList<BoundExpression> On => on;

    public override IReadOnlyList<ScopeTable> Tables => [.. Left.Tables, .. Right.Tables];

    public override IReadOnlyList<JoinItem> Parts => [Left, Right];

    protected override IEnumerable<BoundExpression> Conditions => on;

    public override bool IsKnownEmpty(ConstantFoldingEffects constants) => Left.IsKnownEmpty(constants);

    public override bool Owns(int slot) => Right.Owns(slot) || Left.Owns(slot);

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        JoinPlanner.Plan(plan, [this], conditions, goal);
}
