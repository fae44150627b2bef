using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>A bound UNION, INTERSECT or EXCEPT. Conditions on the result are pushed down into all sides.</summary>
/// <remarks>
/// Only a union has more than two sides. Each writes its columns, cast to the common types, into the slots of <paramref name="columns"/>.
/// </remarks>
internal sealed class SetSource(PlanContext plan, SetOperation operation, List<QueryPlan> sides, SlotValue[] columns) : QuerySource
{
    // A side with at most this many rows, or half of all, is sorted for a merge, so that the others need not be read to their end.
    private const double SortedRowsMax = 1_000;

    private readonly int[] _slots = Array.ConvertAll(columns, static column => column.Slot);

    /// <summary>Whether no column of any side needed a cast.</summary>
    public bool HasSameTypes { get; init; }

    public override AccessPath Whole => field ??= PushDown([], RowGoal.All);

    public override bool ChoosesAmongEquals => operation is { Kind: SetOperationKind.Union, IsAll: true }
        ? sides.Exists(static side => side.Source?.ChoosesAmongEquals == true)
        : !Array.TrueForAll(columns, static column => KeyTypes.HasOneForm(column.Type));

    public override bool Accepts(BoundExpression expression, bool isCondition) => operation is { Kind: SetOperationKind.Union, IsAll: true }
        || new GroupInvariance(columns, slot => Array.IndexOf(_slots, slot) >= 0).Holds(expression);

    /// <summary>Returns the branches of a UNION ALL chain that PostgreSQL would flatten, or null for any other set operation.</summary>
    public IEnumerable<QueryPlan>? FindBranches() =>
        operation is { Kind: SetOperationKind.Union, IsAll: true } && HasSameTypes
        && sides.ConvertAll(BranchesOf) is var parts && !parts.Contains(null) ? parts.SelectMany(static part => part!) : null;

    private static IEnumerable<QueryPlan>? BranchesOf(QueryPlan side) => side.Source is SetSource inner ? inner.FindBranches() : [side];

    public override ColumnEstimate? Describe(BoundExpression column)
    {
        int at = Array.IndexOf(columns, column);
        ColumnEstimate? most = at < 0 ? null
            : sides.Select(side => side.Source?.Describe(side.Columns[at].Value)).MaxBy(static each => each?.Distinct);
        return most is null ? null : most with { Statistics = null };
    }

    public override AccessPath PushDown(IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        if (operation.Kind == SetOperationKind.Union && TryMerge(conditions, goal) is { } merged)
            return operation.IsAll ? merged : merged.Then(new DistinctNode(merged.Node, columns), merged.Rows * CostModel.HashProbe);
        List<AccessPath> parts = sides.ConvertAll(side => PlanSide(side, conditions, RowGoal.All));
        List<PlanNode> nodes = parts.ConvertAll(static part => part.Node);
        PlanNode node = (operation.Kind, operation.IsAll) switch
        {
            (SetOperationKind.Union, true) => new AppendNode(nodes),
            (SetOperationKind.Union, false) => new DistinctNode(new AppendNode(nodes), columns),
            _ => new SetOperationNode(nodes[0], nodes[1], columns, operation.Kind == SetOperationKind.Intersect, operation.IsAll),
        };
        double rows = operation.Kind == SetOperationKind.Union ? parts.Sum(static part => part.Rows) : parts[0].Rows;
        return parts[0].Then(node, parts.Skip(1).Sum(static part => part.Cost), rows) with { Setup = parts.Sum(static part => part.Setup) };
    }

    /// <summary>
    /// Plans a union as a merge of ordered inputs, for a consumer that wants only the first rows in an order that indexes provide.
    /// </summary>
    private AccessPath? TryMerge(IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        if (goal.Order.Count == 0 || double.IsInfinity(goal.Rows) || sides.Exists(static side => side.HasSideEffects))
            return null;
        List<AccessPath> parts = sides.ConvertAll(side => PlanSide(side, conditions, goal));
        double sortedRowsMax = Math.Max(SortedRowsMax, sides.Sum(static side => side.Access.Rows) / 2);
        if (!parts.Exists(static part => part.IsOrdered) || parts.Exists(part => !part.IsOrdered && part.Rows > sortedRowsMax))
            return null;

        // The merges form a balanced tree, so that a row passes few of them.
        parts = parts.ConvertAll(InOrder);
        while (parts.Count > 1)
            parts = [.. parts.Chunk(2).Select(pair => pair is [var first, var second] ? Merge(first, second) : pair[0])];
        return parts[0];

        AccessPath Merge(AccessPath first, AccessPath second) =>
            first.Then(new MergeAppendNode(first.Node, second.Node, goal.Order), second.Cost, first.Rows + second.Rows) with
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
