using ShardForge.Sql.Syntax.Tree;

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
    public bool IsOfStoredBody => Seal is not null;

    /// <summary>What such a body sees, or null for any other.</summary>
    public Seal? Seal { get; init; }

    /// <summary>The variables of PL/pgSQL, which are nested and so are not in this dictionary. Null for a routine in SQL.</summary>
    public IVariableScope? Block { get; init; }

    /// <summary>
    /// Whether the variables are read from the row's slots, because the expression is evaluated directly and not as a statement.
    /// </summary>
    public bool AreInRow { get; init; }
}

/// <summary>What a name means that is both a column and a variable of PL/pgSQL. In a routine in SQL it means the column.</summary>
internal enum VariableConflict
{
    Error,
    UseVariable,
    UseColumn,
}

/// <summary>The variables that a statement in a PL/pgSQL block can see.</summary>
internal interface IVariableScope
{
    VariableConflict Conflict { get; }

    /// <summary>Returns the parameter number of the variable that a name starts with, and how many parts of the name that takes.</summary>
    /// <remarks>If the rest of the name is no field of the variable, the result is null, or an error if it is required.</remarks>
    (int Number, int Parts)? Find(IReadOnlyList<string> name, bool isRequired);
}
