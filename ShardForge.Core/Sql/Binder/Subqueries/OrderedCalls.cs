using ShardForge.Sql.Binder.Expressions;

namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>Keeps the calls in a list of expressions in PostgreSQL's order, if one of them may change a setting.</summary>
/// <remarks>
/// Routines and subqueries are steps, which run before the expressions that use their values. In <c>select set_config('app.tenant', …),
/// bill()</c>, a plain call would therefore change the tenant only after the bill. Such a list is bound a second time, and the calls whose
/// order matters become steps too. The same holds for <c>clock_timestamp</c> beside a call that takes time.
/// </remarks>
internal static class OrderedCalls
{
    public const string SetConfig = "set_config";

    /// <summary>Binds a row of VALUES, the assignments of SET, or another list. <paramref name="list"/> is its syntax.</summary>
    public static T Bind<T>(BindContext plan, Scope scope, object list, Func<T> bind)
    {
        (CallOrder before, int first, Func<SlotValue, SlotValue>? merge) = (scope.Calls, scope.Subqueries.Count, scope.MergeColumn);
        Begin(plan, scope, list);
        T bound = bind();
        if (Restart(plan, scope, list, first, CallOrder.StableSteps))
            bound = bind();
        (scope.Calls, scope.MergeColumn) = (before, merge);
        return bound;
    }

    public static void Begin(BindContext plan, Scope scope, object list)
    {
        scope.Calls = plan.OrderedLists?.GetValueOrDefault(list, CallOrder.Plain) ?? CallOrder.Plain;
        scope.MergeColumn =
            scope.Calls >= CallOrder.Steps && plan is { ChangesSettings: true, MayAddSteps: true } ? Merger(plan, scope) : null;
    }

    // Outside the arguments of aggregates, a grouped query shows the values that it has grouped by.
    private static Func<SlotValue, SlotValue> Merger(BindContext plan, Scope scope) => column =>
        scope is { Calls: CallOrder.GroupedSteps, Aggregates: not null } ? column : new MergedColumn(plan, scope).Bind(column);

    /// <summary>Returns whether the list has to be bound again. If so, drops its steps, which start at <paramref name="first"/>.</summary>
    /// <remarks>
    /// <paramref name="most"/> is the order for a list that changes a setting. GROUP BY and DISTINCT look for equal expressions. Two steps
    /// are never equal, so only such a list gets them then, and only for the calls that name a setting.
    /// </remarks>
    public static bool Restart(BindContext plan, Scope scope, object list, int first, CallOrder most)
    {
        plan.ChangesSettings |= scope.Calls == CallOrder.PlainChange;
        if (scope.Calls == CallOrder.PlainChange)
            scope.Calls = most;
        else if (scope.Calls == CallOrder.PlainRead && most == CallOrder.StableSteps && scope.Subqueries.FindIndex(first, TakesTime) >= 0)
            scope.Calls = CallOrder.Steps;
        else
            return false;
        (plan.OrderedLists ??= new(ReferenceEqualityComparer.Instance))[list] = scope.Calls;
        Begin(plan, scope, list);
        scope.Subqueries.RemoveRange(first, scope.Subqueries.Count - first);
        return true;
    }

    /// <summary>Records a step that changes a setting.</summary>
    public static void NoteChange(BindContext plan, Scope scope)
    {
        plan.ChangesSettings = true;
        if (plan.MayAddSteps && scope.Calls is CallOrder.Plain or CallOrder.PlainRead)
            scope.Calls = CallOrder.PlainChange;
    }

    /// <summary>Returns the value that has just been bound, or the result of a step that computes it.</summary>
    public static BoundExpression Place(BindContext plan, Scope scope, BoundExpression value)
    {
        bool changes = IsSetConfig(value);
        bool isClock = value is FunctionValue { Function: { Name: "clock_timestamp", Schema: null } };
        bool isNamed = changes || isClock || value is FunctionValue { Function: { Name: "current_setting", Schema: null } };
        if ((!isNamed && scope.Calls < CallOrder.Steps) || !plan.MayAddSteps)
            return value;
        bool isStep = scope.Calls switch
        {
            CallOrder.StableSteps => value is not RowValue && !VolatilityCheck.IsImmutable(value),
            CallOrder.Steps or CallOrder.GroupedSteps => isNamed || (plan.ChangesSettings && value is ContextValue),
            _ => changes && scope.Calls == CallOrder.OutsideList,
        };
        plan.ChangesSettings |= changes && isStep;
        if (isStep)
            return AddStep(plan, scope, value, scope.Subqueries.Count, guards: []);
        if (scope.Calls < CallOrder.PlainChange && (changes || isClock || scope.Calls == CallOrder.OutsideList))
            scope.Calls = changes ? CallOrder.PlainChange : CallOrder.PlainRead;
        return value;
    }

    /// <summary>Inserts a step that computes a value once for each row, and returns its result.</summary>
    public static SlotValue AddStep(BindContext plan, Scope scope, BoundExpression value, int position, BoundExpression[] guards)
    {
        SlotValue result = new(value.DeclaredType, value.Modifier, plan.Layout.Allocate());
        scope.Subqueries.Insert(position, new Subquery(SubqueryKind.Scalar, plan.PlanValue(value), result.Slot)
        {
            Arguments = [value],
            Guards = guards,
            IsStable = !VolatilityCheck.IsVolatile(value),
            ChangesSettings = IsSetConfig(value),
        });
        return result;
    }

    /// <summary>Sorts the steps from <paramref name="first"/> on by the first of the values that needs them.</summary>
    /// <remarks>PostgreSQL computes a single new row in the order of the table's columns, however the statement lists them.</remarks>
    public static void Sort(Scope scope, int first, IEnumerable<BoundExpression?> values)
    {
        if (scope.Subqueries.Count - first < 2)
            return;
        List<Subquery> steps = scope.Subqueries[first..];
        SubquerySet pending = new(steps);
        Dictionary<int, int> ranks = values.OfType<BoundExpression>()
            .SelectMany((value, rank) => pending.Take([value]).Select(step => (step.Slot, rank))).ToDictionary();
        scope.Subqueries.RemoveRange(first, steps.Count);
        scope.Subqueries.AddRange(steps.OrderBy(step => ranks.GetValueOrDefault(step.Slot, int.MaxValue)));
    }

    public static bool IsSetConfig(BoundExpression value) => value is FunctionValue { Function: { Name: SetConfig, Schema: null } };

    private static bool TakesTime(Subquery step) => step is { IsVolatileCall: true, Query.RunsStatementsOrWaits: true };
}
