using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder;

/// <summary>What the column and field names of a stored text were bound to, from which its references by id are made.</summary>
/// <remarks>Positions are those of the first token of a dotted name.</remarks>
internal sealed class UsedNames
{
    /// <summary>Whether the text has an array of a domain over an array, or subscripts a part of an array.</summary>
    public bool NestsArrays { get; set; }

    public List<UsedColumn> Columns { get; } = [];

    /// <summary>The items of all FROM clauses, except joins.</summary>
    public List<ScopeTable> Tables { get; } = [];

    public List<UsedField> Fields { get; } = [];

    public List<UsedKey> Keys { get; } = [];

    /// <summary>Maps the position of each unqualified reference to a routine parameter to the parameter's number.</summary>
    public Dictionary<int, int> Parameters { get; } = [];

    /// <summary>The positions at which the routine's own name qualifies a parameter.</summary>
    public HashSet<int> RoutineNames { get; } = [];

    /// <summary>The columns that each <c>*</c> of a select list stands for.</summary>
    public Dictionary<int, (ScopeTable Table, ScopeColumn Column)[]> Stars { get; } = [];

    /// <summary>The same for each <c>(value).*</c>, by the range of its tokens. A field may have been renamed since.</summary>
    public Dictionary<Range, (string Field, string? Alias)[]> FieldStars { get; } = [];

    /// <summary>The select items without an alias, by the range of their tokens.</summary>
    public Dictionary<Range, SelectItem> UnnamedItems { get; } = [];

    /// <summary>The functions in FROM, by the range of their tokens.</summary>
    public Dictionary<Range, UsedFunctions> Functions { get; } = [];

    /// <summary>Maps the position of each NATURAL to the index of the token after its join, and to the common columns.</summary>
    public Dictionary<int, (int End, string[] Columns)> NaturalJoins { get; } = [];

    /// <summary>The columns that a join matches by their names, or shows under its own alias.</summary>
    public HashSet<ScopeColumn> Joined { get; } = [];

    /// <summary>The joins and functions that have an alias, inner ones first.</summary>
    public List<(TableAlias Alias, ScopeTable Table)> Aliased { get; } = [];

    /// <summary>The columns of joins whose alias names them by their places.</summary>
    public HashSet<ScopeColumn> NumberedColumns { get; } = [];

    /// <summary>For a view's row constructors whose type has changed: the place at which each field is written, or -1.</summary>
    public Dictionary<Range, int[]> ReshapedRows { get; } = [];

    /// <summary>For a view's literals of such a type: their text with today's fields, by position.</summary>
    public Dictionary<int, string> ReshapedLiterals { get; } = [];

    /// <summary>The positions at which <c>t.*</c> lists the fields of a row constructor.</summary>
    public HashSet<int> RowStars { get; } = [];

    /// <summary>Column references that give their name to an XML element or attribute.</summary>
    public HashSet<int> OutputNames { get; } = [];

    /// <summary>The positions of the operators in a sealed text whose symbol a user or an extension has overloaded.</summary>
    public HashSet<int> ContestedOperators { get; } = [];

    /// <summary>Columns that the text inserts into or updates.</summary>
    public HashSet<ScopeColumn> Assigned { get; } = [];
}

/// <summary>A constraint that the ON CONFLICT at <paramref name="Position"/> names, or at position 0, that a GROUP BY relies on.</summary>
internal sealed record UsedKey(long Table, int Index, int Position);

/// <summary>A reference to a column. If <paramref name="Column"/> is null, the reference is to all columns or to the whole row.</summary>
/// <remarks>
/// <paramref name="Qualifiers"/> counts the name parts that identify the table: 0 in <c>x</c>, and 2 in <c>public.t.x</c>.
/// </remarks>
internal sealed record UsedColumn(int Position, int Qualifiers, ScopeTable Table, ScopeColumn? Column)
{
    /// <summary>Whether the column is the target of an assignment or of ON CONFLICT, which cannot be qualified.</summary>
    public bool IsTarget { get; init; }
}

/// <summary>
/// A reference to a field of a named row type. The field's name is <paramref name="Offset"/> tokens after <paramref name="Position"/>,
/// which is 0 if the field comes from <c>(value).*</c>.
/// </summary>
internal sealed record UsedField(int Position, int Offset, SqlType Row, string Name)
{
    /// <summary>The field's current name, if a view knows it by another.</summary>
    public string? NewName { get; init; }
}
