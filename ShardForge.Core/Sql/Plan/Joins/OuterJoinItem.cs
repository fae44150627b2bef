using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>LEFT JOIN: every row of the left side stays.</summary>
internal sealed class OuterJoinItem(JoinItem left, JoinItem right, IReadOnlyList<BoundExpression> on) : JoinItem
{
    public JoinItem Left => left;

    public JoinItem Right => right;

    public IReadOnlyList<BoundExpression> On => on;

    public override IReadOnlyList<ScopeTable> Tables => [.. left.Tables, .. right.Tables];

    public override IReadOnlyList<JoinItem> Parts => [left, right];

    protected override IEnumerable<BoundExpression> Conditions => on;

    public override bool IsKnownEmpty(ConstantChoices constants) => left.IsKnownEmpty(constants);

    public override bool Owns(int slot) => left.Owns(slot) || right.Owns(slot);

    public override Access Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        JoinPlanner.Plan(plan, [this], conditions, goal);
}
