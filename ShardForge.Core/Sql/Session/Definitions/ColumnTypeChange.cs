using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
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

        if (column.Generated is not null || table.ForeignKeys.Any(key => key.Columns.Contains(column.Id))
            || context.Change.GetReferences(table.Id).Any(reference => reference.Key.ReferencedColumns.Contains(column.Id)))
            throw SqlException.NotSupported("Another type for a generated column or one with a foreign key", set.Position);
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
            Columns = [.. table.Columns.Select((each, i) => i == ordinal ? changed with { Missing = null } : each)],
        };
        if (column.Default is not null && !CastTable.CanCast(column.Type, type, CastContext.Assignment))
        {
            throw new SqlException(SqlState.DatatypeMismatch,
                $"default for column \"{column.Name}\" cannot be cast automatically to type {type}");
        }

        if (column.Default is not null)
            new ChangePlanner(context.CreatePlan()).BindDefault(changed);
        bool isInExpression = table.Indexes.Any(index => index.Expressions.Any(text => ExpressionColumns.Mentions(text, column.Name)));
        if (set.Using is null && column.Missing is null && !isInExpression && IsWider(column, changed))
            return change.Replace(table, after);
        StatementRun run = new()
        {
            Parameters = [],
            Context = context.Evaluation,
            Store = context.Store,
            Width = plan.Layout.Count,
            Cancellation = context.Cancellation,
        };
        return await change.RebuildAsync(table, after, (row, _) =>
        {
            SqlValue[] shown = new SqlValue[run.Width];
            for (int i = 0; i < row.Length; i++)
            {
                if (names.Columns[i].UsedSlot is >= 0 and int slot)
                    shown[slot] = row[i];
            }

            SqlValue[] copy = [.. row];
            copy[ordinal] = converted.Evaluate(shown, run);
            return copy;
        }).ConfigureAwait(false);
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
