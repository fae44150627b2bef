using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.SystemCatalog.Texts;

/// <summary>Formats an index as <c>pg_get_indexdef</c> does.</summary>
internal static class IndexText
{
    /// <summary>Returns the CREATE INDEX statement. <paramref name="hidesSchema"/> leaves the table's name unqualified.</summary>
    public static string Of(RelationEntry entry, bool hidesSchema, bool isPretty, EvaluationContext context)
    {
        (Table table, TableIndex index) = (entry.Table!, entry.Index!);
        IEnumerable<string> columns = index.Columns.Select(column =>
            OfColumn(table, column, isPretty, context) + (column.OperatorClass is { } name ? $" {name}" : "") + OrderOf(column));
        IEnumerable<string> options = index.Options.Select(static option => option.Split('=', 2)).Select(static parts =>
            Identifiers.Quote(parts[1]) == parts[1] ? $"{parts[0]}={parts[1]}"
            : $"{parts[0]}='{parts[1].Replace("'", "''", StringComparison.Ordinal)}'");
        return string.Concat(
            $"CREATE {(index.IsUnique || index.IsDeferrable ? "UNIQUE " : "")}INDEX {Identifiers.Quote(entry.Name)} ON ",
            hidesSchema ? Identifiers.Quote(table.Name) : DefinitionText.NameOf(entry.Owner!),
            $" USING {(index.IsHash ? "hash" : "btree")} ({string.Join(", ", columns)})",
            IncludedOf(table, index),
            index.IsNullsNotDistinct ? " NULLS NOT DISTINCT" : "",
            index.Options.Count == 0 ? "" : $" WITH ({string.Join(", ", options)})",
            index.Condition is null ? "" : $" WHERE {Print(table, index.Condition, isPretty, context)}");
    }

    public static string OfConstraint(Table table, TableIndex index, string columns) => string.Concat(
        index.IsPrimary ? "PRIMARY KEY" : index.IsNullsNotDistinct ? "UNIQUE NULLS NOT DISTINCT" : "UNIQUE",
        $" ({columns}){IncludedOf(table, index)}",
        index.IsDeferrable ? " DEFERRABLE" : "",
        index.Timing == ConstraintTiming.Deferred ? " INITIALLY DEFERRED" : "");

    /// <summary>Formats a key column: a name, a function call, or another expression in parentheses.</summary>
    public static string OfColumn(Table table, IndexColumn column, bool isPretty, EvaluationContext context)
    {
        if (column.Expression is not { } expression)
            return NameOf(table, column.ColumnId);
        string text = Print(table, expression, isPretty, context);
        return SqlParser.ParseExpression(expression) is FunctionCall or CoalesceExpression or NullIfExpression or ExtremeExpression
            ? text : $"({text})";
    }

    /// <summary>Returns the names of the index's own columns, from which its default name is also built.</summary>
    public static List<string> ColumnNamesOf(Table table, TableIndex index)
    {
        List<string> names = [];
        foreach (IndexColumn column in index.Columns.Concat(index.Included.Select(static id => new IndexColumn { ColumnId = id })))
        {
            string first = column.Expression is null ? table.Columns[table.IndexOfColumn(column.ColumnId)].Name
                : ColumnNames.Of(SqlParser.ParseExpression(column.Expression)) is not ColumnNames.Unknown and var found ? found : "expr";
            string name = first;
            for (int number = 1; names.Contains(name); number++)
                name = $"{first}{number}";
            names.Add(name);
        }

        return names;
    }

    private static string Print(Table table, string expression, bool isPretty, EvaluationContext context)
    {
        try
        {
            return StoredExpression.Write(expression, table, table.Catalog ?? CatalogImage.Empty, isPretty, context);
        }
        catch (SqlException error) when (error.SqlState == SqlState.FeatureNotSupported)
        {
            // The stored text is equivalent, and reporting a duplicate key must not fail because of formatting.
            return expression;
        }
    }

    private static string NameOf(Table table, int columnId) => Identifiers.Quote(table.Columns[table.IndexOfColumn(columnId)].Name);

    private static string IncludedOf(Table table, TableIndex index) =>
        index.Included.Count == 0 ? "" : $" INCLUDE ({string.Join(", ", index.Included.Select(id => NameOf(table, id)))})";

    private static string OrderOf(IndexColumn column) => (column.IsDescending, column.IsNullsFirst) switch
    {
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
        (false, true) => " NULLS FIRST",
        _ => "",
    };
}
