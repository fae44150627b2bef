namespace ShardForge.Sql.Language.Syntax;

/// <summary>A statement that defines or changes a type, a routine or rights.</summary>
internal abstract record ObjectStatement(int Position) : Statement(Position);

internal sealed record CreateComposite(int Position, ObjectName Name, IReadOnlyList<ColumnDefinition> Fields) : ObjectStatement(Position);

/// <summary><paramref name="Value"/> has the base type and the constraints, which are written as those of a column.</summary>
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
    /// <summary>A string, whose names are looked up at each call.</summary>
    Text,

    /// <summary>RETURN with an expression. Its names are looked up once, and the routine depends on what they mean.</summary>
    Return,

    /// <summary>BEGIN ATOMIC, with names as for RETURN.</summary>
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

    /// <summary>Each kind once: <c>language</c>, <c>as</c>, <c>volatility</c>, <c>strict</c>, <c>security</c> and so on.</summary>
    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    public RoutineBodyKind BodyKind { get; init; }

    public string? Body { get; init; }
}

internal sealed record RefreshView(int Position, ObjectName Name, bool IsConcurrent, bool WithData) : ObjectStatement(Position);

/// <summary><paramref name="Owners"/> and <paramref name="Schemas"/> are empty for the current user and for all schemas.</summary>
internal sealed record AlterDefaultPrivileges(int Position, IReadOnlyList<string> Owners, IReadOnlyList<string> Schemas, Grant Grant)
    : ObjectStatement(Position);

internal sealed record ReassignOwned(int Position, IReadOnlyList<string> Roles, string NewOwner) : ObjectStatement(Position);

internal sealed record DropOwned(int Position, IReadOnlyList<string> Roles, bool IsCascade) : ObjectStatement(Position);
