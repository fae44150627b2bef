using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>
/// A CTE without side effects, which may be inlined. A single reference is inlined if that is cheaper. With several references, inlining
/// must halve the cost.
/// </summary>
internal sealed class InlinableCteSource(QuerySource query, CteScanNode shared) : QuerySource
{
    // If each CTE references the previous CTE twice, inlining doubles the work with each level, so tall plans are not copied.
    private const int CopiedHeightMax = 24;

    public override AccessPath Whole { get; } = query.Whole.Then(shared);

    private QuerySource Query => StackGuard.Descend(query);

    public override bool CanBePulledUp => Query.CanBePulledUp && shared.ReaderCount == 1;

    public override bool IsOwned(int slot) => Query.IsOwned(slot);

    public override List<Subquery> StepsOf(BoundExpression column) => Query.StepsOf(column);

    public override bool FiltersOneTable => CanBePulledUp && Query.FiltersOneTable;

    public override bool IsKnownEmpty(ConstantFoldingEffects constants) => shared.ReaderCount == 1 && Query.IsKnownEmpty(constants);

    public override bool Accepts(BoundExpression expression, bool isCondition) => Query.Accepts(expression, isCondition);

    // All references have to see the same rows.
    public override AccessPath? PushDown(IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        (shared.ReaderCount == 1 || !Query.ChoosesAmongEquals) && Query.PushDown(conditions, goal) is { } own
            && own.Cost < Whole.Cost / Math.Min(shared.ReaderCount, 2)
            && (shared.ReaderCount == 1 || own.Node.Height <= CopiedHeightMax) ? own : null;

    public override ColumnEstimate? Describe(BoundExpression column) => Query.Describe(column);
}
