using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>Computes a column of a view or subquery as a step of the list that names it, because that list changes settings.</summary>
/// <remarks>
/// PostgreSQL merges a simple subquery into the query around it. So in <c>select set_config('timezone', …), local_time from v</c>, the
/// column sees the new zone. Here the subquery hands up the column's inputs in hidden columns. The step puts them back into their slots,
/// and evaluates the column's own steps and expression.
/// </remarks>
internal sealed class MergedColumn(BindContext plan, Scope scope)
{
    private readonly List<Subquery> _steps = [];
    private readonly List<SlotValue> _inputs = [];
    private readonly Dictionary<int, bool> _mayDiffer = [];
    private readonly HashSet<int> _filled = [];
    private readonly HashSet<IMergeableQuery> _queries = [];

    /// <summary>Returns the result of a new step, or the column itself if no setting can change it.</summary>
    public SlotValue Bind(SlotValue column)
    {
        if (!MayDiffer(column))
            return column;
        BoundExpression value = Expand(column, around: []);
        int slot = plan.Layout.Allocate();
        scope.Subqueries.Add(
            new Subquery(SubqueryKind.Scalar, plan.PlanSteps(_steps, value), slot) { Arguments = _inputs, IsStable = true });
        return new SlotValue(column.DeclaredType, column.Modifier, slot) { Origin = column.Origin, Merged = column };
    }

    // The columns on the nullable side of an outer join are computed before the join.
    private bool MayDiffer(SlotValue column)
    {
        StackGuard.Check();
        if (column.Definition is not { Table.IsNullable: false, Query: { CanBePulledUp: true } query, Value: var value })
            return false;
        if (!_mayDiffer.TryGetValue(column.Slot, out bool differs))
        {
            _queries.Add(query);
            List<Subquery> steps = query.StepsOf(value);
            _mayDiffer[column.Slot] = differs = steps.Exists(static step => step.Query.MayReadSettings)
                || steps.SelectMany(static step => step.Inputs.Concat(step.Outputs)).Append(value)
                    .Any(each => !VolatilityCheck.IsImmutable(each) || SlotFinder.Leaves(each).Any(IsExpanded));
        }

        return differs;
    }

    private bool IsExpanded(SlotValue leaf) => !IsOfOuterQuery(leaf) && MayDiffer(leaf);

    private bool IsOfOuterQuery(SlotValue leaf) =>
        !_queries.Any(query => query.IsOwned(leaf.Slot)) && !scope.Tables.Exists(table => table.FindSlot(leaf.Slot) >= 0);

    /// <summary>Adds the steps that a column's expression needs. <paramref name="around"/> are the subqueries above, inner first.</summary>
    private BoundExpression Expand(SlotValue column, ScopeTable[] around)
    {
        StackGuard.Check();
        (BoundExpression value, IMergeableQuery query, ScopeTable table) = column.Definition!;
        List<Subquery> steps = query.StepsOf(value);
        around = [table, .. around];
        if (value is SlotValue inner && IsExpanded(inner))
            return Expand(inner, around);
        _filled.UnionWith(steps.Select(static step => step.Slot));
        foreach (SlotValue leaf in steps.SelectMany(static step => step.Inputs).Append(value).SelectMany(SlotFinder.Leaves))
        {
            if (IsOfOuterQuery(leaf) || !_filled.Add(leaf.Slot))
                continue;
            BoundExpression source = MayDiffer(leaf) ? Expand(leaf, around) : HandUp(leaf, around);
            _steps.Add(new Subquery(SubqueryKind.Scalar, plan.PlanValue(source), leaf.Slot) { Arguments = [source], IsStable = true });
        }

        _steps.AddRange(steps);
        return value;
    }

    private SlotValue HandUp(SlotValue value, ScopeTable[] around)
    {
        _inputs.Add(around.Aggregate(value, (inner, table) => table.AddHidden(plan.Layout, inner).Read(table: null, isStored: true)));
        return _inputs[^1];
    }
}
