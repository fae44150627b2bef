using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>The FROM and WHERE clauses of a query, with its simple views and subqueries replaced by their tables (pull-up).</summary>
/// <remarks><code>
/// from k join (select id, name from c where not deleted) c0 on k.c_id = c0.id order by c0.name
/// from k, c where not c.deleted and k.c_id = c.id order by c.name,  and then c0.id := c.id, c0.name := c.name
/// </code>
/// Conditions and sort keys are restated in the subquery's own slots, and its columns are computed above the join. So the rest of the query
/// is unchanged. A subquery stays one if something that cannot be restated reads its columns, such as a LATERAL item.
/// </remarks>
internal sealed class FlatJoin
{
    // A subquery with a join stays one if the query would get more relations than the search for a join order can compare.
    private const int RelationsMax = 8;

    // Each level of a chain of views copies the conditions of all those below it.
    private const int MergedMax = 32;

    private readonly PlanContext _plan;
    private readonly IReadOnlyList<JoinItem> _written;
    private readonly IReadOnlyList<BoundExpression> _writtenConditions;

    // The merged subqueries. Each comes before those that it contains.
    private readonly List<DerivedItem> _merged = [];

    public FlatJoin(PlanContext plan, IReadOnlyList<JoinItem> items, IReadOnlyList<BoundExpression> conditions)
    {
        (_plan, _written, _writtenConditions) = (plan, items, conditions);
        (Items, Conditions) = (items, conditions);
        StackGuard.Check();
        if (plan.OnlyBinds || plan.ChangesSettings)
            return;
        foreach ((DerivedItem item, bool isNullable) in items.SelectMany(static item => FindSubqueries(item, isNullable: false)))
        {
            if (item.Flattenable?.Join is { } inner && CanMerge(item, inner, isNullable))
                TryMerge(item, inner);
        }
    }

    public IReadOnlyList<JoinItem> Items { get; private set; }

    private IReadOnlyList<BoundExpression> Conditions { get; set; }

    private SubquerySet Steps => _plan.Subqueries.ConditionSubqueries;

    private IEnumerable<JoinItem> Leaves => Items.SelectMany(LeavesOf);

    private IEnumerable<BoundExpression> AllConditions => Conditions.Concat(Items.SelectMany(ConditionsOf));

    /// <summary>Plans the join with further conditions. These and the goal are in the slots of the query as it was written.</summary>
    public AccessPath Plan(IReadOnlyList<BoundExpression> added, RowGoal goal)
    {
        BoundExpression[] restated = [.. added.Select(condition => Restate(condition, _merged)).OfType<BoundExpression>()];
        if (_merged.Count == 0 || restated.Length < added.Count)
            return JoinPlanner.Plan(_plan, _written, [.. _writtenConditions, .. added], goal);
        SortKey[] order = [.. goal.Order.Select(key => Restate(key.Value, _merged) is { } value ? key with { Value = value } : null)
            .OfType<SortKey>()];
        AccessPath access = JoinPlanner.Plan(_plan, Items, [.. Conditions, .. restated.SelectMany(Conjunction.Split)],
            order.Length < goal.Order.Count ? RowGoal.All : goal with { Order = order });
        return Enumerable.Reverse(_merged).Aggregate(
            access, static (below, item) => below.Then(new SubqueryScanNode(below.Node, item.Values, item.Tables[0]) { IsMerged = true }));
    }

    private static IEnumerable<(DerivedItem Item, bool IsNullable)> FindSubqueries(JoinItem item, bool isNullable) => item switch
    {
        DerivedItem derived => [(derived, isNullable)],
        JoinedItem => item.Parts.SelectMany(part => FindSubqueries(part, isNullable)),
        OuterJoinItem outer => [.. FindSubqueries(outer.Left, isNullable), .. FindSubqueries(outer.Right, isNullable: true)],
        _ => [],
    };

    private static IEnumerable<JoinItem> LeavesOf(JoinItem item) =>
        item is JoinedItem or OuterJoinItem ? item.Parts.SelectMany(LeavesOf) : [item];

    private static IEnumerable<BoundExpression> ConditionsOf(JoinItem item) => item switch
    {
        JoinedItem joined => joined.On.Concat(item.Parts.SelectMany(ConditionsOf)),
        OuterJoinItem outer => outer.On.Concat(item.Parts.SelectMany(ConditionsOf)),
        SemiJoinItem semi => semi.On,
        _ => [],
    };

    private bool Owns(int slot) => Items.Any(item => item.Owns(slot));

    private bool CanMerge(DerivedItem item, FlatJoin inner, bool isNullable)
    {
        int relations = inner.Leaves.Count();
        if (relations == 0 || _merged.Count + inner._merged.Count >= MergedMax
            || (relations > 1 && Leaves.Count() + relations - 1 > RelationsMax))
            return false;
        List<Subquery> own = Steps.NeededBy(inner.AllConditions), others = Steps.NeededBy(AllConditions);
        if (own.Exists(static step => step.Arguments is not null) || Leaves.SelectMany(static leaf => leaf.References).Any(item.Owns)
            || SlotFinder.All(others.SelectMany(static step => step.Inputs)).Any(item.Owns)
            || others.Exists(static step => step is { Kind: SubqueryKind.Row, Query.IsCorrelated: true }))
            return false;

        // Above an outer join, only a plain column is NULL by itself where the subquery had no row.
        return !isNullable || (own.Count == 0 && !item.IsCorrelated && !inner.Items.Any(static each => each is SemiJoinItem)
            && item.Tables[0].Columns.All(column => column.UsedSlot < 0 || IsPlain(item.ValueOf(column.UsedSlot)!)));

        bool IsPlain(BoundExpression value) => Restate(value, inner._merged) is SlotValue column && inner.Owns(column.Slot);
    }

    private void TryMerge(DerivedItem item, FlatJoin inner)
    {
        DerivedItem[] chain = [item, .. inner._merged];
        bool isPossible = true;

        // The subquery's own conditions come first, because they may guard its columns.
        List<BoundExpression> conditions = [];
        List<JoinItem> items = [.. Items.SelectMany(each => Replace(each, conditions)), .. inner.Items.OfType<SemiJoinItem>()];
        conditions.AddRange(RestateAll(Conditions));
        if (!isPossible)
            return;
        (Items, Conditions) = (items, conditions);
        _merged.AddRange(chain);

        IEnumerable<JoinItem> Replace(JoinItem part, List<BoundExpression> around)
        {
            StackGuard.Check();
            if (part != item)
                return [Rebuild(part)];
            around.AddRange(inner.Conditions);
            return inner.Items.Where(static each => each is not SemiJoinItem);
        }

        JoinItem Rebuild(JoinItem part)
        {
            List<BoundExpression> first = [], second = [];
            return part switch
            {
                JoinedItem joined =>
                    new JoinedItem([.. part.Parts.SelectMany(each => Replace(each, first))], [.. first, .. RestateAll(joined.On)]),
                OuterJoinItem outer => new OuterJoinItem(JoinedItem.Of([.. Replace(outer.Left, first)], first),
                    JoinedItem.Of([.. Replace(outer.Right, second)], []), [.. second, .. RestateAll(outer.On)]),
                SemiJoinItem semi => RebuildSemiJoin(semi),
                _ => part,
            };
        }

        // A semi-join has to test some relation, which it would not if the column that it compares is a constant.
        SemiJoinItem RebuildSemiJoin(SemiJoinItem semi)
        {
            isPossible &= SlotFinder.All(semi.On).Where(item.Owns)
                .All(slot => Restate(item.ValueOf(slot)!, inner._merged) is { } value && SlotFinder.Any(value, inner.Owns));
            return semi.With(RestateAll(semi.On));
        }

        BoundExpression[] RestateAll(IReadOnlyList<BoundExpression> values)
        {
            BoundExpression[] restated = [.. values.Select(value => Restate(value, chain)).OfType<BoundExpression>()];
            isPossible &= restated.Length == values.Count;
            return [.. restated.SelectMany(Conjunction.Split)];
        }
    }

    /// <returns>Null if the expression has a kind of node that cannot be rebuilt, or would grow too much.</returns>
    private static BoundExpression? Restate(BoundExpression value, IReadOnlyList<DerivedItem> subqueries)
    {
        BoundExpression? restated = value;
        for (int i = 0; i < subqueries.Count && restated is not null; i++)
        {
            restated = SlotFinder.Replace(restated, subqueries[i].ValueOf);
            if (restated?.Size > (long)value.Size + QueryPlan.PushedGrowthMax)
                return null;
        }

        return restated;
    }
}
