using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Runs ALTER COLUMN … SET EXPRESSION. A stored column rewrites the table, and a virtual one only checks the rows.</summary>
internal sealed class ExpressionChange(DdlContext context, TableChange change)
{
    public async ValueTask<Table> RunAsync(Table table, IReadOnlyList<SetExpression> sets)
    {
        Column[] columns = [.. table.Columns];
        HashSet<int> ids = [];
        foreach (SetExpression set in sets)
        {
            int ordinal = AlterRunner.Find(table, set.Column, set.Position);
            if (columns[ordinal].Generated is null)
            {
                throw new SqlException(
                    SqlState.NotInRequiredState, $"column \"{set.Column}\" of relation \"{table.Name}\" is not a generated column");
            }

            columns[ordinal] = columns[ordinal] with { Generated = ExpressionText.Write(set.Value) };
            ids.Add(columns[ordinal].Id);
        }

        Table after = table with { Columns = columns };
        TableBuilder.Verify(context, after);
        Column[] changed = Array.FindAll(columns, each => ids.Contains(each.Id));
        if (Array.TrueForAll(changed, static each => each.IsVirtual))
        {
            return table.Checks.Count == 0 && !Array.Exists(changed, static each => each.IsNotNull) ? change.Replace(table, after)
                : await change.RebuildAsync(WithoutConstraintsOn(table, changed), after).ConfigureAwait(false);
        }

        // Every rewrite computes the generated columns again.
        RowRewrite rewrite = new(static (row, _) => new(row));
        after = IndexReadiness.AfterRewrite(after with { Columns = [.. columns.Select(static each => each with { Missing = null })] });
        await change.RebuildAsync(WithoutConstraintsOn(table, changed), after, rewrite).ConfigureAwait(false);
        return await change.RevalidateAsync(table, change.FindReferences(after, ids)).ConfigureAwait(false);
    }

    /// <summary>Returns a definition against which the constraints on some columns count as new, and so are validated.</summary>
    private static Table WithoutConstraintsOn(Table table, Column[] columns) => table with
    {
        Columns = [.. table.Columns.Select(
            each => Array.Exists(columns, column => column.Id == each.Id) ? each with { IsNotNull = false } : each)],
        Checks = [.. table.Checks.Where(check => !ExpressionColumns.HasWholeRow(check.Condition, table)
            && !Array.Exists(columns, column => ExpressionColumns.Mentions(check.Condition, column.Name)))],
    };
}
