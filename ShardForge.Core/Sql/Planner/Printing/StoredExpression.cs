using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Printing;

/// <summary>Binds a table's stored default or condition, and prints it with explicit types.</summary>
internal static class StoredExpression
{
    public static string Write(string text, Table? table, CatalogImage catalog, bool isPretty, EvaluationContext context)
    {
        // A bare NULL gets its type from its place.
        if (text.Equals("NULL", StringComparison.OrdinalIgnoreCase))
            return text;

        // Literals such as 'users'::regclass need the catalog. No other session state may affect the result.
        EvaluationContext neutral = EvaluationContext.Default with { Host = context.As(Role.Administrator).Host };
        PlanContext plan = new(catalog, neutral, new ParameterTable([], names: null)) { Written = new() };
        ScopeTable names = new(table?.Name ?? "", table is null ? [] : [.. table.Columns.Select(column =>
            new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier) { IsHidden = column.IsHidden })])
        {
            RelationOid = table is null ? 0 : Oids.Of(table.Id),
        };
        Scope scope = new(outer: null);
        scope.Tables.Add(names);
        BoundExpression value;
        try
        {
            value = plan.Expressions.BindValue(StoredSpelling.Read(text), scope);
        }
        catch (SqlException error) when (error.SqlState is ['4', '2', ..] or SqlState.UndefinedSchema)
        {
            // A definition that no longer resolves must not stop pg_dump.
            return text;
        }

        return new ExpressionPrinter(plan.Written, names, isPretty, context)
        {
            Steps = scope.Subqueries,
            TextOfQuery = query => new SubqueryPrinter(plan, scope, isPretty, context).Print(query),
        }.Print(value, text);
    }

    /// <summary>Writes an expression in the key of an index. Anything but a function call stands in parentheses there.</summary>
    public static string WriteIndexKey(Table table, string expression, bool isPretty, EvaluationContext context)
    {
        StackGuard.Check();

        // A collation at the top belongs to the key, and not to its expression.
        Expression parsed = StoredSpelling.Read(expression);
        if (parsed is CollateExpression collate)
            return WriteIndexKey(table, ExpressionText.Write(collate.Operand with { Seal = parsed.Seal }), isPretty, context);
        string text = WriteOfIndex(table, expression, isPretty, context);
        return parsed is ColumnReference or FunctionCall or CoalesceExpression or NullIfExpression or GreatestLeastExpression
            ? text : $"({text})";
    }

    public static string WriteOfIndex(Table table, string expression, bool isPretty, EvaluationContext context)
    {
        try
        {
            return Write(expression, table, table.Catalog ?? CatalogImage.Empty, isPretty, context);
        }
        catch (SqlException error) when (error.SqlState == SqlState.FeatureNotSupported)
        {
            // The stored text is equivalent, and reporting a duplicate key must not fail because of formatting.
            return expression;
        }
    }
}
