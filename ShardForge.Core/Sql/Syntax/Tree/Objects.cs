namespace ShardForge.Sql.Syntax.Tree;

/// <summary>The base class of statements that define or change types, routines or privileges.</summary>
internal abstract record ObjectStatement(int Position) : Statement(Position);

internal sealed record CreateRange(int Position, ObjectName Name, TypeReference Subtype, ObjectName? Collation) : ObjectStatement(Position);

internal sealed record CreateComposite(int Position, ObjectName Name, IReadOnlyList<ColumnDefinition> Fields) : ObjectStatement(Position);

/// <summary>CREATE COLLATION. <paramref name="Source"/> is the collation after FROM.</summary>
internal sealed record CreateCollation(int Position, ObjectName Name, bool IfNotExists, IReadOnlyList<OptionItem> Options,
    ObjectName? Source)
    : ObjectStatement(Position);

internal sealed record RefreshVersion(int Position) : AlterAction(Position);

/// <summary>CREATE DOMAIN. <paramref name="Value"/> holds the base type and the constraints, in the form of a column definition.</summary>
internal sealed record CreateDomain(int Position, ObjectName Name, ColumnDefinition Value) : ObjectStatement(Position);

/// <summary>The values are the letters of <c>pg_proc.proargmodes</c>.</summary>
internal enum ParameterMode
{
    InOut = 'b',
    In = 'i',
    Out = 'o',
    Table = 't',
    Variadic = 'v',
}

internal enum RoutineBodyKind
{
    /// <summary>A string body, whose names are resolved when the routine is called.</summary>
    Text,

    /// <summary>
    /// RETURN with an expression. Its names are resolved at creation, and the routine depends on the objects that they refer to.
    /// </summary>
    Return,

    /// <summary>BEGIN ATOMIC … END, whose names are resolved as for RETURN.</summary>
    Atomic,
}

internal sealed record ParameterDefinition(int Position, string Name, ParameterMode Mode, TypeReference Type, Expression? Default)
    : SyntaxNode(Position);

/// <summary>CREATE FUNCTION and CREATE PROCEDURE. The columns of RETURNS TABLE are among the parameters.</summary>
internal sealed record CreateRoutine(int Position, ObjectName Name, bool IsProcedure, bool IsReplaced,
    IReadOnlyList<ParameterDefinition> Parameters)
    : ObjectStatement(Position)
{
    public TypeReference? Result { get; init; }

    /// <summary>
    /// The options, each at most once: <c>language</c>, <c>as</c>, <c>volatility</c>, <c>strict</c>, <c>security</c> and so on.
    /// </summary>
    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    public RoutineBodyKind BodyKind { get; init; }

    public string? Body { get; init; }

    /// <summary>Whether this creates an aggregate, an operator or a cast, which have <see cref="Items"/> instead of a body.</summary>
    internal ObjectKind Kind { get; init; } = ObjectKind.Function;

    internal IReadOnlyList<DefinitionItem> Items { get; init; } = [];
}

/// <summary>An option such as <c>stype = int[]</c> or <c>initcond = '{}'</c>.</summary>
internal sealed record DefinitionItem(int Position, string Name, string Text) : SyntaxNode(Position)
{
    /// <summary>The value as the name of a type or a function. A string stands for an unqualified name.</summary>
    public TypeReference Type { get => field ?? new TypeReference(Position, new ObjectName(Position, null, Text), [], 0); init; }
}

internal sealed record RefreshView(int Position, ObjectName Name, bool IsConcurrent, bool WithData) : ObjectStatement(Position);

/// <summary>
/// ALTER DEFAULT PRIVILEGES. Empty <paramref name="Owners"/> means the current user, and empty <paramref name="Schemas"/> means all
/// schemas.
/// </summary>
internal sealed record AlterDefaultPrivileges(int Position, IReadOnlyList<string> Owners, IReadOnlyList<string> Schemas, Grant Grant)
    : ObjectStatement(Position);

internal sealed record ReassignOwned(int Position, IReadOnlyList<string> Roles, string NewOwner) : ObjectStatement(Position);

internal sealed record DropOwned(int Position, IReadOnlyList<string> Roles, bool IsCascade) : ObjectStatement(Position);
