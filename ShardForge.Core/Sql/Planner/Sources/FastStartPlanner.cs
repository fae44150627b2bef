using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>
/// Finds fast-start plans for queries with LIMIT that group or deduplicate their rows, or whose order an index gives only in part. Each
/// method returns null if the plan saves too little.
/// </summary>
/// <remarks><paramref name="whole"/> is the plan that reads all rows of the join.</remarks>
internal sealed class FastStartPlanner(PlanContext plan, IReadOnlyList<JoinItem> items, BoundExpression[] conditions, AccessPath whole)
{
    // Limited, because each attempt plans the join again.
    private const int LeadingKeysMax = 3;

    private readonly Selectivity _selectivity = new(plan, items);

    /// <summary>
    /// Plans an ordered scan for a consumer that stops after <paramref name="count"/> distinct combinations of <paramref name="values"/>.
    /// </summary>
    public AccessPath? OfGroups(IReadOnlyList<SortKey> order, IEnumerable<BoundExpression> values, double count) =>
        InOrder(order, count * RowsPerGroup(values));

    /// <summary>
    /// Plans a scan of the rows that can fall within a limit: the first rows by a prefix of the sort keys, and their ties. The caller still
    /// has to sort them.
    /// </summary>
    public AccessPath? Candidates(IReadOnlyList<SortKey> order, RowLimit limit)
    {
        for (int count = Math.Min(order.Count - 1, LeadingKeysMax); count > 0; count--)
        {
            SortKey[] leading = [.. order.Take(count)];
            double rows = limit.Rows + RowsPerGroup(leading.Select(static key => key.Value));
            if (InOrder(leading, rows) is not { } ordered)
                continue;
            LimitNode first = new(ordered.Node, limit.Limit, limit.Offset, leading) { GivesSkipped = true };
            return ordered.Then(first, rows: Math.Min(ordered.Rows, rows)) with { IsOrdered = false };
        }

        return null;
    }

    private double RowsPerGroup(IEnumerable<BoundExpression> values) => whole.Rows / _selectivity.CountGroups(values, whole.Rows);

    private AccessPath? InOrder(IReadOnlyList<SortKey> order, double rows)
    {
        if (order.Count == 0 || double.IsInfinity(rows) || !plan.TryReplan())
            return null;

        // Newer statistics may make the ordered plan worthwhile.
        plan.Estimates.AffectPlan |= whole.Rows > 1;
        AccessPath ordered = JoinPlanner.Plan(plan, items, conditions, new RowGoal(order, rows));
        return ordered.IsOrdered && ordered.Cost < whole.Cost / 2 ? ordered : null;
    }
}
