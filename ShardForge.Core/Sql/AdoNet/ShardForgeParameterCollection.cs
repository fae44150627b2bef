using System.Collections;
using System.Data.Common;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql;

/// <summary>The parameters of a command. The first is <c>$1</c>, the second <c>$2</c>, and so on.</summary>
public sealed class ShardForgeParameterCollection : DbParameterCollection, IBorrowedParameters
{
    private readonly List<ShardForgeParameter> _parameters = [];
    private StatementParameter[] _lent = [];

    internal ShardForgeParameterCollection()
    {
    }

    /// <inheritdoc/>
    public override int Count => _parameters.Count;

    /// <inheritdoc/>
    public override object SyncRoot => ((ICollection)_parameters).SyncRoot;

    internal IReadOnlyList<ShardForgeParameter> All => _parameters;

    /// <summary>The cache entry of the SQL text that the command ran last.</summary>
    internal RecentTexts.Entry? LastRun { get; set; }

    internal StatementParameter[] ToStatement() => Fill(_parameters.Count == 0 ? [] : new StatementParameter[_parameters.Count]);

    /// <summary>
    /// Converts the values into a reused array. The statement must not keep the array, because the next call overwrites it.
    /// </summary>
    /// <returns>Null if the caller must use <see cref="ToStatement"/>, because a value cannot be converted or may be enumerable only
    /// once.</returns>
    StatementParameter[]? IBorrowedParameters.TryBorrow()
    {
        foreach (ShardForgeParameter parameter in _parameters)
        {
            if (parameter.Value is not (string or ValueType or ICollection) and IEnumerable)
                return null;
        }

        try
        {
            return _lent.Length == _parameters.Count ? Fill(_lent) : _lent = ToStatement();
        }
        catch (Exception error) when (error is SqlException or NotSupportedException)
        {
            return null;
        }
    }

    private StatementParameter[] Fill(StatementParameter[] values)
    {
        for (int i = 0; i < values.Length; i++)
            values[i] = _parameters[i].ToStatement();
        return values;
    }

    internal bool HasNames(string[] names)
    {
        if (names.Length != _parameters.Count)
            return false;
        for (int i = 0; i < names.Length; i++)
        {
            if (names[i] != _parameters[i].ParameterName)
                return false;
        }

        return true;
    }

    /// <inheritdoc/>
    public override int Add(object value)
    {
        _parameters.Add(Cast(value));
        return _parameters.Count - 1;
    }

    /// <summary>Adds a parameter with a name and a value.</summary>
    public ShardForgeParameter AddWithValue(string parameterName, object? value)
    {
        ShardForgeParameter parameter = new(parameterName, value);
        _parameters.Add(parameter);
        return parameter;
    }

    /// <inheritdoc/>
    public override void AddRange(Array values)
    {
        ArgumentNullException.ThrowIfNull(values);
        foreach (object value in values)
            Add(value);
    }

    /// <inheritdoc/>
    public override void Clear() => _parameters.Clear();

    /// <inheritdoc/>
    public override bool Contains(object value) => IndexOf(value) >= 0;

    /// <inheritdoc/>
    public override bool Contains(string value) => IndexOf(value) >= 0;

    /// <inheritdoc/>
    public override void CopyTo(Array array, int index) => ((ICollection)_parameters).CopyTo(array, index);

    /// <inheritdoc/>
    public override IEnumerator GetEnumerator() => _parameters.GetEnumerator();

    /// <inheritdoc/>
    public override int IndexOf(object value) => value is ShardForgeParameter parameter ? _parameters.IndexOf(parameter) : -1;

    /// <inheritdoc/>
    public override int IndexOf(string parameterName)
    {
        string name = parameterName.TrimStart('@', ':', '$');
        return _parameters.FindIndex(parameter => parameter.PlainName.Equals(name, StringComparison.OrdinalIgnoreCase));
    }

    /// <inheritdoc/>
    public override void Insert(int index, object value) => _parameters.Insert(index, Cast(value));

    /// <inheritdoc/>
    public override void Remove(object value) => _parameters.Remove(Cast(value));

    /// <inheritdoc/>
    public override void RemoveAt(int index) => _parameters.RemoveAt(index);

    /// <inheritdoc/>
    public override void RemoveAt(string parameterName) => _parameters.RemoveAt(Find(parameterName));

    /// <inheritdoc/>
    protected override DbParameter GetParameter(int index) => _parameters[index];

    /// <inheritdoc/>
    protected override DbParameter GetParameter(string parameterName) => _parameters[Find(parameterName)];

    /// <inheritdoc/>
    protected override void SetParameter(int index, DbParameter value) => _parameters[index] = Cast(value);

    /// <inheritdoc/>
    protected override void SetParameter(string parameterName, DbParameter value) => _parameters[Find(parameterName)] = Cast(value);

    private int Find(string name) => IndexOf(name) is >= 0 and int index
        ? index
        : throw new ArgumentException($"There is no parameter {name}.", nameof(name));

    private static ShardForgeParameter Cast(object value) => value as ShardForgeParameter
        ?? throw new InvalidCastException($"A {nameof(ShardForgeParameter)} is needed, not {value?.GetType().Name ?? "null"}.");
}
