using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Windows;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>
/// A plan of a query's join whose rows are sorted by the first <paramref name="Presorted"/> keys of the query's order. For a query with
/// groups or windows, they are in the order that those need.
/// </summary>
internal sealed record FastStart(AccessPath Access, int Presorted);

/// <summary>
/// Finds fast-start plans for queries with LIMIT that group, deduplicate or number their rows, or whose order an index gives only in part.
/// Each method returns null if the plan saves too little.
/// </summary>
/// <remarks><paramref name="planJoin"/> plans the query's join for a goal, and <paramref name="whole"/> reads all its rows.</remarks>
internal sealed class FastStartPlanner(PlanContext plan, Selectivity selectivity, Func<RowGoal, AccessPath> planJoin, AccessPath whole)
{
    // Limited, because each attempt plans the join again.
    private const int LeadingKeysMax = 3;

    /// <summary>Plans a query that wants <paramref name="count"/> rows, if no plan gives all of its order.</summary>
    public FastStart? OfRows(IReadOnlyList<SortKey> order, double count) => InLeadingOrder(order, order.Count - 1, count);

    /// <summary>Plans a query that stops after <paramref name="count"/> distinct combinations of <paramref name="values"/>.</summary>
    public FastStart? OfDistinct(IReadOnlyList<SortKey> order, IEnumerable<BoundExpression> values, double count) =>
        InLeadingOrder(order, order.Count, count * RowsPerGroup(values));

    /// <summary>Plans the input of a streaming aggregation, in which the rows of each group are adjacent.</summary>
    public FastStart? OfGroups(IReadOnlyList<SortKey> order, IReadOnlyList<BoundExpression> values, double count)
    {
        SortKey[] leading = [.. order.TakeWhile(key => values.Any(key.Value.Matches))];
        SortKey[] all = [.. leading, .. values.Where(value => !leading.Any(key => key.Value.Matches(value))).Select(SortKey.Ascending)];
        double rows = (count * RowsPerGroup(values)) + (leading.Length < order.Count ? RowsPerGroup(ValuesOf(leading)) : 0);
        return leading.Length > 0 && InOrder(all, rows) is { } sorted ? new(sorted, leading.Length) : null;
    }

    /// <summary>Plans the input of window functions that can all share one order.</summary>
    public FastStart? OfWindows(IReadOnlyList<SortKey> order, List<WindowCall> calls, double count)
    {
        SortKey[] keys = calls.Select(WindowNode.KeysOf).MaxBy(static each => each.Length)!;
        int presorted = CountShared(order, keys);
        if (calls.Select(WindowNode.KeysOf).Any(own => CountShared(own, keys) < own.Length) || (order.Count > 0 && presorted == 0))
            return null;
        double rows = count + calls.Max(call => WindowPartition.CanStream(call) ? 0 : RowsPerGroup(call.PartitionBy));
        return InOrder(keys, rows) is { } sorted ? new(sorted, presorted) : null;
    }

    private static int CountShared(IEnumerable<SortKey> left, IEnumerable<SortKey> right) =>
        left.Zip(right).TakeWhile(static pair => pair.First.Matches(pair.Second)).Count();

    private static IEnumerable<BoundExpression> ValuesOf(IEnumerable<SortKey> keys) => keys.Select(static key => key.Value);

    private double RowsPerGroup(IEnumerable<BoundExpression> values) => whole.Rows / selectivity.CountGroups(values, whole.Rows);

    private AccessPath? InOrder(SortKey[] keys, double rows) =>
        InLeadingOrder(keys, keys.Length, rows) is not var (access, presorted) ? null
        : presorted == keys.Length ? access
        : access.Then(new IncrementalSortNode(access.Node, keys, presorted), CostModel.Sort(access.Rows, access.Rows));

    /// <summary>Finds a plan that gives as many leading keys as possible, and at most <paramref name="countMax"/>.</summary>
    private FastStart? InLeadingOrder(IReadOnlyList<SortKey> order, int countMax, double rows)
    {
        for (int count = countMax; count > 0 && double.IsFinite(rows) && plan.TryReplan(); count = Math.Min(count - 1, LeadingKeysMax))
        {
            // Newer statistics may make the ordered plan worthwhile.
            plan.Estimates.AffectPlan |= whole.Rows > 1;
            SortKey[] leading = [.. order.Take(count)];
            AccessPath ordered = planJoin(new RowGoal(leading, rows + (count < order.Count ? RowsPerGroup(ValuesOf(leading)) : 0)));
            if (ordered.IsOrdered && ordered.Cost < whole.Cost / 2)
                return new(ordered, count);
        }

        return null;
    }
}
