using ShardForge.Sql.Execution;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;

namespace ShardForge.Sql.Plan.Sources;

/// <summary>UNION, INTERSECT or EXCEPT. A condition on the result holds for both sides.</summary>
/// <remarks>Each side puts its columns, which have the common types, into <paramref name="columns"/>.</remarks>
internal sealed class SetSource(PlanContext plan, SetOperation operation, QueryPlan left, QueryPlan right, SlotValue[] columns)
    : QuerySource
{
    private readonly int[] _slots = Array.ConvertAll(columns, static column => column.Slot);

    public override Access Whole => field ??= Narrow([], RowGoal.All);

    public override bool Accepts(BoundExpression expression) => true;

    public override Access Narrow(IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        (Access first, Access second) = (PlanSide(left, conditions), PlanSide(right, conditions));
        PlanNode node = (operation.Kind, operation.IsAll) switch
        {
            (SetOperationKind.Union, true) => new AppendNode([first.Node, second.Node]),
            (SetOperationKind.Union, false) => new DistinctNode(new AppendNode([first.Node, second.Node]), columns),
            _ => new SetOperationNode(first.Node, second.Node, columns, operation.Kind == SetOperationKind.Intersect, operation.IsAll),
        };
        double rows = first.Rows + (operation.Kind == SetOperationKind.Union ? second.Rows : 0);
        return first.Then(node, second.Cost, rows) with { Setup = first.Setup + second.Setup };
    }

    private Access PlanSide(QueryPlan side, IReadOnlyList<BoundExpression> conditions)
    {
        BoundExpression[] values = [.. side.Columns.Select(static column => column.Value)];
        (Access access, List<BoundExpression> rest) =
            side.Narrow(plan, conditions, RowGoal.All, slot => values.ElementAtOrDefault(Array.IndexOf(_slots, slot)));
        return access.Then(new ProjectNode(access.Node, values, _slots)).Filter(rest, Selectivity.Unknown);
    }
}
