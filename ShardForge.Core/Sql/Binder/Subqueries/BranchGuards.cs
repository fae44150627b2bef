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

    private readonly List<Func<BoundExpression, BoundExpression>> _passes = [];

    // The conditions under which the first _passedCount tests let the evaluation go on. None of them is volatile.
    private readonly List<BoundExpression> _passed = [];
    private int _passedCount;
    private bool _keepsStableTests;

    /// <summary>Whether the tests compare a volatile operand, which has its value only while the whole expression is evaluated.</summary>
    public bool SharesOperand { get; init; }

    /// <summary>The values that choose the branch. A volatile one that guards a call is replaced by the result of a step.</summary>
    public List<BoundExpression> Tested { get; } = [];

    public static BoundExpression IsNotFalse(BoundExpression value) => new BooleanTestValue(value, expected: false, isNegated: true);

    public static BoundExpression IsNotTrue(BoundExpression value) => new BooleanTestValue(value, expected: true, isNegated: true);

    /// <summary>Records that later branches are reached only if the condition that <paramref name="passes"/> makes is true.</summary>
    public void Test(BoundExpression value, Func<BoundExpression, BoundExpression> passes)
    {
        Tested.Add(value);
        _passes.Add(passes);
    }

    /// <summary>Binds a branch that follows all tests. With <paramref name="isTaken"/>, it is the result of the last one.</summary>
    public BoundExpression Bind(Func<BoundExpression> bind, bool isTaken = false)
    {
        int first = scope.Subqueries.Count;
        BoundExpression bound = bind();

        // Steps in the arguments of a window function get no guard, because other rows need their values.
        if (scope.Subqueries.Count > first && Tested.Count > 0)
            Guard(new SubquerySet(scope.Subqueries[first..]).NeededBy([bound]), first, isTaken);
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
            if (Tested.Count > 0 && !common.Contains(part))
                Guard(steps, first, isTaken: false);
            if (!VolatilityCheck.IsVolatile(part))
                Test(part, IsNotFalse);
        }

        // A conjunct that a step has kept must not be evaluated again.
        if (_keepsStableTests)
        {
            Queue<BoundExpression> tested = new(Tested);
            branches[0] = new LogicValue(isAnd: true,
                [.. Conjunction.Split(branches[0]).Select(part => VolatilityCheck.IsVolatile(part) ? part : tested.Dequeue())]);
        }
    }

    private void Guard(List<Subquery> steps, int first, bool isTaken)
    {
        if (steps.Count == 0)
            return;
        int position = steps.Min(step => scope.Subqueries.IndexOf(step, first));
        bool hasCalls = steps.Exists(static step => step.Query.RunsStatementsOrWaits);
        bool changesSettings = plan.MayAddSteps && steps.Exists(static step => step.ChangesSettings);

        // Earlier steps may have been guarded by tests that these steps can change.
        if (changesSettings && !_keepsStableTests)
        {
            (_keepsStableTests, _passedCount) = (true, 0);
            _passed.Clear();
        }

        int count = isTaken ? Tested.Count - 1 : Tested.Count;
        for (; _passedCount < count && TryKeep(_passedCount); _passedCount++)
            _passed.Add(_passes[_passedCount](Tested[_passedCount]));
        Shorten();
        BoundExpression[] conditions = isTaken && _passedCount == count && TryKeep(count) ? [.. _passed, Tested[count]] : [.. _passed];
        if (conditions.Length == 0)
            return;
        LogicValue guard = new(isAnd: true, conditions);
        foreach (Subquery step in steps)
            scope.Subqueries[scope.Subqueries.IndexOf(step, first)] = step with { Guards = [guard, .. step.Guards] };

        // A test might give another answer when the expression itself is evaluated, if it is volatile or reads a setting that the steps
        // change. So a step keeps its value. That is not worth it for a subquery or an unused sequence value, which do no harm.
        bool TryKeep(int index)
        {
            if (changesSettings ? VolatilityCheck.IsImmutable(Tested[index]) : !VolatilityCheck.IsVolatile(Tested[index]))
                return true;
            if (hasCalls && SharesOperand)
                throw SqlException.NotSupported("A function that runs statements or waits, in a CASE with a volatile operand,");
            if (!hasCalls || !plan.MayAddSteps)
                return false;
            Shorten();
            Tested[index] = OrderedCalls.AddStep(plan, scope, Tested[index], position++, [.. _passed]);
            return true;
        }

        void Shorten()
        {
            if (_passed.Count <= RepeatedConditionsMax)
                return;
            SlotValue passed = Store(new LogicValue(isAnd: true, [.. _passed]), position++);
            _passed.Clear();
            _passed.Add(new BooleanTestValue(passed, expected: true, isNegated: false));
        }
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

    public BoundExpression[] BindInTurn(IReadOnlyList<Expression> operands, Func<Expression, BoundExpression> bind,
        Func<BoundExpression, BoundExpression> passes)
    {
        foreach (Expression operand in operands)
            Test(Bind(() => bind(operand)), passes);
        return [.. Tested];
    }
}
