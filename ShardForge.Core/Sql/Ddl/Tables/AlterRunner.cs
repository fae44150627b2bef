using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Runs ALTER TABLE. The actions run in the order of <see cref="AlterSteps"/>, each on the result of the previous one.</summary>
internal sealed class AlterRunner(DdlContext context)
{
    private readonly TableChange _change = new(context);

    private ConstraintAlterations Constraints => field ??= new ConstraintAlterations(context, _change);

    public async ValueTask RunAsync(Alter alter)
    {
        Table? table = context.CreatePlan().FindTable(alter.Name);
        if (table is null)
        {
            // As in PostgreSQL, ALTER TABLE also works on indexes and sequences.
            RenameRunner names = new(context);
            bool isIndex = names.FindIndexOwner(alter.Name) is not null;
            if (isIndex || names.FindSequence(alter.Name, ifExists: true) is not null)
            {
                names.Run(alter with { Kind = isIndex ? ObjectKind.Index : ObjectKind.Sequence });
                return;
            }

            throw context.Finder.Find(ObjectKind.Table, alter.Name) is null
                ? BindContext.MissingRelation(alter.Name) : ObjectFinder.WrongKind(ObjectKind.Table, alter.Name);
        }

        AlterAction[] actions = [.. alter.Actions.SelectMany(action => WithGenerated(table, action))];

        // CASCADE first drops the definitions that use a column or key, and the actions then run on the new catalog.
        Array.ForEach(actions, new RowTypeUsers(context, table.Id).Check);
        DdlContext next = await new ObjectDrops(context)
            .DropUsersAsync(NamedObject.Of(context.Catalog.Objects.GetRelation(table.Id)), actions).ConfigureAwait(false);
        (AlterRunner runner, AlterSteps steps, table) = (new AlterRunner(next), new AlterSteps(actions), next.Catalog.GetTable(table.Id));
        while (steps.Take() is var (action, column))
            table = await runner.RunAsync(table, action, column, steps).ConfigureAwait(false);
        next.Change.Finish();
        if (next == context)
            return;
        new SequenceRunner(next).ReleaseDropped(actions.Any(static action => action is DropColumn { IsCascade: true }));
        await next.CompleteAsync().ConfigureAwait(false);
    }

    /// <summary>Adds the generated columns that depend on a column to its DROP COLUMN CASCADE.</summary>
    private static IEnumerable<AlterAction> WithGenerated(Table table, AlterAction action) => action is DropColumn { IsCascade: true } drop
        ? [.. GeneratedFrom(table, drop.Column).Select(each => drop with { Column = each.Name, IfExists = true }), drop] : [action];

    public static IEnumerable<Column> GeneratedFrom(Table table, string column) =>
        table.Columns.Where(each => each.Generated is { } value && ExpressionColumns.Mentions(value, column));

    private async ValueTask<Table> RunAsync(Table table, AlterAction action, string? newColumn, AlterSteps steps)
    {
        switch (action)
        {
            case AddColumn add:
                return await AddAsync(table, add, steps).ConfigureAwait(false);
            case DropColumn drop:
                return await DropAsync(table, drop).ConfigureAwait(false);
            case RenameColumn rename:
                return Rename(table, rename);
            case RenameTo rename:
                if (context.Catalog.IsTaken(table.Schema, rename.NewName))
                    throw new SqlException(SqlState.DuplicateTable, $"relation \"{rename.NewName}\" already exists");
                return Replace(table, table with { Name = rename.NewName });
            case SetSchema set:
                return Move(table, set);
            case SetColumnType:
                return await new ColumnTypeChange(context, _change).RunAsync(table, steps.TypeChanges).ConfigureAwait(false);
            case SetExpression:
                return await new ExpressionChange(context, _change).RunAsync(table, steps.ExpressionChanges).ConfigureAwait(false);
            case DropExpression drop:
                return DropGenerated(table, drop);
            case SetTriggerMode or SetRuleMode or SetRowSecurity:
                new RowRuleRunner(context).Alter(table, action);
                return table;
            case SetPersistence or SetColumnOption or SetColumnSetting or SetReplicaIdentity or SetClusterIndex or SetIndexReady:
                return Replace(table, new SettingAlterations(context).Apply(table, action));
            case SetOptions set:
                return await Colocation.AlterAsync(context, table, set).ConfigureAwait(false);
            case AddIdentity add:
                return await AlterIdentityAsync(table, add.Column, add).ConfigureAwait(false);
            case SetIdentity set:
                return await AlterIdentityAsync(table, set.Column, set).ConfigureAwait(false);
            case DropIdentity drop:
                return await AlterIdentityAsync(table, drop.Column, drop).ConfigureAwait(false);
            case SetColumnDefault set:
                return SetDefault(table, set);
            case SetColumnNullable set:
                return await SetNullableAsync(table, set).ConfigureAwait(false);
            case AddConstraint add:
                return await Constraints.AddAsync(table, add.Constraint, newColumn).ConfigureAwait(false);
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

    private Table Replace(Table old, Table table) => _change.Replace(old, table);

    /// <summary>Moves the table to another schema, together with its indexes and sequences.</summary>
    private Table Move(Table table, SetSchema set)
    {
        if (!context.Catalog.HasSchema(set.Schema))
            throw new SqlException(SqlState.UndefinedSchema, $"schema \"{set.Schema}\" does not exist");
        if (set.Schema == table.Schema)
            return table;
        if (context.Catalog.IsTaken(set.Schema, table.Name))
            throw new SqlException(SqlState.DuplicateTable, $"relation \"{table.Name}\" already exists in schema \"{set.Schema}\"");
        foreach (Sequence sequence in context.Catalog.SequencesOf(table.Id))
            context.Change.Put(sequence with { Schema = set.Schema });
        return Replace(table, table with { Schema = set.Schema });
    }

    private Table DropGenerated(Table table, DropExpression drop)
    {
        int ordinal = Find(table, drop.Column, drop.Position);
        if (table.Columns[ordinal].IsVirtual)
        {
            throw new SqlException(SqlState.FeatureNotSupported, "ALTER TABLE / DROP EXPRESSION is not supported for virtual columns")
            {
                Detail = $"Column \"{drop.Column}\" of relation \"{table.Name}\" is a virtual generated column.",
            };
        }

        if (table.Columns[ordinal].Generated is null && !drop.IfExists)
        {
            throw new SqlException(SqlState.NotInRequiredState,
                $"column \"{drop.Column}\" of relation \"{table.Name}\" is not a stored generated column");
        }

        return Replace(table, With(table, ordinal, table.Columns[ordinal] with { Generated = null }));
    }

    private ValueTask<Table> RebuildAsync(Table old, Table table) => _change.RebuildAsync(old, table);

    public static int Find(Table table, string column, int position)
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

    /// <summary>
    /// Adds a column. A constant default needs no table rewrite: it is stored with the column, as the value for rows that lack it.
    /// </summary>
    private async ValueTask<Table> AddAsync(Table table, AddColumn add, AlterSteps steps)
    {
        if (table.FindColumn(add.Column.Name) >= 0)
        {
            context.Skip(new SqlException(SqlState.DuplicateColumn,
                $"column \"{add.Column.Name}\" of relation \"{table.Name}\" already exists", add.Position), add.IfNotExists);
            return table;
        }

        SizeLimits.CheckColumns(table.Columns.Count(static each => !each.IsHidden) + 1);
        TableBuilder builder = new(context, table.Schema, table.Name, table.Id) { IsUnlogged = table.IsUnlogged };
        Column column = builder.BuildColumn(add.Column, table.NextPartId);
        if (column.SequenceId is { } own)
            SelfReferences.RefuseChecks(add.Column, context.Change.GetSequence(own).Name);
        await DdlCompletion.RenewSequencesAsync(context).ConfigureAwait(false);
        Func<ValueTask<SqlValue>> next = BindDefault(column, out bool differs);
        try
        {
            if (!differs && await next().ConfigureAwait(false) is { IsNull: false } missing)
            {
                // The text of a row could not be read once its relation has gained a column, so such a value is written to each row.
                differs = StoredRowTypes.AreIn(column.DeclaredType);
                column = differs ? column : column with { Missing = column.Type.Format.Format(missing, EvaluationContext.Default) };
            }
        }
        catch (SqlException error) when (error.SqlState is SqlState.NotNullViolation or SqlState.CheckViolation)
        {
            // The default violates the column's domain. That is an error only if there is a row to take it.
            differs = true;
        }

        // Stored values of the table's row type get NULL for the new field.
        if (differs || column is { Missing: not null } or { Generated: not null })
            new RowTypeUsers(context, table.Id).RequireNoColumn();
        int hidden = table.Columns.Count(static each => each.IsHidden);
        Table changed = table with
        {
            Columns = [.. table.Columns.Take(table.Columns.Count - hidden), column, .. table.Columns.Skip(table.Columns.Count - hidden)],
            NextPartId = table.NextPartId + 1,

            // PostgreSQL refuses the column once all numbers are used up. Released versions count only the columns that are left.
            DroppedNumbers = table.NumberOfColumn(table.Columns.Count - hidden) > SizeLimits.TableColumnsMax ? [] : table.DroppedNumbers,
        };
        TableBuilder.RequirePlainSources(changed);
        int place = table.Columns.Count - hidden;
        RowRewrite rewrite = new(async (row, _) => [.. row[..place], await next().ConfigureAwait(false), .. row[place..]])
        {
            IsRepeatable = !differs,
        };
        if (column.IsVirtual)
            TableBuilder.Verify(context, changed);
        changed = column is { Generated: not null, IsVirtual: false } || differs
            ? await _change.RebuildAsync(table, IndexReadiness.AfterRewrite(changed), rewrite).ConfigureAwait(false)
            : column is { IsNotNull: true, Missing: null }
            ? await RebuildAsync(table, changed).ConfigureAwait(false) : Replace(table, changed);
        steps.AddConstraintsOf(add.Column);
        return changed;
    }

    /// <summary>
    /// Returns a function that evaluates the column's default. <paramref name="differs"/> is true if each row gets its own value.
    /// </summary>
    private Func<ValueTask<SqlValue>> BindDefault(Column column, out bool differs)
    {
        PlanContext plan = context.CreatePlan();
        Scope steps = new(outer: null);
        BoundExpression? value = new ModifyPlanner(plan).BindDefault(column, steps);
        StatementRun run = context.CreateRun(plan);
        differs = value is null || VolatilityCheck.IsVolatile(value) || steps.Subqueries.Exists(static step => step.IsCall);
        if (steps.Subqueries.Count > 0)
        {
            // The table is being copied, so the functions must not write.
            PlanNode calls = SubqueryBinder.Apply(new SingleRowNode(), steps);
            run = run.With(run.Context with { Frame = new CallFrame(Depth: 0, MayWrite: false) });
            return async () => value!.Evaluate(
                (await calls.ReadAsync(run, new SqlValue[run.Width]).FirstAsync(run.Cancellation).ConfigureAwait(false))[0], run);
        }

        if (value is not null)
            return () => new ValueTask<SqlValue>(value.Evaluate(new SqlValue[run.Width], run));
        Sequence sequence = context.Change.GetSequence(column.SequenceId!.Value);
        return async () => Casts.ToInteger(await run.Sequences!.NextAsync(sequence, run.Cancellation).ConfigureAwait(false), column.Type);
    }

    private async ValueTask<Table> AlterIdentityAsync(Table table, string name, AlterAction action)
    {
        int ordinal = Find(table, name, action.Position);
        Column column = await new SequenceRunner(context).AlterIdentityAsync(table, table.Columns[ordinal], action).ConfigureAwait(false);
        return Replace(table, With(table, ordinal, column));
    }

    private async ValueTask<Table> DropAsync(Table table, DropColumn drop)
    {
        if (drop.IfExists && table.FindColumn(drop.Column) < 0)
        {
            context.Notice($"column \"{drop.Column}\" of relation \"{table.Name}\" does not exist, skipping");
            return table;
        }

        int ordinal = Find(table, drop.Column, drop.Position);
        int id = table.Columns[ordinal].Id;

        string what = $"column {drop.Column} of table {table.Name}";
        string[] users =
            [.. GeneratedFrom(table, drop.Column).Select(each => $"column {each.Name} of table {table.Name} depends on {what}")];
        if (users.Length > 0)
            throw Dependents.StillNeeded(what, users);

        // Indexes and constraints on the column are dropped with it. Only foreign keys that reference it need CASCADE.
        TableIndex[] gone = [.. table.Indexes.Where(index => index.DependsOn(table.Columns[ordinal]))];
        table = Constraints.DropReferencingForeignKeys(table, gone, drop.IsCascade, what, what);
        if (gone.Contains(table.PrimaryKey))
            table = await Constraints.DropPrimaryAsync(table).ConfigureAwait(false);
        foreach (Sequence owned in context.Change.SequencesOf(table.Id).Where(each => each.OwnerColumn == id))
            context.Change.Delete(owned);
        Table changed = Constraints.WithoutForeignKeys(table, key => key.Columns.Contains(id));
        foreach (TableIndex index in changed.Indexes.Where(gone.Contains))
            context.Store.DroppedKeys.Add(table.Storage.PrefixOf(index));
        return Replace(table, changed with
        {
            Columns = [.. table.Columns.Where(column => column.Id != id)],
            DroppedNumbers = [.. table.DroppedNumbers.Append(table.NumberOfColumn(ordinal)).Order()],
            Indexes = [.. changed.Indexes.Where(index => !gone.Contains(index))],
            Checks = [.. table.Checks.Where(check => !ExpressionColumns.Mentions(check.Condition, drop.Column))],
            Statistics = [.. table.Statistics.Where(each => !each.DependsOn(table.Columns[ordinal]))],
        });
    }

    private Table Rename(Table table, RenameColumn rename)
    {
        int ordinal = Find(table, rename.Column, rename.Position);
        ColumnClauses.RequireFreeName(rename.NewName, rename.Position);
        if (table.FindColumn(rename.NewName) >= 0)
        {
            throw new SqlException(SqlState.DuplicateColumn, $"column \"{rename.NewName}\" of relation \"{table.Name}\" already exists",
                rename.Position);
        }

        Table renamed = With(table, ordinal, table.Columns[ordinal] with { Name = rename.NewName });
        return Replace(table, renamed with
        {
            Options = StorageOptions.RenameColumn(table.Options, rename.Column, rename.NewName),
            Indexes = [.. renamed.Indexes.Select(
                index => index with { Options = StorageOptions.RenameColumn(index.Options, rename.Column, rename.NewName) })],
        });
    }

    private Table SetDefault(Table table, SetColumnDefault set)
    {
        int ordinal = Find(table, set.Column, set.Position);
        if (table.Columns[ordinal] is not { Identity: IdentityKind.None, Generated: null })
        {
            string kind = table.Columns[ordinal].Generated is null ? "an identity" : "a generated";
            throw new SqlException(SqlState.SyntaxError, $"column \"{set.Column}\" of relation \"{table.Name}\" is {kind} column");
        }

        Column column = new SequenceRunner(context).WithDefault(table.Columns[ordinal], set.Value);
        new ModifyPlanner(context.CreatePlan()).BindDefault(column);
        return Replace(table, With(table, ordinal, column));
    }

    private async ValueTask<Table> SetNullableAsync(Table table, SetColumnNullable set)
    {
        int ordinal = Find(table, set.Column, set.Position);
        Column column = table.Columns[ordinal];
        if (set.IsNullable && column.Identity != IdentityKind.None)
            throw new SqlException(SqlState.SyntaxError, $"column \"{column.Name}\" of relation \"{table.Name}\" is an identity column");
        if (set.IsNullable && table.Indexes.Any(index => index.IsDeclaredPrimary && index.Columns.Any(key => key.ColumnId == column.Id)))
            throw new SqlException(SqlState.InvalidTableDefinition, $"column \"{column.Name}\" is in a primary key");
        if (set.IsNullable && table.Indexes.Any(
            index => index.Marks.HasFlag(IndexMarks.ReplicaIdentity) && index.Columns.Any(key => key.ColumnId == column.Id)))
        {
            throw new SqlException(SqlState.InvalidTableDefinition, $"column \"{column.Name}\" is in index used as replica identity");
        }

        Table changed = With(table, ordinal, column with { IsNotNull = !set.IsNullable });
        return set.IsNullable || column.IsNotNull ? Replace(table, changed) : await RebuildAsync(table, changed).ConfigureAwait(false);
    }
}
