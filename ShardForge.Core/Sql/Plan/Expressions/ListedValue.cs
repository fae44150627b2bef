using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Plan.Expressions;

/// <summary><c>a in (1, 2, …)</c> with many constants, looked up in a hash set.</summary>
internal sealed class ListedValue(BoundExpression operand, HashSet<SqlValue> values) : BoundExpression(SqlTypes.Boolean)
{
    private const int ValuesMin = 9;

    public override IReadOnlyList<BoundExpression> Operands { get; } = [operand];

    /// <summary>The condition in this form if it has one, otherwise as it is.</summary>
    public static BoundExpression Hash(BoundExpression condition)
    {
        if (condition is NotValue { Operands: [var negated] })
            return Hash(negated) is ListedValue listed ? new NotValue(listed) : condition;
        if (condition is not LogicValue { IsAnd: false, Operands: { Count: >= ValuesMin } and [{ Operands: [var column, _] }, ..] })
            return condition;
        TypeFormat format = column.Type.Format;
        HashSet<SqlValue> values = new(EqualityComparer<SqlValue>.Create((left, right) => format.Compare(left, right) == 0, format.Hash));
        foreach (BoundExpression each in condition.Operands)
        {
            Comparison? equality = Comparison.Of(each, static _ => true);
            if (equality is not { IsHashable: true, Value: ConstantValue { Value.IsNull: false } item } || !equality.Column.Matches(column))
                return condition;
            values.Add(item.Value);
        }

        return new ListedValue(column, values);
    }

    public override SqlValue Evaluate(SqlValue[] row, StatementRun run) =>
        Operands[0].Evaluate(row, run) is { IsNull: false } value ? SqlValue.From(values.Contains(value)) : SqlValue.Null;

    protected override bool HasSameData(BoundExpression other) => other == this;
}
