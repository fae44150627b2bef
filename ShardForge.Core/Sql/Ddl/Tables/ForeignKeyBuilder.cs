using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Builds a foreign key from a FOREIGN KEY or REFERENCES clause, for a new or an existing table.</summary>
internal sealed class ForeignKeyBuilder(DdlContext context)
{
    /// <summary>
    /// Returns the table with the foreign key added, and with a hidden index on the referencing columns if it has no suitable one.
    /// </summary>
    /// <param name="table">The referencing table, which must already have all its columns and unique indexes.</param>
    /// <param name="constraint">The constraint as parsed.</param>
    /// <param name="columnName">The column of a column constraint, or null for a table constraint.</param>
    public Table Add(Table table, ForeignKeyConstraint constraint, string? columnName)
    {
        IReadOnlyList<string> names = constraint.Columns.Count > 0 ? constraint.Columns : [columnName!];
        SizeLimits.CheckForeignKeyColumns(names.Count);
        int[] columns = [.. names.Select(name => Find(table, name, constraint.Position))];
        Table target = FindTarget(table, constraint);
        if (target.IsUnlogged && !table.IsUnlogged)
            throw new SqlException(SqlState.InvalidTableDefinition, "constraints on permanent tables may reference only permanent tables");
        int[] targetColumns = FindTargetColumns(target, constraint);
        if (target.Indexes.Any(index => index.Marks.HasFlag(IndexMarks.Incomplete) && index.IsKey
            && index.Columns.All(part => targetColumns.Contains(part.ColumnId))))
        {
            throw new SqlException(SqlState.InvalidForeignKey, $"the unique index of referenced table \"{target.Name}\" is not valid");
        }

        string name = constraint.Name ?? context.ChooseName(table.Schema, [table.Name, .. names, "fkey"], NamesOf(table));
        if (NamesOf(table).Contains(name))
            throw new SqlException(SqlState.DuplicateObject, $"constraint \"{name}\" for relation \"{table.Name}\" already exists");
        if (columns.Length != targetColumns.Length)
        {
            throw new SqlException(SqlState.InvalidForeignKey,
                "number of referencing and referenced columns for foreign key disagree", constraint.Position);
        }

        for (int i = 0; i < columns.Length; i++)
            RequireCompatible(name, table.Columns[table.IndexOfColumn(columns[i])], target.Columns[target.IndexOfColumn(targetColumns[i])]);
        if (Array.Exists(columns, id => table.Columns[table.IndexOfColumn(id)].Generated is not null))
            RequireNoAssignment(constraint);
        ForeignKey key = new()
        {
            Id = table.NextPartId,
            Name = name,
            Columns = columns,
            ReferencedTable = target.Id,
            ReferencedColumns = targetColumns,
            IsMatchFull = constraint.IsMatchFull,
            OnUpdate = constraint.OnUpdate,
            OnDelete = constraint.OnDelete,
            OnDeleteColumns =
                [.. constraint.OnDeleteColumns.Distinct().Select(each => FindChanged(table, names, each, constraint.Position))],
            Timing = constraint.IsInitiallyDeferred ? ConstraintTiming.Deferred
                : constraint.IsDeferrable ? ConstraintTiming.Deferrable : ConstraintTiming.Immediate,
            IsValidated = !constraint.IsNotValid,
        };
        Table changed = table with { ForeignKeys = [.. table.ForeignKeys, key], NextPartId = table.NextPartId + 1 };
        if (ForeignKeyLink.FindIndex(changed, columns) is not null)
            return changed;
        TableIndex finder = new()
        {
            Id = changed.NextPartId,
            Name = "(references)",
            Columns = [.. columns.Distinct().Select(static column => new IndexColumn(column, IsDescending: false, IsNullsFirst: false))],
        };
        return changed with { Indexes = [.. changed.Indexes, finder], NextPartId = changed.NextPartId + 1 };
    }

    /// <summary>Returns the names of all constraints of a table.</summary>
    public static IEnumerable<string> NamesOf(Table table) =>
    [
        .. table.Checks.Select(static check => check.Name), .. table.ForeignKeys.Select(static key => key.Name),
        .. table.Indexes.Where(static index => index.IsConstraint).Select(static index => index.Name),
    ];

    /// <summary>Starts a new epoch of the referenced table, so that writers who do not know the new foreign key cannot commit.</summary>
    public void StartNewEpochOf(long tableId)
    {
        Table whole = context.Change.GetCurrent(tableId);
        foreach (Table table in context.Catalog.TreeOf(whole).Select(each => context.Change.GetCurrent(each.Id)))
            new TableChange(context).ReplaceWithNewEpoch(table, table);
    }

    private static int Find(Table table, string column, int position)
    {
        int ordinal = table.FindColumn(column);
        return ordinal >= 0
            ? table.Columns[ordinal].Id
            : throw new SqlException(SqlState.UndefinedColumn, $"column \"{column}\" referenced in foreign key constraint does not exist",
                position);
    }

    private static void RequireNoAssignment(ForeignKeyConstraint constraint)
    {
        string? clause = constraint.OnUpdate is not (ReferentialAction.NoAction or ReferentialAction.Restrict) ? "ON UPDATE"
            : constraint.OnDelete is ReferentialAction.SetNull or ReferentialAction.SetDefault ? "ON DELETE" : null;
        if (clause is not null)
        {
            throw new SqlException(SqlState.SyntaxError, $"invalid {clause} action for foreign key constraint containing generated column",
                constraint.Position);
        }
    }

    private static int FindChanged(Table table, IReadOnlyList<string> names, string column, int position)
    {
        int id = Find(table, column, position);
        return names.Contains(column)
            ? id
            : throw new SqlException(SqlState.InvalidColumnReference,
                $"column \"{column}\" referenced in ON DELETE SET action must be part of foreign key", position);
    }

    private Table FindTarget(Table table, ForeignKeyConstraint constraint)
    {
        ObjectName name = constraint.ReferencedTable;

        // A new table is not in the catalog yet. An unqualified name means it unless the search path reaches another relation first.
        // PostgreSQL fails if the path reaches neither, but released builds accept that.
        string? schema = name.Schema is { } written ? context.Evaluation.ResolveSchema(written)
            : context.Evaluation.SearchPath.FirstOrDefault(each => each == table.Schema || context.Catalog.IsTaken(each, name.Name))
                ?? table.Schema;
        bool isSelf = name.Name == table.Name && (schema == table.Schema || (name.Schema is null && SchemaNames.IsTemporary(table.Schema)));
        return isSelf ? table : context.Change.GetCurrent(context.CreatePlan().GetTable(name).Id);
    }

    private static int[] FindTargetColumns(Table target, ForeignKeyConstraint constraint)
    {
        if (constraint.ReferencedColumns.Count == 0)
        {
            if (target.Indexes.Any(static index => index.Marks.HasFlag(IndexMarks.DeferrablePrimary)))
                throw Deferrable("primary key");
            return target.PrimaryKey.IsHidden
                ? throw new SqlException(SqlState.UndefinedObject, $"there is no primary key for referenced table \"{target.Name}\"")
                : [.. target.PrimaryKey.Columns.Select(static column => column.ColumnId)];
        }

        int[] columns = [.. constraint.ReferencedColumns.Select(column => Find(target, column, constraint.Position))];
        TableIndex[] matching = [.. target.Indexes.Where(index => columns.Distinct().Count() == columns.Length
            && index.Columns.Count == columns.Length && index.Columns.All(column => columns.Contains(column.ColumnId)))];
        return Array.Exists(matching, static index => index.IsKey) ? columns
            : Array.Exists(matching, static index => index.IsDeferrable) ? throw Deferrable("unique constraint")
            : throw new SqlException(SqlState.InvalidForeignKey,
                $"there is no unique constraint matching given keys for referenced table \"{target.Name}\"");

        SqlException Deferrable(string kind) =>
            new(SqlState.NotInRequiredState, $"cannot use a deferrable {kind} for referenced table \"{target.Name}\"");
    }

    public static void RequireCompatible(string name, Column column, Column target)
    {
        if (column.Type.Collation != target.Type.Collation
            && (column.Type.Collation?.IsDeterministic == false || target.Type.Collation?.IsDeterministic == false))
            throw SqlException.NotSupported("A foreign key between a nondeterministic collation and another one");
        if (ForeignKeyLink.AreCompatible(column.Type, target.Type))
            return;
        throw new SqlException(SqlState.DatatypeMismatch, $"foreign key constraint \"{name}\" cannot be implemented")
        {
            Detail = $"Key columns \"{column.Name}\" and \"{target.Name}\" are of incompatible types: {column.Type} and {target.Type}.",
        };
    }
}
