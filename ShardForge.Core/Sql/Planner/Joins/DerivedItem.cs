using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// A subquery in FROM, a view or a CTE reference. Conditions on its columns are pushed down into the query where that is safe.
/// </summary>
internal sealed class DerivedItem(QueryPlan query, ScopeTable names) : JoinItem
{
    private readonly List<(IReadOnlyList<BoundExpression> Conditions, AccessPath Access)> _planned = [];
    private readonly Dictionary<int, ColumnEstimate> _estimates = [];
    private QueryPlan _query = query;

    /// <summary>Whether this is a recursive CTE's reference to itself (the working table).</summary>
    public bool IsRecursion => _query.Node is WorkTableScanNode;

    public bool FiltersOneTable => _query.Source?.FiltersOneTable == true;

    public override IReadOnlyList<ScopeTable> Tables { get; } = [names];

    public IReadOnlyList<int> LateralSlots { get; set; } = [];

    public override IEnumerable<int> References => LateralSlots;

    public override bool IsCorrelated => _query.IsCorrelated;

    public override bool HasSideEffects => _query.HasSideEffects;

    /// <summary>
    /// Prunes the subquery columns that are never read. Call this after the enclosing query has bound all its column references.
    /// </summary>
    public static void DropUnread(PlanContext plan, IEnumerable<JoinItem> items)
    {
        foreach (JoinItem item in items)
        {
            if (item is DerivedItem derived)
                derived._query = derived._query.KeepOnly(plan, i => derived.Tables[0].Columns[i].UsedSlot >= 0);
            DropUnread(plan, item.Parts);
        }
    }

    public override bool IsKnownEmpty(ConstantFoldingEffects constants) => _query.Source?.IsKnownEmpty(constants) == true;

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        if (goal.IsAll && _planned.Find(each => AreSame(each.Conditions, conditions)).Access is { } known)
            return known;
        (AccessPath inner, List<BoundExpression> rest) =
            _query.PushDown(plan, conditions, goal, slot => _query.Columns.ElementAtOrDefault(names.FindSlot(slot))?.Value);
        BoundExpression[] values = [.. _query.Columns.Select(static column => column.Value)];
        AccessPath access = inner.Then(new SubqueryScanNode(inner.Node, values, names), inner.Rows * CostModel.OutputRow)
            .Filter(rest, new Selectivity(plan, [this]).Of(rest));
        if (goal.IsAll)
            _planned.Add((conditions, access));
        return access;
    }

    private static bool AreSame(IReadOnlyList<BoundExpression> left, IReadOnlyList<BoundExpression> right) =>
        left.Count == right.Count && left.Zip(right).All(static pair => pair.First.Matches(pair.Second));

    public override ColumnEstimate? Describe(PlanContext plan, int slot)
    {
        // Cached, because each level of a chain of CTEs asks the level below, and a union asks both sides, which could take exponential
        // time.
        if (_estimates.TryGetValue(slot, out ColumnEstimate? known))
            return known;
        double rows = _query.Access.Rows;
        return _estimates[slot] = _query.Source?.Describe(_query.Columns[names.FindSlot(slot)].Value)
            ?? new ColumnEstimate(Math.Min(rows, ColumnEstimate.DistinctDefault), rows);
    }
}
