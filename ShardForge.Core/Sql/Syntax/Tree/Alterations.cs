namespace ShardForge.Sql.Syntax.Tree;

/// <summary>ALTER TABLE, and the ALTER statements for other objects that use the same actions.</summary>
internal sealed record Alter(int Position, ObjectKind Kind, ObjectName Name, bool IfExists, IReadOnlyList<AlterAction> Actions)
    : Statement(Position)
{
    public bool IsOnly { get; init; }

    /// <summary>Whether this is the step for one table of a statement that alters a whole tree of partitions.</summary>
    public bool IsStep { get; init; }
}

/// <summary>REINDEX. <paramref name="Name"/> is null for REINDEX DATABASE without a name.</summary>
internal sealed record Reindex(int Position, ObjectKind Kind, ObjectName? Name, bool IsConcurrent) : Statement(Position)
{
    /// <summary>Whether the rows are written anew too, as a step of VACUUM FULL.</summary>
    public bool RewritesRows { get; init; }

    /// <summary>The step that a node takes by itself for a table after a change of ICU, or null for a user's statement.</summary>
    public IcuStep? Icu { get; init; }
}

internal enum IcuStep
{
    /// <summary>Suspends the indexes to which this node cannot write.</summary>
    SuspendForeign,

    /// <summary>Suspends the indexes to which only the nodes with one version of ICU can write.</summary>
    SuspendAll,

    /// <summary>Rebuilds the indexes with keys that need no ICU.</summary>
    MakePortable,

    /// <summary>Rebuilds the indexes with this node's ICU.</summary>
    MakeNative,
}

internal abstract record AlterAction(int Position) : SyntaxNode(Position);

internal sealed record AddColumn(int Position, ColumnDefinition Column, bool IfNotExists) : AlterAction(Position);

internal sealed record DropColumn(int Position, string Column, bool IfExists, bool IsCascade) : AlterAction(Position);

/// <summary>
/// ALTER COLUMN … TYPE. <paramref name="Using"/> computes the new value from the old row. If it is null, an assignment cast is used.
/// </summary>
internal sealed record SetColumnType(int Position, string Column, TypeReference Type, ObjectName? Collation, Expression? Using)
    : AlterAction(Position);

/// <summary>SET EXPRESSION of a generated column.</summary>
internal sealed record SetExpression(int Position, string Column, Expression Value) : AlterAction(Position);

/// <summary>SET DEFAULT, or DROP DEFAULT if <paramref name="Value"/> is null.</summary>
internal sealed record SetColumnDefault(int Position, string Column, Expression? Value) : AlterAction(Position);

internal sealed record SetColumnNullable(int Position, string Column, bool IsNullable) : AlterAction(Position);

/// <summary>ADD GENERATED … AS IDENTITY.</summary>
internal sealed record AddIdentity(int Position, string Column, IdentityConstraint Identity) : AlterAction(Position);

/// <summary>Changes an identity column's options. <paramref name="IsAlways"/> is null if ALWAYS or BY DEFAULT stays unchanged.</summary>
internal sealed record SetIdentity(int Position, string Column, bool? IsAlways, IReadOnlyList<SequenceOption> Options)
    : AlterAction(Position);

internal sealed record DropIdentity(int Position, string Column, bool IfExists) : AlterAction(Position);

/// <summary>DROP EXPRESSION, which turns a generated column into an ordinary column.</summary>
internal sealed record DropExpression(int Position, string Column, bool IfExists) : AlterAction(Position);

/// <summary>SET STATISTICS, SET STORAGE or SET COMPRESSION of a column.</summary>
internal sealed record SetColumnSetting(int Position, string Column, OptionItem Setting) : AlterAction(Position);

/// <summary>ALTER COLUMN … SET STATISTICS of an index, whose columns are numbered from 1.</summary>
internal sealed record SetIndexStatistics(int Position, string Number, OptionItem Setting) : AlterAction(Position);

/// <summary>SET (…) or RESET (…) of a column. An option without a value is reset.</summary>
internal sealed record SetColumnOption(int Position, string Column, IReadOnlyList<OptionItem> Options) : AlterAction(Position);

internal sealed record AddConstraint(int Position, Constraint Constraint) : AlterAction(Position);

internal sealed record DropConstraint(int Position, string Constraint, bool IfExists, bool IsCascade) : AlterAction(Position);

internal sealed record ValidateConstraint(int Position, string Constraint) : AlterAction(Position)
{
    /// <summary>Whether a foreign key is marked NOT VALID instead, as a step of <see cref="UpdateCatalog"/>.</summary>
    public bool IsUndone { get; init; }
}

/// <summary>
/// One of the supported changes of a system catalog: <c>update pg_constraint set convalidated = false</c>, or
/// <c>update pg_index set indisready = …</c>.
/// </summary>
/// <remarks><paramref name="Oids"/> selects the oids of the rows to update.</remarks>
internal sealed record UpdateCatalog(int Position, string Table, bool Value, Query Oids) : Statement(Position)
{
    public static Statement Recognize(Statement statement)
    {
        if (statement is not Update
            {
                Table.Name: { Schema: null or "pg_catalog", Name: var table }, With: null, From: [], Returning: [], Position: var at,
                Assignments: [{ Targets: [{ Column: var column }], Value: BooleanLiteral { Value: var value } }],
            } update
            || (table, column, value) is not (("pg_constraint", "convalidated", false) or ("pg_index", "indisready", _)))
        {
            return statement;
        }

        SelectItem oid = new(at, new ColumnReference(at, [table == "pg_index" ? "indexrelid" : "oid"]), null);
        return new UpdateCatalog(
            at, table, value, new Query(at, new SelectBody(at, [oid]) { From = [update.Table], Where = update.Where }));
    }
}

internal sealed record AlterConstraint(int Position, string Constraint, bool IsDeferrable, bool IsInitiallyDeferred)
    : AlterAction(Position);

internal sealed record RenameTo(int Position, string NewName) : AlterAction(Position);

internal sealed record RenameColumn(int Position, string Column, string NewName) : AlterAction(Position);

internal sealed record RenameConstraint(int Position, string Constraint, string NewName) : AlterAction(Position);

internal sealed record SetSchema(int Position, string Schema) : AlterAction(Position);

internal sealed record SetOwner(int Position, string Owner) : AlterAction(Position);

/// <summary>SET (…) or RESET (…). An option without a value is reset to its default.</summary>
internal sealed record SetOptions(int Position, IReadOnlyList<OptionItem> Options) : AlterAction(Position);

internal sealed record SetPersistence(int Position, TablePersistence Persistence) : AlterAction(Position);

internal sealed record UpdateExtension(int Position, string? Version) : AlterAction(Position);
