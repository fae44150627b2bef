using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Windows;

namespace ShardForge.Sql.Planner;

/// <summary>Turns the calls and subqueries that the binder has collected into operators of a plan.</summary>
internal static class BoundOperators
{
    extension(Subquery subquery)
    {
        public QueryPlan Plan => (QueryPlan)subquery.Query;

        public double CostPerRow => subquery.Query.IsCorrelated ? subquery.Plan.Access.Cost + CostModel.Rerun : CostModel.HashProbe;
    }

    public static PlanNode ApplySubqueries(this AggregateList aggregates, PlanNode node) =>
        aggregates.Subqueries.Count == 0 ? node : new SubqueryNode(node, aggregates.Subqueries);

    public static PlanNode Apply(this PinnedKeys keys, PlanNode node) =>
        keys.Values.Count == 0 ? node : new ProjectNode(node, keys.Values, [.. keys.Slots.Select(static slot => slot.Slot)]);

    /// <remarks>With <paramref name="isSorted"/>, the rows come in an order that serves all windows.</remarks>
    public static PlanNode Apply(this WindowList windows, PlanNode node, bool isSorted) =>
        windows.Calls.Aggregate(windows.Pinned.Apply(node), (input, call) => new WindowNode(input, call, isSorted));

    public static PlanNode Apply(this SetReturningCallList functions, PlanNode node, SubquerySet pending)
    {
        foreach ((SetReturningCall[] calls, ScopeColumn[] columns) in functions.Levels)
        {
            if (pending.Take(calls.SelectMany(static call => call.Arguments)) is [_, ..] queries)
                node = new SubqueryNode(node, queries);
            node = new NestedLoopNode(node, new FunctionScanNode(calls, new ScopeTable("", columns), hasOrdinality: false), isOuter: false);
        }

        return node;
    }
}
