namespace ShardForge.Sql.Syntax.Tree;

// ---- transactions

internal enum SqlIsolationLevel
{
    ReadUncommitted,
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

/// <summary>The transaction modes of BEGIN or SET TRANSACTION. Each is null if it was not specified.</summary>
internal sealed record TransactionModes(int Position, SqlIsolationLevel? Isolation, bool? IsReadOnly, bool? IsDeferrable)
    : SyntaxNode(Position);

internal sealed record BeginTransaction(int Position, TransactionModes Modes) : Statement(Position)
{
    /// <summary>Whether the statement was written as START TRANSACTION, which is then its command tag.</summary>
    public bool IsStart { get; init; }
}

/// <summary>COMMIT. With AND CHAIN (<paramref name="Chains"/>), a new transaction with the same modes starts immediately.</summary>
internal sealed record Commit(int Position, bool Chains) : Statement(Position);

internal sealed record Rollback(int Position, bool Chains) : Statement(Position);

/// <summary>PREPARE TRANSACTION. <paramref name="IsOfScope"/> is set for an id that Npgsql gives to a TransactionScope.</summary>
internal sealed record PrepareTransaction(int Position, bool IsOfScope) : Statement(Position);

/// <summary>COMMIT PREPARED or ROLLBACK PREPARED, with an id that Npgsql gives to a TransactionScope.</summary>
internal sealed record EndPrepared(int Position, bool Commits) : Statement(Position);

internal sealed record Savepoint(int Position, string Name) : Statement(Position);

internal sealed record ReleaseSavepoint(int Position, string Name) : Statement(Position);

internal sealed record RollbackToSavepoint(int Position, string Name) : Statement(Position);

/// <summary>
/// SET TRANSACTION, or SET SESSION CHARACTERISTICS if <paramref name="OfSession"/> is true, which sets the defaults for later transactions.
/// </summary>
internal sealed record SetTransaction(int Position, TransactionModes Modes, bool OfSession) : Statement(Position);

/// <summary>SET TRANSACTION SNAPSHOT, with a result of <c>pg_export_snapshot</c>.</summary>
internal sealed record SetSnapshot(int Position, string Id) : Statement(Position);

/// <summary>SET CONSTRAINTS. Empty <paramref name="Names"/> means ALL.</summary>
internal sealed record SetConstraints(int Position, IReadOnlyList<ObjectName> Names, bool AreDeferred) : Statement(Position);

/// <summary>LOCK TABLE. <paramref name="Mode"/> is in lower case, such as <c>access exclusive</c>.</summary>
internal sealed record LockTable(int Position, IReadOnlyList<NamedTable> Tables, string Mode, bool IsNoWait) : Statement(Position);

// ---- settings

/// <summary>SET. The forms SET TIME ZONE, NAMES, ROLE and SESSION AUTHORIZATION are parsed as ordinary settings.</summary>
/// <remarks>
/// <paramref name="Name"/> may contain dots. <paramref name="Values"/> is the list of values as text, and is empty for DEFAULT.
/// </remarks>
internal sealed record SetVariable(int Position, string Name, IReadOnlyList<string> Values, bool IsLocal) : Statement(Position);

/// <summary>RESET. A null <paramref name="Name"/> means ALL.</summary>
internal sealed record ResetVariable(int Position, string? Name) : Statement(Position);

/// <summary>SHOW. A null <paramref name="Name"/> means ALL.</summary>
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

/// <summary>DEALLOCATE. A null <paramref name="Name"/> means ALL.</summary>
internal sealed record Deallocate(int Position, string? Name) : Statement(Position);

internal sealed record DeclareCursor(int Position, string Name, Query Query) : Statement(Position)
{
    public bool IsBinary { get; init; }

    /// <summary>True for SCROLL and false for NO SCROLL. If null, the plan determines whether the cursor can move backwards.</summary>
    public bool? CanScroll { get; init; }

    /// <summary>Whether the cursor is WITH HOLD, and so outlives its transaction.</summary>
    public bool IsHeld { get; init; }
}

/// <summary>FETCH or MOVE.</summary>
/// <remarks>
/// <paramref name="Count"/> is null for ALL, and negative to reverse the direction. For <see cref="FetchDirection.Absolute"/> and
/// <see cref="FetchDirection.Relative"/> it is the row's position.
/// </remarks>
internal sealed record Fetch(int Position, string Cursor, FetchDirection Direction, long? Count, bool IsMove) : Statement(Position);

internal enum FetchDirection
{
    Forward,
    Backward,
    Absolute,
    Relative,
}

/// <summary>CLOSE. A null <paramref name="Cursor"/> means ALL.</summary>
internal sealed record CloseCursor(int Position, string? Cursor) : Statement(Position);

// ---- others

internal sealed record Explain(int Position, IReadOnlyList<OptionItem> Options, Statement Statement) : Statement(Position);

/// <summary>ANALYZE or VACUUM. Both only update statistics.</summary>
/// <remarks>Empty <paramref name="Tables"/> means all tables.</remarks>
internal sealed record Analyze(int Position, bool IsVacuum, IReadOnlyList<OptionItem> Options, IReadOnlyList<AnalyzedTable> Tables)
    : Statement(Position);

internal sealed record AnalyzedTable(int Position, ObjectName Name, IReadOnlyList<string> Columns) : SyntaxNode(Position)
{
    internal bool IsOnly { get; init; }
}

/// <summary>DO, which runs an anonymous code block.</summary>
internal sealed record Do(int Position, string Language, string Code) : Statement(Position);

/// <summary>NOTIFY. A null <paramref name="Payload"/> means the empty string.</summary>
internal sealed record Notify(int Position, string Channel, string? Payload) : Statement(Position);

internal sealed record Listen(int Position, string Channel) : Statement(Position);

/// <summary>UNLISTEN. A null <paramref name="Channel"/> means all channels.</summary>
internal sealed record Unlisten(int Position, string? Channel) : Statement(Position);

internal sealed record Checkpoint(int Position) : Statement(Position);

internal sealed record ColumnPrivilege(int Position, string Privilege, string Column) : SyntaxNode(Position);

/// <summary>GRANT or REVOKE, of privileges on objects or of role membership.</summary>
/// <remarks>
/// <paramref name="Privileges"/> has the privileges in lower case, and is empty for ALL. If <paramref name="Kind"/> is null, roles are
/// granted, and that list has their names.
/// </remarks>
internal sealed record Grant(int Position, bool IsRevoke, IReadOnlyList<string> Privileges, ObjectKind? Kind,
    IReadOnlyList<ObjectName> Objects, IReadOnlyList<string> Roles)
    : Statement(Position)
{
    /// <summary>Whether WITH GRANT OPTION was given. In REVOKE, this means that only the grant option is revoked.</summary>
    public bool WithGrantOption { get; init; }

    /// <summary>Whether a membership was written as ALTER GROUP … ADD USER or DROP USER.</summary>
    public bool IsAlterGroup { get; init; }

    public bool IsCascade { get; init; }

    /// <summary>
    /// The column privileges. If there are any, an empty <see cref="Privileges"/> means no table privileges instead of ALL.
    /// </summary>
    public IReadOnlyList<ColumnPrivilege> Columns { get; init; } = [];

    /// <summary>ADMIN, INHERIT and SET in a grant of roles, each with the value <c>option</c>, <c>true</c> or <c>false</c>.</summary>
    public IReadOnlyList<OptionItem> RoleOptions { get; init; } = [];

    /// <summary>GRANTED BY, in a grant of roles.</summary>
    public string? Grantor { get; init; }

    /// <summary>Whether this is ON ALL TABLES IN SCHEMA or a similar form, in which <see cref="Objects"/> are schemas.</summary>
    public bool IsAllInSchema { get; init; }
}
