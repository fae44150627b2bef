using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// A join item with additional computed columns, namely the merged columns of USING. <paramref name="values"/> computes them.
/// </summary>
internal sealed class ExtendedItem(JoinItem item, ScopeTable added, IReadOnlyList<BoundExpression> values) : JoinItem
{
    public override IReadOnlyList<ScopeTable> Tables { get; } = [.. item.Tables, added];

    public override IReadOnlyList<JoinItem> Parts => [StackGuard.Descend(item)];

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        StackGuard.Check();
        ILookup<bool, BoundExpression> needAdded = conditions.ToLookup(each => SlotFinder.Any(each, slot => added.FindSlot(slot) >= 0));
        AccessPath inner = item.Plan(plan, [.. needAdded[false]], RowGoal.All);
        return inner.Then(new ProjectNode(inner.Node, values, [.. added.Columns.Select(static column => column.Slot)]))
            .Filter([.. needAdded[true]], Selectivity.Unknown);
    }
}
