using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>A bound UNION, INTERSECT or EXCEPT. Conditions on the result are pushed down into both sides.</summary>
/// <remarks>Each side writes its columns, cast to the common types, into the slots of <paramref name="columns"/>.</remarks>
internal sealed class SetSource(PlanContext plan, SetOperation operation, QueryPlan left, QueryPlan right, SlotValue[] columns)
    : QuerySource
{
    // A side with at most this many rows is sorted for a merge, so that the other side need not be read to its end.
    private const double SortedRowsMax = 1_000;

    private readonly int[] _slots = Array.ConvertAll(columns, static column => column.Slot);

    /// <summary>Whether no column of either side needed a cast.</summary>
    public bool HasSameTypes { get; init; }

    public override AccessPath Whole => field ??= PushDown([], RowGoal.All);

    /// <summary>EXCEPT keeps a condition out that could tell equal values apart. Pushed down, <c>extract(month from i) = 1</c> would take
    /// <c>'30 days'</c> out of the right side, so that <c>'1 month'</c> of the left side would stay.</summary>
    public override bool Accepts(BoundExpression expression) => operation.Kind != SetOperationKind.Except
        || !SlotFinder.Any(expression, slot => Array.Exists(columns, column => column.Slot == slot && HasSeveralForms(column.Type)));

    private static bool HasSeveralForms(SqlType type) => type.IsRow || type.Element is not null || type.RangeElement is not null
        || type == SqlTypes.Numeric || type == SqlTypes.Float4 || type == SqlTypes.Float8 || type == SqlTypes.Interval
        || type == SqlTypes.Jsonb || type == SqlTypes.Char;

    /// <summary>Returns the branches of a UNION ALL chain that PostgreSQL would flatten, or null for any other set operation.</summary>
    public IEnumerable<QueryPlan>? FindBranches() =>
        operation is { Kind: SetOperationKind.Union, IsAll: true } && HasSameTypes
        && BranchesOf(left) is { } first && BranchesOf(right) is { } second ? first.Concat(second) : null;

    private static IEnumerable<QueryPlan>? BranchesOf(QueryPlan side) => side.Source is SetSource inner ? inner.FindBranches() : [side];

    public override ColumnEstimate? Describe(BoundExpression column)
    {
        int at = Array.IndexOf(columns, column);
        ColumnEstimate? most = at < 0 ? null
            : new[] { left, right }.Select(side => side.Source?.Describe(side.Columns[at].Value)).MaxBy(static each => each?.Distinct);
        return most is null ? null : most with { Statistics = null };
    }

    public override AccessPath PushDown(IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        if (operation is { Kind: SetOperationKind.Union, IsAll: true } && TryMerge(conditions, goal) is { } merged)
            return merged;
        (AccessPath first, AccessPath second) = (PlanSide(left, conditions, RowGoal.All), PlanSide(right, conditions, RowGoal.All));
        PlanNode node = (operation.Kind, operation.IsAll) switch
        {
            (SetOperationKind.Union, true) => new AppendNode([first.Node, second.Node]),
            (SetOperationKind.Union, false) => new DistinctNode(new AppendNode([first.Node, second.Node]), columns),
            _ => new SetOperationNode(first.Node, second.Node, columns, operation.Kind == SetOperationKind.Intersect, operation.IsAll),
        };
        double rows = first.Rows + (operation.Kind == SetOperationKind.Union ? second.Rows : 0);
        return first.Then(node, second.Cost, rows) with { Setup = first.Setup + second.Setup };
    }

    /// <summary>
    /// Plans UNION ALL as a merge of ordered inputs, for a consumer that wants only the first rows in an order that indexes provide.
    /// </summary>
    private AccessPath? TryMerge(IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        if (goal.Order.Count == 0 || double.IsInfinity(goal.Rows) || left.HasSideEffects || right.HasSideEffects)
            return null;
        AccessPath[] sides = [PlanSide(left, conditions, goal), PlanSide(right, conditions, goal)];
        if (!Array.Exists(sides, static side => side.IsOrdered)
            || Array.Exists(sides, static side => !side.IsOrdered && side.Rows > SortedRowsMax))
        {
            return null;
        }

        (AccessPath first, AccessPath second) = (InOrder(sides[0]), InOrder(sides[1]));
        return first.Then(new MergeAppendNode(first.Node, second.Node, goal.Order), second.Cost, first.Rows + second.Rows) with
        {
            Setup = first.Setup + second.Setup,
            IsOrdered = true,
        };

        AccessPath InOrder(AccessPath side) =>
            side.IsOrdered ? side : side.Then(new SortNode(side.Node, goal.Order), CostModel.Sort(side.Rows, side.Rows));
    }

    private AccessPath PlanSide(QueryPlan side, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        BoundExpression[] values = [.. side.Columns.Select(static column => column.Value)];
        (AccessPath access, List<BoundExpression> rest) =
            side.PushDown(plan, conditions, goal, slot => values.ElementAtOrDefault(Array.IndexOf(_slots, slot)));
        return access.Then(new ProjectNode(access.Node, values, _slots)).Filter(rest, Selectivity.Unknown);
    }
}
