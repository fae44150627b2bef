using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>Selects a field of a composite value, as in <c>(r).a</c>. <paramref name="index"/> is zero-based.</summary>
internal sealed class FieldValue(SqlType type, int modifier, BoundExpression record, int index) : BoundExpression(type, modifier)
{
    private readonly int _index = index;

    public string Name => Operands[0].Type.Fields![_index].Name;

    protected override IReadOnlyList<BoundExpression> Children { get; } = [record];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        SqlValue value = Operands[0].Evaluate(row, run);
        return value.IsNull ? value : value.Record.Values[_index];
    }

    protected override bool HasSameData(BoundExpression other) => ((FieldValue)other)._index == _index;
}
