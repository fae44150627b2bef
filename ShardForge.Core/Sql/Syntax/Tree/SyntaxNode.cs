namespace ShardForge.Sql.Syntax.Tree;

/// <summary>
/// The base class of syntax tree nodes: plain records that describe what was written, with no catalog or type information.
/// </summary>
/// <remarks>
/// The main subclasses are <see cref="Statement"/>, <see cref="Query"/> and <see cref="Expression"/>. No tree is deeper than
/// <see cref="SqlParser.NestingMax"/>, so code may recurse over it. <paramref name="Position"/> is the one-based character position that an
/// error about the node reports, or 0 for none.
/// </remarks>
internal abstract record SyntaxNode(int Position);

/// <summary>An object name, optionally qualified with a schema and a database, as in <c>schema.table</c>.</summary>
internal sealed record ObjectName(int Position, string? Schema, string Name) : SyntaxNode(Position)
{
    private const string PinPrefix = "pg_oid_";

    /// <summary>The database name, if one was written. It must be the session's own database.</summary>
    public string? Catalog { get; init; }

    /// <summary>The parameter list, if the name is that of a routine with its signature.</summary>
    public IReadOnlyList<ParameterDefinition>? Parameters { get; init; }

    /// <summary>The id of the routine that a call in a sealed text means, as in <c>pg_oid_16401.public.f(a)</c>, or null.</summary>
    internal string? Pin => IsPin(Catalog) ? Catalog : null;

    public static string PinOf(uint oid) => FormattableString.Invariant($"{PinPrefix}{oid}");

    public static bool IsPin(string? qualifier) => qualifier?.StartsWith(PinPrefix, StringComparison.Ordinal) == true;

    public static ObjectName BuiltIn(int position, string name) => new(position, "pg_catalog", name);

    /// <summary>Formats the name for messages, without quotes.</summary>
    public override string ToString() =>
        Catalog is not null ? $"{Catalog}.{Schema}.{Name}" : Schema is not null ? $"{Schema}.{Name}" : Name;
}

/// <summary>A type name as written. Types with special syntax get their catalog names, so <c>int</c> is <c>pg_catalog.int4</c>.</summary>
/// <remarks>
/// <paramref name="Modifiers"/> are the numbers in <c>numeric(10,2)</c>. <paramref name="ArrayDimensions"/> counts the pairs of square
/// brackets, although PostgreSQL ignores their number and contents.
/// </remarks>
internal sealed record TypeReference(int Position, ObjectName Name, IReadOnlyList<int> Modifiers, int ArrayDimensions)
    : SyntaxNode(Position)
{
    /// <summary>The fields of an interval type, as in <c>interval day to second</c>.</summary>
    public IntervalFields IntervalFields { get; init; }

    /// <summary>Whether SETOF was written, which is valid only for a function's result.</summary>
    public bool IsSetOf { get; init; }

    /// <summary>Whether <c>%type</c> was written, so that the name refers to a column.</summary>
    public bool IsOfColumn { get; init; }

    /// <summary>Whether the name comes from an expression in the catalog, whose author needed the privilege on its schema.</summary>
    internal bool IsStored { get; init; }

    public static TypeReference BuiltIn(int position, string name, params int[] modifiers) =>
        new(position, ObjectName.BuiltIn(position, name), modifiers, 0);
}

/// <summary>
/// The fields that an interval type keeps. The values are PostgreSQL's, because they appear in type modifiers in the catalog.
/// </summary>
[Flags]
internal enum IntervalFields
{
    All = 0,
    Month = 1 << 1,
    Year = 1 << 2,
    Day = 1 << 3,
    Hour = 1 << 10,
    Minute = 1 << 11,
    Second = 1 << 12,
}

/// <summary>An option of WITH, EXPLAIN, COPY or a similar clause. The statement that uses the option validates its name.</summary>
/// <remarks><paramref name="Value"/> is a word, string or number as text, or null if only the name was given.</remarks>
internal sealed record OptionItem(int Position, string Name, string? Value) : SyntaxNode(Position)
{
    /// <summary>The values of an option that takes a list, such as <c>force_quote (a, b)</c>.</summary>
    public IReadOnlyList<string> Values { get; init; } = [];

    /// <summary>Returns the value of a Boolean option, which is true if it has none.</summary>
    public bool ToBoolean() => Value?.ToUpperInvariant() switch
    {
        null or "TRUE" or "ON" or "1" => true,
        "FALSE" or "OFF" or "0" => false,
        _ => throw new SqlException(SqlState.SyntaxError, $"{Name} requires a Boolean value"),
    };
}
