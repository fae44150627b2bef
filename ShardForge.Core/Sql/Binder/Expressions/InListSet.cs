using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>An immutable hash set of the values of <c>a in (1, 2, …)</c> or <c>a = any ($1)</c>.</summary>
internal sealed class InListSet
{
    /// <summary>The smallest list that is hashed. Shorter lists are searched linearly.</summary>
    public const int ValuesMin = 9;

    private readonly HashSet<SqlValue> _values;
    private readonly SqlValue _otherwise = SqlValue.From(false);

    /// <summary>Creates the set. <paramref name="values"/> must not be empty.</summary>
    public InListSet(TypeFormat format, IEnumerable<SqlValue> values)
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

    /// <summary>
    /// Builds a set from <c>a = 1 or a = 2 or …</c>. Returns null unless every equality compares the same expression with a constant.
    /// </summary>
    public static InListSet? Of(IReadOnlyList<BoundExpression> equalities)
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

        return new InListSet(column.Type.Format, values);
    }

    /// <summary>Evaluates IN. The result is NULL if the value is NULL, or if the value is not found and the list contains NULL.</summary>
    public SqlValue Contains(SqlValue value) => value.IsNull ? value : _values.Contains(value) ? SqlValue.From(true) : _otherwise;
}
