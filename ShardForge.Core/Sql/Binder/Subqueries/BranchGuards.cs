using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>
/// Guards function calls in the branches of CASE, COALESCE, AND and OR. A call that is a plan step runs before the expression that uses
/// it, so without a guard it would run even if its branch is not taken, and a recursive function would never end.
/// </summary>
/// <remarks>
/// A branch is guarded by the failure of all earlier conditions, which would make n branches cost n squared. So once there are several, a
/// step of its own stores their conjunction in a slot, and later guards start from that slot.
/// </remarks>
internal sealed class BranchGuards(BindContext plan, Scope scope)
{
    private const int RepeatedConditionsMax = 8;

    private readonly List<BoundExpression> _passed = [];
    private int _stableCount;       // The conditions at the start of the list that are known not to be volatile.

    /// <summary>Binds a branch that is evaluated only if no earlier branch was taken and <paramref name="condition"/> is true.</summary>
    public BoundExpression Bind(Func<BoundExpression> bind, BoundExpression? condition = null)
    {
        int first = scope.Subqueries.Count;
        BoundExpression bound = bind();

        // Steps in the arguments of a window function get no guard, because other rows need their values.
        if (scope.Subqueries.Count > first && (_passed.Count > 0 || condition is not null))
            Guard(new SubquerySet(scope.Subqueries[first..]).NeededBy([bound]), first, condition);
        return bound;
    }

    /// <summary>Lets the conjuncts of an OR's first branch guard each other, except those that the planner factors out.</summary>
    public void GuardConjuncts(BoundExpression[] branches, int first)
    {
        List<BoundExpression> common = Conjunction.FindCommon(branches);
        SubquerySet unused = new(scope.Subqueries[first..]);
        foreach (BoundExpression part in Conjunction.Split(branches[0]))
        {
            // The two conjuncts of BETWEEN share the steps of its operand, which belong to the first.
            List<Subquery> steps = unused.Take([part]);
            if (steps.Count > 0 && _passed.Count > 0 && !common.Contains(part))
                Guard(steps, first, condition: null);
            if (IsNotFalse(part) is { } passed)
                Pass(passed);
        }
    }

    /// <summary>Returns the guard that an operand of AND gives. A volatile one gives none, because its value could change.</summary>
    public static BoundExpression? IsNotFalse(BoundExpression operand) =>
        VolatilityCheck.IsVolatile(operand) ? null : new BooleanTestValue(operand, expected: false, isNegated: true);

    private void Guard(List<Subquery> steps, int first, BoundExpression? condition)
    {
        while (_stableCount < _passed.Count && !VolatilityCheck.IsVolatile(_passed[_stableCount]))
            _stableCount++;

        // A volatile guard might give a different answer when the expression itself is evaluated. An unused sequence value does no harm.
        if (_stableCount < _passed.Count || (condition is not null && VolatilityCheck.IsVolatile(condition)))
        {
            if (steps.Exists(static step => step.Query.RunsStatementsOrWaits))
                throw SqlException.NotSupported("A function that runs statements or waits, under a volatile condition,");
            return;
        }

        if (_passed.Count > RepeatedConditionsMax && steps.Count > 0)
            StorePassed(steps.Min(step => scope.Subqueries.IndexOf(step, first)));
        LogicValue guard = new(isAnd: true, condition is null ? [.. _passed] : [.. _passed, condition]);
        foreach (Subquery step in steps)
            scope.Subqueries[scope.Subqueries.IndexOf(step, first)] = step with { Guards = [guard, .. step.Guards] };
    }

    private void StorePassed(int position)
    {
        SlotValue passed = Store(new LogicValue(isAnd: true, [.. _passed]), position);
        _passed.Clear();
        _passed.Add(new BooleanTestValue(passed, expected: true, isNegated: false));
        _stableCount = 1;
    }

    /// <summary>Inserts a step that evaluates a condition. Its slot is true or NULL.</summary>
    private SlotValue Store(BoundExpression condition, int position)
    {
        SlotValue result = new(SqlTypes.Boolean, TypeModifier.None, plan.Layout.Allocate());
        scope.Subqueries.Insert(position, new Subquery(SubqueryKind.Exists, plan.PlanSingleRow(), result.Slot) { Guards = [condition] });
        return result;
    }

    /// <summary>Binds a condition that guards the expressions before it. Their steps start at <paramref name="first"/>.</summary>
    public BoundExpression BindAfter(int first, Func<BoundExpression> bind)
    {
        List<Subquery> steps = scope.Subqueries[first..];
        BoundExpression condition = bind();
        if (steps.Count > 0 && VolatilityCheck.IsVolatile(condition))
            condition = Store(condition, scope.Subqueries.Count);
        scope.Subqueries.RemoveRange(first, steps.Count);
        scope.Subqueries.AddRange(steps.Select(step => step with { Guards = [condition, .. step.Guards] }));
        return condition;
    }

    /// <summary>Records that later branches are reached only if <paramref name="passed"/> is true.</summary>
    public void Pass(BoundExpression passed) => _passed.Add(passed);

    public BoundExpression[] BindInTurn(IReadOnlyList<Expression> operands, Func<Expression, BoundExpression> bind,
        Func<BoundExpression, BoundExpression?> isPassed)
    {
        BoundExpression[] bound = new BoundExpression[operands.Count];
        foreach ((int index, Expression operand) in operands.Index())
        {
            if (isPassed(bound[index] = Bind(() => bind(operand))) is { } passed)
                Pass(passed);
        }

        return bound;
    }
}
