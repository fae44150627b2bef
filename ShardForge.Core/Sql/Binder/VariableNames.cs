namespace ShardForge.Sql.Binder;

/// <summary>
/// Maps the names of a routine's parameters or a block's variables to one-based parameter numbers. A statement can reference these names
/// like columns.
/// </summary>
internal sealed class VariableNames() : Dictionary<string, int>(StringComparer.Ordinal)
{
    /// <summary>The routine's name, which may qualify a parameter name.</summary>
    public string? Qualifier { get; init; }

    /// <summary>Whether the body's names were resolved when the routine was created, as in BEGIN ATOMIC and RETURN.</summary>
    public bool IsOfStoredBody { get; init; }

    /// <summary>
    /// Whether a name that is both a column and a variable is an error, as in PL/pgSQL. In a SQL function the column wins.
    /// </summary>
    public bool RefusesConflicts { get; init; }

    /// <summary>
    /// Whether the variables are read from the row's slots, because the expression is evaluated directly and not as a statement.
    /// </summary>
    public bool AreInRow { get; init; }
}
