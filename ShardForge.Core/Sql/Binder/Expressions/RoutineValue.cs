using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// The result of a routine call, which an earlier plan step has stored in the row. The arguments are kept to show which columns it uses.
/// </summary>
internal sealed class RoutineValue(Routine routine, IReadOnlyList<BoundExpression> arguments, SlotValue result)
    : BoundExpression(result.DeclaredType)
{
    public Routine Routine { get; } = routine;

    public IReadOnlyList<BoundExpression> Arguments { get; } = arguments;

    protected override IReadOnlyList<BoundExpression> Children { get; } = [.. arguments, result];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run) => row[result.Slot];

    /// <summary>Equal calls match, even though each has its own result slot.</summary>
    public override bool Matches(BoundExpression other) =>
        other is RoutineValue call && call.Routine.Id == Routine.Id
            && StackGuard.Descend(Arguments).Zip(call.Arguments).All(static pair => pair.First.Matches(pair.Second));
}
