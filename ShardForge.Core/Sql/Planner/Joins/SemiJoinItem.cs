using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>The subquery of EXISTS, IN, NOT EXISTS or NOT IN, as a relation joined under the conditions <see cref="On"/>.</summary>
/// <remarks>
/// Once the relations that the conditions read are joined, <see cref="JoinStep"/> looks for the first match of each row in
/// <see cref="Inner"/>. If the conditions are all equalities, a semi-join can also come earlier: an inner join with the distinct
/// <paramref name="keys"/> gives the same rows, and <see cref="Plan"/> returns those.
/// </remarks>
internal sealed class SemiJoinItem(JoinItem inner, IReadOnlyList<BoundExpression> on, IReadOnlyList<BoundExpression> keys) : JoinItem
{
    public JoinItem Inner => StackGuard.Descend(inner);

    public IReadOnlyList<BoundExpression> On => on;

    /// <summary>Whether the rows without a match are wanted.</summary>
    public required bool IsAnti { get; init; }

    /// <summary>Whether the keys are all that the conditions compare with other relations.</summary>
    public required bool IsEquijoin { get; init; }

    public override IReadOnlyList<ScopeTable> Tables => Inner.Tables;

    public override IReadOnlyList<JoinItem> Parts => [Inner];

    /// <summary>The columns that the conditions read. A hash table needs no others.</summary>
    public ScopeTable Compared => field ??= new ScopeTable(
        "", [.. Tables.SelectMany(static table => table.Columns).IntersectBy(SlotFinder.All(on), static column => column.UsedSlot)]);

    public SemiJoinItem With(IReadOnlyList<BoundExpression> conditions) =>
        new(inner, conditions, keys) { IsAnti = IsAnti, IsEquijoin = IsEquijoin };

    public override bool IsKnownEmpty(ConstantFoldingEffects constants) =>
        !IsAnti && (Inner.IsKnownEmpty(constants) || on.Any(constants.NeverHolds));

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        Deduplicate(plan, Inner.Plan(plan, conditions, RowGoal.All), keys);

    /// <summary>Keeps one of the subquery's rows for each combination of <paramref name="values"/>.</summary>
    public AccessPath Deduplicate(PlanContext plan, AccessPath rows, IReadOnlyList<BoundExpression> values) =>
        rows.Then(new DistinctNode(rows.Node, values), rows.Rows * CostModel.HashInsert, CountDistinct(plan, rows, values));

    public double CountDistinct(PlanContext plan, AccessPath rows, IReadOnlyList<BoundExpression> values) => values.Aggregate(
        1.0, (count, value) => Math.Min(count * (new Selectivity(plan, [Inner]).Describe(value)?.Distinct ?? rows.Rows), rows.Rows));
}
