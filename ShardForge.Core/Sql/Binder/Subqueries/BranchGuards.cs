using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>
/// Guards function calls in the branches of CASE, COALESCE and OR. A call that is a plan step runs before the expression that uses it, so
/// without a guard it would run even if its branch is not taken, and a recursive function would never end.
/// </summary>
internal sealed class BranchGuards(Scope scope)
{
    private readonly List<BoundExpression> _passed = [];

    /// <summary>Binds a branch that is evaluated only if no earlier branch was taken and <paramref name="condition"/> is true.</summary>
    public BoundExpression Bind(Func<BoundExpression> bind, BoundExpression? condition = null)
    {
        int first = scope.Subqueries.Count;
        BoundExpression bound = bind();
        if (scope.Subqueries.Count == first || (_passed.Count == 0 && condition is null))
            return bound;

        // Steps in the arguments of a window function get no guard, because other rows need their values.
        LogicValue guard = new(isAnd: true, condition is null ? [.. _passed] : [.. _passed, condition]);
        foreach (Subquery step in new SubquerySet(scope.Subqueries[first..]).NeededBy([bound]))
        {
            // A volatile guard might give a different answer when the expression itself is evaluated. An unused sequence value does no
            // harm.
            if (!VolatilityCheck.IsVolatile(guard))
                scope.Subqueries[scope.Subqueries.IndexOf(step)] = step with { Guards = [guard, .. step.Guards] };
            else if (step.Query.RunsStatementsOrWaits)
                throw SqlException.NotSupported("A function that runs statements or waits, under a volatile condition,");
        }

        return bound;
    }

    /// <summary>Records that later branches are reached only if <paramref name="passed"/> is true.</summary>
    public void Pass(BoundExpression passed) => _passed.Add(passed);

    public BoundExpression[] BindInTurn(IReadOnlyList<Expression> operands, Func<Expression, BoundExpression> bind, Func<BoundExpression,
        BoundExpression> isPassed)
    {
        BoundExpression[] bound = new BoundExpression[operands.Count];
        foreach ((int index, Expression operand) in operands.Index())
            Pass(isPassed(bound[index] = Bind(() => bind(operand))));
        return bound;
    }
}
