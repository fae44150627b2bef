using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.SystemCatalog.Texts;

/// <summary>Binds a table's stored default or condition, and prints it with explicit types.</summary>
internal static class StoredExpression
{
    public static string Write(string text, Table? table, CatalogImage catalog, bool isPretty, EvaluationContext context)
    {
        // Literals such as 'users'::regclass need the catalog. No other session state may affect the result.
        EvaluationContext neutral = EvaluationContext.Default with { Server = context.As(Role.Administrator).Server };
        PlanContext plan = new(catalog, neutral, new ParameterTable([], names: null));
        ScopeTable names = new(table?.Name ?? "", table is null ? [] : [.. table.Columns.Select(column =>
            new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier) { IsHidden = column.IsHidden })]);
        Scope scope = new(outer: null);
        scope.Tables.Add(names);
        BoundExpression value = plan.Expressions.BindValue(SqlParser.ParseExpression(text), scope);
        return new ExpressionPrinter(names, isPretty, context) { Steps = scope.Subqueries }.Print(value, text);
    }
}
