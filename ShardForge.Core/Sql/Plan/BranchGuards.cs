using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Procedures;

namespace ShardForge.Sql.Plan;

/// <summary>Calls that are steps of the plan run before their expression. This keeps those in a branch of CASE, COALESCE or OR
/// from running when the branch is not taken, on which a function that calls itself relies to end.</summary>
internal sealed class BranchGuards(Scope scope)
{
    private readonly List<BoundExpression> _passed = [];

    /// <summary>Binds what is computed only if all earlier branches were passed, and <paramref name="condition"/> holds.</summary>
    public BoundExpression Bind(Func<BoundExpression> bind, BoundExpression? condition = null)
    {
        int first = scope.Subqueries.Count;
        BoundExpression bound = bind();
        if (scope.Subqueries.Count == first || (_passed.Count == 0 && condition is null))
            return bound;

        // Steps in the arguments of a window function are not among these: other rows need their values.
        LogicValue guard = new(isAnd: true, condition is null ? [.. _passed] : [.. _passed, condition]);
        foreach (Subquery step in new SubquerySet(scope.Subqueries[first..]).NeededBy([bound]))
        {
            // A volatile guard might say something else when the expression itself is computed. A number drawn in vain does no harm.
            if (!VolatilityCheck.IsVolatile(guard))
                scope.Subqueries[scope.Subqueries.IndexOf(step)] = step with { Guards = [guard, .. step.Guards] };
            else if (step.Query.Node is not SequenceNode && Calls(step.Query.Node))
                throw SqlException.NotSupported("A function that runs statements or waits, under a volatile condition,");
        }

        return bound;
    }

    /// <summary>Later branches are reached only where <paramref name="passed"/> holds.</summary>
    public void Pass(BoundExpression passed) => _passed.Add(passed);

    public BoundExpression[] BindInTurn(IReadOnlyList<Expression> operands, Func<Expression, BoundExpression> bind, Func<BoundExpression,
        BoundExpression> isPassed)
    {
        BoundExpression[] bound = new BoundExpression[operands.Count];
        foreach ((int index, Expression operand) in operands.Index())
            Pass(isPassed(bound[index] = Bind(() => bind(operand))));
        return bound;
    }

    private static bool Calls(PlanNode node) =>
        node.AndAllBelow().Any(static each => each is RoutineCallNode or SequenceNode or SessionCallNode);
}
