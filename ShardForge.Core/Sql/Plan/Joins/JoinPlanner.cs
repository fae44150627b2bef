using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Joins;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>Chooses in which order items are joined, and how.</summary>
/// <remarks>Greedy, along conditions: first the item with the cheapest access, then always the one that what is there already leads to
/// most cheaply. So a join never multiplies what a
/// condition would have kept apart, however many tables there are.</remarks>
internal static class JoinPlanner
{
    /// <summary><paramref name="conditions"/>: of WHERE and ON, all of which must hold.</summary>
    public static Access Plan(IReadOnlyList<JoinItem> items, List<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        if (items.Count == 0)
        {
            return new Access(conditions.Count == 0
                ? new SingleRowNode() : new FilterNode(new SingleRowNode(), conditions), AccessCost.OneRow);
        }

        List<JoinItem> left = [.. items];
        List<BoundExpression> open = [.. conditions];
        Access? joined = null;
        while (left.Count > 0)
        {
            Step best = left.Where(item => !item.IsLateral || item == left[0])
                .Select(item => Consider(item, left, open, joined, items.Count == 1 ? order : []))
                .MinBy(static step => step.Cost)!;
            joined = joined is null ? best.Access
                : new Access(Join(joined, best), joined.Cost > best.Access.Cost ? joined.Cost : best.Access.Cost);
            left.Remove(best.Item);
            open.RemoveAll(condition => best.Conditions.Contains(condition));
        }

        return open.Count == 0 ? joined! : joined! with { Node = new FilterNode(joined.Node, open) };
    }

    /// <summary><paramref name="Equalities"/>: between what is joined already and the item, where a hash table may serve.</summary>
    private sealed record Step(JoinItem Item, Access Access, IReadOnlyList<BoundExpression> Conditions,
        IReadOnlyList<FunctionValue> Equalities, int Cost);

    private static Step Consider(
        JoinItem item, List<JoinItem> left, List<BoundExpression> open, Access? joined, IReadOnlyList<SortKey> order)
    {
        BoundExpression[] usable = [.. open.Where(condition =>
            !SlotFinder.Any(condition, slot => left.Exists(other => other != item && other.Owns(slot))))];
        Access access = item.Plan(usable, order);
        if (joined is null)
            return new Step(item, access, usable, [], (int)access.Cost);

        FunctionValue[] equalities = item.IsLateral
            ? [] : [.. usable.OfType<FunctionValue>().Where(condition => IsEquality(condition, item))];
        bool isLookup = access.Cost <= AccessCost.SomeRows;
        int cost = (int)access.Cost + (isLookup || equalities.Length > 0 ? 0 : 10);
        return new Step(item, access, usable, equalities, cost);
    }

    /// <summary>One side is of the item alone, the other of what comes before it.</summary>
    private static bool IsEquality(FunctionValue condition, JoinItem item)
    {
        if (condition.Function.Name != "=" || condition.Operands.Count != 2 || condition.Operands[0].Type != condition.Operands[1].Type)
            return false;
        return IsOf(condition.Operands[0], item) != IsOf(condition.Operands[1], item)
            && (IsOf(condition.Operands[0], item) ? IsApart(condition.Operands[1], item) && IsWhole(condition.Operands[0], item)
                : IsApart(condition.Operands[0], item) && IsWhole(condition.Operands[1], item));
    }

    private static bool IsOf(BoundExpression expression, JoinItem item) => SlotFinder.Any(expression, item.Owns);

    private static bool IsApart(BoundExpression expression, JoinItem item) =>
        !IsOf(expression, item) && SlotFinder.Any(expression, static _ => true);

    private static bool IsWhole(BoundExpression expression, JoinItem item) => !SlotFinder.Any(expression, slot => !item.Owns(slot));

    private static PlanNode Join(Access joined, Step step)
    {
        // One look-up for each row beats reading everything, unless there are very many rows to look up for.
        if (step.Equalities.Count == 0 || (step.Access.Cost <= AccessCost.SomeRows && joined.Cost < AccessCost.Everything)
            || step.Access.Cost == AccessCost.OneRow)
            return new NestedLoopNode(joined.Node, step.Access.Node, [], isOuter: false);
        return CreateHashJoin(joined.Node, step.Item, step.Conditions, step.Equalities, isOuter: false);
    }

    private static HashJoinNode CreateHashJoin(
        PlanNode left, JoinItem item, IReadOnlyList<BoundExpression> conditions, IReadOnlyList<FunctionValue> equalities, bool isOuter)
    {
        // The item is read once, so only what needs nothing but itself can be checked there.
        BoundExpression[] own = [.. conditions.Where(condition => IsWhole(condition, item))];
        BoundExpression[] others = [.. conditions.Where(condition => !own.Contains(condition) && !equalities.Contains(condition))];
        BoundExpression[] leftKeys = [.. equalities.Select(equality => equality.Operands[IsOf(equality.Operands[0], item) ? 1 : 0])];
        BoundExpression[] rightKeys = [.. equalities.Select(equality => equality.Operands[IsOf(equality.Operands[0], item) ? 0 : 1])];
        return new HashJoinNode(left, leftKeys, new JoinSide(item.Plan(own, []).Node, rightKeys, item.Tables), others)
        {
            KeepsProbe = isOuter,
            KeepsOrder = isOuter,
        };
    }

    /// <summary>LEFT JOIN: every row of the left side stays. <paramref name="on"/>: says which rows belong together, and nothing
    /// else.</summary>
    public static PlanNode PlanOuter(PlanNode left, JoinItem right, IReadOnlyList<BoundExpression> on)
    {
        BoundExpression[] pushed = [.. on.Where(condition => IsOf(condition, right))];
        BoundExpression[] ofLeft = [.. on.Where(condition => !pushed.Contains(condition))];
        Access access = right.Plan(pushed, []);
        FunctionValue[] equalities = right.IsLateral
            ? [] : [.. pushed.OfType<FunctionValue>().Where(condition => IsEquality(condition, right))];
        return equalities.Length == 0 || access.Cost == AccessCost.OneRow
            ? new NestedLoopNode(left, access.Node, ofLeft, isOuter: true)
            : CreateHashJoin(left, right, on, equalities, isOuter: true);
    }
}

/// <summary>LEFT JOIN as one item of the joins around it: these may not reach into it.</summary>
internal sealed class OuterJoinItem(IReadOnlyList<JoinItem> left, List<BoundExpression> leftConditions, JoinItem right,
    IReadOnlyList<BoundExpression> on)
    : JoinItem
{
    public override IReadOnlyList<ScopeTable> Tables { get; } = [.. left.SelectMany(static item => item.Tables), .. right.Tables];

    public override IReadOnlyList<JoinItem> Parts => [.. left, right];

    public override bool IsLateral => left.Any(static item => item.IsLateral);

    public override Access Plan(IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        // What only looks at the left side holds before the join as well as after it.
        BoundExpression[] early = [.. conditions.Where(condition => !SlotFinder.Any(condition, right.Owns))];
        Access outer = JoinPlanner.Plan(left, [.. leftConditions, .. early], order);
        PlanNode node = JoinPlanner.PlanOuter(outer.Node, right, on);
        BoundExpression[] late = [.. conditions.Where(condition => !early.Contains(condition))];
        return new Access(late.Length == 0 ? node : new FilterNode(node, late), outer.Cost, outer.IsOrdered);
    }
}

/// <summary>Several items in brackets, joined with each other before anything else.</summary>
internal sealed class JoinedItem(IReadOnlyList<JoinItem> items, List<BoundExpression> conditions) : JoinItem
{
    public override IReadOnlyList<ScopeTable> Tables { get; } = [.. items.SelectMany(static item => item.Tables)];

    public override IReadOnlyList<JoinItem> Parts => items;

    public override bool IsLateral => items.Any(static item => item.IsLateral);

    public override Access Plan(IReadOnlyList<BoundExpression> wanted, IReadOnlyList<SortKey> order) =>
        JoinPlanner.Plan(items, [.. conditions, .. wanted], order);
}

/// <summary>FULL JOIN: every row of both sides stays.</summary>
internal sealed class FullJoinItem(JoinItem left, JoinItem right, IReadOnlyList<BoundExpression> on) : JoinItem
{
    public override IReadOnlyList<ScopeTable> Tables { get; } = [.. left.Tables, .. right.Tables];

    public override IReadOnlyList<JoinItem> Parts => [left, right];

    public override Access Plan(IReadOnlyList<BoundExpression> conditions, IReadOnlyList<SortKey> order)
    {
        PlanNode node = new HashJoinNode(left.Plan([], []).Node, [], new JoinSide(right.Plan([], []).Node, [], right.Tables), on)
        {
            KeepsProbe = true,
            KeepsBuild = true,
        };
        return new Access(conditions.Count == 0 ? node : new FilterNode(node, conditions), AccessCost.Everything);
    }
}
