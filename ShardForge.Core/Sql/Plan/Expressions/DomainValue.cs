using ShardForge.Sql.Execution;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan.Expressions;

/// <summary>A value that has passed the constraints of the domains in its type. <paramref name="check"/> throws if it does not.</summary>
internal sealed class DomainValue(SqlType type, BoundExpression operand, Action<SqlValue, StatementRun>? check)
    : BoundExpression(type, operand.Modifier)
{
    public override IReadOnlyList<BoundExpression> Operands { get; } = [operand];

    /// <summary>A constraint may look at the clock or at settings.</summary>
    public override bool IsConstant => false;

    public override SqlValue Evaluate(SqlValue[] row, StatementRun run)
    {
        SqlValue value = Operands[0].Evaluate(row, run);
        check?.Invoke(value, run);
        return value;
    }

    protected override bool HasSameData(BoundExpression other) => other.DeclaredType == DeclaredType;
}
