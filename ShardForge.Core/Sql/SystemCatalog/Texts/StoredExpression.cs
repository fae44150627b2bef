using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.SystemCatalog.Texts;

/// <summary>A default or a condition of a table, as the catalog keeps it, with the types that it has there.</summary>
internal sealed class StoredExpression
{
    private readonly string _text;
    private readonly ScopeTable _names;
    private readonly BoundExpression _value;

    public StoredExpression(string text, Table? table, CatalogImage catalog)
    {
        _text = text;
        PlanContext plan = new(catalog, EvaluationContext.Default, new ParameterTable([], names: null));
        _names = new ScopeTable(table?.Name ?? "", table is null ? [] : [.. table.Columns.Select(column =>
            new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier) { IsHidden = column.IsHidden })]);
        Scope scope = new(outer: null);
        scope.Tables.Add(_names);
        _value = plan.Expressions.BindValue(SqlParser.ParseExpression(text), scope);
    }

    /// <summary>Numbers of the columns that it reads, from 1.</summary>
    public IReadOnlyList<int> Columns =>
        [.. Enumerable.Range(0, _names.Columns.Count).Where(i => _names.Columns[i].UsedSlot >= 0).Select(static i => i + 1)];

    /// <summary>An expression with a part that the printer does not know is given as it is stored, which means the same.</summary>
    public string Write(bool isPretty, EvaluationContext context)
    {
        try
        {
            return new ExpressionPrinter(_names, isPretty, context).Print(_value);
        }
        catch (SqlException error) when (error.SqlState == SqlState.FeatureNotSupported)
        {
            return $"({_text})";
        }
    }
}
