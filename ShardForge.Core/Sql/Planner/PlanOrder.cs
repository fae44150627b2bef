using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Windows;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner;

/// <summary>Derives the order of a plan's rows from its operators, independently of the planner, for <see cref="PlanVerifier"/>.</summary>
internal static class PlanOrder
{
    /// <summary>Returns whether the rows are sorted by <paramref name="order"/>.</summary>
    public static bool IsPromised(PlanNode node, IReadOnlyList<SortKey> order) =>
        order.Count == 0 || Holds(node, order, static (wanted, given) => wanted.Count <= given.Count && wanted.Zip(given).All(
            static pair => pair.First.Matches(pair.Second)));

    /// <summary>Returns whether rows that are equal in <paramref name="values"/> follow each other.</summary>
    public static bool AreAdjacent(PlanNode node, IReadOnlyList<BoundExpression> values) =>
        Holds(node, [.. values.Select(SortKey.Ascending)], static (wanted, given) =>
        {
            SortKey[] leading = [.. given.TakeWhile(key => wanted.Any(each => each.Value.Matches(key.Value)))];
            return wanted.All(each => leading.Any(key => each.Value.Matches(key.Value)));
        });

    private static bool Holds(PlanNode node, IReadOnlyList<SortKey> wanted, Func<IReadOnlyList<SortKey>, IReadOnlyList<SortKey>, bool> fits)
    {
        StackGuard.Check();
        return node switch
        {
            { Order.Count: > 0 } => fits(wanted, node.Order),
            NestedLoopNode { RunsOnce: true } => Holds(node.Inputs[1], wanted, fits),
            ChoiceNode or AdaptiveLookupNode => node.Inputs.All(input => Holds(input, wanted, fits)),
            SubqueryScanNode or ProjectNode => Holds(node.Inputs[0], [.. wanted.Select(key => Translate(node, key))], fits),
            HashJoinNode join => join is { KeepsOrder: true, KeepsBuild: false } && Holds(node.Inputs[0], wanted, fits),
            FilterNode or LimitNode or LockRowsNode or SubqueryNode or DistinctNode or NestedLoopNode or MergeJoinNode
                or OrderedAggregateNode or WindowNode => Holds(node.Inputs[0], wanted, fits),
            _ => false,
        };
    }

    /// <summary>Restates a sort key in terms of the input of an operator that computes slots.</summary>
    private static SortKey Translate(PlanNode node, SortKey key) => key with
    {
        Value = SlotFinder.Replace(key.Value, slot => node.Assignments.FirstOrDefault(each => each.Slot == slot).Value) ?? key.Value,
    };
}
