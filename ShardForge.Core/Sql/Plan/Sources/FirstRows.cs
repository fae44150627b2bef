using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Plan.Joins;

namespace ShardForge.Sql.Plan.Sources;

/// <summary>Finds ways to the first rows of a query that read little of its tables, where the rows of the join are not those of the query,
/// or no index has all of its order. Each method gives null where that saves too little.</summary>
/// <remarks><paramref name="whole"/>: the way to all rows of the join.</remarks>
internal sealed class FirstRows(PlanContext plan, IReadOnlyList<JoinItem> items, BoundExpression[] conditions, Access whole)
{
    // Each try plans the join again.
    private const int LeadingKeysMax = 3;

    private readonly Selectivity _selectivity = new(plan, items);

    /// <summary>The rows in an order, for a reader that stops after so many different combinations of some values.</summary>
    public Access? OfGroups(IReadOnlyList<SortKey> order, IEnumerable<BoundExpression> values, double count) =>
        InOrder(order, count * RowsPerGroup(values));

    /// <summary>All rows that may be within a limit, not in their order yet: the first ones by the leading keys, and their ties.</summary>
    public Access? Candidates(IReadOnlyList<SortKey> order, RowLimit limit)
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

    private Access? InOrder(IReadOnlyList<SortKey> order, double rows)
    {
        if (order.Count == 0 || double.IsInfinity(rows) || !plan.TryReplan())
            return null;

        // Statistics that come later may make it pay.
        plan.Estimates.Matter |= whole.Rows > 1;
        Access ordered = JoinPlanner.Plan(plan, items, conditions, new RowGoal(order, rows));
        return ordered.IsOrdered && ordered.Cost < whole.Cost / 2 ? ordered : null;
    }
}
