using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// An access path: a candidate plan with its estimated row count and the cost of one execution (see <see cref="CostModel"/>).
/// </summary>
internal sealed record AccessPath(PlanNode Node, double Rows, double Cost)
{
    public PlanNode Node { get; } = Node.Expect(Rows, Cost);

    /// <summary>The cost that is paid once however often the plan runs, such as building a hash table that is kept.</summary>
    public double Setup { get; init; }

    /// <summary>Whether the plan returns rows in the requested order.</summary>
    public bool IsOrdered { get; init; }

    /// <summary>Whether an index serves a condition on the outer row that is not a plain equality.</summary>
    public bool UsesRange { get; init; }

    public double CostOf(double runs) => Setup + (Cost * runs);

    /// <summary>Puts another operator on top of the plan. If <paramref name="rows"/> is null, the row estimate is unchanged.</summary>
    public AccessPath Then(PlanNode node, double cost = 0, double? rows = null) =>
        new(node, Math.Clamp(rows ?? Rows, 1, CostModel.RowsMax), Cost + cost)
        {
            Setup = Setup,
            IsOrdered = IsOrdered,
            UsesRange = UsesRange,
        };

    public AccessPath Filter(IReadOnlyList<BoundExpression> conditions, double fraction) =>
        conditions.Count == 0 ? this : Then(new FilterNode(Node, conditions), Rows * CostModel.Condition, Rows * fraction);

    /// <summary>Adds an operator that evaluates subqueries for each row.</summary>
    public AccessPath Compute(IReadOnlyList<Subquery> queries) => queries.Count == 0 ? this
        : Then(new SubqueryNode(Node, queries), Rows * queries.Sum(static query => query.CostPerRow)) with
        {
            Setup = Setup + queries.Sum(static query => query.Plan.Access.CostOf(query.Query.IsCorrelated ? 0 : 1)),
        };

    /// <summary>Runs <paramref name="first"/>, which returns at most one row, and then runs this plan with that row as its input.</summary>
    public AccessPath After(PlanNode first) => Then(new NestedLoopNode(first, Node, isOuter: false) { RunsOnce = true });
}
