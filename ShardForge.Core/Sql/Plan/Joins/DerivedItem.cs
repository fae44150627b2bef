using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.CommonTables;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>An inner query, a view or a name of WITH. Conditions on its columns are pushed into the query where it allows that.</summary>
internal sealed class DerivedItem(QueryPlan query, ScopeTable names) : JoinItem
{
    private readonly BoundExpression[] _values = [.. query.Columns.Select(static column => column.Value)];
    private readonly List<(IReadOnlyList<BoundExpression> Conditions, Access Access)> _planned = [];

    /// <summary>The rows of a recursive query, used by itself.</summary>
    public bool IsRecursion => query.Node is WorkingRowsNode;

    public override IReadOnlyList<ScopeTable> Tables { get; } = [names];

    public IReadOnlyList<int> LateralSlots { get; set; } = [];

    public override IEnumerable<int> References => LateralSlots;

    public override bool IsCorrelated => query.IsCorrelated;

    public override bool HasSideEffects => query.HasSideEffects;

    public override Access Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        if (goal.IsAll && _planned.Find(each => AreSame(each.Conditions, conditions)).Access is { } known)
            return known;
        (Access inner, List<BoundExpression> rest) =
            query.Narrow(plan, conditions, goal, slot => _values.ElementAtOrDefault(names.FindSlot(slot)));
        Access access = inner.Then(new DerivedNode(inner.Node, _values, names), inner.Rows * CostModel.OutputRow)
            .Filter(rest, new Selectivity(plan, [this]).Of(rest));
        if (goal.IsAll)
            _planned.Add((conditions, access));
        return access;
    }

    private static bool AreSame(IReadOnlyList<BoundExpression> left, IReadOnlyList<BoundExpression> right) =>
        left.Count == right.Count && left.Zip(right).All(static pair => pair.First.Matches(pair.Second));

    public override ColumnEstimate? Describe(PlanContext plan, int slot)
    {
        double rows = query.Access.Rows;
        return query.Source?.Describe(_values[names.FindSlot(slot)]) ?? new ColumnEstimate(Math.Min(rows, ColumnEstimate.DistinctDefault),
            rows);
    }
}
