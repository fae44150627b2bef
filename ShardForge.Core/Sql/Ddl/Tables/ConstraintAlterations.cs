using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>The ALTER TABLE actions on constraints. Each method takes a table definition and returns the changed one.</summary>
internal sealed class ConstraintAlterations(DdlContext context, TableChange change)
{
    private const string UnusableIndex = "Cannot create a primary key or unique constraint using such an index.";

    private readonly ForeignKeyBuilder _references = new(context);

    /// <summary>
    /// Adds a constraint. <paramref name="columnName"/> is the new column of a column constraint, or null for a table constraint.
    /// </summary>
    public async ValueTask<Table> AddAsync(Table table, Constraint constraint, string? columnName = null)
    {
        switch (constraint)
        {
            case CheckConstraint check:
                return await AddCheckAsync(table, check).ConfigureAwait(false);
            case KeyConstraint { UsingIndex: { } index } key:
                return await UseIndexAsync(table, key, index).ConfigureAwait(false);
            case KeyConstraint key:
                return await AddKeyAsync(table, key.Columns.Count > 0 ? key : key with { Columns = [columnName!] }).ConfigureAwait(false);
            case ExclusionConstraint exclusion:
                TableIndex own = new IndexBuilder(context).Build(table, exclusion, table.NextPartId);
                RequireFreeIndex(table, own.Name);
                RequireFree(table, own.Name);
                return await change.RebuildAsync(table, table with { Indexes = [.. table.Indexes, own], NextPartId = own.Id + 1 })
                    .ConfigureAwait(false);
            case ForeignKeyConstraint key:
                Table changed = _references.Add(table, key, columnName);
                ForeignKey added = changed.ForeignKeys[^1];
                if (table.IsByParent && changed.Indexes.Count > table.Indexes.Count)
                    changed = changed with { Indexes = [.. table.Indexes, Place(changed).Indexes[^1]] };
                changed = !added.IsValidated && changed.Indexes.Count == table.Indexes.Count ? change.ReplaceWithNewEpoch(table, changed)
                    : await change.RebuildAsync(table, changed).ConfigureAwait(false);
                if (table.IsByParent)
                    changed = await change.RelocateAsync(changed, Place(changed)).ConfigureAwait(false);
                if (added.ReferencedTable != table.Id)
                    _references.StartNewEpochOf(added.ReferencedTable);
                return changed;
            default:
                throw SqlException.NotSupported($"ADD {constraint.GetType().Name}", constraint.Position);
        }
    }

    private Table Place(Table table) => StorageOptions.Place(table, context.Change.GetCurrent);

    private async ValueTask<Table> AddCheckAsync(Table table, CheckConstraint check)
    {
        string condition = ExpressionText.Write(check.Condition);
        string name = check.Name
            ?? context.ChooseName(table.Schema, TableBuilder.NameOfCheck(table, condition), ForeignKeyBuilder.NamesOf(table));
        RequireFree(table, name);
        TableCheckConstraint rule =
            new(table.NextPartId, name, condition) { IsValidated = !check.IsNotValid, IsNoInherit = check.IsNoInherit };
        Table changed = table with { Checks = [.. table.Checks, rule], NextPartId = table.NextPartId + 1 };
        TableBuilder.Verify(context, changed);
        return rule.IsValidated ? await change.RebuildAsync(table, changed).ConfigureAwait(false)
            : change.ReplaceWithNewEpoch(table, changed);
    }

    private static void RequireFree(Table table, string name)
    {
        if (ForeignKeyBuilder.NamesOf(table).Contains(name))
            throw new SqlException(SqlState.DuplicateObject, $"constraint \"{name}\" for relation \"{table.Name}\" already exists");
    }

    // ---- keys

    private async ValueTask<Table> AddKeyAsync(Table table, KeyConstraint key)
    {
        TableIndex index = new IndexBuilder(context).Build(table, key, table.NextPartId);
        int[] ordinals = [.. key.Columns.Select(table.FindColumn)];
        if (key.IsPrimary && table.Indexes.Any(static each => each.IsDeclaredPrimary))
            throw MultiplePrimaryKeys(table, key.Position);
        RequireFreeIndex(table, index.Name);
        RequireFree(table, index.Name);
        Column[] columns =
            [.. table.Columns.Select((column, i) => key.IsPrimary && ordinals.Contains(i) ? column with { IsNotNull = true } : column)];
        if (!index.IsPrimary)
        {
            TableIndex[] indexes = [.. table.Indexes, StorageOptions.Place(table, index)];
            return await change.RebuildAsync(table, table with { Columns = columns, Indexes = indexes, NextPartId = table.NextPartId + 1 })
                .ConfigureAwait(false);
        }

        // The primary key replaces the hidden key, so all rows and all index entries are rewritten.
        Table changed = table with { Columns = columns[..^1], Indexes = [index, .. table.Indexes.Skip(1)] };
        changed = Place(changed);
        RowRewrite withoutHiddenKey = new(static (row, _) => new(row[..^1])) { KeepsValues = true };
        return await change.RebuildAsync(table, changed, withoutHiddenKey).ConfigureAwait(false);
    }

    /// <summary>Checks that an index name is free. The name of an index that this statement has dropped counts as free.</summary>
    private void RequireFreeIndex(Table table, string name)
    {
        if (table.Indexes.Any(index => index.Name == name) || context.IsTaken(table.Schema, name))
            throw new SqlException(SqlState.DuplicateTable, $"relation \"{name}\" already exists");
    }

    private static SqlException MultiplePrimaryKeys(Table table, int position) => new(SqlState.InvalidTableDefinition,
        $"multiple primary keys for table \"{table.Name}\" are not allowed", position);

    /// <summary>Runs ADD CONSTRAINT … USING INDEX: the constraint takes over an existing index, which gets the constraint's name.</summary>
    private async ValueTask<Table> UseIndexAsync(Table table, KeyConstraint key, string indexName)
    {
        TableIndex index = table.Indexes.FirstOrDefault(index => index.Name == indexName)
            ?? throw new SqlException(SqlState.UndefinedObject, $"index \"{indexName}\" does not exist", key.Position);
        if (index.IsConstraint)
        {
            throw new SqlException(SqlState.NotInRequiredState, $"index \"{indexName}\" is already associated with a constraint",
                key.Position);
        }

        if (!index.IsUnique)
            throw new SqlException(SqlState.WrongObjectType, $"\"{indexName}\" is not a unique index", key.Position);
        if (!index.IsKey)
        {
            throw new SqlException(SqlState.WrongObjectType,
                index.Condition is null ? $"index \"{indexName}\" contains expressions" : $"\"{indexName}\" is a partial index",
                key.Position)
            {
                Detail = UnusableIndex,
            };
        }

        // The definition of a constraint cannot say so, and a dump would lose it.
        if (index.Columns.ToList().FindIndex(static column => column.IsDescending || column.IsNullsFirst) is >= 0 and int at)
        {
            throw new SqlException(SqlState.WrongObjectType,
                $"index \"{indexName}\" column number {at + 1} does not have default sorting behavior", key.Position)
            {
                Detail = UnusableIndex,
            };
        }

        if (key.Name is not null && key.Name != indexName)
            context.Notice($"ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{indexName}\" to \"{key.Name}\"");
        if (key.IsPrimary || key.IsDeferrable)
        {
            // Primary keys and deferrable constraints are stored differently, so the index is dropped and a new one is built.
            if (key.IsDeferrable)
                DropReferencingForeignKeys(table, [index], isCascade: false, $"index {indexName}", $"index {indexName}");
            context.Store.DroppedKeys.Add(table.Storage.PrefixOf(index));
            Table without = change.Replace(table, table with { Indexes = [.. table.Indexes.Where(each => each != index)] });
            return await AddKeyAsync(without, key with
            {
                Name = key.Name ?? indexName,
                Columns = [.. index.Columns.Select(column => table.Columns[table.IndexOfColumn(column.ColumnId)].Name)],
                Include = [.. index.Included.Select(id => table.Columns[table.IndexOfColumn(id)].Name)],
                IsNullsNotDistinct = index.IsNullsNotDistinct,
            }).ConfigureAwait(false);
        }

        if (key.Name is { } name && name != indexName)
            RequireFreeIndex(table, name);
        RequireFree(table, key.Name ?? indexName);
        TableIndex used = index with { Name = key.Name ?? indexName, IsConstraint = true };
        return change.Replace(table, table with { Indexes = [.. table.Indexes.Select(each => each == index ? used : each)] });
    }

    // ---- existing constraints

    public async ValueTask<Table> DropAsync(Table table, DropConstraint drop)
    {
        if (table.Checks.FirstOrDefault(check => check.Name == drop.Constraint) is { } check)
            return change.Replace(table, table with { Checks = [.. table.Checks.Where(other => other != check)] });
        if (table.ForeignKeys.FirstOrDefault(key => key.Name == drop.Constraint) is { } key)
            return change.Replace(table, WithoutForeignKeys(table, other => other == key));
        if (table.Indexes.FirstOrDefault(index => index.IsConstraint && index.Name == drop.Constraint) is not { } index)
        {
            context.Skip(new SqlException(SqlState.UndefinedObject,
                $"constraint \"{drop.Constraint}\" of relation \"{table.Name}\" does not exist"), drop.IfExists);
            return table;
        }

        string what = $"constraint {index.Name} on table {table.Name}";
        table = DropReferencingForeignKeys(table, [index], drop.IsCascade, what, $"index {index.Name}");
        if (index.IsPrimary)
            return await DropPrimaryAsync(table).ConfigureAwait(false);
        context.Store.DroppedKeys.Add(table.Storage.PrefixOf(index));
        return change.Replace(table, table with { Indexes = [.. table.Indexes.Where(other => other != index)] });
    }

    /// <summary>Drops the primary key, and rewrites the table with a hidden key.</summary>
    public ValueTask<Table> DropPrimaryAsync(Table table)
    {
        (Column column, TableIndex index) = Table.CreateHiddenKey(table.NextPartId);
        Table changed = table with
        {
            Columns = [.. table.Columns, column],
            Indexes = [index, .. table.Indexes.Skip(1)],
            NextPartId = table.NextPartId + 1,
        };
        return change.RebuildAsync(table, changed,
            new RowRewrite(static (row, run) => new([.. row, SqlValue.From(run.Store.NextRowId())])) { IsRepeatable = false });
    }

    /// <summary>Drops the foreign keys that depend on indexes being dropped, or fails if there are some and CASCADE is missing.</summary>
    /// <returns>The table's current definition, which has changed if it had a self-referencing foreign key.</returns>
    public Table DropReferencingForeignKeys(Table table, IReadOnlyList<TableIndex> indexes, bool isCascade, string what, string part)
    {
        Reference[] references = [.. context.Change.GetReferences(table.Id)
            .Where(reference => indexes.Contains(reference.Key.FindTarget(table)))];
        if (references.Length > 0 && !isCascade)
        {
            throw Dependents.StillNeeded(what,
                references.Select(reference => $"{Dependents.Describe(reference, context.Evaluation)} depends on {part}"));
        }

        Dependents.NoteCascade(context,
            [.. references.Where(static each => each.Key.Parent == 0).Select(each => Dependents.Describe(each, context.Evaluation))]);
        foreach (Reference reference in references)
        {
            Table current = context.Change.GetCurrent(reference.Table.Id);
            context.Change.Replace(current, WithoutForeignKeys(current, key => key.Id == reference.Key.Id));
        }

        return context.Change.GetCurrent(table.Id);
    }

    /// <summary>Returns the table without the given foreign keys, and without the hidden indexes that only they needed.</summary>
    public Table WithoutForeignKeys(Table table, Func<ForeignKey, bool> isGone)
    {
        Table changed = table with { ForeignKeys = [.. table.ForeignKeys.Where(key => !isGone(key))] };
        TableIndex[] unused = [.. changed.Indexes.Where(index => index is { IsHidden: true, IsPrimary: false, IsPartitionKey: false }
            && !changed.ForeignKeys.Any(key => ForeignKeyLink.FindIndex(changed, key.Columns) == index))];
        foreach (TableIndex index in unused)
            context.Store.DroppedKeys.Add(table.Storage.PrefixOf(index));
        return changed with { Indexes = [.. changed.Indexes.Where(index => !unused.Contains(index))] };
    }

    public Table Rename(Table table, RenameConstraint rename)
    {
        if (!ForeignKeyBuilder.NamesOf(table).Contains(rename.Constraint))
        {
            throw new SqlException(SqlState.UndefinedObject,
                $"constraint \"{rename.Constraint}\" for table \"{table.Name}\" does not exist",
                rename.Position);
        }

        RequireFree(table, rename.NewName);
        return change.Replace(table, table with
        {
            Checks = [.. table.Checks.Select(check => check.Name == rename.Constraint ? check with { Name = rename.NewName } : check)],
            ForeignKeys = [.. table.ForeignKeys.Select(key => key.Name == rename.Constraint ? key with { Name = rename.NewName } : key)],
            Indexes = [.. table.Indexes.Select(
                index => index.IsConstraint && index.Name == rename.Constraint ? index with { Name = rename.NewName } : index)],
        });
    }

    public Table Alter(Table table, AlterConstraint alter)
    {
        ConstraintTiming timing = alter.IsInitiallyDeferred ? ConstraintTiming.Deferred
            : alter.IsDeferrable ? ConstraintTiming.Deferrable : ConstraintTiming.Immediate;
        return ReplaceReference(table, alter.Constraint, key => key with { Timing = timing }) is { } changed
            ? change.Replace(table, changed)
            : throw new SqlException(SqlState.WrongObjectType,
                $"constraint \"{alter.Constraint}\" of relation \"{table.Name}\" is not a foreign key constraint");
    }

    /// <summary>Runs VALIDATE CONSTRAINT, which checks the existing rows against a NOT VALID constraint.</summary>
    public async ValueTask<Table> ValidateAsync(Table table, ValidateConstraint validate)
    {
        if (validate.IsUndone)
            return change.Replace(table, ReplaceReference(table, validate.Constraint, static key => key with { IsValidated = false })!);
        if (table.Indexes.Any(index => index.IsConstraint && index.Name == validate.Constraint))
        {
            throw new SqlException(SqlState.WrongObjectType,
                $"constraint \"{validate.Constraint}\" of relation \"{table.Name}\" is not a foreign key or check constraint");
        }

        Table changed = ReplaceReference(table, validate.Constraint, static key => key with { IsValidated = true }) ?? table with
        {
            Checks = [.. table.Checks.Select(check => check.Name == validate.Constraint ? check with { IsValidated = true } : check)],
        };
        if (changed.Checks.SequenceEqual(table.Checks) && changed.ForeignKeys.SequenceEqual(table.ForeignKeys))
            return table;
        return await change.RebuildAsync(table, changed).ConfigureAwait(false);
    }

    /// <returns>The changed table, or null if the named constraint is not a foreign key.</returns>
    private static Table? ReplaceReference(Table table, string name, Func<ForeignKey, ForeignKey> replace)
    {
        if (!ForeignKeyBuilder.NamesOf(table).Contains(name))
        {
            throw new SqlException(SqlState.UndefinedObject,
                $"constraint \"{name}\" of relation \"{table.Name}\" does not exist");
        }

        return table.ForeignKeys.All(key => key.Name != name) ? null
            : table with { ForeignKeys = [.. table.ForeignKeys.Select(key => key.Name == name ? replace(key) : key)] };
    }
}
