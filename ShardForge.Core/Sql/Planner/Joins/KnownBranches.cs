using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>Removes the branches of conditions that the values of this execution decide.</summary>
/// <remarks><code>
/// condition                                    $1 is 5    $1 is NULL
/// $1 is null or a = $1                         a = $1     (goes)
/// a = $1 or (a is null and $1 is null)         a = $1     a is null
/// a is not distinct from $1                    a = $1     a is null
/// </code>
/// A row passes only if the condition is true, so below AND and OR a branch that is NULL counts as false.
/// </remarks>
internal sealed class KnownBranches(PlanContext plan)
{
    private static readonly object s_isTrue = new(), s_isNull = new();

    /// <summary>Rewrites the conditions in place.</summary>
    public void Apply(List<JoinItem> items, List<BoundExpression> conditions)
    {
        // A lookup of one row gains nothing, and keeps one plan with its fast paths.
        if (plan.OnlyBinds || !conditions.Exists(HasBranches) || (items is [TableItem table] && table.IsOneRow(conditions)))
            return;
        BoundExpression[] all = [.. conditions];
        conditions.Clear();
        foreach (BoundExpression condition in all)
        {
            (BoundExpression rest, bool? holds) = HasBranches(condition) && !HasEffects(condition) ? Reduce(condition) : (condition, null);
            if (holds != true)
                conditions.AddRange(Conjunction.Split(rest));
        }
    }

    private static bool HasBranches(BoundExpression condition) => condition is LogicValue or DistinctTestValue { IsNegated: true };

    private bool HasEffects(BoundExpression condition) => VolatilityCheck.IsVolatile(condition)
        || plan.Subqueries.ConditionSubqueries.NeededBy([condition]).Exists(static step => step.HasSideEffects);

    /// <returns>What is left of the condition, and whether it holds if that is the same for all rows.</returns>
    private (BoundExpression Left, bool? Holds) Reduce(BoundExpression condition)
    {
        if (plan.Values.Include(condition))
            return (condition, plan.Values.Test(s_isTrue, condition, static value => value is { IsNull: false, Boolean: true }));
        if (condition is DistinctTestValue { IsNegated: true, Operands: [var left, var right, var equality] } && !left.Type.IsRow)
        {
            (BoundExpression column, BoundExpression value) = plan.Values.Include(left) ? (right, left) : (left, right);
            return (IsNull(value) switch { true => new NullTestValue(column, isNegated: false), false => equality, _ => condition }, null);
        }

        return condition is LogicValue logic ? Reduce(logic) : (condition, null);
    }

    private (BoundExpression Left, bool? Holds) Reduce(LogicValue logic)
    {
        List<BoundExpression> open = [];
        foreach ((int at, BoundExpression operand) in logic.Operands.Index())
        {
            (BoundExpression rest, bool? holds) = Reduce(operand);
            if (holds == !logic.IsAnd || (holds is not null && open.Count == 0 && at == logic.Operands.Count - 1))
                return (rest, holds);
            if (holds is null)
                open.Add(rest);
        }

        if (open.SequenceEqual(logic.Operands))
            return (logic, null);

        // Where "$1 is null" has changed another branch, "a = $1" may be impossible.
        if (!logic.IsAnd && open.FindAll(branch => !ComparesWithNull(branch)) is [_, ..] possible)
            open = possible;
        return (open is [var only] ? only : new LogicValue(logic.IsAnd, open), null);
    }

    private bool ComparesWithNull(BoundExpression branch) =>
        branch is FunctionValue { Function.IsStrict: true, Operands: [_, ParameterValue value] } && IsNull(value) == true;

    private bool? IsNull(BoundExpression value) => plan.Values.Test(s_isNull, value, static known => known.IsNull);
}
