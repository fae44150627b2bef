using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Definitions;

/// <summary>ALTER TABLE: one action after the other, each on what the one before has left.</summary>
internal sealed class AlterRunner(DefinitionContext context)
{
    private readonly TableChange _change = new(context);

    private ConstraintAlterations Constraints => field ??= new ConstraintAlterations(context, _change);

    public async ValueTask RunAsync(Alter alter)
    {
        Table? table = context.CreatePlan().FindTable(alter.Name);
        if (table is null)
        {
            if (alter.IfExists)
                return;
            throw PlanContext.MissingRelation(alter.Name);
        }

        foreach (AlterAction action in alter.Actions)
            table = await RunAsync(table, action).ConfigureAwait(false);
        context.Change.Finish();
    }

    private async ValueTask<Table> RunAsync(Table table, AlterAction action)
    {
        switch (action)
        {
            case AddColumn add:
                return await AddAsync(table, add).ConfigureAwait(false);
            case DropColumn drop:
                return Drop(table, drop);
            case RenameColumn rename:
                return Rename(table, rename);
            case RenameTo rename:
                if (context.Catalog.IsTaken(table.Schema, rename.NewName))
                    throw new SqlException(RuntimeState.DuplicateTable, $"relation \"{rename.NewName}\" already exists");
                new ViewBuilder(context).Follow(table.Id, table.Schema, rename.NewName);
                return Replace(table, table with { Name = rename.NewName });
            case SetSchema set:
                return Move(table, set);
            case SetColumnType set:
                return await new ColumnTypeChange(context, _change).RunAsync(table, Find(table, set.Column, set.Position), set)
                    .ConfigureAwait(false);
            case DropExpression drop:
                return DropGenerated(table, drop);
            case SetPersistence or SetColumnOption:
                return table;
            case SetColumnDefault set:
                return SetDefault(table, set);
            case SetColumnNullable set:
                return await SetNullableAsync(table, set).ConfigureAwait(false);
            case AddConstraint add:
                return await Constraints.AddAsync(table, add.Constraint).ConfigureAwait(false);
            case DropConstraint drop:
                return await Constraints.DropAsync(table, drop).ConfigureAwait(false);
            case RenameConstraint rename:
                return Constraints.Rename(table, rename);
            case AlterConstraint alter:
                return Constraints.Alter(table, alter);
            case ValidateConstraint validate:
                return await Constraints.ValidateAsync(table, validate).ConfigureAwait(false);
            default:
                throw SqlException.NotSupported($"ALTER TABLE with {action.GetType().Name}", action.Position);
        }
    }

    private Table Replace(Table old, Table table)
    {
        _change.Replace(old, table);
        return table;
    }

    /// <summary>With its indexes and sequences.</summary>
    private Table Move(Table table, SetSchema set)
    {
        if (!context.Catalog.HasSchema(set.Schema))
            throw new SqlException(RuntimeState.UndefinedSchema, $"schema \"{set.Schema}\" does not exist");
        if (set.Schema == table.Schema)
            return table;
        if (context.Catalog.IsTaken(set.Schema, table.Name))
            throw new SqlException(RuntimeState.DuplicateTable, $"relation \"{table.Name}\" already exists in schema \"{set.Schema}\"");
        foreach (Sequence sequence in context.Catalog.Sequences.Where(sequence => sequence.OwnerTable == table.Id))
            context.Change.Put(sequence with { Schema = set.Schema });
        new ViewBuilder(context).Follow(table.Id, set.Schema, table.Name);
        return Replace(table, table with { Schema = set.Schema });
    }

    private Table DropGenerated(Table table, DropExpression drop)
    {
        int ordinal = Find(table, drop.Column, drop.Position);
        if (table.Columns[ordinal].Generated is null && !drop.IfExists)
        {
            throw new SqlException(RuntimeState.NotInRequiredState,
                $"column \"{drop.Column}\" of relation \"{table.Name}\" is not a stored generated column");
        }

        return Replace(table, With(table, ordinal, table.Columns[ordinal] with { Generated = null }));
    }

    private ValueTask<Table> RebuildAsync(Table old, Table table) => _change.RebuildAsync(old, table, convert: null);

    private static int Find(Table table, string column, int position)
    {
        int ordinal = table.FindColumn(column);
        return ordinal >= 0
            ? ordinal
            : throw new SqlException(SqlState.UndefinedColumn, $"column \"{column}\" of relation \"{table.Name}\" does not exist",
                position);
    }

    private static Table With(Table table, int ordinal, Column column) =>
        table with { Columns = [.. table.Columns.Select((each, i) => i == ordinal ? column : each)] };

    // ---- columns

    /// <summary>Rows that are there get the value by not having it: the default as it is now is kept with the column.</summary>
    private async ValueTask<Table> AddAsync(Table table, AddColumn add)
    {
        if (table.FindColumn(add.Column.Name) >= 0)
        {
            if (add.IfNotExists)
                return table;
            throw new SqlException(SqlState.DuplicateColumn, $"column \"{add.Column.Name}\" of relation \"{table.Name}\" already exists",
                add.Position);
        }

        TableBuilder builder = new(context, table.Schema, table.Name);
        Column column = builder.BuildColumn(add.Column, table.NextPartId);
        if (builder.Sequences.Count > 0)
            throw SqlException.NotSupported("A new column with a sequence", add.Position);
        if (column.Generated is null)
            column = column with { Missing = ComputeMissing(column, add.Position) };
        int hidden = table.Columns.Count(static each => each.IsHidden);
        Table changed = table with
        {
            Columns = [.. table.Columns.Take(table.Columns.Count - hidden), column, .. table.Columns.Skip(table.Columns.Count - hidden)],
            NextPartId = table.NextPartId + 1,
        };
        TableBuilder.RequirePlainSources(changed);
        int place = table.Columns.Count - hidden;
        changed = column.Generated is not null
            ? await _change.RebuildAsync(table, changed, (row, _) => [.. row[..place], Types.SqlValue.Null, .. row[place..]])
                .ConfigureAwait(false)
            : column is { IsNotNull: true, Missing: null }
            ? await RebuildAsync(table, changed).ConfigureAwait(false) : Replace(table, changed);
        foreach (Constraint constraint in add.Column.Constraints)
        {
            if (constraint is KeyConstraint or CheckConstraint or ForeignKeyConstraint)
                changed = await Constraints.AddAsync(changed, constraint, column.Name).ConfigureAwait(false);
        }

        return changed;
    }

    private string? ComputeMissing(Column column, int position)
    {
        PlanContext plan = context.CreatePlan();
        BoundExpression value = new ChangePlanner(plan).BindDefault(column)!;
        if (VolatilityCheck.IsVolatile(value))
            throw SqlException.NotSupported("A new column with a default that differs from row to row", position);
        StatementRun run = new() { Parameters = [], Context = context.Evaluation, Store = context.Store, Width = plan.Layout.Count };
        SqlValue computed = value.Evaluate(new SqlValue[run.Width], run);
        return computed.IsNull ? null : column.Type.Format.Format(computed, EvaluationContext.Default);
    }

    private Table Drop(Table table, DropColumn drop)
    {
        if (drop.IfExists && table.FindColumn(drop.Column) < 0)
            return table;
        int ordinal = Find(table, drop.Column, drop.Position);
        int id = table.Columns[ordinal].Id;
        if (table.PrimaryKey.DependsOn(table.Columns[ordinal]))
            throw SqlException.NotSupported("DROP COLUMN of a primary key", drop.Position);

        View[] views = [.. new ViewBuilder(context).FindUsers(table.Id, drop.Column)];
        if (views.Length > 0)
        {
            throw drop.IsCascade ? SqlException.NotSupported("DROP COLUMN … CASCADE of a column that a view reads", drop.Position)
                : Dependents.StillNeeded($"column {drop.Column} of table {table.Name}",
                    Dependents.Describe(views, $"column {drop.Column} of table {table.Name}", context));
        }

        if (table.Columns.Any(column => column.Generated is { } value && column.Id != id && ExpressionColumns.Mentions(value, drop.Column)))
            throw SqlException.NotSupported("DROP COLUMN of a column that a generated one is computed from", drop.Position);

        // What needs the column goes with it; only foreign keys of others have to be asked for.
        TableIndex[] gone = [.. table.Indexes.Where(index => index.DependsOn(table.Columns[ordinal]))];
        table = Constraints.DropReferences(table, gone, drop.IsCascade, $"column {drop.Column} of table {table.Name}",
            $"column {drop.Column} of table {table.Name}");
        Table changed = Constraints.WithoutReferences(table, key => key.Columns.Contains(id));
        foreach (TableIndex index in changed.Indexes.Where(gone.Contains))
            context.Store.DroppedKeys.Add(table.Storage.PrefixOf(index));
        return Replace(table, changed with
        {
            Columns = [.. table.Columns.Where(column => column.Id != id)],
            Indexes = [.. changed.Indexes.Where(index => !gone.Contains(index))],
            Checks = [.. table.Checks.Where(check => !ExpressionColumns.Mentions(check.Condition, drop.Column))],
        });
    }

    private Table Rename(Table table, RenameColumn rename)
    {
        int ordinal = Find(table, rename.Column, rename.Position);
        if (table.FindColumn(rename.NewName) >= 0)
        {
            throw new SqlException(SqlState.DuplicateColumn, $"column \"{rename.NewName}\" of relation \"{table.Name}\" already exists",
                rename.Position);
        }

        if (new ViewBuilder(context).FindUsers(table.Id, rename.Column).Any())
            throw SqlException.NotSupported("RENAME of a column that a view reads", rename.Position);
        Table renamed = With(table, ordinal, table.Columns[ordinal] with { Name = rename.NewName });
        return Replace(table, renamed with
        {
            Options = StorageOptions.RenameColumn(table.Options, rename.Column, rename.NewName),
            Indexes = [.. table.Indexes.Select(index =>
                index.WithExpressions(text => ExpressionColumns.Rename(text, rename.Column, rename.NewName)) with
                {
                    Options = StorageOptions.RenameColumn(index.Options, rename.Column, rename.NewName),
                })],
            Columns = [.. renamed.Columns.Select(column => column.Generated is null ? column
                : column with { Generated = ExpressionColumns.Rename(column.Generated, rename.Column, rename.NewName) })],
            Checks = [.. table.Checks.Select(
                check => check with { Condition = ExpressionColumns.Rename(check.Condition, rename.Column, rename.NewName) })],
        });
    }

    private Table SetDefault(Table table, SetColumnDefault set)
    {
        int ordinal = Find(table, set.Column, set.Position);
        if (table.Columns[ordinal].SequenceId is not null)
            throw SqlException.NotSupported("A new default for a column with a sequence", set.Position);
        Column column = table.Columns[ordinal] with { Default = set.Value is null ? null : ExpressionText.Write(set.Value) };
        new ChangePlanner(context.CreatePlan()).BindDefault(column);
        return Replace(table, With(table, ordinal, column));
    }

    private async ValueTask<Table> SetNullableAsync(Table table, SetColumnNullable set)
    {
        int ordinal = Find(table, set.Column, set.Position);
        Column column = table.Columns[ordinal];
        if (set.IsNullable && table.PrimaryKey.Columns.Any(key => key.ColumnId == column.Id))
            throw new SqlException(RuntimeState.InvalidTableDefinition, $"column \"{column.Name}\" is in a primary key");
        Table changed = With(table, ordinal, column with { IsNotNull = !set.IsNullable });
        return set.IsNullable ? Replace(table, changed) : await RebuildAsync(table, changed).ConfigureAwait(false);
    }
}
