using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Planner.Sources;

/// <summary>Builds the operator tree of a bound SELECT.</summary>
/// <remarks><code>
/// join → group → having → windows → set functions → sort → distinct → lock → limit
/// </code>
/// Each subquery in <paramref name="queries"/> runs just before the first operator that needs its value. A subquery that is only in the
/// select list therefore runs only for the rows within the limit.
/// </remarks>
internal sealed class SelectSource(PlanContext plan, IReadOnlyList<JoinItem> items, IReadOnlyList<BoundExpression> conditions,
    SelectOutput output, IReadOnlyList<Subquery> queries) : QuerySource
{
    private readonly SetReturningCallList _groupedFunctions = output.GroupedFunctions;
    private readonly List<(BoundExpression Value, int Slot)> _pinned = output.PinVolatileColumns(plan.Layout);
    private readonly Selectivity _selectivity = new(plan, items);

    public IReadOnlyList<JoinItem> Items => items;

    public IReadOnlyList<BoundExpression> Conditions => conditions;

    /// <summary>The FROM and WHERE clauses as they are planned, with simple subqueries merged in.</summary>
    public FlatJoin Join => field ??= new(plan, items, conditions);

    /// <summary>Whether the query only joins, filters and computes columns, so that an enclosing query can do that itself.</summary>
    public bool CanBeFlattened => CanBePulledUp && !IsVolatile && Locks?.IsEmpty != false && _pinned.Count == 0
        && new SubquerySet(queries).NeededBy(Outputs).Count == 0 && !queries.Any(static query => query.HasSideEffects);

    public bool IsDistinct { get; init; }

    public LockingClauses? Locks { get; init; }

    public RowLimit? Limit { get; init; }

    public bool IsVolatile { get; init; }

    /// <summary>Whether FROM or WHERE is volatile, and not only what is computed from their rows.</summary>
    public bool HasVolatileInput { get; init; }

    /// <summary>The number of references to outer queries.</summary>
    public int OuterUses { get; init; }

    public override bool CanBePulledUp => output is { Streams: true, Order: [] } && !IsDistinct && Limit is null && !HasWith;

    public override AccessPath Whole => field ??= PushDown([], RowGoal.All);

    private IEnumerable<BoundExpression> WindowClauses => output.Windows.Calls
        .SelectMany(static call => new[] { call.Filter, call.Frame.StartOffset, call.Frame.EndOffset }).OfType<BoundExpression>();

    private IEnumerable<BoundExpression> Outputs => output.Columns.Select(static column => column.Value);

    /// <summary>
    /// Whether set-returning functions run after DISTINCT ON. They do unless DISTINCT ON or the sort may need their results.
    /// </summary>
    private bool GivesRowsLast => output is { DistinctOn: [_, ..], WrittenKeyCount: > 0 }
        && !SlotFinder.All(output.Order.Select(static key => key.Value).Concat(output.DistinctOn)).Any(slot => output.Functions.Owns(slot)
            || queries.Any(query => query.Slot == slot) || IsPinned(slot));

    public override QuerySource? WithColumns(List<OutputColumn> columns)
    {
        SubquerySet all = new(queries);
        return IsVolatile || (IsDistinct && output.DistinctOn.Count == 0) || _pinned.Count > 0 || !_groupedFunctions.IsEmpty
            || all.NeededBy(columns.Select(static column => column.Value)).Count == all.NeededBy(Outputs).Count
            ? null
            : new SelectSource(plan, items, conditions, output with { Columns = columns }, queries)
            {
                IsDistinct = IsDistinct,
                Locks = Locks,
                Limit = Limit,
                OuterUses = OuterUses,
                HasWith = HasWith,
            };
    }

    public override bool FiltersOneTable => CanBePulledUp && items is [TableItem] && conditions.Count > 0;

    // PostgreSQL notices a constant false condition only if it is a table's single condition or a join condition.
    public override bool IsKnownEmpty(ConstantFoldingEffects constants) =>
        output is { Streams: true, Order: [] } && !IsDistinct && Limit is null
        && (items.Any(item => item.IsKnownEmpty(constants))
            || (items is not ([] or [DerivedItem { FiltersOneTable: true }]) && conditions.Any(constants.NeverHolds)));

    public override ColumnEstimate? Describe(BoundExpression column) => _selectivity.Describe(column);

    // A volatile query must run once and to its end, so it takes neither an order nor a condition on the rows of another table.
    public override bool Accepts(BoundExpression expression, bool isCondition) => Limit is null
        && (!IsVolatile || (isCondition && SlotFinder.All([expression]).All(IsOwned)))
        && (!output.IsGrouped || output.Groups is { Sets: null }) && !SlotFinder.Any(expression, IsComputed)
        && IsSameInGroups(expression) && output.Windows.Calls.TrueForAll(call => IsSameFor(call.PartitionBy, expression))
        && (DistinctKeys.Count == 0 || IsSameFor(DistinctKeys, expression));

    public override bool ChoosesAmongEquals =>
        !DistinctKeys.Concat(output.Groups?.Values ?? []).All(static key => KeyTypes.HasOneForm(key.Type));

    private List<BoundExpression> DistinctKeys => !IsDistinct || output.DistinctOn.Count > 0 ? output.DistinctOn : [.. Outputs];

    private bool IsSameFor(IReadOnlyList<BoundExpression> keys, BoundExpression value) => new GroupInvariance(keys, IsOwned).Holds(value);

    // A column outside the keys belongs to a table whose primary key is among them, and so comes from one row.
    private bool IsSameInGroups(BoundExpression value) => output.Groups is not { Values: var keys }
        || new GroupInvariance(keys, slot => IsOwned(slot) && SlotFinder.All(keys).Contains(slot)).Holds(value);

    private bool IsComputed(int slot) => output.Aggregates.Calls.Any(call => call.Slot == slot) || queries.Any(query => query.Slot == slot)
        || output.Windows.Calls.Exists(call => call.Slot == slot) || output.Functions.Owns(slot) || _groupedFunctions.Owns(slot)
        || IsPinned(slot) || output.Windows.Pinned.Owns(slot) || output.Groups?.Pinned.Owns(slot) == true;

    private bool IsPinned(int slot) => _pinned.Exists(each => each.Slot == slot);

    public override List<Subquery> StepsOf(BoundExpression column) => new SubquerySet(queries).NeededBy([column]);

    public override bool IsOwned(int slot) => items.Any(item => item.Owns(slot));

    /// <summary>
    /// Returns whether this query, as the subquery of EXISTS or IN, depends only on its FROM and WHERE clauses, and refers to no query but
    /// the one directly around it.
    /// </summary>
    public bool CanBeUnnested(Subquery query) =>
        output is { Streams: true, DistinctOn: [] } && _pinned.Count == 0 && OuterUses == query.References.Count
        && (Limit is null || (query.Kind == SubqueryKind.Exists
            && Limit is { Offset: null, Limit: ConstantValue { Value: { IsNull: false, Integer: > 0 } } }));

    /// <summary>
    /// Returns the query of EXISTS without its select list and order, which PostgreSQL does not evaluate. Returns null if they compute
    /// nothing, or if they affect whether there is a row.
    /// </summary>
    public SelectSource? WithoutOutput() =>
        !output.Streams || Locks?.IsEmpty == false || Limit is not (null or { Offset: null }) || queries.Count + _pinned.Count == 0 ? null
        : new(plan, items, conditions, output with { Columns = [], Order = [], DistinctOn = [] }, queries: [])
        {
            Limit = Limit,
            IsVolatile = IsVolatile,
            OuterUses = OuterUses,
            HasWith = HasWith,
        };

    /// <summary>Returns the query with other conditions and columns, and without its order, DISTINCT and limit.</summary>
    public SelectSource WithoutCorrelation(IReadOnlyList<BoundExpression> own, List<OutputColumn> columns) =>
        new(plan, items, own, output with { Columns = columns, Order = [] }, queries);

    public override AccessPath PushDown(IReadOnlyList<BoundExpression> pushed, RowGoal goal)
    {
        // Groups, windows and DISTINCT would rely on an order that a vector index gives only nearly.
        if (goal.Order is [{ Nearest: not null }] && (!output.Streams || IsDistinct))
            goal = RowGoal.All;
        IReadOnlyList<SortKey> order = output.Order.Count > 0 ? output.Order : goal.Order;
        RowGoal wanted = !output.Streams || order.Any(key => SlotFinder.Any(key.Value, IsPinned)) ? RowGoal.All
            : IsDistinct ? new RowGoal(order) : new RowGoal(order, Limit?.Rows ?? goal.Rows);
        ILookup<bool, BoundExpression> having = (output.Having is null ? [] : Conjunction.Split(output.Having)).ToLookup(AppliesToRows);
        BoundExpression[] added = [.. pushed, .. having[true]];
        AccessPath access = Join.Plan(added, wanted);
        SubquerySet pending = new(queries);
        AccessPath? nearest = Limit is null || access.IsOrdered || IsDistinct || HasVolatileInput || Locks?.IsEmpty == false
            ? null : new NearestRows(plan, output, Limit, items).TryPlan(near => Join.Plan(added, near), pending);
        FastStart? start = nearest is null ? TryFastStart(added, access, order, Limit?.Rows ?? goal.Rows) : null;
        int presorted = start?.Presorted ?? (access.IsOrdered ? order.Count : 0);
        access = nearest ?? start?.Access ?? access;
        if (output.IsGrouped)
            access = Group(TryMinMaxIndexScan(added, access) ?? access, pending);
        access = access.Compute(pending.Take(having[false])).Filter([.. having[false]], Selectivity.Unknown);
        access = access.Compute(pending.Take(output.Windows.Values.Concat(WindowClauses)));
        access = access.Then(output.Windows.Apply(access.Node, isSorted: start is not null),
            output.Windows.Calls.Count * CostModel.Sort(access.Rows, access.Rows));
        if (!GivesRowsLast)
            access = access.Then(output.Functions.Apply(access.Node, pending));
        AccessPath finished = Finish(access with { IsOrdered = presorted > 0 && presorted == order.Count }, [.. conditions, .. added],
            pending, (order, presorted), isReadWhole: Limit is null && goal.IsAll);
        return finished with { IsOrdered = presorted > 0 && output.Order.Count == 0 };
    }

    /// <summary>Returns whether a condition of HAVING reads only grouping columns, so that it can be applied before grouping.</summary>
    private bool AppliesToRows(BoundExpression condition) =>
        output.Groups is { Sets: null } && !VolatilityCheck.IsVolatile(condition) && SlotFinder.All([condition]).All(IsOwned)
        && IsSameInGroups(condition);

    /// <remarks>
    /// The rows come sorted by the first keys of <paramref name="input"/>, which are those of ORDER BY, or else those of the consumer.
    /// </remarks>
    private AccessPath Finish(AccessPath access, BoundExpression[] all, SubquerySet pending,
        (IReadOnlyList<SortKey> Order, int Presorted) input, bool isReadWhole)
    {
        List<BoundExpression> distinct = DistinctKeys;
        BoundExpression[] keys = [.. Outputs.Where(PrecedesSort), .. distinct, .. output.Order.Select(static key => key.Value)];
        ILookup<bool, (BoundExpression Value, int Slot)> isEarly = _pinned.ToLookup(each => SlotFinder.All(keys).Contains(each.Slot));
        access = Pin(access, [.. isEarly[true]], pending).Compute(pending.Take(keys));

        // Plain DISTINCT runs before the sort, which leaves less to sort. DISTINCT ON depends on the order, so it runs after.
        if (IsDistinct && output.DistinctOn.Count == 0)
            access = Deduplicate(access, distinct, isReadWhole);
        if (input.Presorted > 0 && !access.IsOrdered)
            access = access.Then(new IncrementalSortNode(access.Node, input.Order, input.Presorted), CostModel.Sort(access.Rows, 0));
        else if (output.Order.Count > 0 && !access.IsOrdered)
            access = access.Then(new SortNode(access.Node, output.Order), CostModel.Sort(access.Rows, Limit?.Rows ?? access.Rows));
        else if (output.Order.Count > 0)
            PlanVerifier.Verify(plan.Layout, access, output.Order);
        if (output.DistinctOn.Count > 0)
            access = Deduplicate(access, distinct, isReadWhole);
        if (GivesRowsLast)
            access = access.Then(output.Functions.Apply(access.Node, pending));
        if (Locks is { IsEmpty: false })
        {
            access = access.Then(Locks.Apply(access.Node, plan, items, all, [.. queries.Where(query => pending.Find(query.Slot) is null)],
                isRowByRow: plan.CursorQuery is not null || (Limit is null && !isReadWhole)));
        }

        // As in PostgreSQL, volatile functions are called for the rows that OFFSET skips too.
        bool skipsLast = Limit is { Offset: { } offset, Queries: [] } && !VolatilityCheck.IsVolatile(offset)
            && (isEarly[false].Any() || queries.Any(query => query.IsVolatileCall && pending.Find(query.Slot) is not null));
        access = Limit?.Apply(access, [.. output.Order.Take(output.WrittenKeyCount)], givesSkipped: skipsLast) ?? access;
        access = access.Compute(pending.TakeRest(Outputs.Concat(_pinned.Select(static each => each.Value))));
        access = Pin(access, [.. isEarly[false]], pending);
        return skipsLast ? access.Then(new LimitNode(access.Node, limit: null, Limit!.Offset, tieKeys: [])) : access;
    }

    private bool PrecedesSort(BoundExpression column)
    {
        // Only ORDER BY postpones a volatile column until after DISTINCT ON.
        if (IsVolatile && output is { DistinctOn: [_, ..], WrittenKeyCount: 0 })
            return true;
        if (!output.PrecedesSort || queries.Any(static query => query.ChangesSettings))
            return false;
        BoundExpression value = _pinned.Find(each => each.Slot == (column as SlotValue)?.Slot).Value ?? column;

        // Under a limit, PostgreSQL too leaves expensive columns until after the sort.
        return !VolatilityCheck.MayDiffer(value)
            && !new SubquerySet(queries).NeededBy([value]).Exists(step => step.IsVolatileCall || Limit is not null);
    }

    private AccessPath Deduplicate(AccessPath access, List<BoundExpression> values, bool isReadWhole) =>
        access.Then(new DistinctNode(access.Node, values) { IsReadWhole = isReadWhole }, access.Rows * CostModel.HashProbe,
            _selectivity.CountGroups(values, access.Rows));

    private static AccessPath Pin(AccessPath access, List<(BoundExpression Value, int Slot)> pinned, SubquerySet pending)
    {
        if (pinned.Count == 0)
            return access;
        List<BoundExpression> values = pinned.ConvertAll(static each => each.Value);
        access = access.Compute(pending.Take(values));
        return access.Then(new ProjectNode(access.Node, values, [.. pinned.Select(static each => each.Slot)]));
    }

    private AccessPath Group(AccessPath access, SubquerySet pending)
    {
        IReadOnlyList<BoundExpression> values = output.Groups?.Values ?? [];
        access = access.Then(_groupedFunctions.Apply(access.Node, pending)).Compute(pending.Take(values));
        if (output.Groups is { Pinned: { Values.Count: > 0 } pinned })
            (access, values) = (access.Then(pinned.Apply(access.Node)), [.. values.Select(output.Groups.Replace)]);
        PlanNode input = output.Aggregates.ApplySubqueries(access.Node);
        PlanNode node = output.Groups is { Sets: not null } sets
            ? new GroupingSetsNode(input, sets, output.Aggregates.Calls)
            : access.IsOrdered ? new OrderedAggregateNode(input, values, output.Aggregates.Calls)
            : new AggregateNode(input, output.Groups is null ? null : values, output.Aggregates.Calls) { Carried = FindCarried() };
        return access.Then(node, access.Rows * CostModel.HashProbe, _selectivity.CountGroups(values, access.Rows));
    }

    /// <summary>Returns the slots other than aggregates that are read after grouping, or null if a subquery may read more.</summary>
    private int[]? FindCarried() => output.Groups is null || queries.Any(static query => query.Query.IsCorrelated) ? null
        : [.. SlotFinder.All([.. output.Values, .. _pinned.Select(static each => each.Value), .. WindowClauses,
            .. queries.SelectMany(static query => query.Inputs)]).Except(output.Aggregates.Calls.Select(static call => call.Slot))];

    private FastStart? TryFastStart(BoundExpression[] added, AccessPath whole, IReadOnlyList<SortKey> order, double wanted)
    {
        if (whole.IsOrdered || double.IsInfinity(wanted) || IsVolatile || !output.Functions.IsEmpty || !_groupedFunctions.IsEmpty)
            return null;

        // Groups and windows are sorted directly above the join, where no subquery has run yet.
        if (new SubquerySet(queries).NeededBy([.. output.Groups?.Values ?? [], .. output.Windows.Values]).Count > 0)
            return null;
        FastStartPlanner first = new(plan, _selectivity, goal => Join.Plan(added, goal), whole);
        return (output.IsGrouped, output.Windows.Calls, IsDistinct) switch
        {
            (false, [], false) => first.OfRows(order, wanted),
            (false, [], true) => first.OfDistinct(order, output.DistinctOn.Count > 0 ? output.DistinctOn : Outputs, wanted),
            (false, var windows, false) => first.OfWindows(order, windows, wanted),
            (true, [], false) when output.Groups is { Sets: null, Values: var values } => first.OfGroups(order, values, wanted),
            _ => null,
        };
    }

    /// <summary>
    /// Plans a query whose aggregates are all min or max as index scans that each read one row. Returns null if that is not possible or not
    /// cheaper.
    /// </summary>
    private AccessPath? TryMinMaxIndexScan(BoundExpression[] added, AccessPath whole)
    {
        if (Join.Items is not ([TableItem] or [DerivedItem { HasSideEffects: false }]) || output.Groups is not null
            || output.Aggregates.Calls.Count == 0 || IsVolatile)
            return null;
        List<AccessPath> ends = [];
        foreach (AggregateCall call in output.Aggregates.Calls)
        {
            if (call is not { Function.Name: "min" or "max", Filter: null, Arguments: [var value] })
                return null;
            bool isMax = call.Function.Name == "max";
            bool isNotNull = items is [TableItem table] && value is SlotValue slot && table.FindColumn(slot.Slot) is { IsNotNull: true };
            BoundExpression[] wanted = isNotNull ? added : [.. added, new NullTestValue(value, isNegated: true)];
            AccessPath? end = new[] { isMax, !isMax }
                .Select(isNullsFirst => Join.Plan(wanted, new RowGoal([new SortKey(value, isMax, isNullsFirst)], 1)))
                .FirstOrDefault(static access => access.IsOrdered);
            if (end is null)
                return null;
            ends.Add(RowLimit.One.Apply(end, []));
        }

        double cost = ends.Sum(static end => end.Cost);
        return cost > whole.Cost * ends.Count ? null
            : new AccessPath(new AppendNode(ends.ConvertAll(static end => end.Node)), ends.Count, cost);
    }
}
