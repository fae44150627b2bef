using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>Checks a value against the constraints of the domains in its type. <paramref name="check"/> throws on a violation.</summary>
internal sealed class DomainValue(SqlType type, BoundExpression operand, ValueCheck? check)
    : BoundExpression(type, operand.Modifier)
{
    protected override IReadOnlyList<BoundExpression> Children { get; } = [operand];

    /// <summary>Never constant, because a constraint may depend on the clock or on settings.</summary>
    public override bool IsConstant => false;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        // A domain's check can cast to another domain. That recursion does not go through Operands, so it needs its own stack check.
        StackGuard.Check();
        run.Cancellation.ThrowIfCancellationRequested();
        SqlValue value = Operands[0].Evaluate(row, run);
        check?.Invoke(value, run);
        return value;
    }

    protected override bool HasSameData(BoundExpression other) => other.DeclaredType == DeclaredType;
}
