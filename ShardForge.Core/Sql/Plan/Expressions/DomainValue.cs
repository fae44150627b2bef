using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan.Expressions;

/// <summary>A value that has passed the constraints of the domains in its type. <paramref name="check"/> throws if it does not.</summary>
internal sealed class DomainValue(SqlType type, BoundExpression operand, ValueCheck? check)
    : BoundExpression(type, operand.Modifier)
{
    protected override IReadOnlyList<BoundExpression> Children { get; } = [operand];

    /// <summary>A constraint may look at the clock or at settings.</summary>
    public override bool IsConstant => false;

    public override SqlValue Evaluate(SqlValue[] row, StatementRun run)
    {
        // The check of a domain can cast to another domain, whose check is no operand of this one.
        StackGuard.Check();
        run.Cancellation.ThrowIfCancellationRequested();
        SqlValue value = Operands[0].Evaluate(row, run);
        check?.Invoke(value, run);
        return value;
    }

    protected override bool HasSameData(BoundExpression other) => other.DeclaredType == DeclaredType;
}
