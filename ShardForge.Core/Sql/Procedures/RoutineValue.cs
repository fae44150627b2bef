using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Procedures;

/// <summary>The result of a routine, which an earlier step has put into the row. Its arguments show which columns it depends on.</summary>
internal sealed class RoutineValue(Routine routine, IReadOnlyList<BoundExpression> arguments, SlotValue result)
    : BoundExpression(result.DeclaredType)
{
    public Routine Routine { get; } = routine;

    public IReadOnlyList<BoundExpression> Arguments { get; } = arguments;

    protected override IReadOnlyList<BoundExpression> Children { get; } = [.. arguments, result];

    public override SqlValue Evaluate(SqlValue[] row, StatementRun run) => row[result.Slot];

    /// <summary>Equal calls match although each has a place of its own.</summary>
    public override bool Matches(BoundExpression other) =>
        other is RoutineValue call && call.Routine.Id == Routine.Id
            && StackGuard.Descend(Arguments).Zip(call.Arguments).All(static pair => pair.First.Matches(pair.Second));
}
