using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>Guards ON CONFLICT DO UPDATE through a view: it fails unless the conflicting row satisfies the view's conditions.</summary>
internal sealed class VisibleRowValue(BoundExpression condition, string view) : BoundExpression(SqlTypes.Boolean)
{
    protected override IReadOnlyList<BoundExpression> Children { get; } = [condition];

    public override bool IsConstant => false;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run) =>
        Operands[0].Evaluate(row, run) is { IsNull: false, Boolean: true } visible ? visible
        : throw new SqlException(SqlState.NotInRequiredState, $"conflicting row is not visible through view \"{view}\"");
}
