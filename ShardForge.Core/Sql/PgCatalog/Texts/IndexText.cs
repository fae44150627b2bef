using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Texts;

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
            index.Condition is null ? "" : $" WHERE {StoredExpression.WriteOfIndex(table, index.Condition, isPretty, context)}");
    }

    public static string OfConstraint(Table table, TableIndex index, string columns) => string.Concat(
        index.IsPrimary ? "PRIMARY KEY" : index.IsNullsNotDistinct ? "UNIQUE NULLS NOT DISTINCT" : "UNIQUE",
        $" ({columns}){IncludedOf(table, index)}",
        index.IsDeferrable ? " DEFERRABLE" : "",
        index.Timing == ConstraintTiming.Deferred ? " INITIALLY DEFERRED" : "");

    /// <summary>Formats a key column: a name, a function call, or another expression in parentheses.</summary>
    public static string OfColumn(Table table, IndexColumn column, bool isPretty, EvaluationContext context) =>
        column.Expression is { } text ? StoredExpression.WriteIndexKey(table, text, isPretty, context) : NameOf(table, column.ColumnId);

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
