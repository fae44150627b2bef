using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>The items of a FROM clause as a flat list of relations, with the conditions between them.</summary>
/// <remarks>
/// A left join can be reordered with the inner joins around it, provided that its nullable side is joined after the relations that its ON
/// reads, and other conditions on that side are checked after the join. If such a condition rejects NULLs, the left join becomes an inner
/// join.
/// </remarks>
internal sealed class JoinGraph
{
    private readonly Dictionary<int, JoinRelation> _owners = [];
    private readonly Dictionary<int, int> _filters = [];        // from the slot of a subquery to the first step that runs it
    private readonly PlanContext _plan;
    private readonly IReadOnlyList<Subquery> _computed;

    /// <summary>Builds the graph. <paramref name="computed"/> are the subqueries that are evaluated before the join starts.</summary>
    public JoinGraph(
        PlanContext plan, IReadOnlyList<JoinItem> items, IEnumerable<BoundExpression> given, IReadOnlyList<Subquery> computed, RowGoal goal)
    {
        _plan = plan;
        _computed = computed;
        List<BoundExpression> conditions =
            [.. given, .. items.OfType<SemiJoinItem>().Where(static semi => !semi.IsAnti).SelectMany(static semi => semi.On)];
        foreach (JoinItem item in items)
            Flatten(item, conditions);
        conditions = [.. conditions.SelectMany(Factor)];
        Items = [.. Relations.Select(static relation => relation.Item!)];
        Selectivity = new Selectivity(plan, Items);
        RelationSet all = Relations.Aggregate(default(RelationSet), static (set, relation) => set | relation.Self);
        foreach (JoinRelation relation in Relations)
            Link(relation);

        IsRepeated = Relations.Exists(static relation =>
            relation is { IsLateral: false, Item: DerivedItem or FunctionItem, Item.IsCorrelated: true })
            || SlotFinder.All(conditions.Concat(Relations.SelectMany(static relation => relation.On)))
                .Any(slot => !_owners.ContainsKey(slot) && plan.Subqueries.ConditionSubqueries.Find(slot) is null);

        // Under a LIMIT the calls stay after the joins, so that a routine takes no lock for the rows that only fill a hash table.
        if (double.IsInfinity(goal.Rows))
            ScanCalls.Move(plan, this, conditions);
        conditions.RemoveAll(condition => TryAddFilter(condition, all));
        Equalities = new EqualityClasses(conditions, slot => _owners.GetValueOrDefault(slot));
        foreach (BoundExpression condition in conditions.Concat(Equalities.Derive(plan)))
            AddEdge(condition, all);
        foreach (BoundExpression choice in conditions.Where(static condition => condition is LogicValue { IsAnd: false }))
            AddWeakened(choice, all);
    }

    public List<JoinRelation> Relations { get; } = [];

    public IReadOnlyList<JoinItem> Items { get; }

    public Selectivity Selectivity { get; }

    public EqualityClasses Equalities { get; }

    /// <summary>Conditions that read no relation. They are checked once, before any row is read.</summary>
    public List<BoundExpression> Gates { get; } = [];

    /// <summary>Whether the join depends on an outer row, and so is expected to run many times.</summary>
    public bool IsRepeated { get; }

    public RelationSet ReadBy(BoundExpression expression) => OwnersOf(SlotFinder.All([expression]));

    private RelationSet OwnersOf(IEnumerable<int> slots) =>
        slots.Aggregate(default(RelationSet), (set, slot) => _owners.TryGetValue(slot, out JoinRelation? owner) ? set | owner.Self : set);

    private List<BoundExpression> Factor(BoundExpression condition) => Conjunction.Factor(condition, _plan.Subqueries.ConditionSubqueries);

    private void Flatten(JoinItem item, List<BoundExpression> conditions)
    {
        StackGuard.Check();
        if (item is OuterJoinItem outer && !conditions.Exists(condition => Conjunction.RejectsNulls(condition, outer.Right.Owns)))
        {
            Flatten(outer.Left, conditions);
            Add(new JoinRelation(Relations.Count, outer.Right) { IsOuter = true, On = [.. outer.On.SelectMany(Factor)] });
        }
        else if (item is SemiJoinItem semi)
        {
            Add(new JoinRelation(Relations.Count, semi.Inner) { Semi = semi, IsOuter = semi.IsAnti, On = semi.IsAnti ? [.. semi.On] : [] });
        }
        else if (((item as OuterJoinItem)?.On ?? (item as JoinedItem)?.On) is { } on)
        {
            conditions.InsertRange(0, on);
            foreach (JoinItem part in item.Parts)
                Flatten(part, conditions);
        }
        else
        {
            Add(new JoinRelation(Relations.Count, item));
        }
    }

    private void Add(JoinRelation relation)
    {
        Relations.Add(relation);
        foreach (ScopeColumn column in relation.Item!.Tables.SelectMany(static table => table.Columns))
        {
            if (column.UsedSlot >= 0)
                _owners[column.UsedSlot] = relation;
        }
    }

    private void Link(JoinRelation relation)
    {
        relation.Queries = QueriesOf(relation.On);
        RelationSet lateral = OwnersOf(relation.Item?.References ?? []);
        relation.IsLateral = !lateral.IsEmpty;
        RelationSet read = OwnersOf(SlotFinder.All(relation.On.Concat(relation.Queries.SelectMany(static query => query.Inputs))));
        relation.Required |= (lateral | read).Without(relation.Self);
        if (relation.Semi is not { } semi)
            return;
        relation.Tested = OwnersOf(SlotFinder.All(semi.On)).Without(relation.Self);
        relation.Neighbours |= relation.Tested;
        relation.Required |= semi.IsEquijoin ? default : relation.Tested;
    }

    public List<Subquery> QueriesOf(IEnumerable<BoundExpression> conditions) =>
        [.. _plan.Subqueries.ConditionSubqueries.NeededBy(conditions).Except(_computed)];

    /// <summary>
    /// Makes a condition with subqueries a join step of its own. Conditions that share a subquery, as the halves of BETWEEN do, share a
    /// step, so that the subquery runs once.
    /// </summary>
    private bool TryAddFilter(BoundExpression condition, RelationSet all)
    {
        Interrupts.Check();
        List<Subquery> queries = QueriesOf([condition]);
        if (queries.Count == 0)
            return false;
        bool isVolatile = VolatilityCheck.IsVolatile(condition) || queries.Exists(static query => query.IsCall);
        if (!isVolatile && queries.SelectMany(static query => query.Inputs).Append(condition).All(value => ReadBy(value).IsEmpty))
        {
            Gates.Add(condition);
            return true;
        }

        int at = queries.Min(query => _filters.GetValueOrDefault(query.Slot, Relations.Count));
        if (at == Relations.Count)
            Relations.Add(new JoinRelation(at, item: null));
        queries.ForEach(query => _filters[query.Slot] = at);
        JoinRelation filter = Relations[at];
        filter.On.Add(condition);
        filter.Required |= isVolatile ? all : default;
        Link(filter);
        return true;
    }

    /// <summary>
    /// Derives single-relation filters from an OR over several relations. The OR must wait until they are all joined, but the derived
    /// filters can be applied in the scans.
    /// </summary>
    private void AddWeakened(BoundExpression choice, RelationSet all)
    {
        RelationSet reads = ReadBy(choice);
        foreach (JoinRelation relation in Relations.Where(each => !each.IsOuter && reads.Contains(each.Self) && reads != each.Self))
        {
            if (Conjunction.Weaken(choice, slot => _owners.GetValueOrDefault(slot) == relation) is not { } own)
                continue;
            AddEdge(own, all);
            Selectivity.NoteImplied(choice, own);
        }
    }

    private void AddEdge(BoundExpression condition, RelationSet all)
    {
        Interrupts.Check();
        if (condition is ConstantValue { Value.Boolean: true })
            return;
        RelationSet reads = ReadBy(condition);
        if (reads.IsEmpty && VolatilityCheck.IsVolatile(condition))
            reads = all;
        if (reads.IsEmpty)
            Gates.Add(condition);
        foreach (JoinRelation relation in Relations.Where(relation => reads.Contains(relation.Self)))
        {
            relation.Edges.Add((condition, reads));
            relation.Neighbours |= reads;
        }
    }
}
