using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>An immutable hash set of the elements of the array in <c>a = any ($1)</c>.</summary>
internal sealed class InListSet
{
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

    /// <summary>Evaluates IN. The result is NULL if the value is NULL, or if the value is not found and the list contains NULL.</summary>
    public SqlValue Contains(SqlValue value) => value.IsNull ? value : _values.Contains(value) ? SqlValue.From(true) : _otherwise;
}
