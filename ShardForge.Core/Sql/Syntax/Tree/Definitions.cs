namespace ShardForge.Sql.Syntax.Tree;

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
    TextSearchConfiguration,
    TextSearchDictionary,
    Collation,
    Function,
    Procedure,
    Routine,
    Trigger,
    Policy,
    Aggregate,
    Operator,
    Cast,
    Rule,
    EventTrigger,
    Publication,
}

internal sealed record CreateTable(int Position, ObjectName Name, TablePersistence Persistence, bool IfNotExists) : Statement(Position)
{
    public IReadOnlyList<ColumnDefinition> Columns { get; init; } = [];

    public IReadOnlyList<Constraint> Constraints { get; init; } = [];

    public IReadOnlyList<LikeTable> Likes { get; init; } = [];

    public PartitionBy? PartitionBy { get; init; }

    public PartitionOf? PartitionOf { get; init; }

    public IReadOnlyList<ObjectName> Inherits { get; init; } = [];

    /// <summary>Whether the statement only builds the table, which its caller then links to the parent.</summary>
    public bool IsStep { get; init; }

    /// <summary>The options of the WITH clause, such as <c>fillfactor = 100</c> or <c>placed_by = 'tenant_id'</c>.</summary>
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

    /// <summary>False for WITH NO DATA.</summary>
    public bool WithData { get; init; } = true;

    public bool IsMaterializedView { get; init; }

    /// <summary>The query's source text, which a materialized view stores.</summary>
    internal string SourceText { get; init; } = "";
}

/// <summary>The ON COMMIT clause of a temporary table.</summary>
internal enum OnCommitAction
{
    PreserveRows,
    DeleteRows,
    Drop,
}

/// <summary>
/// A LIKE clause. <paramref name="Including"/> has the INCLUDING options minus the EXCLUDING options, such as <c>defaults</c> and
/// <c>indexes</c>, with <c>all</c> expanded.
/// </summary>
internal sealed record LikeTable(int Position, ObjectName Name, IReadOnlyList<string> Including) : SyntaxNode(Position);

internal sealed record ColumnDefinition(int Position, string Name, TypeReference Type, IReadOnlyList<Constraint> Constraints)
    : SyntaxNode(Position)
{
    public ObjectName? Collation { get; init; }

    /// <summary>The STORAGE and COMPRESSION clauses.</summary>
    public IReadOnlyList<OptionItem> Settings { get; init; } = [];
}

/// <summary>A column constraint or a table constraint. A column constraint has an empty column list.</summary>
/// <remarks>If <paramref name="Name"/> is null, a name is generated.</remarks>
internal abstract record Constraint(int Position, string? Name) : SyntaxNode(Position)
{
    public bool IsDeferrable { get; init; }

    public bool IsInitiallyDeferred { get; init; }

    /// <summary>Whether the constraint is NOT VALID, so that existing rows are not checked.</summary>
    public bool IsNotValid { get; init; }
}

/// <summary>
/// NOT NULL, or a bare NULL if <paramref name="IsNullable"/> is true. A bare NULL only states the default, and conflicts with NOT NULL.
/// </summary>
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

    /// <summary>The existing unique index that the constraint takes over (USING INDEX), or null.</summary>
    public string? UsingIndex { get; init; }

    /// <summary>Turns equal keys into one, so that <c>id int unique primary key</c> makes a single index.</summary>
    public static List<Constraint> Merge(IEnumerable<Constraint> constraints)
    {
        List<Constraint> all = [];
        foreach (Constraint constraint in constraints)
        {
            Interrupts.Check();
            if (constraint is KeyConstraint key && all.FindIndex(each => Repeats(key, each)) is >= 0 and int at)
                all[at] = key.IsPrimary ? key with { Name = key.Name ?? all[at].Name } : all[at] with { Name = all[at].Name ?? key.Name };
            else
                all.Add(constraint);
        }

        return all;

        // Keys with options stay apart, because placed_by may differ.
        static bool Repeats(KeyConstraint key, Constraint earlier) => earlier is KeyConstraint { Options: [] } other && key.Options is []
            && !(key.IsPrimary && other.IsPrimary) && key.Columns.SequenceEqual(other.Columns) && key.Include.SequenceEqual(other.Include)
            && (key.IsNullsNotDistinct, key.IsDeferrable, key.IsInitiallyDeferred)
                == (other.IsNullsNotDistinct, other.IsDeferrable, other.IsInitiallyDeferred);
    }
}

/// <summary>FOREIGN KEY or REFERENCES. An empty <paramref name="ReferencedColumns"/> means the referenced table's primary key.</summary>
internal sealed record ForeignKeyConstraint(
    int Position, string? Name, IReadOnlyList<string> Columns, ObjectName ReferencedTable, IReadOnlyList<string> ReferencedColumns)
    : Constraint(Position, Name)
{
    /// <summary>Whether the constraint is MATCH FULL, so that either all columns are NULL or none is.</summary>
    public bool IsMatchFull { get; init; }

    public ReferentialAction OnUpdate { get; init; }

    public ReferentialAction OnDelete { get; init; }

    /// <summary>The columns that ON DELETE SET NULL or SET DEFAULT changes. An empty list means all referencing columns.</summary>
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
internal sealed record GeneratedConstraint(int Position, string? Name, Expression Value, bool IsVirtual) : Constraint(Position, Name);

internal sealed record CreateIndex(int Position, string? Name, ObjectName Table, IReadOnlyList<IndexItem> Items) : Statement(Position)
{
    public bool IsUnique { get; init; }

    /// <summary>Whether ONLY precedes the table, so that its partitions get no index.</summary>
    public bool IsOnly { get; init; }

    public bool IsConcurrent { get; init; }

    public bool IfNotExists { get; init; }

    /// <summary>The index method after USING, or null for the default, btree.</summary>
    public string? Method { get; init; }

    public IReadOnlyList<string> Include { get; init; } = [];

    public bool IsNullsNotDistinct { get; init; }

    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    public Expression? Where { get; init; }

    /// <summary>For the index of an exclusion constraint, the operator of each key column.</summary>
    internal IReadOnlyList<string> Operators { get; init; } = [];
}

/// <summary>EXCLUDE. The index has no name and no table yet.</summary>
internal sealed record ExclusionConstraint(int Position, string? Name, CreateIndex Index) : Constraint(Position, Name);

/// <summary>A key column of an index. <paramref name="Value"/> is a column, a function call or a parenthesized expression.</summary>
internal sealed record IndexItem(int Position, Expression Value, bool IsDescending, bool? IsNullsFirst) : SyntaxNode(Position)
{
    public ObjectName? Collation { get; init; }

    public ObjectName? OperatorClass { get; init; }

    internal IReadOnlyList<OptionItem> ClassOptions { get; init; } = [];
}

/// <summary>
/// CREATE SCHEMA. If <paramref name="Name"/> is null, the schema is named after <paramref name="Owner"/>. <paramref name="Elements"/> are
/// the embedded CREATE and GRANT statements.
/// </summary>
internal sealed record CreateSchema(int Position, string? Name, string? Owner, bool IfNotExists, IReadOnlyList<Statement> Elements)
    : Statement(Position);

internal sealed record CreateSequence(int Position, ObjectName Name, TablePersistence Persistence, bool IfNotExists,
    IReadOnlyList<SequenceOption> Options)
    : Statement(Position);

internal sealed record AlterSequence(int Position, ObjectName Name, bool IfExists, IReadOnlyList<SequenceOption> Options)
    : Statement(Position)
{
    /// <summary>What SET LOGGED or SET UNLOGGED asks for, or null.</summary>
    public bool? IsUnlogged { get; init; }

    /// <summary>Whether this is the step of ALTER DATABASE that moves the sequence to the database's home.</summary>
    public bool MovesHome { get; init; }
}

/// <summary>
/// A sequence option. <paramref name="Value"/> is null if the option takes no number, and for NO MINVALUE, NO MAXVALUE and a bare RESTART.
/// </summary>
internal sealed record SequenceOption(int Position, SequenceOptionKind Kind, long? Value) : SyntaxNode(Position)
{
    /// <summary>The data type of the AS option.</summary>
    public TypeReference? Type { get; init; }

    /// <summary>The table and column of OWNED BY, which is null for NONE, or the name in SEQUENCE NAME.</summary>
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

/// <summary>CREATE VIEW. <paramref name="QueryText"/> is the query's source text, which the catalog stores.</summary>
internal sealed record CreateView(int Position, ObjectName Name, IReadOnlyList<string> Columns, Query Query, string QueryText)
    : Statement(Position)
{
    public bool IsReplaced { get; init; }

    public bool IsTemporary { get; init; }

    public bool IsRecursive { get; init; }

    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    /// <summary>The WITH CHECK OPTION: <c>cascaded</c>, <c>local</c>, or null for none.</summary>
    public string? CheckOption { get; init; }
}

internal sealed record CreateEnum(int Position, ObjectName Name, IReadOnlyList<string> Labels) : Statement(Position);

/// <summary>ALTER TYPE … ADD VALUE.</summary>
/// <remarks>The new label goes before or after <paramref name="Neighbour"/>, or last if that is null.</remarks>
internal sealed record AddEnumLabel(int Position, ObjectName Type, string Label, bool IfNotExists, string? Neighbour, bool IsBefore)
    : Statement(Position);

internal sealed record RenameEnumLabel(int Position, ObjectName Type, string Label, string NewLabel) : Statement(Position);

internal sealed record CreateDatabase(int Position, string Name, IReadOnlyList<OptionItem> Options) : Statement(Position);

internal sealed record CreateExtension(int Position, string Name, bool IfNotExists, string? Schema = null, string? Version = null)
    : Statement(Position)
{
    public bool IsCascade { get; init; }
}

/// <summary>CREATE or ALTER of a ROLE, USER or GROUP.</summary>
/// <remarks>
/// <paramref name="Options"/> are named by their keywords, such as <c>login</c>, <c>nosuperuser</c>, or <c>password</c> with a value.
/// </remarks>
internal sealed record DefineRole(int Position, string Name, bool IsNew, IReadOnlyList<OptionItem> Options) : Statement(Position);

internal sealed record Drop(int Position, ObjectKind Kind, IReadOnlyList<ObjectName> Names, bool IfExists, bool IsCascade)
    : Statement(Position)
{
    /// <summary>Whether this is DROP INDEX CONCURRENTLY.</summary>
    public bool IsConcurrent { get; init; }

    /// <summary>Whether this is DROP DATABASE … WITH (FORCE), which disconnects the database's clients.</summary>
    public bool IsForced { get; init; }
}

/// <summary>COMMENT ON. A null <paramref name="Text"/> removes the comment.</summary>
/// <remarks>
/// For a column or a constraint, <paramref name="Column"/> is its name and <paramref name="Name"/> is its table or domain.
/// </remarks>
internal sealed record Comment(int Position, ObjectKind Kind, ObjectName Name, string? Column, string? Text) : Statement(Position);
