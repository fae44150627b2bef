namespace ShardForge.Sql.Language.Syntax;

internal enum TablePersistence
{
    Permanent,
    Unlogged,
    Temporary,
}

internal enum ObjectKind
{
    Table,
    Index,
    View,
    MaterializedView,
    Sequence,
    Schema,
    Type,
    Domain,
    Column,
    Constraint,
    Database,
    Role,
    Extension,
    Function,
    Procedure,
    Routine,
}

internal sealed record CreateTable(int Position, ObjectName Name, TablePersistence Persistence, bool IfNotExists) : Statement(Position)
{
    public IReadOnlyList<ColumnDefinition> Columns { get; init; } = [];

    public IReadOnlyList<Constraint> Constraints { get; init; } = [];

    public IReadOnlyList<LikeTable> Likes { get; init; } = [];

    /// <summary>Behind WITH: <c>fillfactor = 100</c>, <c>placed_by = 'tenant_id'</c>.</summary>
    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    public OnCommitAction OnCommit { get; init; }
}

/// <summary>CREATE TABLE … AS, and CREATE MATERIALIZED VIEW.</summary>
internal sealed record CreateTableAs(int Position, ObjectName Name, TablePersistence Persistence, bool IfNotExists, Statement Source)
    : Statement(Position)
{
    public IReadOnlyList<string> Columns { get; init; } = [];

    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    public OnCommitAction OnCommit { get; init; }

    /// <summary>False: WITH NO DATA.</summary>
    public bool WithData { get; init; } = true;

    public bool IsMaterializedView { get; init; }

    /// <summary>The query as it was written, which a materialized view keeps.</summary>
    internal string SourceText { get; init; } = "";
}

/// <summary>What becomes of a temporary table's rows, or of the table.</summary>
internal enum OnCommitAction
{
    PreserveRows,
    DeleteRows,
    Drop,
}

/// <summary><paramref name="Including"/>: words behind INCLUDING, less those behind EXCLUDING: <c>defaults</c>, <c>indexes</c> …;
/// <c>all</c> is written out.</summary>
internal sealed record LikeTable(int Position, ObjectName Name, IReadOnlyList<string> Including) : SyntaxNode(Position);

internal sealed record ColumnDefinition(int Position, string Name, TypeReference Type, IReadOnlyList<Constraint> Constraints)
    : SyntaxNode(Position)
{
    public ObjectName? Collation { get; init; }
}

/// <summary>Of a column or of a table; where both can have it, a column's one names no columns.</summary>
/// <remarks><paramref name="Name"/>: null: one is made up.</remarks>
internal abstract record Constraint(int Position, string? Name) : SyntaxNode(Position)
{
    public bool IsDeferrable { get; init; }

    public bool IsInitiallyDeferred { get; init; }

    /// <summary>Existing rows are not looked at.</summary>
    public bool IsNotValid { get; init; }
}

/// <summary><paramref name="IsNullable"/>: the word NULL alone: says what is so anyway, and contradicts a NOT NULL beside it.</summary>
internal sealed record NullConstraint(int Position, string? Name, bool IsNullable) : Constraint(Position, Name);

internal sealed record DefaultConstraint(int Position, string? Name, Expression Value) : Constraint(Position, Name);

internal sealed record CheckConstraint(int Position, string? Name, Expression Condition) : Constraint(Position, Name)
{
    public bool IsNoInherit { get; init; }
}

/// <summary>PRIMARY KEY or UNIQUE.</summary>
internal sealed record KeyConstraint(int Position, string? Name, bool IsPrimary, IReadOnlyList<string> Columns) : Constraint(Position, Name)
{
    public IReadOnlyList<string> Include { get; init; } = [];

    public bool IsNullsNotDistinct { get; init; }

    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    /// <summary>An existing unique index that becomes the constraint's own.</summary>
    public string? UsingIndex { get; init; }
}

/// <summary><paramref name="ReferencedColumns"/>: empty: the primary key.</summary>
internal sealed record ForeignKeyConstraint(
    int Position, string? Name, IReadOnlyList<string> Columns, ObjectName ReferencedTable, IReadOnlyList<string> ReferencedColumns)
    : Constraint(Position, Name)
{
    /// <summary>MATCH FULL: all columns are null, or none.</summary>
    public bool IsMatchFull { get; init; }

    public ReferentialAction OnUpdate { get; init; }

    public ReferentialAction OnDelete { get; init; }

    /// <summary>Which columns SET NULL and SET DEFAULT change; empty: all.</summary>
    public IReadOnlyList<string> OnDeleteColumns { get; init; } = [];
}

internal enum ReferentialAction
{
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

/// <summary>GENERATED … AS IDENTITY.</summary>
internal sealed record IdentityConstraint(int Position, string? Name, bool IsAlways, IReadOnlyList<SequenceOption> Options)
    : Constraint(Position, Name);

/// <summary>GENERATED ALWAYS AS (…) STORED.</summary>
internal sealed record GeneratedConstraint(int Position, string? Name, Expression Value) : Constraint(Position, Name);

internal sealed record CreateIndex(int Position, string? Name, ObjectName Table, IReadOnlyList<IndexItem> Items) : Statement(Position)
{
    public bool IsUnique { get; init; }

    public bool IsConcurrent { get; init; }

    public bool IfNotExists { get; init; }

    /// <summary>Behind USING; null: btree.</summary>
    public string? Method { get; init; }

    public IReadOnlyList<string> Include { get; init; } = [];

    public bool IsNullsNotDistinct { get; init; }

    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    public Expression? Where { get; init; }
}

/// <summary><paramref name="Value"/>: a column, a call or an expression in brackets.</summary>
internal sealed record IndexItem(int Position, Expression Value, bool IsDescending, bool? IsNullsFirst) : SyntaxNode(Position)
{
    public ObjectName? Collation { get; init; }

    public ObjectName? OperatorClass { get; init; }
}

/// <summary><paramref name="Name"/>: null: that of <paramref name="Owner"/>.
/// <paramref name="Elements"/>: tables, views, indexes and sequences that are made in it at once.</summary>
internal sealed record CreateSchema(int Position, string? Name, string? Owner, bool IfNotExists, IReadOnlyList<Statement> Elements)
    : Statement(Position);

internal sealed record CreateSequence(int Position, ObjectName Name, TablePersistence Persistence, bool IfNotExists,
    IReadOnlyList<SequenceOption> Options)
    : Statement(Position);

internal sealed record AlterSequence(int Position, ObjectName Name, bool IfExists, IReadOnlyList<SequenceOption> Options)
    : Statement(Position);

/// <summary><paramref name="Value"/>: null where the kind needs none, and for <c>no minvalue</c>, <c>no maxvalue</c>,
/// <c>restart</c>.</summary>
internal sealed record SequenceOption(int Position, SequenceOptionKind Kind, long? Value) : SyntaxNode(Position)
{
    /// <summary>Of AS.</summary>
    public TypeReference? Type { get; init; }

    /// <summary>Of OWNED BY: table and column; null: NONE. Of SEQUENCE NAME: the sequence.</summary>
    public ObjectName? Object { get; init; }
}

internal enum SequenceOptionKind
{
    As,
    Start,
    Increment,
    MinValue,
    MaxValue,
    Cache,
    Cycle,
    NoCycle,
    Restart,
    OwnedBy,
    SequenceName,
}

/// <summary><paramref name="QueryText"/>: as it was written: the catalog keeps it.</summary>
internal sealed record CreateView(int Position, ObjectName Name, IReadOnlyList<string> Columns, Query Query, string QueryText)
    : Statement(Position)
{
    public bool IsReplaced { get; init; }

    public bool IsTemporary { get; init; }

    public bool IsRecursive { get; init; }

    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    /// <summary>WITH CHECK OPTION: <c>cascaded</c> or <c>local</c>.</summary>
    public string? CheckOption { get; init; }
}

internal sealed record CreateEnum(int Position, ObjectName Name, IReadOnlyList<string> Labels) : Statement(Position);

/// <summary>ALTER TYPE … ADD VALUE.</summary>
/// <remarks><paramref name="Neighbour"/>: the new label goes beside it; null: behind all.</remarks>
internal sealed record AddEnumLabel(int Position, ObjectName Type, string Label, bool IfNotExists, string? Neighbour, bool IsBefore)
    : Statement(Position);

internal sealed record RenameEnumLabel(int Position, ObjectName Type, string Label, string NewLabel) : Statement(Position);

internal sealed record CreateDatabase(int Position, string Name, IReadOnlyList<OptionItem> Options) : Statement(Position);

internal sealed record CreateExtension(int Position, string Name, bool IfNotExists, string? Schema = null, string? Version = null)
    : Statement(Position);

/// <summary>CREATE ROLE, USER or GROUP, and ALTER of them.</summary>
/// <remarks><paramref name="Options"/>: as words: <c>login</c>, <c>nosuperuser</c>, <c>password</c> with its value.</remarks>
internal sealed record DefineRole(int Position, string Name, bool IsNew, IReadOnlyList<OptionItem> Options) : Statement(Position);

internal sealed record Drop(int Position, ObjectKind Kind, IReadOnlyList<ObjectName> Names, bool IfExists, bool IsCascade)
    : Statement(Position)
{
    /// <summary>Of an index.</summary>
    public bool IsConcurrent { get; init; }

    /// <summary>Of a database: its clients are disconnected.</summary>
    public bool IsForced { get; init; }
}

/// <summary><paramref name="Column"/>: of a comment on a column; <paramref name="Name"/> is its table then, as for a constraint.
/// <paramref name="Text"/>: null: the comment goes.</summary>
internal sealed record Comment(int Position, ObjectKind Kind, ObjectName Name, string? Column, string? Text) : Statement(Position);
