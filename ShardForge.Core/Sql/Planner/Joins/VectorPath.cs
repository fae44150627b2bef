using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>A candidate search of a vector index, for the rows that are nearest to <paramref name="Target"/>.</summary>
internal sealed record VectorPath(TableItem Item, IndexMatch Match, SortKey Distance, BoundExpression Target)
{
    // The cost of reading the lists of one search, and of each row that is then fetched. About twice the rows that pass are needed.
    private const double SearchCost = 1_000, FetchCost = 2 * (1 + CostModel.KeyRead);

    /// <summary>Returns the distance that an expression computes, if an index can serve it.</summary>
    public static VectorMetric MetricOf(BoundExpression value) =>
        (value is FunctionValue { Function.Extension: VectorExtension.Name, Operands: [_, _] } call ? call.Function.Name : "") switch
        {
            "<->" or "l2_distance" => VectorMetric.Euclidean,
            "<=>" or "cosine_distance" => VectorMetric.Cosine,
            "<#>" => VectorMetric.InnerProduct,
            _ => VectorMetric.None,
        };

    /// <summary>Returns the search of an index that serves the distance and has all rows that pass the conditions, or null.</summary>
    public static VectorPath? Find(PlanContext plan, TableItem item, IReadOnlyList<BoundExpression> conditions, SortKey distance)
    {
        VectorMetric metric = MetricOf(distance.Value);
        if (metric == VectorMetric.None || distance.Value.Operands is not [var left, var right])
            return null;
        (BoundExpression column, BoundExpression target) = item.IsKnownBeforeScan(right) ? (left, right) : (right, left);
        foreach (TableIndex index in item.Table.Indexes.Where(index => plan.Catalog.UnreadableIndexes?.Contains(index) != true))
        {
            IndexMatch match = new(item, index, plan.Values);
            if (match.Layout is { IsOutdated: false, Refusal: null } && match.Layout.Vectors?.Metric == metric && match.FitsSession(plan)
                && item.IsKnownBeforeScan(target) && match.IsColumn(0, column) && match.HoldsAllRowsOf(conditions))
                return new VectorPath(item, match, distance, target);
        }

        return null;
    }

    /// <summary>Plans the search, or returns null if another index finds so few rows that their exact distances are cheaper.</summary>
    /// <param name="plan">The statement's state.</param>
    /// <param name="conditions">All conditions on the table.</param>
    /// <param name="scan">The scan of the whole table with these conditions.</param>
    /// <param name="exact">The cheapest path without an order.</param>
    public AccessPath? TryPlan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, AccessPath scan, AccessPath exact)
    {
        plan.Estimates.AffectPlan = true;

        // A threshold ends a search, and does not prolong it. What an inverted index finds is known only to an execution, which asks it.
        double fraction = new Selectivity(plan, [Item]).Of(conditions.Where(condition => !Match.Guarantees(condition))
            .Except(Distance.Nearest!.Thresholds.Select(static each => each.Condition)));
        double exactCost = exact.Node is InvertedScanNode tokens ? tokens.Alternatives?.Narrow?.Cost ?? scan.Cost : exact.Cost;
        if (exactCost < scan.Cost && exactCost * fraction <= (SearchCost * fraction) + (FetchCost * Distance.Nearest.Rows))
            return null;
        VectorScanNode node = new(Item.Table, Match.Layout.Index, Distance, Target)
        {
            Rows = (TableScanNode)scan.Node,
            Exact = exact.Node,
            ExactShare = Math.Min(exactCost / scan.Cost, 1),
            Identity = [.. Item.ReadIdentity()],
            Alias = Item.Names.Name,
        };

        // This is the cost of all rows, of which the join planner takes the share that a limit needs. A small table always uses its index.
        return new AccessPath(node, exact.Rows, scan.Cost < SearchCost ? exact.Cost : scan.Cost * FetchCost / 2) { IsOrdered = true };
    }
}
