using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Printing;

/// <summary>Completes the planner's estimates to the four that EXPLAIN shows for every operator.</summary>
internal sealed class PlanEstimates
{
    // PostgreSQL assumes the same for a value of variable length.
    private const int WidthDefault = 32;

    private readonly StatementPlan _plan;
    private readonly Dictionary<PlanNode, (double Startup, double Total, double Rows)> _costs = [];
    private readonly Dictionary<PlanNode, HashSet<int>> _filled = [], _needed = [];
    private readonly Dictionary<int, int> _widths = [];

    public PlanEstimates(StatementPlan plan)
    {
        _plan = plan;
        BoundExpression[] shown = [.. plan.Rows.Columns.Select(static column => column.Value)];
        _needed[plan.Rows.Node] = [.. SlotFinder.All(shown)];
        PlanNode[] nodes = [.. plan.Rows.Node.AndAllBelow()];
        foreach ((int slot, SqlType type) in nodes.SelectMany(static node => node.Outputs))
            _widths[slot] = WidthOf(type);
        HashSet<BoundExpression> seen = [];
        for (Stack<BoundExpression> open = new(nodes.SelectMany(ExpressionsOf).Concat(shown)); open.TryPop(out BoundExpression? each);)
        {
            if (each is SlotValue value)
                _widths[value.Slot] = WidthOf(value);
            foreach (BoundExpression operand in each.Operands.Where(seen.Add))
                open.Push(operand);
        }

        // An operator comes after the one through which it was reached.
        foreach (PlanNode node in nodes.Where(static node => node.Inputs.Count > 0))
        {
            HashSet<int> needed = [.. _needed[node], .. SlotFinder.All(ExpressionsOf(node))];
            foreach (PlanNode input in node.Inputs)
                _needed.TryAdd(input, node.ReadsOfInput is null ? FilledBy(input) : [.. needed.Where(FilledBy(input).Contains)]);
        }
    }

    /// <summary>Returns the cost until the first row, the cost of all rows, and their number.</summary>
    public (double Startup, double Total, double Rows) CostsOf(PlanNode node)
    {
        if (_costs.TryGetValue(node, out (double Startup, double Total, double Rows) known))
            return known;
        (double Startup, double Total, double Rows)[] inputs = [.. StackGuard.Descend(node.Inputs).Select(CostsOf)];
        (double rows, double total) = node.Estimate ?? (inputs is [var first, ..] ? first.Rows : 1, inputs.Sum(static each => each.Total));
        double startup = node switch
        {
            SortNode or AggregateNode or GroupingSetsNode or SetOperationNode => total,
            HashJoinNode => inputs[0].Startup + inputs[1].Total,
            NestedLoopNode or MergeJoinNode or MergeAppendNode => inputs.Sum(static each => each.Startup),
            _ => inputs.FirstOrDefault().Startup,
        };
        return _costs[node] = (Math.Min(startup, total), total, rows);
    }

    /// <summary>Returns the average bytes of the values that later operators use from an operator's rows.</summary>
    public long WidthOf(PlanNode node) => node == _plan.Rows.Node ? _plan.Rows.Columns.Sum(column => (long)WidthOf(column.Value))
        : _needed[node].Sum(slot => (long)_widths.GetValueOrDefault(slot, WidthDefault));

    private static IEnumerable<BoundExpression> ExpressionsOf(PlanNode node) =>
        (node.ReadsOfInput ?? []).OfType<BoundExpression>().Concat(node.Assignments.Select(static each => each.Value));

    private static int WidthOf(SqlType type) => type.Length > 0 ? type.Length : WidthDefault;

    private int WidthOf(BoundExpression value) => value is SlotValue { Origin: var (oid, number), Type.Length: < 0 }
        && _plan.Catalog.Objects.TryGetRelation(oid, out RelationEntry? relation) && relation.Table is { } table
        && relation.Columns.FirstOrDefault(each => each.Number == number)?.Column is { } column
        && _plan.Estimates.Of(table).Columns.GetValueOrDefault(column.Id) is { Width: > 0 and int width } ? width : WidthOf(value.Type);

    private HashSet<int> FilledBy(PlanNode node) => _filled.GetValueOrDefault(node) ?? (_filled[node] =
    [
        .. node.Outputs.Select(static each => each.Slot), .. node.Assignments.Select(static each => each.Slot),
        .. StackGuard.Descend(node.Inputs).SelectMany(FilledBy),
    ]);
}
