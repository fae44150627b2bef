using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Session.Definitions;

/// <summary>ALTER COLUMN … TYPE. Rows are written anew, unless the old values are good ones of the new type.</summary>
internal sealed class ColumnTypeChange(DefinitionContext context, TableChange change)
{
    public async ValueTask<Table> RunAsync(Table table, int ordinal, SetColumnType set)
    {
        Column column = table.Columns[ordinal];
        if (new ViewBuilder(context).FindUsers(table.Id, column.Name).FirstOrDefault() is { } view)
        {
            throw new SqlException(SqlState.FeatureNotSupported, "cannot alter type of a column used by a view or rule")
            {
                Detail = $"rule _RETURN on view {Dependents.NameOf(view.Schema, view.Name, context.Evaluation)} depends on column "
                    + $"\"{column.Name}\"",
            };
        }

        SqlType type = context.CreatePlan().Types.Resolve(set.Type);
        Column changed = column with { Type = type, Modifier = TypeModifier.Encode(type, set.Type) };
        PlanContext plan = context.CreatePlan();
        ScopeTable names = new(table.Name,
            [.. table.Columns.Select(each => new ScopeColumn(plan.Layout, each.Name, each.Type, each.Modifier))]);
        Scope scope = new(outer: null);
        scope.Tables.Add(names);
        BoundExpression value = plan.Expressions.Bind(set.Using ?? new ColumnReference(set.Position, [column.Name]), scope);
        BoundExpression? converted = plan.Types.Convert(value, type, changed.Modifier, CastContext.Assignment, set.Position);
        if (converted is null)
            throw CannotCast(column, type, changed.Modifier, set);
        Table after = table with
        {
            Columns = [.. table.Columns.Select((each, i) => i == ordinal ? changed : each)],
        };
        if (column.Default is not null && !CastTable.CanCast(column.Type, type, CastContext.Assignment))
        {
            throw new SqlException(SqlState.DatatypeMismatch,
                $"default for column \"{column.Name}\" cannot be cast automatically to type {type}");
        }

        if (column.Default is not null)
            new ChangePlanner(context.CreatePlan()).BindDefault(changed);
        TableBuilder.Verify(context, after);
        AlterSequence(changed);
        Reference[] references = FindReferences(after, column.Id);
        bool isInExpression = table.Indexes.Any(index => index.Expressions.Any(text => ExpressionColumns.Mentions(text, column.Name)));
        BoundExpression source = value is CastValue cast && (cast.Type, cast.Modifier) == (type, changed.Modifier) ? cast.Operand : value;
        bool isSameValue = source is SlotValue same && same.Slot == names.Columns[ordinal].UsedSlot;
        if (isSameValue && !isInExpression && IsWider(column, changed))
            return change.Replace(table, after);

        after = after with { Columns = [.. after.Columns.Select(static each => each with { Missing = null })] };
        StatementRun run = context.CreateRun(plan);
        await change.RebuildAsync(table, after, new RowRewrite(Convert) { IsRepeatable = !VolatilityCheck.IsVolatile(converted) })
            .ConfigureAwait(false);

        // Values may have changed, so the foreign keys of the column are checked as new ones are.
        foreach (Reference reference in references.Where(static reference => reference.Key.IsValidated))
        {
            Table owner = context.Change.GetCurrent(reference.Table.Id);
            await change.RebuildAsync(owner with { ForeignKeys = [.. owner.ForeignKeys.Where(key => key.Id != reference.Key.Id)] }, owner)
                .ConfigureAwait(false);
        }

        return context.Change.GetCurrent(table.Id);

        ValueTask<SqlValue[]> Convert(SqlValue[] row, StatementRun _)
        {
            SqlValue[] shown = new SqlValue[run.Width];
            for (int i = 0; i < row.Length; i++)
            {
                if (names.Columns[i].UsedSlot is >= 0 and int slot)
                    shown[slot] = row[i];
            }

            row[ordinal] = converted.Evaluate(shown, run);
            return new(row);
        }
    }

    private void AlterSequence(Column column)
    {
        if (column.SequenceId is not { } id)
            return;
        if (column.Identity != IdentityKind.None)
            context.Change.Put(SequenceBuilder.WithType(context.Change.GetSequence(id), column.Type));
        else if (WidthOf(column.Type) == 0)
            throw SqlException.NotSupported("A type other than an integer for a column whose default is a sequence");
    }

    /// <summary>The foreign keys that lead from or to a column. They must fit its new type.</summary>
    private Reference[] FindReferences(Table table, int column)
    {
        Reference[] references =
        [
            .. table.ForeignKeys.Where(key => key.Columns.Contains(column)).Select(key => new Reference(table, key)),
            .. context.Change.GetReferences(table.Id).Where(reference => reference.Key.ReferencedColumns.Contains(column)),
        ];
        foreach ((Table owner, ForeignKey key) in references)
        {
            foreach ((int from, int to) in key.Columns.Zip(key.ReferencedColumns))
                ForeignKeyBuilder.RequireCompatible(key.Name, Find(owner.Id, from), Find(key.ReferencedTable, to));
        }

        return references;

        Column Find(long owner, int id) =>
            (owner == table.Id ? table : context.Change.GetCurrent(owner)).Columns.First(each => each.Id == id);
    }

    private static SqlException CannotCast(Column column, SqlType type, int modifier, SetColumnType set) => set.Using is null
        ? new SqlException(SqlState.DatatypeMismatch, $"column \"{column.Name}\" cannot be cast automatically to type {type}")
        {
            Hint = $"You might need to specify \"USING {Identifiers.Quote(column.Name)}::{TypeModifier.Format(type, modifier)}\".",
        }
        : new SqlException(SqlState.DatatypeMismatch,
            $"result of USING clause for column \"{column.Name}\" cannot be cast automatically to type {type}")
        {
            Hint = "You might need to add an explicit cast.",
        };

    /// <summary>Every value of the old type is stored in the same way in the new one.</summary>
    private static bool IsWider(Column column, Column changed)
    {
        // A domain has rules of its own.
        if (changed.DeclaredType != changed.Type)
            return column.DeclaredType == changed.DeclaredType;
        if (column.Type == changed.Type && column.Modifier == changed.Modifier)
            return true;
        int width = WidthOf(column.Type);
        if (width > 0)
            return WidthOf(changed.Type) >= width;
        bool isText = (column.Type == SqlTypes.VarChar || column.Type == SqlTypes.Text)
            && (changed.Type == SqlTypes.VarChar || changed.Type == SqlTypes.Text);
        return isText && (changed.Modifier < 0 || (column.Modifier >= 0 && column.Modifier <= changed.Modifier));
    }

    private static int WidthOf(SqlType type) =>
        type == SqlTypes.Int2 ? 2 : type == SqlTypes.Int4 ? 4 : type == SqlTypes.Int8 ? 8 : 0;
}
