using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.SystemCatalog.Texts;

/// <summary>A default or a condition of a table, as the catalog keeps it, with the types that it has there.</summary>
internal static class StoredExpression
{
    public static string Write(string text, Table? table, CatalogImage catalog, bool isPretty, EvaluationContext context)
    {
        // Names in strings need a server; nothing else of the session counts.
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
