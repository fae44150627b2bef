using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// GROUPING(): a bit mask of the arguments that are not in the row's grouping set. <paramref name="masks"/> has the result for each set.
/// </summary>
internal sealed class GroupingValue(int setSlot, IReadOnlyList<long> masks) : BoundExpression(SqlTypes.Int4)
{
    private readonly IReadOnlyList<long> _masks = masks;

    protected override IReadOnlyList<BoundExpression> Children { get; } = [new SlotValue(SqlTypes.Int4, TypeModifier.None, setSlot)];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run) => SqlValue.From(_masks[(int)row[setSlot].Integer]);

    protected override bool HasSameData(BoundExpression other) => ((GroupingValue)other)._masks.SequenceEqual(_masks);
}
