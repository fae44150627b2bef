using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Plan.Expressions;

/// <summary>The many values of <c>a in (1, 2, …)</c> or <c>a = any ($1)</c>, looked up by their hashes. Immutable.</summary>
internal sealed class ValueSet
{
    /// <summary>Fewer are compared one by one.</summary>
    public const int ValuesMin = 9;

    private readonly HashSet<SqlValue> _values;
    private readonly SqlValue _otherwise = SqlValue.From(false);

    /// <summary><paramref name="values"/>: one at least.</summary>
    public ValueSet(TypeFormat format, IEnumerable<SqlValue> values)
    {
        _values = new(EqualityComparer<SqlValue>.Create((left, right) => format.Compare(left, right) == 0, format.Hash));
        foreach (SqlValue value in values)
        {
            if (value.IsNull)
                _otherwise = SqlValue.Null;
            else
                _values.Add(value);
        }
    }

    /// <returns>Null: they do not all ask whether one expression, the first one's left side, equals a constant.</returns>
    public static ValueSet? Of(IReadOnlyList<BoundExpression> equalities)
    {
        if (equalities is not [{ Operands: [var column, _] }, ..])
            return null;
        List<SqlValue> values = new(equalities.Count);
        foreach (BoundExpression each in equalities)
        {
            Comparison? equality = Comparison.Of(each, static _ => true);
            if (equality is not { IsHashable: true, Value: ConstantValue item } || !equality.Column.Matches(column))
                return null;
            values.Add(item.Value);
        }

        return new ValueSet(column.Type.Format, values);
    }

    /// <summary>Unknown where only a NULL stands in the way of an answer.</summary>
    public SqlValue Contains(SqlValue value) => value.IsNull ? value : _values.Contains(value) ? SqlValue.From(true) : _otherwise;
}
