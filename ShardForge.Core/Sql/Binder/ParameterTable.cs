using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder;

/// <summary>A statement's parameters and their types, which are either given by the client or inferred from context.</summary>
/// <remarks>
/// <paramref name="types"/> has the types of $1, $2 and so on, with <see cref="SqlTypes.Unknown"/> for a type to infer. The statement may
/// use more parameters than are given. <paramref name="names"/> maps named parameters to their numbers, and is null if there are none.
/// </remarks>
internal sealed class ParameterTable(IReadOnlyList<SqlType> types, IReadOnlyDictionary<string, int>? names)
{
    private const int CountMax = 65_535;

    private readonly List<SqlType> _types = [.. types];

    public IReadOnlyList<SqlType> Types => _types;

    /// <summary>Whether a client supplies the values, which have therefore not been checked against their domains.</summary>
    public bool AreFromClient { get; init; }

    public VariableNames? Variables => names as VariableNames;

    /// <summary>Returns a parameter's type. <paramref name="number"/> is one-based.</summary>
    public SqlType TypeOf(int number, int position)
    {
        if (number < 1 || number > (Variables is null ? CountMax : _types.Count))
            throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter ${number}", position);
        while (_types.Count < number)
            _types.Add(SqlTypes.Unknown);
        return _types[number - 1];
    }

    /// <summary>
    /// Resolves the parameters of type <c>void</c> that JDBC sends for OUT parameters. A function's call leaves them out. A procedure's
    /// has its OUT arguments, so their types are inferred.
    /// </summary>
    public FunctionCall ResolveVoid(FunctionCall call)
    {
        if (Variables is not null || call.Arguments.All(each => IndexOfVoid(each) < 0))
            return call;
        if (!call.IsProcedure)
            return call with { Arguments = [.. call.Arguments.Where(each => IndexOfVoid(each) < 0)] };
        foreach (int index in call.Arguments.Select(IndexOfVoid).Where(static index => index >= 0))
            _types[index] = SqlTypes.Unknown;
        return call;
    }

    private int IndexOfVoid(FunctionArgument argument) =>
        argument.Value is ParameterReference { Number: var number } && _types.ElementAtOrDefault(number - 1) == SqlTypes.Void
            ? number - 1 : -1;

    public int NumberOf(string name, int position) => names is not null && names.TryGetValue(name, out int number)
        ? number
        : throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter @{name}", position);

    /// <summary>
    /// Records the type inferred for a parameter. The first use that needs a type decides. <paramref name="index"/> is zero-based.
    /// </summary>
    public void SetInferredType(int index, SqlType type) => _types[index] = type;
}
