using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Sources;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// A subquery in FROM, a view or a CTE reference. Conditions on its columns are pushed down into the query where that is safe.
/// </summary>
internal sealed class DerivedItem(QueryPlan query, ScopeTable names) : JoinItem
{
    private readonly List<(IReadOnlyList<BoundExpression> Conditions, AccessPath Access)> _planned = [];
    private readonly Dictionary<int, ColumnEstimate> _estimates = [];

    // The outer query may add hidden columns after this item was created.
    private QueryPlan Query
    {
        get => field.Columns.Count >= names.Columns.Count || names.Columns[^1].InnerValue is null ? field : field = field with
        {
            Columns = [.. field.Columns, .. names.InnerValuesAfter(field.Columns.Count).Select(static each => new OutputColumn("", each))],
        };
        set;
    } = query;

    /// <summary>Whether this is a recursive CTE's reference to itself (the working table).</summary>
    public bool IsRecursion => Query.Node is WorkTableScanNode;

    /// <summary>The query if an enclosing one can merge it into its own join, and otherwise null.</summary>
    public SelectSource? Flattenable => !IsShared && LateralSlots.Count == 0
        && Query is { HasSideEffects: false, Source: SelectSource { CanBeFlattened: true } select } ? select : null;

    /// <summary>Whether other items may have the same query and its slots, as the references to a CTE do.</summary>
    public bool IsShared { get; set; }

    /// <summary>The expressions of the columns, in the subquery's own slots.</summary>
    public BoundExpression[] Values => [.. Query.Columns.Select(static column => column.Value)];

    public bool FiltersOneTable => Query.Source?.FiltersOneTable == true;

    public override IReadOnlyList<ScopeTable> Tables { get; } = [names];

    public IReadOnlyList<int> LateralSlots { get; set; } = [];

    public override IEnumerable<int> References => LateralSlots;

    public override bool IsCorrelated => Query.IsCorrelated;

    public override bool HasSideEffects => Query.HasSideEffects;

    /// <summary>Creates the item, and tells its columns what they are made of.</summary>
    /// <remarks>A locking clause of its own makes a query a barrier. One that the outer query has passed down does not.</remarks>
    public static DerivedItem Create(QueryPlan query, ScopeTable names, bool isBarrier)
    {
        foreach ((ScopeColumn column, OutputColumn output) in names.Columns.Zip(query.Columns))
        {
            column.MarkedTable = RowMarks.FindTable(output.Value);
            if (!isBarrier && query.Source is { } source && (!query.HasSideEffects || source is SelectSource { IsVolatile: false }))
                column.Definition = new SubqueryColumn(output.Value, source, names);
        }

        return new DerivedItem(query, names);
    }

    /// <summary>
    /// Prunes the subquery columns that are never read. Call this after the enclosing query has bound all its column references.
    /// </summary>
    public static void DropUnread(PlanContext plan, IEnumerable<JoinItem> items)
    {
        foreach (JoinItem item in items)
        {
            if (item is DerivedItem derived)
                derived.Query = derived.Query.KeepOnly(plan, i => derived.Tables[0].Columns[i].UsedSlot >= 0);
            DropUnread(plan, item.Parts);
        }
    }

    public override bool IsKnownEmpty(ConstantFoldingEffects constants) => Query.Source?.IsKnownEmpty(constants) == true;

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        if (goal.IsAll && _planned.Find(each => AreSame(each.Conditions, conditions)).Access is { } known)
            return known;
        (AccessPath inner, List<BoundExpression> rest) =
            Query.PushDown(plan, conditions, goal, ValueOf);
        AccessPath access = inner.Then(new SubqueryScanNode(inner.Node, Values, names), inner.Rows * CostModel.OutputRow)
            .Filter(rest, new Selectivity(plan, [this]).Of(rest));
        if (goal.IsAll)
            _planned.Add((conditions, access));
        return access;
    }

    /// <summary>Returns the expression of the column that has a slot, or null for any other slot.</summary>
    public BoundExpression? ValueOf(int slot) => Query.Columns.ElementAtOrDefault(names.FindSlot(slot))?.Value;

    private static bool AreSame(IReadOnlyList<BoundExpression> left, IReadOnlyList<BoundExpression> right) =>
        left.Count == right.Count && left.Zip(right).All(static pair => pair.First.Matches(pair.Second));

    public override ColumnEstimate? Describe(PlanContext plan, int slot)
    {
        // Cached, because each level of a chain of CTEs asks the level below, and a union asks both sides, which could take exponential
        // time.
        if (_estimates.TryGetValue(slot, out ColumnEstimate? known))
            return known;
        double rows = Query.Access.Rows;
        return _estimates[slot] = Query.Source?.Describe(Query.Columns[names.FindSlot(slot)].Value)
            ?? new ColumnEstimate(Math.Min(rows, ColumnEstimate.DistinctDefault), rows);
    }
}
