using ShardForge.Sql.Language;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan;

/// <summary>The parameters of a statement: which types they have, given or found out from where they stand.</summary>
/// <remarks><paramref name="types"/>: of $1, $2 …; <see cref="SqlTypes.Unknown"/>: the statement says it. More may be used than are given.
/// <paramref name="names"/>: which number a named one has; null: there are none.</remarks>
internal sealed class ParameterTable(IReadOnlyList<SqlType> types, IReadOnlyDictionary<string, int>? names)
{
    private const int CountMax = 65_535;

    private readonly List<SqlType> _types = [.. types];

    public IReadOnlyList<SqlType> Types => _types;

    public VariableNames? Variables => names as VariableNames;

    /// <summary><paramref name="number"/>: from 1.</summary>
    public SqlType TypeOf(int number, int position)
    {
        if (number < 1 || number > (Variables is null ? CountMax : _types.Count))
            throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter ${number}", position);
        while (_types.Count < number)
            _types.Add(SqlTypes.Unknown);
        return _types[number - 1];
    }

    public int NumberOf(string name, int position) => names is not null && names.TryGetValue(name, out int number)
        ? number
        : throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter @{name}", position);

    /// <summary>The first place that needs a type decides. <paramref name="index"/>: from 0.</summary>
    public void Settle(int index, SqlType type) => _types[index] = type;
}
