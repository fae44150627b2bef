namespace ShardForge.Sql.Language.Syntax;

// ---- transactions

internal enum SqlIsolationLevel
{
    ReadUncommitted,
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

/// <summary>What BEGIN, SET TRANSACTION and their kin say; null: not a word about it.</summary>
internal sealed record TransactionModes(int Position, SqlIsolationLevel? Isolation, bool? IsReadOnly, bool? IsDeferrable)
    : SyntaxNode(Position);

internal sealed record BeginTransaction(int Position, TransactionModes Modes) : Statement(Position)
{
    /// <summary>Written START TRANSACTION, which is then its tag.</summary>
    public bool IsStart { get; init; }
}

/// <summary><paramref name="Chains"/>: AND CHAIN: the next transaction begins at once, with the same modes.</summary>
internal sealed record Commit(int Position, bool Chains) : Statement(Position);

internal sealed record Rollback(int Position, bool Chains) : Statement(Position);

internal sealed record Savepoint(int Position, string Name) : Statement(Position);

internal sealed record ReleaseSavepoint(int Position, string Name) : Statement(Position);

internal sealed record RollbackToSavepoint(int Position, string Name) : Statement(Position);

/// <summary><paramref name="OfSession"/>: SET SESSION CHARACTERISTICS: for the transactions to come.</summary>
internal sealed record SetTransaction(int Position, TransactionModes Modes, bool OfSession) : Statement(Position);

/// <summary><paramref name="Names"/>: empty: ALL.</summary>
internal sealed record SetConstraints(int Position, IReadOnlyList<ObjectName> Names, bool AreDeferred) : Statement(Position);

/// <summary><paramref name="Mode"/>: in lower case: <c>access exclusive</c>.</summary>
internal sealed record LockTable(int Position, IReadOnlyList<NamedTable> Tables, string Mode, bool IsNoWait) : Statement(Position);

// ---- settings

/// <summary><paramref name="Name"/>: with dots where it has some. SET TIME ZONE, NAMES, ROLE and SESSION AUTHORIZATION are settings too.
/// <paramref name="Values"/>: as text, in their order; empty: DEFAULT.</summary>
internal sealed record SetVariable(int Position, string Name, IReadOnlyList<string> Values, bool IsLocal) : Statement(Position);

/// <summary><paramref name="Name"/>: null: ALL.</summary>
internal sealed record ResetVariable(int Position, string? Name) : Statement(Position);

/// <summary><paramref name="Name"/>: null: ALL.</summary>
internal sealed record ShowVariable(int Position, string? Name) : Statement(Position);

internal enum DiscardTarget
{
    All,
    Plans,
    Sequences,
    Temporary,
}

internal sealed record Discard(int Position, DiscardTarget Target) : Statement(Position);

// ---- prepared statements and cursors

internal sealed record Prepare(int Position, string Name, IReadOnlyList<TypeReference> ParameterTypes, ParsedStatement Statement)
    : Statement(Position);

internal sealed record Execute(int Position, string Name, IReadOnlyList<Expression> Arguments) : Statement(Position);

/// <summary><paramref name="Name"/>: null: ALL.</summary>
internal sealed record Deallocate(int Position, string? Name) : Statement(Position);

internal sealed record DeclareCursor(int Position, string Name, Query Query) : Statement(Position)
{
    public bool IsBinary { get; init; }

    /// <summary>Null: whether it may go back depends on the plan.</summary>
    public bool? CanScroll { get; init; }

    /// <summary>WITH HOLD: outlives its transaction.</summary>
    public bool IsHeld { get; init; }
}

/// <summary>FETCH and MOVE.</summary>
/// <remarks><paramref name="Count"/>: null: ALL. Negative: backward. Of <see cref="FetchDirection.Absolute"/> and
/// <see cref="FetchDirection.Relative"/>: the row.</remarks>
internal sealed record Fetch(int Position, string Cursor, FetchDirection Direction, long? Count, bool IsMove) : Statement(Position);

internal enum FetchDirection
{
    Forward,
    Backward,
    Absolute,
    Relative,
}

/// <summary><paramref name="Cursor"/>: null: ALL.</summary>
internal sealed record CloseCursor(int Position, string? Cursor) : Statement(Position);

// ---- others

internal sealed record Explain(int Position, IReadOnlyList<OptionItem> Options, Statement Statement) : Statement(Position);

/// <summary>ANALYZE, and VACUUM, which means the same here apart from its name.</summary>
/// <remarks><paramref name="Tables"/>: empty: all.</remarks>
internal sealed record Analyze(int Position, bool IsVacuum, IReadOnlyList<OptionItem> Options, IReadOnlyList<AnalyzedTable> Tables)
    : Statement(Position);

internal sealed record AnalyzedTable(int Position, ObjectName Name, IReadOnlyList<string> Columns) : SyntaxNode(Position);

/// <summary>A block of code that runs once.</summary>
internal sealed record Do(int Position, string Language, string Code) : Statement(Position);

/// <summary><paramref name="Payload"/>: null: the empty one.</summary>
internal sealed record Notify(int Position, string Channel, string? Payload) : Statement(Position);

internal sealed record Listen(int Position, string Channel) : Statement(Position);

/// <summary><paramref name="Channel"/>: null: all.</summary>
internal sealed record Unlisten(int Position, string? Channel) : Statement(Position);

internal sealed record ColumnPrivilege(int Position, string Privilege, string Column) : SyntaxNode(Position);

/// <summary>GRANT or REVOKE, of privileges on objects or of roles.</summary>
/// <remarks><paramref name="Privileges"/>: in lower case, empty: ALL; of roles: their names.
/// <paramref name="Kind"/>: null: roles are granted.</remarks>
internal sealed record Grant(int Position, bool IsRevoke, IReadOnlyList<string> Privileges, ObjectKind? Kind,
    IReadOnlyList<ObjectName> Objects, IReadOnlyList<string> Roles)
    : Statement(Position)
{
    /// <summary>Of REVOKE: only the option goes.</summary>
    public bool WithGrantOption { get; init; }

    public bool IsCascade { get; init; }

    /// <summary>Privileges on single columns. If there are some, empty <see cref="Privileges"/> mean none.</summary>
    public IReadOnlyList<ColumnPrivilege> Columns { get; init; } = [];

    /// <summary>ADMIN, INHERIT and SET in a grant of roles, each with the value <c>option</c>, <c>true</c> or <c>false</c>.</summary>
    public IReadOnlyList<OptionItem> RoleOptions { get; init; } = [];

    /// <summary>GRANTED BY, in a grant of roles.</summary>
    public string? Grantor { get; init; }

    /// <summary>ON ALL TABLES IN SCHEMA and its kin: <see cref="Objects"/> are schemas.</summary>
    public bool IsAllInSchema { get; init; }
}
