namespace ShardForge.Sql.Language.Syntax;

/// <summary>What the parser makes of a text: plain records, which say what was written and nothing about tables or types.</summary>
/// <remarks>Statements: <see cref="Statement"/>. Queries: <see cref="Query"/>. Expressions: <see cref="Expression"/>. No tree is higher
/// than <see cref="SqlParser.NestingMax"/>, so that whoever walks it may recurse.
/// <paramref name="Position"/>: of the character that an error about it points to, counted from 1, as PostgreSQL reports it; 0:
/// none.</remarks>
internal abstract record SyntaxNode(int Position);

/// <summary>A name with up to two names before it: <c>schema.table</c>.</summary>
internal sealed record ObjectName(int Position, string? Schema, string Name) : SyntaxNode(Position)
{
    /// <summary>The database, where one was written; it must be the session's own.</summary>
    public string? Catalog { get; init; }

    /// <summary>Of a routine that is named with its parameters.</summary>
    public IReadOnlyList<ParameterDefinition>? Parameters { get; init; }

    public static ObjectName BuiltIn(int position, string name) => new(position, "pg_catalog", name);

    /// <summary>As messages show it, without quotes.</summary>
    public override string ToString() =>
        Catalog is not null ? $"{Catalog}.{Schema}.{Name}" : Schema is not null ? $"{Schema}.{Name}" : Name;
}

/// <summary>A type as it was written. Those with a grammar of their own carry the catalog's name: <c>int</c> is
/// <c>pg_catalog.int4</c>.</summary>
/// <remarks><paramref name="Modifiers"/>: <c>(10,2)</c> of <c>numeric(10,2)</c>.
/// <paramref name="ArrayDimensions"/>: pairs of brackets behind it; PostgreSQL ignores how many, and what is in them.</remarks>
internal sealed record TypeReference(int Position, ObjectName Name, IReadOnlyList<int> Modifiers, int ArrayDimensions)
    : SyntaxNode(Position)
{
    /// <summary>Of an <c>interval day to second</c>.</summary>
    public IntervalFields IntervalFields { get; init; }

    /// <summary>Returned by functions only.</summary>
    public bool IsSetOf { get; init; }

    /// <summary><c>%type</c>: the name is that of a column.</summary>
    public bool IsOfColumn { get; init; }

    public static TypeReference BuiltIn(int position, string name, params int[] modifiers) =>
        new(position, ObjectName.BuiltIn(position, name), modifiers, 0);
}

/// <summary>Which fields an interval keeps; the values are PostgreSQL's own, which stand in the catalog.</summary>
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

/// <summary><c>name = value</c> in WITH, EXPLAIN, COPY and their kin. Who reads it knows which names there are.</summary>
/// <remarks><paramref name="Value"/>: a word, a string or a number as text; null: the name alone.</remarks>
internal sealed record OptionItem(int Position, string Name, string? Value) : SyntaxNode(Position)
{
    /// <summary>Of <c>force_quote (a, b)</c>.</summary>
    public IReadOnlyList<string> Values { get; init; } = [];
}
