using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Joins;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>A way to produce rows, with how many are expected and what one run costs (see <see cref="CostModel"/>).</summary>
internal sealed record Access(PlanNode Node, double Rows, double Cost)
{
    public PlanNode Node { get; } = Node.Expect(Rows, Cost);

    /// <summary>Paid once however often it runs: hash tables that are kept.</summary>
    public double Setup { get; init; }

    /// <summary>Rows come in the order that was asked for.</summary>
    public bool IsOrdered { get; init; }

    /// <summary>An index serves conditions on an outer row other than plain equalities.</summary>
    public bool UsesRange { get; init; }

    public double CostOf(double runs) => Setup + (Cost * runs);

    /// <summary>With one more step on top. <paramref name="rows"/>: null: as many as before.</summary>
    public Access Then(PlanNode node, double cost = 0, double? rows = null) =>
        new(node, Math.Clamp(rows ?? Rows, 1, CostModel.RowsMax), Cost + cost)
        {
            Setup = Setup,
            IsOrdered = IsOrdered,
            UsesRange = UsesRange,
        };

    public Access Filter(IReadOnlyList<BoundExpression> conditions, double fraction) =>
        conditions.Count == 0 ? this : Then(new FilterNode(Node, conditions), Rows * CostModel.Condition, Rows * fraction);

    /// <summary>Computes the values of inner queries for each row.</summary>
    public Access Compute(IReadOnlyList<Subquery> queries) => queries.Count == 0 ? this
        : Then(new SubqueryNode(Node, queries), Rows * queries.Sum(static query => query.CostPerRow)) with
        {
            Setup = Setup + queries.Sum(static query => query.Query.Access.CostOf(query.Query.IsCorrelated ? 0 : 1)),
        };

    /// <summary>Runs a step of at most one row first, and this one with that row.</summary>
    public Access After(PlanNode first) => Then(new NestedLoopNode(first, Node, isOuter: false) { RunsOnce = true });
}
