using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>An inner join that is treated as one item, such as one side of an outer join.</summary>
internal sealed class JoinedItem(IReadOnlyList<JoinItem> items, IReadOnlyList<BoundExpression> on) : JoinItem
{
    public IReadOnlyList<BoundExpression> On => on;

    public override IReadOnlyList<ScopeTable> Tables => [.. Parts.SelectMany(static item => item.Tables)];

    public override IReadOnlyList<JoinItem> Parts => StackGuard.Descend(items);

    protected override IEnumerable<BoundExpression> Conditions => on;

    public static JoinItem Of(IReadOnlyList<JoinItem> items, IReadOnlyList<BoundExpression> on) =>
        items.Count == 1 && on.Count == 0 ? items[0] : new JoinedItem(items, on);

    public override bool IsKnownEmpty(ConstantFoldingEffects constants) =>
        on.Any(constants.NeverHolds) || Parts.Any(item => item.IsKnownEmpty(constants));

    public override bool Owns(int slot) => Parts.Any(item => item.Owns(slot));

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        JoinPlanner.Plan(plan, [this], conditions, goal);
}
