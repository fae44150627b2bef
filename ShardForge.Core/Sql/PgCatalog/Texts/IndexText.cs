using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Relations;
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
        return string.Concat(
            $"CREATE {(index.IsUnique || index.IsDeferrable ? "UNIQUE " : "")}INDEX {Identifiers.Quote(entry.Name)} ON ",
            table.IsPartitioned ? "ONLY " : "",
            hidesSchema ? Identifiers.Quote(table.Name) : DefinitionText.NameOf(entry.Owner!),
            OfBody(table, index, isPretty, context, isConstraint: false));
    }

    public static string OfExclusion(Table table, TableIndex index, bool isPretty, EvaluationContext context) =>
        $"EXCLUDE{OfBody(table, index, isPretty, context, isConstraint: true)}{TimingOf(index)}";

    private static string OfBody(Table table, TableIndex index, bool isPretty, EvaluationContext context, bool isConstraint)
    {
        IEnumerable<string> columns = index.Columns.Select((column, i) => OfColumn(table, column, isPretty, context)
            + CollationRelations.ClauseOf(table, column, context) + ClassOf(table, index, column, context)
            + ExpressionPrinter.OrderOf(column.IsDescending, column.IsNullsFirst) + (isConstraint ? $" WITH {index.Operators[i]}" : ""));
        string? condition = index.Condition is null ? null : OperatorText.QualifyIfUnprinted(
            StoredExpression.WriteOfIndex(table, index.Condition, isPretty, context), index.Condition, table, context);
        IEnumerable<string> options = index.Options.Select(static option => option.Split('=', 2)).Select(static parts =>
            Identifiers.Quote(parts[1]) == parts[1] ? $"{parts[0]}={parts[1]}"
            : $"{parts[0]}='{parts[1].Replace("'", "''", StringComparison.Ordinal)}'");
        return string.Concat(
            $" USING {index.MethodName} ({string.Join(", ", columns)})",
            IncludedOf(table, index),
            index.IsNullsNotDistinct ? " NULLS NOT DISTINCT" : "",
            index.Options.Count == 0 ? "" : $" WITH ({string.Join(", ", options)})",
            condition is null ? "" : isConstraint ? $" WHERE ({condition})" : $" WHERE {condition}");
    }

    public static string OfConstraint(Table table, TableIndex index, string columns) => string.Concat(
        index.IsDeclaredPrimary ? "PRIMARY KEY" : index.IsNullsNotDistinct ? "UNIQUE NULLS NOT DISTINCT" : "UNIQUE",
        $" ({columns}){IncludedOf(table, index)}",
        TimingOf(index));

    private static string TimingOf(TableIndex index) => index.Timing switch
    {
        ConstraintTiming.Deferrable => " DEFERRABLE",
        ConstraintTiming.Deferred => " DEFERRABLE INITIALLY DEFERRED",
        _ => "",
    };

    private static string ClassOf(Table table, TableIndex index, IndexColumn column, EvaluationContext context) =>
        column.OperatorClass is not { } name ? ""
        : (context.Server?.Catalog ?? table.Catalog)?.Extensions.OwnerOfOperatorClass(name, index.MethodName) is { } owner
            && !context.SearchPath.Contains(owner.Schema)
                ? $" {Identifiers.Quote(owner.Schema)}.{column.ClassText}" : $" {column.ClassText}";

    /// <summary>Formats a key column: a name, a function call, or another expression in parentheses.</summary>
    public static string OfColumn(Table table, IndexColumn column, bool isPretty, EvaluationContext context) =>
        column.Expression is { } text ? StoredExpression.WriteIndexKey(table, text, isPretty, context) : NameOf(table, column.ColumnId);

    private static string NameOf(Table table, int columnId) => Identifiers.Quote(table.Columns[table.IndexOfColumn(columnId)].Name);

    private static string IncludedOf(Table table, TableIndex index) =>
        index.Included.Count == 0 ? "" : $" INCLUDE ({string.Join(", ", index.Included.Select(id => NameOf(table, id)))})";
}
