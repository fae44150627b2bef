using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Procedures;

namespace ShardForge.Sql.Plan;

/// <summary>Calls that are steps of the plan run before their expression. This keeps those in a branch of CASE, COALESCE or OR from running when the branch is not taken, on which a function that calls itself relies to end.</summary>
internal sealed class BranchGuards(Scope scope)
{
    private readonly List<BoundExpression> _passed = [];

    /// <summary>Binds what is computed only if all earlier branches were passed, and <paramref name="condition"/> holds.</summary>
    public BoundExpression Bind(Func<BoundExpression> bind, BoundExpression? condition = null)
    {
        int first = scope.Subqueries.Count;
        BoundExpression bound = bind();
        for (int i = first; i < scope.Subqueries.Count && (_passed.Count > 0 || condition is not null); i++)
        {
            Subquery step = scope.Subqueries[i];
            if ( !Calls(step.Query.Node))
                continue;
            LogicValue guard = new(isAnd: true, condition is null ? [.. _passed] : [.. _passed, condition]);

            // A volatile guard might say something else when the expression itself is computed. A number drawn in vain does no harm.
            if (VolatilityCheck.IsVolatile(guard))
            {
                if (step.Query.Node is SequenceNode)
                    continue;
                throw SqlException.NotSupported("A function that runs statements or waits, under a volatile condition,");
            }

            scope.Subqueries[i] =
                step with { Query = step.Query with { Node = new GuardedNode(guard, step.Query.Node), IsCorrelated = true } };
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

    private static bool Calls(PlanNode node) => node is RoutineCallNode or SequenceNode or SessionCallNode || node.Inputs.Any(Calls);
}
